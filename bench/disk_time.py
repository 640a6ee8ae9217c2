#!/usr/bin/env python3
"""Measures how long emulated disks work per request, with cold caches and random keys. Needs what harness.emulated_disk needs."""

import argparse
import hashlib
import os
import random
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

from cpu_per_request import KIB, MIB, Client
from harness.cluster import READY_SECONDS, Keys, http_status
from harness.emulated_disk import Disk, emulated_disk
from harness.ports import free_ports
from harness.process import ManagedProcess, wait_until

KEYS = Keys("disk-time", "disk-time-secret")
SMALL_BYTES, LARGE_BYTES = 32 * KIB, 32 * MIB
BODY = os.urandom(LARGE_BYTES)
CASES = ("get-32k", "head", "list", "get-32m", "rebuild", "rebuild-busy", "put-32k", "put-32m", "delete")


class Request(NamedTuple):
    method: str
    path: str
    size: int = 0
    query: tuple[tuple[str, str], ...] = ()


def path_of(group: str, number: int) -> str:
    name = hashlib.md5(f"{group} {number}".encode()).hexdigest()
    return f"/bench/{name[:2]}/{name}"


class Server:
    """One process of Ringfort or MinIO, with a folder on each disk."""

    def __init__(self, product: str, binary: str, disks: list[Disk], code: str | None, scratch: Path) -> None:
        self.disks, self.folders = disks, [disk.path / "store" for disk in disks]
        address, self.admin = (f"127.0.0.1:{port}" for port in free_ports(2))
        self.endpoint = f"http://{address}"
        if product == "minio":
            flags = ["--address", address, "--certs-dir", str(scratch), *map(str, self.folders)]
            env = {"MINIO_ROOT_USER": KEYS.access_key, "MINIO_ROOT_PASSWORD": KEYS.secret_key}
            env |= {"MINIO_BROWSER": "off", "MINIO_UPDATE": "off", "MINIO_SCANNER_SPEED": "slowest"}
            env |= {"MINIO_STORAGE_CLASS_STANDARD": f"EC:{code.partition('+')[2]}"} if code else {}
            self.ready_url = f"{self.endpoint}/minio/health/cluster"
        else:
            flags = ["--listen", address, "--admin-listen", self.admin, "--verify-interval", "0"]
            flags += [f"--data={folder}" for folder in self.folders] + ([f"--code={code}"] if code else [])
            env = {"RINGFORT_ACCESS_KEY": KEYS.access_key, "RINGFORT_SECRET_KEY": KEYS.secret_key}
            self.ready_url = f"{self.endpoint}/health/ready"
        self.process = ManagedProcess(product, [binary, "server", *flags], scratch / "log", env={**os.environ, **env})

    def start(self, kind: str) -> None:
        """Starts with nothing in the page cache."""
        for disk in self.disks:
            disk.unmount()
            disk.mount()
            disk.set_kind(kind)
        self.process.start()
        wait_until(lambda: not self.process.is_alive or http_status(self.ready_url) == 200, "the server", READY_SECONDS)
        if not self.process.is_alive:
            sys.exit(f"the server has ended: {self.process.log_tail()}")

    def stop(self) -> None:
        for disk in self.disks:
            disk.set_kind("fast")
        self.process.terminate()

    def client(self) -> Client:
        return Client(SimpleNamespace(keys=KEYS, endpoints=[self.endpoint]))

    def send(self, requests: list[Request], clients: int) -> int:
        """Returns how many have failed."""

        def send_share(first: int) -> int:
            client = self.client()
            return sum(client.try_to_send(it.method, it.path, it.query, BODY[: it.size])[0] >= 300 for it in requests[first::clients])

        with ThreadPoolExecutor(clients) as pool:
            return sum(pool.map(send_share, range(clients)))

    def stored_records(self) -> float:
        with closing(HTTPConnection(self.admin, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            lines = connection.getresponse().read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(("ringfort_disk_rows{", "ringfort_disk_chunks{")))


def used_since(before: list[Counter[str]], disks: list[Disk]) -> list[Counter[str]]:
    return [disk.counts() - earlier for disk, earlier in zip(disks, before, strict=True)]


def requests_of(case: str, small: int, large: int) -> tuple[list[Request], int]:
    """The requests, and how many clients send them. They touch few of the small objects, so that most reads stay cold."""
    some = random.Random(1).sample(range(small), min(400, small // 20))
    return {
        "get-32k": ([Request("GET", path_of("small", n)) for n in some], 16),
        "head": ([Request("HEAD", path_of("small", n)) for n in some], 16),
        "list": ([Request("GET", "/bench", query=(("list-type", "2"),))], 1),
        "get-32m": ([Request("GET", path_of("large", n)) for n in range(large)], 1),
        "put-32k": ([Request("PUT", path_of("new small", n), SMALL_BYTES) for n in some], 16),
        "put-32m": ([Request("PUT", path_of("new large", n), LARGE_BYTES) for n in range(large)], 4),
        "delete": ([Request("DELETE", path_of("small", n)) for n in some], 16),
    }[case]


def rebuild(server: Server, kind: str, readers: int, small: int) -> tuple[list[Counter[str]], float, int]:
    """Empties the last disk. Returns what each disk did until it was full again, how long that took, and how many reads failed."""
    records, ended = server.stored_records(), threading.Event()
    server.stop()
    shutil.rmtree(server.folders[-1])
    server.folders[-1].mkdir()
    (server.folders[-1] / "new-disk").touch()
    server.start(kind)

    def read() -> int:
        client, failed = server.client(), 0
        while not ended.is_set():
            failed += client.try_to_send("GET", path_of("small", random.randrange(small)), (), b"")[0] != 200
        return failed

    def forget() -> int:
        """Keeps the readers cold, as they are in a store that is far larger than memory."""
        while not ended.wait(2):
            for segment in (it for folder in server.folders for it in folder.rglob("segment-*")):
                with suppress(FileNotFoundError), segment.open() as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return 0

    with ThreadPoolExecutor(readers + 1) as pool, ExitStack() as undo:
        undo.callback(ended.set)
        load = [pool.submit(work) for work in [read] * readers + [forget] * bool(readers)]
        before, began = [disk.counts() for disk in server.disks], time.monotonic()
        wait_until(lambda: server.stored_records() >= records, "the rebuild", 3600, 0.5)
        used, seconds = used_since(before, server.disks), time.monotonic() - began
    return used, seconds, sum(it.result() for it in load)


def measure(server: Server, label: str, cases: list[str], args: argparse.Namespace) -> int:
    """Prints a row for each case, and returns how many requests have failed."""
    server.start("fast")
    server.client().send("PUT", "/bench")
    for group, count, size, clients in ("small", args.objects, SMALL_BYTES, 32), ("large", args.large_objects, LARGE_BYTES, 1):
        if server.send([Request("PUT", path_of(group, n), size) for n in range(count)], clients):
            sys.exit(f"cannot fill {label}: {server.process.log_tail()}")
    failures = 0
    for case in cases:
        server.stop()
        server.start(args.kind)
        server.client().send("HEAD", "/bench")
        if case.startswith("rebuild"):
            each, seconds, failed = rebuild(server, args.kind, 32 if case == "rebuild-busy" else 0, args.objects)
            count, size = args.objects + args.large_objects, each[-1]["written_bytes"]
            size = min(size, args.objects * SMALL_BYTES + args.large_objects * LARGE_BYTES)
        else:
            requests, clients = requests_of(case, args.objects, args.large_objects)
            before, began = [disk.counts() for disk in server.disks], time.monotonic()
            count, failed = len(requests), server.send(requests, clients)
            each, seconds = used_since(before, server.disks), time.monotonic() - began
            size = count * {"32k": SMALL_BYTES, "32m": LARGE_BYTES}.get(case[-3:], 0)
        used: Counter[str] = sum(each, Counter())
        speeds = f"{size / seconds / 1e6:.1f} | {size / max(1, *(it['busy_us'] for it in each)):.1f}"
        totals = used["busy_us"] / 1000, used["seeks"], used["reads"], used["flushes"]
        figures = " | ".join(f"{total / count:.2f}" if count else "-" for total in totals)
        print(f"| {label} | {case} | {figures} | {count / seconds:.1f} | {failed} | {speeds} |", flush=True)
        failures += failed
    return failures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    for product in "ringfort", "minio":
        parser.add_argument(f"--{product}", action="append", default=[], metavar="BINARY", help="repeat it to compare builds")
    parser.add_argument("--case", nargs="+", choices=CASES, help="default: all; only Ringfort on three disks or more rebuilds")
    parser.add_argument("--kind", choices=("spinning", "cloud"), default="spinning")
    parser.add_argument("--disks", type=int, choices=range(1, 9), default=1)
    parser.add_argument("--code", metavar="K+M", help="an erasure code; without it, each product uses its default")
    parser.add_argument("--objects", type=int, default=8000, help="of 32 KiB (default: 8000)")
    parser.add_argument("--large-objects", type=int, default=8, help="of 32 MiB (default: 8)")
    args = parser.parse_args()
    servers = [(product, binary) for product in ("ringfort", "minio") for binary in getattr(args, product)]
    if not servers:
        parser.error("name a server with --ringfort or --minio")
    if any("rebuild" in case for case in args.case or ()) and args.disks < 3:
        parser.error("a rebuild needs --disks 3 or more")
    if "rebuild-busy" in (args.case or CASES) and not args.objects:
        parser.error("the readers of rebuild-busy need --objects")
    print("| Server | Case | Disk ms | Seeks | Reads | Flushes | Per second | Failed | MB/s | Disks allow |\n" + "|---" * 10 + "|")
    failures = 0
    for product, binary in servers:
        can_rebuild = product == "ringfort" and args.disks >= 3
        cases = [case for case in CASES if case in (args.case or CASES) and ("rebuild" not in case or can_rebuild)]
        with tempfile.TemporaryDirectory() as scratch, ExitStack() as undo:
            disks = [undo.enter_context(emulated_disk(args.kind)) for _ in range(args.disks)]
            server = Server(product, binary, disks, args.code, Path(scratch))
            undo.callback(server.stop)
            failures += measure(server, binary, cases, args)
    return int(failures > 0)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    sys.exit(main())
