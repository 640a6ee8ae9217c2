"""The binary of an earlier release, for clusters in which two of them meet.

Unless target/releases has it, it is built from its commit, beside today's and from the same dependencies: with
today's versions of them, today's profile, and another version of its own packages, so that only these are compiled.
"""

import fcntl
import os
import re
import shutil
import signal
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
FEATURES = 'ringfort-test-features = { path = "tests/features" }'


def path_of(commit):
    return TARGET / "releases" / commit / "checked" / "ringfort"


def long_unless_built(commit):
    """A decorator that leaves a test to `./run-tests full` if it would first have to compile that release."""
    return (lambda test: test) if path_of(commit).is_file() else pytest.mark.long


def binary_of(commit):
    """A path to it; skips the test where there is neither a binary nor the history to build it from."""
    (TARGET / "releases").mkdir(parents=True, exist_ok=True)
    # Two workers may want the same release at once.
    with open(TARGET / "releases" / f"{commit}.lock", "w") as lock:
        # A build, or the wait for one, can take longer than the test's time limit, which is this timer.
        seconds_left, _ = signal.setitimer(signal.ITIMER_REAL, 0)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX)
            return find_or_build(commit)
        finally:
            signal.setitimer(signal.ITIMER_REAL, seconds_left)


def find_or_build(commit):
    place = TARGET / "releases" / commit
    binary, source = path_of(commit), place / "source"
    # A commit never changes.
    if binary.is_file():
        return str(binary)
    known = subprocess.run(["git", "cat-file", "-e", f"{commit}^{{commit}}"], cwd=ROOT, capture_output=True)
    if known.returncode:
        pytest.skip(f"commit {commit} is not in this clone: fetch the whole history, or put its binary at {binary}")
    shutil.rmtree(source, ignore_errors=True)
    source.mkdir(parents=True)
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, capture_output=True)
    subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
    share_dependencies(source, commit)
    # A test build, for it has the features of dependencies that today's build has.
    command = ["cargo", "test", "-p", "ringfort-cli", "--profile", "checked", "--no-run"]
    places = {"CARGO_TARGET_DIR": str(place), "CARGO_BUILD_BUILD_DIR": str(TARGET)}
    subprocess.run(command, cwd=source, env={**os.environ, **places}, check=True)
    return str(binary)


def share_dependencies(source, commit):
    """Makes the old workspace use what today's has built."""
    old, new = (source / "Cargo.toml").read_text(), (ROOT / "Cargo.toml").read_text()
    # What the old code asks of a dependency counts; today's list adds what the shared features need.
    named = tomllib.loads(old)["workspace"]["dependencies"]
    added = [line for line in dependencies(new) if line.split(" = ")[0] not in named]
    old = old.replace("[workspace.dependencies]\n", "\n".join(["[workspace.dependencies]", *added, ""]))
    if FEATURES not in old:
        old = old.replace("[workspace.dependencies]\n", f"[workspace.dependencies]\n{FEATURES}\n")
        old = old.replace("members = [", 'members = ["tests/features", ', 1)
    # Today's lock file no longer pins this one.
    old = old.replace('async-recursion = "', 'async-recursion = "=')
    profiles = new[new.index("[profile.") :]
    old = re.sub(r'(\[workspace\.package\]\nversion = "[^"]+)', rf"\1+{commit}", old)
    (source / "Cargo.toml").write_text(old[: old.index("[profile.")] + profiles)
    shutil.copytree(ROOT / ".cargo", source / ".cargo", dirs_exist_ok=True)
    shutil.copytree(ROOT / "tests" / "features", source / "tests" / "features", dirs_exist_ok=True)
    cli = source / "cli" / "Cargo.toml"
    if "ringfort-test-features" not in cli.read_text():
        cli.write_text(cli.read_text().replace("[dev-dependencies]\n", "[dev-dependencies]\nringfort-test-features.workspace = true\n"))
    shutil.copy(ROOT / "Cargo.lock", source / "Cargo.lock")


def dependencies(manifest):
    """The lines of the workspace's list."""
    listed = manifest.split("[workspace.dependencies]\n")[1].split("\n[")[0]
    return [line for line in listed.splitlines() if " = " in line and not line.startswith("#")]


if __name__ == "__main__":
    print(binary_of(sys.argv[1]))
