"""Times `ringfort import` and `rclone sync` from one MinIO, each into a new `ringfort server`.

It needs the packages of compat-tests/requirements.txt, and minio and rclone on PATH or in RINGFORT_PEERS.
"""

import argparse
import http.client
import json
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "compat-tests"))
from harness import peers
from harness.imports import Target, in_parallel, running_target

WRITERS = 8
MIB = 1 << 20

Copy = Callable[[peers.Peer, Target, str, int], None]


def fill(source: peers.Peer, bucket: str, count: int, size: int) -> None:
    """Writes without signatures, which is several times as fast as boto3."""
    s3 = source.client()
    s3.create_bucket(Bucket=bucket)
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))

    def write(first: int) -> None:
        with closing(http.client.HTTPConnection(source.address)) as connection:
            for number in range(first, count, WRITERS):
                connection.request("PUT", f"/{bucket}/{number // 1000}/{number}", os.urandom(size))
                response = connection.getresponse()
                assert (response.status, response.read()) == (200, b"")

    in_parallel(write, range(WRITERS))
    s3.delete_bucket_policy(Bucket=bucket)


def copy_with_import(source: peers.Peer, target: Target, bucket: str, parallel: int) -> None:
    """Includes the comparison of both stores."""
    target.start_import(source.endpoint, source, "--bucket", bucket, "--parallel", parallel, "--no-identities", "--finish")


def copy_with_rclone(source: peers.Peer, target: Target, bucket: str, parallel: int) -> None:
    remotes = [
        f":s3,provider=Minio,endpoint='http://{address}',access_key_id={keys.access_key},secret_access_key='{keys.secret_key}':{bucket}"
        for address, keys in ((source.address, source), (target.endpoint, target.keys()))
    ]
    source.run("rclone", "sync", "--metadata", "--transfers", parallel, "--checkers", parallel, *remotes)


def measure(copy: Copy, source: peers.Peer, bucket: str, count: int, parallel: int) -> tuple[float, float, float]:
    """Seconds, and the server's CPU seconds and peak memory in MiB."""
    with tempfile.TemporaryDirectory() as folder, running_target(Path(folder) / "target") as target:
        started, cpu_before = time.monotonic(), target.process.cpu_seconds()
        copy(source, target, bucket, parallel)
        figures = time.monotonic() - started, target.process.cpu_seconds() - cpu_before, target.process.memory()["VmHWM"] / MIB
        assert sum(page["KeyCount"] for page in target.s3().get_paginator("list_objects_v2").paginate(Bucket=bucket)) == count
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("ringfort", help="the binary")
    parser.add_argument("--small", type=int, default=2000, help="objects of 4 KiB; another case has ten times as many")
    parser.add_argument("--large", type=int, default=16, help="objects of 64 MiB")
    parser.add_argument("--parallel", type=int, default=32, help="objects at once, for both tools")
    parser.add_argument("--rounds", type=int, default=1, help="the table has the medians")
    args = parser.parse_args()
    os.environ["RINGFORT_BIN"] = args.ringfort
    cases = {"small": (args.small, 4096), "many": (10 * args.small, 4096), "large": (args.large, 64 * MIB)}
    tools = {"ringfort import": copy_with_import, "rclone sync": copy_with_rclone}
    print("| Objects | KiB each | Tool | Seconds | Server CPU s | Server peak MiB |\n|---|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as folder, peers.minio(Path(folder)) as source:
        for bucket, (count, size) in cases.items():
            fill(source, bucket, count, size)
            rounds = [
                {name: measure(copy, source, bucket, count, args.parallel) for name, copy in tools.items()} for _ in range(args.rounds)
            ]
            for name in tools:
                seconds, cpu, memory = map(statistics.median, zip(*(it[name] for it in rounds), strict=True))
                print(f"| {count} | {size // 1024} | {name} | {seconds:.1f} | {cpu:.1f} | {memory:.0f} |", flush=True)


if __name__ == "__main__":
    main()
