#!/usr/bin/env python3
"""What compression saves and costs with real files, beside MinIO and Garage at the same redundancy.

    bench/compressed.py FOLDER --ringfort target/release/ringfort --minio /path/minio --garage /path/garage

FOLDER has a subfolder for each kind of file, and one of them is `logs`. One server runs at a time, and every file is read back.
"""

import argparse
import contextlib
import errno
import itertools
import math
import os
import random
import runpy
import shutil
import signal
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import servers
from shape import cpu_ms

# `servers` has put the harness on the path.
from harness.clients import s3_client  # isort: skip

compare = argparse.Namespace(**runpy.run_path(str(Path(__file__).with_name("compare"))))

GIB, BLOCK_BYTES, RANGE_BYTES = 1 << 30, 4096, 64 << 10
ZEROS = bytes(BLOCK_BYTES)
PACKED, PLAIN = "packed", "plain"
# MinIO chooses by name, so every key has this ending.
SUFFIX = ".data"
LAYOUTS: dict[str, dict[str, type[servers.Server]]] = {
    "one-disk": {"ringfort": servers.OneDisk, "minio": servers.MinioOneDisk, "garage": servers.GarageOneDisk},
    "coded": {"ringfort": servers.CodedNode, "minio": servers.Minio},
    "replicas": {"ringfort": servers.ServingNode, "garage": servers.Garage},
}
WRITE, READ = "logs, CPU ms per GiB written", "logs, CPU ms per GiB read"
RANGE, NOISE = "64 KiB, CPU ms", "incompressible, CPU ms per GiB"

# The files of each kind.
Corpus = dict[str, list[bytes]]
# One server's figures, by the names of their rows.
Figures = dict[str, float]


def arguments() -> argparse.Namespace:
    def program(text: str) -> str:
        if not (found := shutil.which(text)):
            raise argparse.ArgumentTypeError(f"{text} is not a program")
        return os.path.abspath(found)

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, metavar="FOLDER")
    parser.add_argument("--ringfort", type=program, required=True)
    parser.add_argument("--minio", type=program)
    parser.add_argument("--garage", type=program)
    parser.add_argument("--layout", nargs="+", choices=LAYOUTS, default=list(LAYOUTS))
    parser.add_argument("--scale", type=float, default=1, help="multiplies the requests for CPU times, and the large object's 1 GiB")
    parser.add_argument("--minio-host", default=servers.Minio.host, help="an address of this machine: MinIO may refuse loopback")
    parser.add_argument("--load", type=program, default=str(Path(__file__).resolve().parent.parent / "target/release/ringfort-bench"))
    asked = parser.parse_args()
    if not asked.scale >= 0.001:
        parser.error("--scale must be at least 0.001")
    if not any(it.is_file() and it.stat().st_size for it in (asked.folder / "logs").rglob("*")):
        parser.error(f"{asked.folder}/logs holds no data")
    return asked


def read_corpus(folder: Path) -> Corpus:
    kinds = sorted(it for it in folder.iterdir() if it.is_dir())
    return {kind.name: [it.read_bytes() for it in sorted(kind.rglob("*")) if it.is_file()] for kind in kinds}


def filled_blocks(path: Path) -> int:
    """Counts the blocks that hold more than zeros. It skips holes, which can be very large."""
    count, offset = 0, 0
    with path.open("rb", buffering=0) as file:
        while True:
            try:
                offset = file.seek(offset, os.SEEK_DATA)
            except OSError as error:
                if error.errno != errno.ENXIO:
                    raise
                return count
            data = file.read(256 * BLOCK_BYTES)
            count += sum(not ZEROS.startswith(data[at : at + BLOCK_BYTES]) for at in range(0, len(data), BLOCK_BYTES))
            offset += len(data)


def disk_bytes(folder: Path) -> int:
    """The blocks of all folders and files below `folder`, without logs and without blocks of zeros."""
    total = 0
    for path in folder.rglob("*"):
        # Servers replace their files at any time.
        with contextlib.suppress(FileNotFoundError):
            if path.is_dir():
                total += path.stat().st_blocks * 512
            elif path.is_file() and not (path.parent == folder and path.suffix == ".log"):
                total += BLOCK_BYTES * filled_blocks(path)
    return total


def settled_disk_bytes(folder: Path) -> int:
    """Waits for the last replica, which may follow the answer to an upload."""
    last = disk_bytes(folder)
    for _ in range(10):
        time.sleep(0.3)
        if last == (last := disk_bytes(folder)):
            break
    return last


def get(s3: Any, bucket: str, key: str, expected: bytes, **more: str) -> None:
    if s3.get_object(Bucket=bucket, Key=key + SUFFIX, **more)["Body"].read() != expected:
        sys.exit(f"{s3.meta.endpoint_url} returned other bytes for {bucket}/{key}")


def put_all(s3: Any, prefix: str, files: list[bytes]) -> None:
    for number, body in enumerate(files):
        s3.put_object(Bucket=PACKED, Key=f"{prefix}/{number}{SUFFIX}", Body=body)


def get_all(s3: Any, prefix: str, files: list[bytes]) -> None:
    for number, body in enumerate(files):
        get(s3, PACKED, f"{prefix}/{number}", body)


def measure_disk(server: Any, s3: Any, corpus: Corpus) -> Figures:
    figures, before = {}, settled_disk_bytes(server.folder)
    for kind, files in corpus.items():
        put_all(s3, kind, files)
        get_all(s3, kind, files)
        after = settled_disk_bytes(server.folder)
        figures[f"{kind}, disk in MB"], before = (after - before) / 1e6, after
    return figures


def measure_logs(server: Any, s3: Any, logs: list[bytes], scale: float) -> Figures:
    gib = sum(map(len, logs)) / GIB
    times, written, read = math.ceil(scale / 8 / gib), itertools.count(), itertools.count()
    return {
        WRITE: cpu_ms(server, lambda: put_all(s3, f"again-{next(written)}", logs), times, rounds=3) / gib,
        READ: cpu_ms(server, lambda: get_all(s3, f"again-{next(read)}", logs), times, rounds=3) / gib,
    }


def in_both_buckets(name: str, rounds: int, cost: Callable[[str], float]) -> Figures:
    """The buckets take turns in going first, so that a drift of the machine hits both alike."""
    costs: dict[str, list[float]] = {PACKED: [], PLAIN: []}
    for number in range(rounds):
        for bucket in sorted(costs, reverse=bool(number % 2)):
            costs[bucket].append(cost(bucket))
    return {f"{name}, {bucket}": statistics.median(own) for bucket, own in costs.items()}


def measure_ranges(server: Any, s3: Any, logs: list[bytes], scale: float) -> Figures:
    joined, size, dice = b"".join(logs), round(GIB * scale), random.Random(1)
    large = (joined * math.ceil(size / len(joined)))[:size]
    for bucket in PACKED, PLAIN:
        s3.put_object(Bucket=bucket, Key=f"large{SUFFIX}", Body=large)
    os.sync()

    def read_range(bucket: str) -> None:
        start = dice.randrange(size // 4, 3 * size // 4)
        get(s3, bucket, "large", large[start : start + RANGE_BYTES], Range=f"bytes={start}-{start + RANGE_BYTES - 1}")

    return in_both_buckets(RANGE, 6, lambda bucket: cpu_ms(server, lambda: read_range(bucket), math.ceil(150 * scale), rounds=1))


def measure_noise(server: Any, load: str, scale: float) -> Figures:
    uploads = math.ceil(8 * scale)

    def upload(bucket: str) -> None:
        if not compare.run_load(
            load, server, "put-10m", "--bucket", bucket, "--concurrency", 2, "--requests", uploads, "--warmup-seconds", 0
        ):
            sys.exit(1)

    return in_both_buckets(NOISE, 10, lambda bucket: cpu_ms(server, lambda: upload(bucket), 1, rounds=1) * GIB / (uploads * 10 << 20))


def measure(asked: argparse.Namespace, server: Any, corpus: Corpus) -> Figures:
    with contextlib.ExitStack() as stack:
        stack.callback(server.stop)
        compare.start(server)
        no_hashes = {"request_checksum_calculation": "when_required", "response_checksum_validation": "when_required"}
        s3 = s3_client(server.endpoint, server.keys, s3={"payload_signing_enabled": False}, **no_hashes)
        if server.is_peer:
            s3.create_bucket(Bucket=PACKED)
        else:
            server.admin("bucket", "create", PACKED, "--compression", "on")
            server.admin("bucket", "create", PLAIN, "--compression", "off")
        figures = measure_disk(server, s3, corpus) | measure_logs(server, s3, corpus["logs"], asked.scale)
        if not server.is_peer:
            figures |= measure_noise(server, asked.load, asked.scale) | measure_ranges(server, s3, corpus["logs"], asked.scale)
        return figures


def goals(measured: dict[str, Figures], corpus: Corpus) -> dict[tuple[str, str], float | None]:
    """One layout's ratios, by their names and the most that they should be."""
    own = measured["ringfort"]

    def to_best(row: str, *peers: str) -> Any:
        return compare.ratio(own[row], min((measured[it][row] for it in peers if it in measured), default=None))

    def to_plain(name: str) -> Any:
        return compare.ratio(own[f"{name}, {PACKED}"], own[f"{name}, {PLAIN}"])

    return {
        **{
            (f"disk for {kind}, to the better peer", "1.0" if kind in ("logs", "json") else ""): to_best(row, "minio", "garage")
            for kind, row in ((kind, f"{kind}, disk in MB") for kind in corpus)
        },
        ("disk for logs, to MinIO's", "0.5"): to_best("logs, disk in MB", "minio"),
        ("CPU to write logs, to MinIO's", "1.0"): to_best(WRITE, "minio"),
        ("CPU to read logs, to MinIO's", "1.0"): to_best(READ, "minio"),
        ("CPU for 64 KiB of a compressed object, to an uncompressed one", "3"): to_plain(RANGE),
        ("CPU for incompressible uploads, to a bucket without the setting", "1.05"): to_plain(NOISE),
    }


def print_tables(results: dict[str, dict[str, Figures]], corpus: Corpus) -> None:
    compare.heading("Kind", "Files", "MB")
    for kind, files in corpus.items():
        compare.row(kind, len(files), sum(map(len, files)) / 1e6)

    columns = {f"{layout}: {name}": figures for layout, measured in results.items() for name, figures in measured.items()}
    compare.heading("Figure", *columns)
    for row in next(iter(columns.values())):
        compare.row(row, *(figures.get(row) for figures in columns.values()))

    ratios = [goals(measured, corpus) for measured in results.values()]
    compare.heading("Ratio", "Goal: at most", *results)
    for goal in ratios[0]:
        compare.row(*goal, *(own[goal] for own in ratios))


def main() -> None:
    asked = arguments()
    for each in compare.SIGNALS:
        signal.signal(each, compare.leave)
    servers.Minio.host = asked.minio_host
    servers.Minio.settings = {"MINIO_COMPRESSION_ENABLE": "on", "MINIO_COMPRESSION_EXTENSIONS": SUFFIX}

    corpus = read_corpus(asked.folder)
    results: dict[str, dict[str, Figures]] = {layout: {} for layout in asked.layout}
    for layout, measured in results.items():
        for name, kind in LAYOUTS[layout].items():
            if binary := getattr(asked, name):
                print(f"{layout}: {name}", file=sys.stderr)
                measured[name] = measure(asked, kind(name, binary), corpus)
    print_tables(results, corpus)


if __name__ == "__main__":
    main()
