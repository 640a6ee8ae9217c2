"""The binary of an earlier release, for clusters in which two of them meet.

Unless target/releases has it, it is built from its commit with today's compiler. It gets the dependencies of its own lock file,
because newer ones would change what it does.
"""

import fcntl
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()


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
    shutil.copy(ROOT / "rust-toolchain.toml", source)
    command = ["cargo", "build", "--locked", "--profile", "checked", "--bin", "ringfort", "--target-dir", "target"]
    subprocess.run(command, cwd=source, check=True)
    binary.parent.mkdir(exist_ok=True)
    (source / "target" / "checked" / "ringfort").rename(binary)
    shutil.rmtree(source)
    return str(binary)


if __name__ == "__main__":
    print(binary_of(sys.argv[1]))
