#!/usr/bin/env python3
"""What it costs to upload objects of 8 MiB and replicate them to a second server, each with one disk.

    bench/replication.py --ringfort target/release/ringfort --minio /path/minio --mc /path/mc

CPU time counts from the first upload until the second server lists every object. Its objects are then read back.
"""

import argparse
import contextlib
import hashlib
import os
import runpy
import signal
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, NamedTuple

import servers

# `servers` has put the harness on the path.
from harness.clients import s3_client  # isort: skip
from harness.process import wait_until  # isort: skip

compare = argparse.Namespace(**runpy.run_path(str(Path(__file__).with_name("compare"))))

BUCKET = "ringfort-bench"
CLIENTS = 8


class Cost(NamedTuple):
    sender_ms: float
    receiver_ms: float
    objects_per_second: float


def link(source: servers.Peer, copy: servers.Peer, mc: str) -> None:
    """Has `source` replicate its bucket to `copy`."""
    keys = copy.keys
    if isinstance(source, servers.OneDisk):
        secret = source.folder / "secret"
        secret.write_text(keys.secret_key)
        source.admin("remote", "add", "copy", copy.endpoint, "--remote-access-key", keys.access_key, "--remote-secret-key-file", secret)
        source.admin("replication", "add", BUCKET, "--to", "copy")
        source.admin("replication", "status", "--wait")
        return
    here, there = (it.endpoint.replace("//", f"//{keys.access_key}:{keys.secret_key}@") for it in (source, copy))
    argv = [mc, "--config-dir", str(source.folder / "mc"), "replicate", "add", f"source/{BUCKET}", "--remote-bucket", f"{there}/{BUCKET}"]
    subprocess.run(argv, check=True, stdout=subprocess.DEVNULL, env={**os.environ, "MC_HOST_source": here})


def listed(s3: Any) -> dict[str, str]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
    return {it["Key"]: it["ETag"] for page in pages for it in page.get("Contents", [])}


def measure(asked: argparse.Namespace, kind: type[servers.Peer], name: str, binary: str) -> Cost:
    sides = [kind(name, binary), kind(name, binary)]
    with contextlib.ExitStack() as stack:
        for side in sides:
            stack.callback(side.stop)
            compare.start(side)
        source, copy = clients = [s3_client(side.endpoint, side.keys) for side in sides]
        for s3 in clients:
            s3.create_bucket(Bucket=BUCKET)
            s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        link(sides[0], sides[1], asked.mc)

        os.sync()
        before, began = [side.cpu_seconds() for side in sides], time.monotonic()
        options = ["--concurrency", CLIENTS, "--requests", asked.objects, "--warmup-seconds", 0]
        if not compare.run_load(asked.load, sides[0], "put-8m", *options):
            sys.exit(1)
        wait_until(lambda: len(listed(copy)) == asked.objects, "every replica", 600, 0.5)
        sender_ms, receiver_ms = [(side.cpu_seconds() - first) * 1000 / asked.objects for side, first in zip(sides, before, strict=True)]
        cost = Cost(sender_ms, receiver_ms, asked.objects / (time.monotonic() - began))

        for key, etag in listed(source).items():
            if hashlib.md5(copy.get_object(Bucket=BUCKET, Key=key)["Body"].read()).hexdigest() != etag.strip('"'):
                sys.exit(f"{name}: the replica of {key} differs")
        return cost


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ringfort", action="append", required=True, metavar="[NAME=]BINARY", help="repeat it to compare builds")
    parser.add_argument("--minio", help="needs --mc")
    parser.add_argument("--mc", default="mc", help="MinIO's client, which sets up its replication")
    parser.add_argument("--minio-host", default=servers.Minio.host, help="an address of this machine: MinIO may refuse loopback")
    parser.add_argument("--objects", type=compare.at_least(1), default=64, help="per round (default: 64)")
    parser.add_argument("--rounds", type=compare.at_least(1), default=3, help="the table shows their medians (default: 3)")
    parser.add_argument("--load", default=Path(__file__).resolve().parent.parent / "target/release/ringfort-bench")
    asked = parser.parse_args()
    for each in compare.SIGNALS:
        signal.signal(each, compare.leave)
    servers.Minio.host = asked.minio_host

    builds = (it.rpartition("=") for it in asked.ringfort)
    contenders: list[tuple[type[servers.Peer], str, str]] = [(servers.OneDisk, name or "ringfort", binary) for name, _, binary in builds]
    contenders += [(servers.MinioOneDisk, "minio", asked.minio)] if asked.minio else []
    rounds = [[measure(asked, *it) for it in contenders] for _ in range(asked.rounds)]
    costs = [Cost(*map(statistics.median, zip(*own, strict=True))) for own in zip(*rounds, strict=True)]
    minio_ms = costs[-1].sender_ms + costs[-1].receiver_ms if asked.minio else None
    compare.heading("Server", "Sender's CPU ms", "Receiver's CPU ms", "Objects/s", "MinIO's CPU to this")
    for (_, name, _), cost in zip(contenders, costs, strict=True):
        compare.row(name, *cost, compare.ratio(minio_ms, cost.sender_ms + cost.receiver_ms))


if __name__ == "__main__":
    main()
