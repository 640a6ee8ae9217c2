"""Makes the files of a release, as deploy/release.sh does."""

import os
import runpy
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
VERSION, NEXT_VERSION = "0.7.0", "0.7.1"


def is_dynamic(binary):
    return runpy.run_path(str(ROOT / "deploy/packages/image.py"))["is_dynamic"](Path(binary).read_bytes())


def make_release(version, binary, output, root=ROOT, **env):
    """Runs deploy/release.sh of the clone `root`; skips where a tool is missing that it needs."""
    for tool in ("dpkg-deb", "rpmbuild"):
        if shutil.which(tool) is None:
            pytest.skip(f"{tool} is missing: install dpkg and rpm")
    arguments = ["--arch", "amd64", "--binary", binary, "--compression", "1", "--output", output]
    script = root / "deploy" / "release.sh"
    done = subprocess.run([script, version, *arguments], env={**os.environ, **env}, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return Path(output)
