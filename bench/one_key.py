"""Writes to one key through three gateways, as a lock or a counter causes them.

    python bench/one_key.py target/release/ringfort /path/earlier/ringfort

Each binary runs a cluster, and they take turns. The table shows medians of three rounds.
"""

import argparse
import contextlib
import itertools
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

from cpu_per_request import BUCKET, Client
from harness.cluster import Cluster

SECONDS = 3
# The headers of a PUT, and the status that it should get.
WRITE, REFUSED = ((), 200), ((("if-none-match", "*"),), 412)
# What each client sends. Only those that send the same as the first are measured.
CASES = {
    "1 client, refused": [REFUSED],
    "12 clients, refused": [REFUSED] * 12,
    "1 client writes, 11 are refused": [WRITE] + [REFUSED] * 11,
    "12 clients write": [WRITE] * 12,
}


def run_client(cluster, number, kind):
    """Uses the gateways in turn. Returns the milliseconds of each request, and whether it failed."""
    headers, expected = kind
    gateways = [Client(SimpleNamespace(keys=cluster.keys, endpoints=[endpoint])) for endpoint in cluster.endpoints]
    turns = itertools.islice(itertools.cycle(gateways), number, None)
    results, end = [], time.monotonic() + SECONDS
    while (began := time.monotonic()) < end:
        status, _ = next(turns).try_to_send("PUT", f"/{BUCKET}/key", headers=headers)
        results.append((1000 * (time.monotonic() - began), status != expected))
    return results


def measure(cluster, kinds):
    began = time.monotonic()
    with ThreadPoolExecutor(len(kinds)) as pool:
        clients = pool.map(run_client, itertools.repeat(cluster), itertools.count(), kinds)
    results = [result for kind, client in zip(kinds, clients) if kind == kinds[0] for result in client]
    times, failed = zip(*sorted(results))
    return failed.count(False) / (time.monotonic() - began), times[len(times) * 99 // 100], sum(failed)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", nargs="+")
    binaries = parser.parse_args().binary
    with contextlib.ExitStack() as stack:
        clusters = []
        for binary in binaries:
            if not (os.path.isfile(binary) and os.access(binary, os.X_OK)):
                parser.error(f"{binary} is not an executable file")
            os.environ["RINGFORT_BIN"] = os.path.abspath(binary)
            cluster = Cluster(gateways=3).start()
            stack.callback(cluster.stop)
            for path in (f"/{BUCKET}", f"/{BUCKET}/key"):
                Client(cluster).send("PUT", path)
            clusters.append(cluster)
        print("| Case | Binary | Requests/s | p99 ms | Failed in all rounds |\n|---|---|---|---|---|")
        for name, kinds in CASES.items():
            rounds = [[measure(cluster, kinds) for cluster in clusters] for _ in range(3)]
            for binary, results in zip(binaries, zip(*rounds)):
                rates, slowest, failed = zip(*results)
                rate, p99 = statistics.median(rates), statistics.median(slowest)
                print(f"| {name} | {binary} | {rate:,.1f} | {p99:,.1f} | {sum(failed)} |", flush=True)


if __name__ == "__main__":
    main()
