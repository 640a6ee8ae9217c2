#!/usr/bin/env python3
"""Ringfort's lead over the best peer for large objects, on one disk and on three nodes, with and without TLS.

    bench/leads.py --ringfort target/release/ringfort --minio /path/minio --seaweedfs /path/weed

A cell is the least CPU time of a peer divided by Ringfort's. Ringfort's MiB/s and the fastest peer's follow in brackets.
One server runs at a time. It is replaced by an empty one before it holds too much.
"""

import argparse
import contextlib
import os
import runpy
import shutil
import signal
import statistics
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import servers

compare = argparse.Namespace(**runpy.run_path(str(Path(__file__).with_name("compare"))))


class Row(NamedTuple):
    scenario: str
    # Uploads are counted, so that a fast machine does not fill its disk.
    requests: int
    # What the requests store, and what is prepared for them.
    written_mib: int = 0
    prepared_mib: int = 0
    clients: int | None = None


ROWS = {
    "put-10m": Row("put-10m", 60, written_mib=600),
    "put-10m-signed": Row("put-10m-signed", 60, written_mib=600),
    "cli-upload": Row("cli-upload", 4, written_mib=640),
    "get-10m": Row("get-10m", 200, prepared_mib=250),
    "cli-download": Row("cli-download", 12, prepared_mib=320),
    "mixed-10m": Row("mixed-10m", 200, written_mib=320, prepared_mib=210),
    "mixed-10m-signed": Row("mixed-10m-signed", 200, written_mib=320, prepared_mib=210),
    "get-64m": Row("get-64m", 32, prepared_mib=256),
    "put-1m": Row("put-1m", 300, written_mib=300),
    "get-1m": Row("get-1m", 1000, prepared_mib=64),
    "range-64k": Row("range-64k", 4000, prepared_mib=256),
    "put-10m-100": Row("put-10m", 120, written_mib=1200, clients=100),
}
# MinIO's client signs no payload over TLS.
NOT_WITH_TLS = ("put-10m-signed", "mixed-10m-signed")
# Ringfort's server, and its peers.
LAYOUTS = {
    "one-disk": (servers.OneDisk, servers.MinioOneDisk, servers.SeaweedOneDisk),
    "coded": (servers.CodedNode, servers.Minio, servers.Seaweed),
    "replicas": (servers.ServingNode, servers.Minio, servers.Seaweed),
}
STORED_MIB_MAX = 1400


class Contender(NamedTuple):
    name: str
    kind: type[servers.Server]
    binary: str


class Figures(NamedTuple):
    cpu_ms_per_gib: float
    mib_per_second: float


# By row, TLS and contender: the figures of each round, or None where a request failed.
Results = dict[tuple[str, bool, Contender], list[Figures | None]]


def arguments() -> argparse.Namespace:
    def program(text: str) -> str:
        if not (found := shutil.which(text)):
            raise argparse.ArgumentTypeError(f"{text} is not a program")
        return os.path.abspath(found)

    def build(text: str) -> tuple[str, str]:
        name, _, binary = text.rpartition("=")
        return name or "ringfort", program(binary)

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--ringfort", type=build, action="append", required=True, metavar="[NAME=]BINARY", help="repeat it to compare builds"
    )
    parser.add_argument("--minio", type=program)
    parser.add_argument("--seaweedfs", type=program, help="runs only without TLS")
    parser.add_argument("--row", nargs="+", choices=ROWS, default=list(ROWS), metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--layout", nargs="+", choices=LAYOUTS, default=list(LAYOUTS))
    parser.add_argument("--tls", choices=["off", "on", "both"], default="both")
    parser.add_argument("--rounds", type=compare.at_least(1), default=1, help="the tables show their medians (default: 1)")
    parser.add_argument("--scale", type=float, default=1, help="sends this many times the requests, and needs as much more disk")
    parser.add_argument(
        "--minio-host", default=servers.Minio.host, help="an address of this machine: in a container, MinIO refuses loopback"
    )
    parser.add_argument("--load", type=program, default=str(Path(__file__).resolve().parent.parent / "target/release/ringfort-bench"))
    asked = parser.parse_args()
    if len(dict(asked.ringfort)) < len(asked.ringfort):
        parser.error("give each build its own name, as in --ringfort NAME=BINARY")
    if not asked.scale > 0:
        parser.error("--scale must be above 0")
    asked.cases = [
        (name, has_tls)
        for has_tls in {"off": [False], "on": [True], "both": [False, True]}[asked.tls]
        for name in asked.row
        if not (has_tls and name in NOT_WITH_TLS)
    ]
    if not asked.cases:
        parser.error("signed rows run only without TLS")
    return asked


def builds(asked: argparse.Namespace, layout: str) -> list[Contender]:
    return [Contender(name, LAYOUTS[layout][0], binary) for name, binary in asked.ringfort]


def peers(asked: argparse.Namespace, layout: str, has_tls: bool) -> list[Contender]:
    _, minio, seaweed = LAYOUTS[layout]
    named = [("minio", minio, asked.minio), ("seaweedfs", seaweed, None if has_tls else asked.seaweedfs)]
    return [Contender(name, kind, binary) for name, kind, binary in named if binary]


def batches(names: list[str]) -> Iterator[list[str]]:
    """Groups the rows, so that those of a group fit into one server."""
    batch: list[str] = []
    for name in names:
        if batch and sum(ROWS[it].written_mib + ROWS[it].prepared_mib for it in [*batch, name]) > STORED_MIB_MAX:
            yield batch
            batch = []
        batch.append(name)
    yield batch


def measure(asked: argparse.Namespace, server: servers.Server, row: Row, is_first: bool) -> Figures | None:
    def load(requests: int, *more: str) -> Any:
        clients = row.clients or compare.CONNECTIONS[row.scenario]
        options = ["--concurrency", clients, "--requests", max(requests, 1), "--warmup-seconds", 0, *more]
        return compare.run_load(asked.load, server, row.scenario, *options)

    requests = round(row.requests * asked.scale)
    # This prepares objects and reads them, or lets a new server allocate its memory.
    if (row.prepared_mib or is_first) and not load(requests // 3):
        return None
    if not (report := load(requests, "--prepared")):
        return None
    gib = report["mebibytes_per_second"] * report["seconds"] / 1024
    return Figures(report["server_cpu_ms_per_request"] * report["requests"] / gib, report["mebibytes_per_second"])


def run_round(asked: argparse.Namespace, has_tls: bool, results: Results) -> None:
    contenders = dict.fromkeys(it for layout in asked.layout for it in builds(asked, layout) + peers(asked, layout, has_tls))
    for batch in batches([name for name, tls in asked.cases if tls == has_tls]):
        for contender in contenders:
            server = contender.kind(contender.name, contender.binary)
            with contextlib.ExitStack() as stack:
                stack.callback(server.stop)
                compare.start(server)
                # SeaweedFS fails some uploads if many arrive at an empty bucket together.
                compare.run_load(asked.load, server, "put-4k", "--requests", 1, "--warmup-seconds", 0)
                for name in batch:
                    figures = measure(asked, server, ROWS[name], name == batch[0])
                    results[name, has_tls, contender].append(figures)
                    said = "{:,.0f} ms per GiB, {:,.0f} MiB/s".format(*figures) if figures else "failed"
                    print(f"{label(name, has_tls)}, {contender.name} ({contender.kind.__name__}): {said}", file=sys.stderr)


def label(name: str, has_tls: bool) -> str:
    return f"{name} with TLS" if has_tls else name


def medians(rounds: list[Figures | None]) -> Figures | None:
    return None if None in rounds else Figures(*map(statistics.median, zip(*rounds, strict=True)))


def lead(own: Figures | None, others: list[Figures | None]) -> str:
    if not own:
        return "failed"
    remark = ", but a peer failed" if None in others else ""
    if not (measured := [it for it in others if it]):
        return f"({own.mib_per_second:,.0f}){remark}"
    ratio = compare.ratio(min(it.cpu_ms_per_gib for it in measured), own.cpu_ms_per_gib) or 0
    return f"{ratio:.2f} ({own.mib_per_second:,.0f}; {max(it.mib_per_second for it in measured):,.0f}){remark}"


def print_tables(asked: argparse.Namespace, results: Results) -> None:
    figures = {key: medians(rounds) for key, rounds in results.items()}
    columns = [(layout, it) for layout in asked.layout for it in builds(asked, layout)]
    compare.heading("Best peer's CPU to ours (MiB/s; the fastest peer's)", *(f"{layout}: {it.name}" for layout, it in columns))
    for name, has_tls in asked.cases:
        others = {layout: [figures[name, has_tls, it] for it in peers(asked, layout, has_tls)] for layout in asked.layout}
        compare.row(label(name, has_tls), *(lead(figures[name, has_tls, it], others[layout]) for layout, it in columns))

    columns = [(layout, it) for layout in asked.layout for it in builds(asked, layout) + peers(asked, layout, False)]
    compare.heading("CPU ms per GiB", *(f"{layout}: {it.name}" for layout, it in columns))
    cpu = {key: it.cpu_ms_per_gib for key, it in figures.items() if it}
    for name, has_tls in asked.cases:
        compare.row(label(name, has_tls), *(cpu.get((name, has_tls, it)) for _, it in columns))
        if name == "put-10m-100" and "put-10m" in asked.row:
            crowded = (compare.ratio(cpu.get((name, has_tls, it)), cpu.get(("put-10m", has_tls, it))) for _, it in columns)
            compare.row(label("100 clients to 20", has_tls), *crowded)


def main() -> int:
    asked = arguments()
    for each in compare.SIGNALS:
        signal.signal(each, compare.leave)
    servers.Minio.host = asked.minio_host
    results: Results = defaultdict(list)
    with tempfile.TemporaryDirectory() as folder:
        for has_tls in sorted({tls for _, tls in asked.cases}):
            servers.Server.tls = servers.make_certificate(Path(folder), asked.minio_host) if has_tls else None
            for _ in range(asked.rounds):
                run_round(asked, has_tls, results)
    print_tables(asked, results)
    return int(any(None in rounds for rounds in results.values()))


if __name__ == "__main__":
    sys.exit(main())
