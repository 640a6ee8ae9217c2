"""A release of the binary under test, and machines to install it on."""

import os
import shutil
import subprocess
import tarfile

import pytest
from harness.containers import Engine
from harness.machine import Machine
from harness.packages import NEXT_VERSION, VERSION, make_release


@pytest.fixture(scope="session")
def release(tmp_path_factory):
    """The files of a release: those in the folder RINGFORT_RELEASE, or else made from the binary under test."""
    folder = tmp_path_factory.mktemp("release")
    if named := os.environ.get("RINGFORT_RELEASE"):
        # A copy, because tests write keys there.
        return shutil.copytree(named, folder / "files", ignore=shutil.ignore_patterns("*arm64*", "*aarch64*", "*-source.tar.gz"))
    binary = folder / "binary"
    shutil.copy(os.environ["RINGFORT_BIN"], binary)
    if shutil.which("strip"):
        subprocess.run(["strip", binary], check=True)
    return make_release(VERSION, binary, folder / "files")


@pytest.fixture(scope="session")
def next_release(release):
    """The same one with a higher version, in `next` of its folder."""
    if not (release / "next").exists():
        name = f"ringfort-{VERSION}-linux-amd64"
        with tarfile.open(release / f"{name}.tar.gz") as archive:
            archive.extract(f"{name}/ringfort", release.parent)
        make_release(NEXT_VERSION, release.parent / name / "ringfort", release / "next")


@pytest.fixture
def machine(release):
    made = Machine(release)
    yield made
    made.stop()


@pytest.fixture(scope="module")
def shared_engine(release):
    made = Engine(release)
    yield made
    made.stop()


@pytest.fixture
def engine(shared_engine):
    yield shared_engine
    shared_engine.clear()
