#!/usr/bin/env python3
"""Measures what disk_time.py leaves out: checkpoints, an index on an SSD, a power cut, jobs beside clients, and idle disks."""

import argparse
import fcntl
import json
import os
import random
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPException
from pathlib import Path

from disk_time import BODY, SMALL_BYTES, Request, Server, path_of, requests_of
from harness.emulated_disk import emulated_disk
from harness.process import wait_until

# Stops an ext4 file system, and drops what is not synced.
SHUTDOWN, WITHOUT_FLUSH = 0x8004587D, 2
# A server writes a few files after its start, for which a newly mounted ext4 reads its bitmaps.
SETTLE_SECONDS = 4
PUTS_MAX = 10_000


def counts(server: Server) -> Counter[str]:
    return sum((disk.counts() for disk in server.disks), Counter())


def command(server: Server, args: argparse.Namespace, *words: str) -> str:
    return subprocess.check_output([args.binary, *words, f"--data={server.folders[0]}"], text=True)


def restart(server: Server) -> None:
    server.stop()
    server.start("spinning")
    server.client().send("HEAD", "/bench")
    time.sleep(SETTLE_SECONDS)


@contextmanager
def clients(server: Server, method: str, objects: int) -> Iterator[list[tuple[str, int, float]]]:
    """32 clients that read old objects or write new ones. Each request adds its path, status and seconds."""
    answers: list[tuple[str, int, float]] = []
    ended = threading.Event()

    def work() -> None:
        client, status = server.client(), 200
        group, count, size = ("small", objects, 0) if method == "GET" else ("load", 1 << 60, SMALL_BYTES)
        while status and not ended.is_set():
            path, status, began = path_of(group, random.randrange(count)), 0, time.monotonic()
            with suppress(OSError, HTTPException):
                status = client.try_to_send(method, path, (), BODY[:size])[0]
            answers.append((path, status, time.monotonic() - began))

    with ThreadPoolExecutor(32) as pool, ExitStack() as undo:
        undo.callback(ended.set)
        workers = [pool.submit(work) for _ in range(32)]
        yield answers
    for worker in workers:
        worker.result()


def reads(server: Server, args: argparse.Namespace) -> int:
    failed = 0
    for case in "get-32k", "head", "list":
        restart(server)
        (requests, at_once), before = requests_of(case, args.objects, 0), counts(server)
        failed += server.send(requests, at_once)
        print(f"{case}: {(counts(server) - before)['reads'] / len(requests):.2f} reads of the data disks")
    return failed


def puts(server: Server, args: argparse.Namespace) -> int:
    """A clean stop writes the checkpoint, and the unmount whatever the kernel has put off."""
    restart(server)
    before, count = counts(server), min(args.objects // 4, PUTS_MAX)
    failed = server.send([Request("PUT", path_of("new", n), SMALL_BYTES) for n in range(count)], 16)
    server.process.terminate(600)
    for disk in server.disks:
        disk.unmount()
        disk.mount()
    used = counts(server) - before
    print(f"put-32k: {used['busy_us'] / 1000 / count:.2f} ms of disk time and {used['flushes'] / count:.2f} flushes")
    return failed


def power_cut(server: Server, args: argparse.Namespace) -> int:
    restart(server)
    server.client().send("PUT", "/limited")
    server.client().send("PUT", "/limited/first")
    command(server, args, "bucket", "quota", "limited", "--objects", "1")
    with clients(server, "PUT", 0) as answers:
        wait_until(lambda: len(answers) >= min(args.objects // 2, PUTS_MAX), "the uploads", 3600)
        for disk in server.disks:
            folder = os.open(disk.path, os.O_RDONLY)
            fcntl.ioctl(folder, SHUTDOWN, struct.pack("I", WITHOUT_FLUSH))
            os.close(folder)
        server.process.kill()
    before, began = counts(server), time.monotonic()
    server.start("spinning")
    server.client().send("PUT", "/bench/after")
    wait_until(lambda: server.client().try_to_send("PUT", f"/limited/{time.monotonic()}")[0] == 403, "the quota", 3600)
    busy = (counts(server) - before)["busy_us"] / 1e6
    print(f"power cut: serving with quotas after {time.monotonic() - began:.1f} s, {busy:.1f} s of disk time")
    return server.send([Request("GET", path) for path, status, _ in answers[-200:] if status == 200], 16)


def contention(server: Server, args: argparse.Namespace) -> int:
    records = server.stored_records()
    server.stop()
    shutil.rmtree(server.folders[-1])
    server.folders[-1].mkdir()
    (server.folders[-1] / "new-disk").touch()
    server.start("spinning")
    ended: dict[str, float] = {}

    def have_ended() -> bool:
        for segment in (it for folder in server.folders for it in folder.rglob("segment-*")):
            with suppress(FileNotFoundError), segment.open() as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        for job, is_done in ("rebuild", server.stored_records() >= records), ("scrub", scrub.done()):
            if is_done:
                ended.setdefault(job, round(time.monotonic() - began, 1))
        return len(ended) == 2

    with clients(server, "GET", args.objects) as answers, ThreadPoolExecutor(1) as pool:
        began, scrub = time.monotonic(), pool.submit(command, server, args, "scrub", "--wait")
        wait_until(have_ended, "the rebuild and the scrub", 3600, 1)
    scrub.result()
    seconds = sorted(it[2] for it in answers)
    print(f"contention: {len(seconds)} GETs, median {seconds[len(seconds) // 2]:.2f} s, slowest {seconds[-1]:.2f} s; seconds {ended}")
    return sum(status != 200 for _, status, _ in answers)


def idle(server: Server, args: argparse.Namespace) -> int:
    def resting() -> int:
        return sum(it["code"] == "disk-resting" for it in json.loads(command(server, args, "doctor", "--json"))["findings"])

    restart(server)
    wait_until(lambda: resting() == len(server.disks), "disks that rest", 600, 10)
    # The file system's own writes follow within this time.
    time.sleep(70)
    before = counts(server)
    time.sleep(args.idle_seconds)
    print(f"idle: {resting()} disks rest, and did {dict(counts(server) - before) or 'nothing'} in {args.idle_seconds} s")
    return int(counts(server) != before) + server.send([Request("PUT", "/bench/wake")], 1)


CASES = {"reads": reads, "puts": puts, "power-cut": power_cut, "contention": contention, "idle": idle}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("product", choices=("ringfort", "minio"))
    parser.add_argument("binary")
    parser.add_argument("case", nargs="+", choices=CASES)
    parser.add_argument("--disks", type=int, choices=range(1, 9), default=1)
    parser.add_argument("--objects", type=int, default=8000, help="of 32 KiB (default: 8000)")
    parser.add_argument("--index-on-ssd", action="store_true", help="puts Ringfort's indexes into a temporary folder")
    parser.add_argument("--idle-seconds", type=int, default=900)
    args = parser.parse_args()
    if args.product == "minio" and set(args.case) - {"reads", "puts"}:
        parser.error("MinIO runs only reads and puts")
    if "contention" in args.case and args.disks < 3:
        parser.error("a rebuild needs --disks 3 or more")
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as undo:
        if args.index_on_ssd:
            os.environ["RINGFORT_INDEX_DIR"] = undo.enter_context(tempfile.TemporaryDirectory())
        if "idle" in args.case:
            os.environ["RINGFORT_SPIN_DOWN_AFTER"] = "1m"
        disks = [undo.enter_context(emulated_disk("spinning")) for _ in range(args.disks)]
        server = Server(args.product, args.binary, disks, None, Path(scratch))
        undo.callback(server.stop)
        server.start("fast")
        server.client().send("PUT", "/bench")
        failed = server.send([Request("PUT", path_of("small", n), SMALL_BYTES) for n in range(args.objects)], 32)
        failed += sum(CASES[case](server, args) for case in args.case)
    print(f"{failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    sys.exit(main())
