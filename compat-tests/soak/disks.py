"""The nodes' disks: in memory, or ext4 on an emulated spinning disk."""

import errno
import fcntl
import itertools
import os
import shutil
import struct
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path

from harness.emulated_disk import COUNTERS, emulated_disk, run, when_free
from harness.incidents import without_inodes
from harness.slow import SmallDisk

# A fortified build would call other functions than those that are wrapped.
WITH_FAULTS = (Path(__file__).with_name("device_faults.c"), "-U_FORTIFY_SOURCE", "-Wl,--wrap=pread,--wrap=pwrite,--wrap=fallocate")
# These follow device_faults.c. The first three count the words of the emulator's shared page.
IS_UNPLUGGED, ERRORS, BAD_SECTORS = range(1 + len(COUNTERS), 4 + len(COUNTERS))
SECTOR_BYTES, BAD_SECTORS_MAX = 4096, 480
FIBMAP = 1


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
            self.device = undo.enter_context(emulated_disk("spinning", (mib + mib // 10) << 20, [f"-N{2 * mib}"], WITH_FAULTS))
            (self.device.path / "disk").mkdir(mode=0o700)
            self._bind()
            undo.callback(self._unbind)
            with open(self.device.path / "padding", "wb") as file:
                os.posix_fallocate(file.fileno(), 0, self.free_bytes() - size)
            self._undo = undo.pop_all()
        self._mounted_at = time.monotonic()

    def _bind(self) -> None:
        run("mount", "--bind", self.device.path / "disk", self.folder)

    def _unbind(self) -> None:
        when_free(lambda: run("umount", self.folder))

    def _word(self, index: int) -> int:
        return int(struct.unpack_from("q", self.device.shared, 8 * index)[0])

    def _set_word(self, index: int, value: int) -> None:
        struct.pack_into("q", self.device.shared, 8 * index, value)

    def errors(self) -> int:
        """How many requests the device has failed."""
        return self._word(ERRORS)

    def spoil(self, path: Path, offset: int) -> None:
        """The device fails every read of the sector with this byte, until that sector is written again."""
        # While the file is open, no other can get its sector.
        with path.open("rb") as file:
            (sector,) = struct.unpack("i", fcntl.ioctl(file, FIBMAP, struct.pack("i", offset // SECTOR_BYTES)))
            free = [it for it in range(BAD_SECTORS, BAD_SECTORS + BAD_SECTORS_MAX) if not self._word(it)]
            assert free, "the device has too many bad sectors"
            self._set_word(free[0], sector)

    def unplug(self) -> None:
        """Every read and write fails, as with a loose cable."""
        self._set_word(IS_UNPLUGGED, 1)

    def plug_in(self) -> None:
        """Mounts the file system again, which loses all that only the page cache held. Nobody may be using it."""
        self._unbind()
        self.device.unmount()
        self._set_word(IS_UNPLUGGED, 0)
        self.device.mount()
        self._bind()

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
