"""One bucket of 32 KiB objects on 3 nodes with one disk each, and on 12 nodes with eight.

    python bench/large_cluster.py target/release/ringfort

Shows how evenly the disks fill, and the CPU of all processes per LIST, less what they use when idle. Medians of five rounds.
"""

import argparse
import contextlib
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cpu_per_request import BUCKET, Client
from harness.cluster import Cluster

FOLDERS, WRITERS = 1000, 16
LISTINGS = {"1,000 keys": [], "1,000 folders": [("delimiter", "/")], "1 key": [("max-keys", "1")]}


def fill(cluster: Cluster, objects: int) -> None:
    def write(first: int) -> None:
        client, body = Client(cluster), os.urandom(32 << 10)
        for number in range(first, objects, WRITERS):
            client.send("PUT", f"/{BUCKET}/{number % FOLDERS:04}/{number}", body=body)

    Client(cluster).send("PUT", f"/{BUCKET}")
    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))


def fullest(cluster: Cluster) -> float:
    sizes: list[int] = [disk["live_bytes"] for node in cluster.status()["nodes"] for disk in node["disks"]]
    return max(sizes) / statistics.mean(sizes)


def cpu_ms(cluster: Cluster) -> float:
    # Linux's CPU clock of another process. The ticks in /proc are too coarse for many processes that each do little.
    return 1000 * sum(time.clock_gettime(~process.pid << 3 | 2) for process in cluster.processes)


def list_ms(cluster: Cluster, query: list[tuple[str, str]], pages: int) -> float:
    client, began, before = Client(cluster), time.monotonic(), cpu_ms(cluster)
    for page in range(pages):
        start = [] if query else [("start-after", f"{page * 10 % 500:04}")]
        client.send("GET", f"/{BUCKET}", [("list-type", "2"), *query, *start])
    seconds, after = time.monotonic() - began, cpu_ms(cluster)
    time.sleep(1)
    return (after - before - (cpu_ms(cluster) - after) * seconds) / pages


def print_row(name: str, small: float, large: float) -> None:
    print(f"| {name} | {small:.2f} | {large:.2f} | {large / small:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--objects", type=int, default=10_000)
    parser.add_argument("--pages", type=int, default=80, help="listings per round")
    args = parser.parse_args()
    if args.objects < 2 * FOLDERS or args.pages < 1:
        parser.error(f"use at least {2 * FOLDERS} objects and one page")
    binary = args.binary
    if not binary.is_file():
        parser.error(f"{binary} is not a file")
    os.environ["RINGFORT_BIN"] = str(binary)
    with contextlib.ExitStack() as stack:
        clusters = [Cluster(nodes=3, gateways=1), Cluster(nodes=12, gateways=1, disks=8)]
        for cluster in clusters:
            stack.callback(cluster.start().stop)
            fill(cluster, args.objects)
        print("| | 3 disks | 96 disks | Ratio |\n|---|---|---|---|")
        print_row("fullest disk / mean", *map(fullest, clusters))
        for name, query in LISTINGS.items():
            rounds = [[list_ms(cluster, query, args.pages) for cluster in clusters] for _ in range(5)]
            print_row(f"LIST of {name}, CPU ms", *map(statistics.median, zip(*rounds, strict=True)))


if __name__ == "__main__":
    main()
