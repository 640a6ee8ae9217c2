"""The nodes' disks: in memory, or ext4 on an emulated spinning disk."""

import errno
import itertools
import os
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path

from harness.incidents import without_inodes
from harness.slow import SmallDisk

sys.path.append(str(Path(__file__).resolve().parents[2] / "bench"))

from emulated_disk import emulated_disk, run, when_free  # noqa: E402


class MemoryDisk(SmallDisk):
    def without_inodes(self) -> AbstractContextManager[None]:
        return without_inodes(self.folder)


class SpinningDisk:
    """Has as much free space as a `MemoryDisk` of this size."""

    def __init__(self, folder: Path, mib: int) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, size = folder, mib << 20
        with ExitStack() as undo:
            # A tenth more is enough for ext4's own structures. A file takes what they leave of it. Few inodes are soon used up.
            self.device = undo.enter_context(emulated_disk("spinning", (mib + mib // 10) << 20, [f"-N{2 * mib}"]))
            (self.device.path / "disk").mkdir(mode=0o700)
            run("mount", "--bind", self.device.path / "disk", folder)
            undo.callback(when_free, lambda: run("umount", folder))
            with open(self.device.path / "padding", "wb") as file:
                os.posix_fallocate(file.fileno(), 0, self.free_bytes() - size)
            self._undo = undo.pop_all()
        self._mounted_at = time.monotonic()

    def describe_load(self) -> str:
        counts, seconds = self.device.counts(), time.monotonic() - self._mounted_at
        work = ", ".join(f"{counts[name]:,} {name}" for name in ("reads", "writes", "flushes", "seeks"))
        return f"the spinning disk was busy for {counts['busy_us'] / 1e6 / seconds:.0%} of its {seconds:.0f} s: {work}"

    def free_bytes(self) -> int:
        return shutil.disk_usage(self.folder).free

    def unmount(self) -> None:
        self._undo.close()

    def drop_cache(self) -> None:
        """So small a disk fits into the page cache, where no read would seek."""
        for path in (*self.folder.glob("segment-*"), self.folder / "index.redb"):
            with suppress(FileNotFoundError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    @contextmanager
    def without_inodes(self) -> Iterator[None]:
        taken = self.device.path / "taken"
        taken.mkdir()
        try:
            for number in itertools.count():
                os.mknod(taken / str(number))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
        yield
        shutil.rmtree(taken)
