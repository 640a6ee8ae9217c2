"""A server without any setting for memory, in a cgroup with 256 MiB and no swap."""

import json
import os
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.store import Store

pytestmark = [
    pytest.mark.skipif("RINGFORT_BIN" not in os.environ, reason="needs processes of its own"),
    pytest.mark.timeout(1200),
]
MIB = 1 << 20
LIMIT_BYTES, CLIENTS = 256 * MIB, 32
SIZES = (24 * MIB, MIB, *[100_000, 4096] * 5)


@pytest.fixture
def cgroup() -> Iterator[Path]:
    """A group below this process's own, whose limits therefore still hold."""
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    controller = "memory" if "memory" in groups else ""
    limit, swap = ("limit_in_bytes", "swappiness") if controller else ("max", "swap.max")
    group = Path(f"/sys/fs/cgroup/{controller}{groups[controller]}/ringfort-test-{os.getpid()}")
    with ExitStack() as undo:
        try:
            group.mkdir()
            undo.callback(group.rmdir)
            (group / f"memory.{limit}").write_text(str(LIMIT_BYTES))
            (group / f"memory.{swap}").write_text("0")
        except OSError:
            pytest.skip("needs the right to create a cgroup with a memory limit")
        yield group


@pytest.mark.parametrize("flags", [(), ("--code=2+1",)], ids=["replicas", "coded"])
def test_32_clients_fit_in_256_mib(tmp_path: Path, cgroup: Path, flags: tuple[str, ...]) -> None:
    store, random = Store(tmp_path, ("a", "b", "c"), flags), os.urandom(max(SIZES) + CLIENTS)
    for argv in store.process.argv, store.process.restart_argv:
        argv[:0] = ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', str(cgroup)]

    def write(client: int) -> None:
        for number, size in enumerate(SIZES):
            s3.put_object(Bucket="small", Key=f"{client}/{number}", Body=random[client : client + size])

    def read_and_delete(client: int) -> None:
        assert s3.list_objects_v2(Bucket="small", Prefix=f"{client}/")["KeyCount"] == len(SIZES)
        for number, size in enumerate(SIZES):
            checksum = 0
            for piece in s3.get_object(Bucket="small", Key=f"{client}/{number}")["Body"].iter_chunks(MIB):
                checksum = zlib.crc32(piece, checksum)
            assert checksum == zlib.crc32(memoryview(random)[client : client + size])
            s3.delete_object(Bucket="small", Key=f"{client}/{number}")

    try:
        s3 = store.start().s3()
        assert (cgroup / "cgroup.procs").read_text().split() == [str(store.process.pid)]
        s3.create_bucket(Bucket="small")
        for work in write, read_and_delete:
            with ThreadPoolExecutor(CLIENTS) as pool:
                list(pool.map(work, range(CLIENTS)))
            print(json.dumps({"after": work.__name__, "peak_mib": store.process.memory()["VmHWM"] // MIB}))
            # Recovery has to fit too.
            store.process.kill()
            s3 = store.start().s3()
        store.stop()
    finally:
        store.process.kill()
