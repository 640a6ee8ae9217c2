"""Checks and measures snapshots on real processes. The exit code is 1 if a check fails.

    python bench/snapshots.py target/release/ringfort chains time cpu table

chains  Writers go round three gateways whose clocks differ, and write each key after the last was acknowledged. A node is killed, and
        returns. No snapshot may show a key without its predecessors, and a final one must list the same twice. Needs libfaketime.
time    How long a snapshot takes, of ten objects and of many.
cpu     CPU of all processes per PUT and GET, in a bucket without snapshots and in one with many.
table   pyarrow reads a Parquet table from a snapshot while the table is rewritten. Needs pyarrow.
"""

import argparse
import contextlib
import glob
import io
import itertools
import json
import os
import statistics
import threading
import time
import urllib.error
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from cpu_per_request import Client, cpu_ms
from harness.clients import s3_client
from harness.cluster import REGION, Cluster
from harness.process import wait_until

VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
# The gateways' clocks, in seconds. They differ by as much as --max-clock-skew-ms allows.
SKEWS = ("-0.24", "+0", "+0.24")
CHAINS = 6
# Each key with its version and ETag.
Listing = list[tuple[str, str, str]]
Worker = Callable[[threading.Event], None]
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@contextlib.contextmanager
def new_cluster(gateways: int) -> Iterator[Cluster]:
    cluster = Cluster(gateways=gateways).start()
    try:
        yield cluster
        assert not cluster.panics(), cluster.panics()
    finally:
        cluster.stop()


def create_bucket(cluster: Cluster, bucket: str) -> None:
    client = Client(cluster)
    client.send("PUT", f"/{bucket}")
    client.send("PUT", f"/{bucket}", [("versioning", "")], VERSIONING)


def snapshots(cluster: Cluster, bucket: str, body: dict[str, str] | None = None, gateway: int = 0) -> Any:
    """Lists a bucket's snapshots, or takes one. Unlike the command, this starts no process."""
    url = f"http://{cluster.gateway_admin[gateway]}/admin/v1/buckets/{bucket}/snapshots"
    headers = {"Authorization": f"Bearer {cluster.admin_token}", "Content-Type": "application/json"}
    with _opener.open(urllib.request.Request(url, json.dumps(body).encode() if body else None, headers), timeout=60) as answer:
        return json.load(answer)


def listing(s3: Any, bucket: str) -> Listing:
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket)
    return [(it["Key"], it["VersionId"], it["ETag"]) for page in pages for it in page.get("Versions", [])]


@contextlib.contextmanager
def meanwhile(*workers: Worker) -> Iterator[None]:
    """Runs each worker on a thread, until the event that it gets is set."""
    is_over = threading.Event()
    with ThreadPoolExecutor(len(workers)) as pool:
        running = [pool.submit(worker, is_over) for worker in workers]
        try:
            yield
        finally:
            is_over.set()
        for one in running:
            one.result()


def skew_clocks(cluster: Cluster) -> None:
    library = next(iter(glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")), None)
    assert library, "install libfaketime"
    for gateway, skew in zip(cluster.gateways, SKEWS, strict=True):
        gateway.terminate()
        faked = {"LD_PRELOAD": library, "FAKETIME": skew, "DONT_FAKE_MONOTONIC": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        gateway.env = {**gateway.env, **faked, "NO_FAKE_STAT": "1"}
        cluster.restart(gateway)
        with open(f"/proc/{gateway.pid}/maps") as maps:
            assert "libfaketime" in maps.read(), "the binary does not load libfaketime"


def chain_lengths(listed: Listing) -> list[int]:
    """Fails if a chain has a gap."""
    numbers = defaultdict(list)
    for key, _, _ in listed:
        chain, number = key.split("/")
        numbers[int(chain)].append(int(number))
    for name, found in numbers.items():
        assert found == list(range(len(found))), f"chain {name} lacks {sorted(set(range(max(found))) - set(found))}"
    return [len(numbers[chain]) for chain in range(CHAINS)]


def chains(asked: argparse.Namespace) -> None:
    with new_cluster(gateways=3) as cluster:
        skew_clocks(cluster)
        create_bucket(cluster, "chains")
        clients = [s3_client(endpoint, cluster.keys, retries={"total_max_attempts": 1}) for endpoint in cluster.endpoints]
        readers = [s3_client(endpoint, cluster.keys, retries={"total_max_attempts": 10}) for endpoint in cluster.endpoints]
        acknowledged, retries = [0] * CHAINS, [0] * CHAINS

        def writer(chain: int) -> Worker:
            def write(is_over: threading.Event) -> None:
                for s3 in itertools.takewhile(lambda _: not is_over.is_set(), itertools.cycle(clients)):
                    try:
                        s3.put_object(Bucket="chains", Key=f"{chain}/{acknowledged[chain]:08}", Body=b"x")
                        acknowledged[chain] += 1
                    except BotoCoreError, ClientError:
                        retries[chain] += 1

            return write

        taken, victim, refusals = {}, cluster.nodes[-1], 0
        with meanwhile(*map(writer, range(CHAINS))):
            for number in range(asked.snapshots):
                if number == asked.snapshots // 3:
                    victim.kill()
                elif number == 2 * asked.snapshots // 3:
                    victim.start()
                goal = sum(acknowledged) + CHAINS
                wait_until(lambda goal=goal: sum(acknowledged) >= goal, "more keys", 60, 0.005)
                for attempt in range(20):
                    before = list(acknowledged)
                    try:
                        snapshot = snapshots(cluster, "chains", {"name": f"s{number}-{attempt}"}, number % 3)
                        break
                    except urllib.error.HTTPError as error:
                        assert error.code == 503 and attempt < 19, error.read()
                        refusals += 1
                taken[snapshot["alias"]] = (before, list(acknowledged))
                if number % 10 == 0:
                    chain_lengths(listing(readers[(number + 1) % 3], snapshot["alias"]))

        began = time.monotonic()
        wait_until(lambda: all(it["is_final"] for it in snapshots(cluster, "chains")["snapshots"]), "final snapshots", 120)
        waited = time.monotonic() - began
        first = {alias: listing(readers[0], alias) for alias in taken}
        for alias, (before, after) in taken.items():
            for length, least, most in zip(chain_lengths(first[alias]), before, after, strict=True):
                # One more key may have been under way.
                assert least <= length <= most + 1, f"{alias} has {length} keys of a chain, not {least} to {most + 1}"
        # The second listing has to count on the node that was killed.
        cluster.wait_all_ready()
        cluster.nodes[0].kill()
        for alias in taken:
            assert listing(readers[2], alias) == first[alias], f"{alias} has changed"
        print(f"chains: {len(taken)} snapshots of {sum(acknowledged)} keys have no gap, and list the same twice")
        print(f"        {sum(retries)} writes and {refusals} snapshots were repeated; all were final {waited:.1f} s after the last")


def fill(cluster: Cluster, bucket: str, count: int) -> None:
    def put(first: int) -> None:
        client = Client(cluster)
        for number in range(first, count, 8):
            client.send("PUT", f"/{bucket}/{number:08}", body=b"x")

    create_bucket(cluster, bucket)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(put, range(8)))


def timed(asked: argparse.Namespace) -> None:
    with new_cluster(gateways=1) as cluster:
        counts, times = {"few": 10, "many": asked.objects}, defaultdict(list)
        for bucket, count in counts.items():
            fill(cluster, bucket, count)
        for number, bucket in itertools.product(range(4 * asked.rounds), counts):
            began = time.perf_counter()
            snapshots(cluster, bucket, {"name": f"s{number}"})
            times[bucket].append(time.perf_counter() - began)
            # Otherwise the next one would compete with the check that makes this one final.
            wait_until(lambda bucket=bucket: snapshots(cluster, bucket)["snapshots"][-1]["is_final"], "a final snapshot", 120, 0.02)
        for bucket, count in counts.items():
            print(f"time:   a snapshot of {count} objects takes {statistics.median(times[bucket]) * 1000:.1f} ms")


def cpu(asked: argparse.Namespace) -> None:
    with new_cluster(gateways=1) as cluster:
        client, body, buckets = Client(cluster), os.urandom(4096), ("without", "with")
        for bucket in buckets:
            create_bucket(cluster, bucket)
        for number in range(100):
            snapshots(cluster, "with", {"name": f"s{number}"})
        wait_until(lambda: all(it["is_final"] for it in snapshots(cluster, "with")["snapshots"]), "final snapshots", 120)
        used = defaultdict(list)
        for number in range(asked.rounds):
            for case, method, sent in (("PUT of a new key", "PUT", body), ("overwriting PUT", "PUT", body), ("GET", "GET", b"")):
                # Each goes first in turn.
                for bucket in buckets[:: 1 if number % 2 else -1]:
                    began = cpu_ms(cluster)
                    for key in range(asked.requests):
                        client.send(method, f"/{bucket}/{number}/{key}", body=sent)
                    used[case, bucket].append((cpu_ms(cluster) - began) / asked.requests)
        for case in dict.fromkeys(case for case, _ in used):
            none, many = (statistics.median(used[case, bucket]) for bucket in buckets)
            print(f"cpu:    {case:17} {none:.3f} ms without snapshots, {many:.3f} ms with 100 ({many / none - 1:+.1%})")


def table(asked: argparse.Namespace) -> None:
    import pyarrow
    from pyarrow import dataset, fs, parquet

    files, rows = 8, asked.objects
    with new_cluster(gateways=2) as cluster:
        create_bucket(cluster, "lake")
        s3, written = s3_client(cluster.endpoints[0], cluster.keys), [0]

        def write(edition: int) -> None:
            """Overwrites most files, and replaces one with a file of another name."""
            for file in range(files):
                columns = {"id": range(file * rows, (file + 1) * rows), "edition": [edition] * rows}
                parquet.write_table(pyarrow.table(columns), buffer := io.BytesIO())
                s3.put_object(Bucket="lake", Key=f"table/{file}-{0 if file else edition}.parquet", Body=buffer.getvalue())
            s3.delete_object(Bucket="lake", Key=f"table/0-{edition - 1}.parquet")
            written[0] = edition

        def rewrite(is_over: threading.Event) -> None:
            while not is_over.is_set():
                write(written[0] + 1)

        write(1)
        alias = snapshots(cluster, "lake", {"name": "first"})["alias"]
        assert cluster.keys
        keys = {"access_key": cluster.keys.access_key, "secret_key": cluster.keys.secret_key}
        store, reads = fs.S3FileSystem(endpoint_override=cluster.endpoints[1], region=REGION, **keys), 0
        with meanwhile(rewrite):
            while reads < asked.rounds or written[0] <= asked.rounds:
                read = dataset.dataset(f"{alias}/table", filesystem=store).to_table()
                assert read["edition"].unique().to_pylist() == [1]
                assert sorted(read["id"].to_pylist()) == list(range(files * rows))
                reads += 1
        print(f"table:  pyarrow read the same {files * rows} rows {reads} times, while the table was rewritten {written[0] - 1} times")


CASES = {"chains": chains, "time": timed, "cpu": cpu, "table": table}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("cases", nargs="+", choices=CASES)
    parser.add_argument("--snapshots", type=int, default=200, help="for chains")
    parser.add_argument("--objects", type=int, default=100_000, help="for time; for table, the rows of a file")
    parser.add_argument("--requests", type=int, default=2_000, help="of one round, for cpu")
    parser.add_argument("--rounds", type=int, default=5)
    asked = parser.parse_args()
    os.environ["RINGFORT_BIN"] = asked.binary
    # pyarrow's AWS SDK would look for an instance's credentials.
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    for case in asked.cases:
        CASES[case](asked)


if __name__ == "__main__":
    main()
