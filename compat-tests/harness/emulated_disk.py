#!/usr/bin/env python3
"""Runs a command with $DISK set to an ext4 file system on an emulated disk, and prints what the disk did.

Needs Linux 5.13, root, cc, mkfs.ext4, /dev/fuse and loop devices.
"""

import argparse
import fcntl
import mmap
import os
import random
import signal
import struct
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

# Both follow emulator/model.h.
KINDS = ("fast", "spinning", "cloud")
COUNTERS = ("reads", "read_bytes", "writes", "written_bytes", "flushes", "seeks", "busy_us")
IMAGE_BYTES = 32 << 30
LOOP_ADD, LOOP_REMOVE = 0x4C80, 0x4C81


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def when_free[T](action: Callable[[], T]) -> T:
    """The kernel releases devices and mounts a moment after their last user, and sends no notice."""
    for _ in range(50):
        with suppress(OSError, subprocess.CalledProcessError):
            return action()
        time.sleep(0.2)
    return action()


class Disk:
    def __init__(self, device: str, path: Path, shared: mmap.mmap, emulator: subprocess.Popen[bytes]) -> None:
        self.device, self.path, self.shared, self.emulator = device, path, shared, emulator

    def set_kind(self, kind: str) -> None:
        struct.pack_into("q", self.shared, 0, KINDS.index(kind))

    def counts(self) -> Counter[str]:
        return Counter(dict(zip(COUNTERS, struct.unpack_from(f"{len(COUNTERS)}q", self.shared, 8), strict=True)))

    @contextmanager
    def hung(self) -> Iterator[None]:
        """The device answers nothing. Afterwards, it completes every request."""
        try:
            self.emulator.send_signal(signal.SIGSTOP)
            yield
        finally:
            self.emulator.send_signal(signal.SIGCONT)

    def mount(self) -> None:
        self.path.mkdir()
        # Otherwise ext4 does chores a few seconds after a mount, and the server is charged for their seeks.
        run("mount", "-o", "noatime,noinit_itable,no_prefetch_block_bitmaps", self.device, self.path)

    def unmount(self) -> None:
        """Empties the page cache of this disk too."""
        when_free(lambda: run("umount", self.path))
        # This ends the copies of the mount that newer namespaces hold.
        self.path.rmdir()


@contextmanager
def loop_device(file: Path) -> Iterator[str]:
    """A new device, so that its settings go away with it."""
    with open("/dev/loop-control") as control, ExitStack() as undo:
        number = when_free(lambda: fcntl.ioctl(control, LOOP_ADD, random.randrange(1000, 9000)))
        undo.callback(when_free, lambda: fcntl.ioctl(control, LOOP_REMOVE, number))
        device = f"/dev/loop{number}"
        run("losetup", "--direct-io=on", device, file)
        undo.callback(run, "losetup", "-d", device)
        yield device


@contextmanager
def emulated_disk(
    kind: str, image_bytes: int = IMAGE_BYTES, mkfs_flags: Sequence[str] = (), cc_arguments: Sequence[str | Path] = ()
) -> Iterator[Disk]:
    if os.geteuid() != 0:
        sys.exit("an emulated disk needs mounts and a loop device: run this as root")
    with tempfile.TemporaryDirectory(prefix="ringfort-disk-") as folder, ExitStack() as undo:
        program, served, image, counters = (Path(folder, name) for name in ("emulator", "served", "image", "counters"))
        for path, size in (served, 0), (image, image_bytes), (counters, mmap.PAGESIZE):
            path.touch()
            os.truncate(path, size)
        sources = Path(__file__).with_name("emulator")
        run("cc", "-O1", "-Wall", "-Wextra", "-I", sources, "-o", program, *sources.glob("*.c"), *cc_arguments, "-lm")
        run("mkfs.ext4", "-q", "-m0", "-b4096", "-E", "lazy_itable_init=1,lazy_journal_init=1", *mkfs_flags, image)
        # In its own session, so that it outlives a Ctrl-C until the file system is unmounted.
        emulator = undo.enter_context(subprocess.Popen([program, served, image, counters], stdout=subprocess.PIPE, start_new_session=True))
        undo.callback(emulator.kill)
        if not emulator.stdout or emulator.stdout.readline() != b"ready\n":
            sys.exit("the emulator did not start: it needs /dev/fuse and the right to mount")
        undo.callback(when_free, lambda: run("umount", served))
        device = undo.enter_context(loop_device(served))
        for name, value in ("scheduler", "mq-deadline"), ("rotational", int(kind == "spinning")), ("read_ahead_kb", 128):
            Path("/sys/block", Path(device).name, "queue", name).write_text(str(value))
        with counters.open("r+b") as file:
            disk = Disk(device, Path(folder, "mount"), undo.enter_context(mmap.mmap(file.fileno(), 0)), emulator)
        disk.mount()
        undo.callback(disk.unmount)
        disk.set_kind(kind)
        undo.callback(disk.set_kind, "fast")
        yield disk


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kind", choices=KINDS)
    parser.add_argument("command")
    parser.add_argument("arguments", nargs=argparse.REMAINDER)
    args = parser.parse_args()
    with emulated_disk(args.kind) as disk:
        before = disk.counts()
        status = subprocess.call([args.command, *args.arguments], env={**os.environ, "DISK": str(disk.path)})
        used = disk.counts() - before
        print(*(f"{name}={used[name]}" for name in COUNTERS), file=sys.stderr)
        return status


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    sys.exit(main())
