"""What goes wrong around a process."""

import glob
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


def faked_clock(setting: str) -> dict[str, str]:
    """The variables that give a process a wrong clock, such as `+30`."""
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not libraries:
        pytest.skip("needs libfaketime")
    return {"LD_PRELOAD": libraries[0], "FAKETIME": setting, "FAKETIME_DONT_FAKE_MONOTONIC": "1", "TZ": "UTC"}


@contextmanager
def without_inodes(tmpfs: Path) -> Iterator[None]:
    """Another program takes every inode of a tmpfs."""
    before = os.statvfs(tmpfs)
    subprocess.run(["mount", "-o", f"remount,nr_inodes={before.f_files - before.f_ffree + 50}", tmpfs], check=True)
    taken = [tmpfs / f"taken-{number}" for number in range(100)]
    subprocess.run(["touch", *taken], capture_output=True, check=False)
    yield
    for path in taken:
        path.unlink(missing_ok=True)
    subprocess.run(["mount", "-o", f"remount,nr_inodes={before.f_files}", tmpfs], check=True)
