"""A machine to install packages on: this one's root file system under a layer that is thrown away, with processes and a network of
its own. RINGFORT_CLEAN_ROOT names another root to start from, such as debootstrap makes.

Needs root. Nothing that happens in it is seen outside, and its processes end with it.
"""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from .process import PATIENCE, wait_until

SHIMS = Path(__file__).resolve().parent / "shims"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

SET_UP = r"""
set -eu
cd "$1"
mount -t tmpfs none over
mkdir over/upper over/work over/root
mount -t overlay none -o "lowerdir=$2,upperdir=$1/over/upper,workdir=$1/over/work" over/root
cd over/root
mount -t proc none proc
mount --rbind /dev dev
mount -t sysfs none sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs none run
mount -t tmpfs none tmp
chmod 1777 tmp
mkdir -p run/systemd/system release usr/local/bin
# Data need a disk, not memory.
for place in srv var/lib/ringfort var/lib/containers; do
  mkdir -p "$1/data/$place" "$place"
  mount --bind "$1/data/$place" "$place"
done
mount --bind "$3" release
install -m 755 "$4"/* usr/local/bin/
# The scripts of packages look for it here alone.
install -m 755 "$4"/systemctl usr/bin/
mkdir old
pivot_root . old
umount -l old
ip link set lo up
echo ready
# Ends, and everything here with it, when the test closes the pipe.
exec cat >/dev/null
"""


class Machine:
    def __init__(self, release):
        """`release` is a folder to find as /release."""
        if os.geteuid() != 0:
            pytest.skip("needs root")
        for tool in ("unshare", "nsenter", "ip"):
            if shutil.which(tool) is None:
                pytest.skip(f"{tool} is missing: install util-linux and iproute2")
        self.release = Path(release)
        self.folder = Path(tempfile.mkdtemp(prefix="ringfort-machine-"))
        (self.folder / "over").mkdir()
        (self.folder / "data").mkdir()
        below = os.environ.get("RINGFORT_CLEAN_ROOT", "/")
        unshare = ["unshare", "--mount", "--pid", "--net", "--fork", "--kill-child"]
        self.holder = subprocess.Popen(
            [*unshare, "sh", "-c", SET_UP, "sh", self.folder, below, release, SHIMS],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip
        if self.holder.stdout.readline() != b"ready\n":
            why = self.holder.stderr.read().decode()
            self.stop()
            pytest.skip(f"cannot make a machine here: {why}")
        children = Path(f"/proc/{self.holder.pid}/task/{self.holder.pid}/children")
        self.inside = children.read_text().split()[0]

    def run(self, script, check=True, **env):
        """Runs it with bash as root in /release. Returns what it printed; its errors are in what a failure says."""
        enter = ["nsenter", "--target", self.inside, "--mount", "--pid", "--net"]
        done = subprocess.run(
            [*enter, "/bin/bash", "-euo", "pipefail", "-c", f"cd /release\n{script}"],
            env={"PATH": PATH, "HOME": "/root", "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive", **env},
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120 * PATIENCE,
        )  # fmt: skip
        assert not check or done.returncode == 0, f"{script}\n{done.stdout}\n{done.stderr}\n{self.logs()}"
        return done.stdout if check else done

    def in_network(self, argv):
        """The command line that runs a program of the real machine in this one's network."""
        return ["nsenter", "--target", self.inside, "--net", *argv]

    def beside(self, argv, **env):
        """Runs a program of the real machine in this one's network."""
        return subprocess.run(
            self.in_network(argv),
            env={**os.environ, **env}, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120 * PATIENCE,
        )  # fmt: skip

    def wait_for(self, script, what, **env):
        try:
            wait_until(lambda: self.run(script, check=False, **env).returncode == 0, what, 60, pause_seconds=0.3)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.logs()}") from error

    def logs(self):
        """Warnings first: under load, the last lines are all requests."""
        show = "{ grep -E ' (WARN|ERROR) ' /run/*.log | tail -n 30; tail -n 30 /run/*.log; } 2>/dev/null || true"
        return self.run(show, check=False).stdout if hasattr(self, "inside") else ""

    def stop(self):
        self.holder.stdin.close()
        self.holder.wait(timeout=30 * PATIENCE)
        self.holder.stdout.close()
        self.holder.stderr.close()
        shutil.rmtree(self.folder, ignore_errors=True)
