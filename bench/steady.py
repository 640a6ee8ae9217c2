#!/usr/bin/env python3
"""Measures the latency of small requests during background work, and with a delay between nodes.

    bench/steady.py --ringfort target/release/ringfort --minio /path/minio

GETs and PUTs of 4 KiB arrive at a fixed rate, together a third of what the server can do. bench/README.md explains the columns.
"""

import argparse
import contextlib
import json
import os
import runpy
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import servers
import stalls
from harness.long_line import long_line
from harness.process import wait_until

compare = argparse.Namespace(**runpy.run_path(str(Path(__file__).with_name("compare"))))

CASES = ("node-killed", "rebuild", "conversion", "encryption", "scrub", "delay")
DEFAULT_CASES = ("node-killed", "rebuild", "conversion", "delay")
SMALL = ("get-4k", "put-4k")
# Ringfort notices its clients within this time.
WARMUP_SECONDS = 2
ROUND_TRIP_SECONDS = 0.002
WAIT_SECONDS = 120
Report = dict[str, Any]
KINDS = {"ringfort": servers.ServingNode, "coded": servers.CodedNode, "minio": servers.Minio}


class Load:
    """The load generator, against one server."""

    def __init__(self, asked: argparse.Namespace, server: Any) -> None:
        self.asked, self.server = asked, server
        self.rates: dict[str, int] = {}
        self.at_rest: list[Report] = []
        self.stalls: list[str] = []

    @contextlib.contextmanager
    def running(self, scenario: str, *args: object) -> Iterator[subprocess.Popen[str]]:
        argv = [self.asked.load, "--json", "--keep", "--endpoint", self.server.endpoint, "--scenario", scenario, *args]
        keys = {"RINGFORT_ACCESS_KEY": self.server.keys.access_key, "RINGFORT_SECRET_KEY": self.server.keys.secret_key}
        with subprocess.Popen(list(map(str, argv)), stdout=subprocess.PIPE, text=True, env={**os.environ, **keys}) as process:
            try:
                yield process
            finally:
                process.kill()

    def run(self, scenario: str, *args: object) -> Report:
        with self.running(scenario, "--warmup-seconds", 0, *args) as process:
            report = report_of(process)
        assert not report["errors"], report["first_error"]
        return report

    def prepare(self) -> None:
        for number, first in enumerate(range(0, self.asked.objects, 16)):
            self.run("put-64m", "--bucket", f"large-{number}", "--requests", min(16, self.asked.objects - first), "--concurrency", 2)
        os.sync()
        for scenario in SMALL:
            # Each of the two takes a sixth of the server.
            self.rates[scenario] = max(1, round(self.run(scenario, "--seconds", 2)["requests_per_second"] / 6))
        if self.asked.rates:
            self.rates = dict(zip(SMALL, self.asked.rates, strict=True))

    @contextlib.contextmanager
    def steady(self, seconds: int) -> Iterator[list[subprocess.Popen[str]]]:
        with contextlib.ExitStack() as stack:
            args = ("--prepared", "--concurrency", 32, "--seconds", seconds, "--warmup-seconds", WARMUP_SECONDS)
            yield [stack.enter_context(self.running(scenario, "--rate", rate, *args)) for scenario, rate in self.rates.items()]

    def measure(self, case: str, is_going_on: Callable[[], bool] = lambda: True, fault: Callable[[], None] | None = None) -> None:
        """Prints the rows of a case. `fault` strikes a second into it."""
        watch: contextlib.AbstractContextManager[list[str]] = contextlib.nullcontext([])
        if not (self.server.is_peer or self.asked.no_trace):
            watch = stalls.explained(self.server.cluster)
        with watch as lines, self.steady(self.asked.seconds) as processes:
            time.sleep(WARMUP_SECONDS)
            before = written_mib()
            if fault:
                time.sleep(1)
                fault()
            reports = [report_of(process) for process in processes]
            written = (written_mib() - before) / self.asked.seconds or None
            if not is_going_on():
                compare.warn(f"{self.server.name}: the {case} ended before its measurement did; raise --objects")
        self.stalls += [f"- {self.server.name}, {case}: {line}" for line in lines]
        self.at_rest = self.at_rest or reports
        for report, rest in zip(reports, self.at_rest, strict=True):
            times = (report["p50_ms"], report["p99_ms"], compare.ratio(report["p99_ms"], rest["p99_ms"]), report["max_ms"])
            compare.row(self.server.name, case, report["scenario"], self.rates[report["scenario"]], *times, report["errors"], written)
            # Only Ringfort has promised that no request fails.
            assert self.server.is_peer or not report["errors"], report["first_error"]


def written_mib() -> float:
    """By the block device, if there is one. A sync would disturb the measurement, so the page cache is left out."""
    stat = servers.device_stat()
    return int(stat.read_text().split()[6]) * 512 / (1 << 20) if stat else 0


def report_of(process: subprocess.Popen[str]) -> Report:
    output = process.communicate()[0]
    assert output, "the load generator printed no report"
    report: Report = json.loads(output)[0]
    return report


def rebuild(load: Load) -> None:
    """Gives the last node an empty disk."""
    server, node = load.server, load.server.nodes[-1]
    with load.steady(WAIT_SECONDS):
        node.kill()
        if server.is_peer:
            drive = server.folder / node.name
            shutil.rmtree(drive)
            drive.mkdir()
            node.start()
            healing = drive / ".minio.sys/buckets/.healing.bin"
            wait_until(lambda: healing.exists() and any(drive.glob("*/bench")), "MinIO's healing", WAIT_SECONDS)
        else:
            server.cluster.exchange_disk(node.name)
            server.cluster.restart(node)
            wait_until(lambda: server.cluster.status()["partitions"]["moving"], "the rebuild", WAIT_SECONDS)
    load.measure("rebuild", healing.exists if server.is_peer else lambda: not server.cluster.is_whole())
    if not server.is_peer:
        wait_until(server.cluster.is_whole, "the end of the rebuild", WAIT_SECONDS, 0.5)


def job(load: Load, case: str, name: str, *command: str) -> None:
    """Measures while the job that a command starts is running."""
    cluster = load.server.cluster

    def is_running() -> bool:
        jobs = [it for process in cluster.admin("jobs")["processes"] for it in process["jobs"]]
        return any(it["name"] == name and it["state"] == "running" for it in jobs)

    with load.steady(WAIT_SECONDS):
        cluster.admin(*command)
        wait_until(is_running, f"the {case}", WAIT_SECONDS, 0.25)
    load.measure(case, is_running)
    if name == "rewrite":
        for rewrite in cluster.admin("rewrite", "list")["rewrites"]:
            cluster.admin("rewrite", "cancel", rewrite["bucket"])


def background(load: Load) -> None:
    asked, server = load.asked, load.server
    load.prepare()
    time.sleep(asked.settle_seconds)
    load.measure("at rest")
    if "node-killed" in asked.case:
        load.measure("node killed", fault=server.lose_node)
        if "rebuild" not in asked.case and not server.is_peer:
            server.cluster.restart(server.nodes[-1])
    if "rebuild" in asked.case:
        rebuild(load)
    if server.is_peer:
        return
    if "conversion" in asked.case and not server.code:
        server.cluster.admin("layout", "apply", "--yes", "--class", "STANDARD:code=2+1")
        wait_until(server.cluster.is_whole, "the code's partitions", WAIT_SECONDS)
        job(load, "conversion", "rewrite", "rewrite", "relocate")
    if "encryption" in asked.case:
        job(load, "encryption", "rewrite", "rewrite", "encrypt", "ringfort-bench")
    if "scrub" in asked.case:
        job(load, "scrub", "scrub", "scrub")


def added_round_trip_ms() -> float:
    """What the proxy's delay really adds, because its timers fire late."""

    def echo(listener: socket.socket) -> None:
        with listener.accept()[0] as peer:
            while data := peer.recv(1):
                peer.sendall(data)

    with socket.create_server(("127.0.0.1", 0)) as listener, long_line(f":{listener.getsockname()[1]}", delay=0) as line:
        threading.Thread(target=echo, args=[listener], daemon=True).start()
        medians = []
        with socket.create_connection(("127.0.0.1", int(line.address.rpartition(":")[2]))) as client:
            for delay in (0, ROUND_TRIP_SECONDS / 2):
                line.delay, times = delay, []
                for _ in range(200):
                    began = time.perf_counter()
                    client.sendall(b"x")
                    client.recv(1)
                    times.append(time.perf_counter() - began)
                medians.append(statistics.median(times))
    return (medians[1] - medians[0]) * 1000


def delay(asked: argparse.Namespace, server: Any) -> None:
    """One client's requests, with a proxy before each node that first only forwards, and then delays."""
    round_trip_ms, lines = added_round_trip_ms(), []
    with contextlib.ExitStack() as stack:

        def advertise(address: str) -> str:
            lines.append(stack.enter_context(long_line(address, delay=0)))
            return str(lines[-1].address)

        server.advertise = advertise
        stack.enter_context(started(server))
        server.advertise = None
        load = Load(asked, server)
        load.run("get-4k", "--requests", 1)
        # The serving node has just started, and refused the first writes. A read of those takes a second round.
        server.cluster.wait_converged()
        for scenario in SMALL:
            medians = []
            for seconds in (0, ROUND_TRIP_SECONDS / 2):
                for line in lines:
                    line.delay = seconds
                medians.append(load.run(scenario, "--prepared", "--concurrency", 1, "--seconds", 2)["p50_ms"])
            compare.row(server.name, scenario, round_trip_ms, *medians, (medians[1] - medians[0]) / round_trip_ms)


@contextlib.contextmanager
def started(server: Any) -> Iterator[None]:
    try:
        compare.start(server)
        yield
    finally:
        server.stop()


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for flag, kind in KINDS.items():

        def server(text: str, flag: str = flag, kind: Any = kind) -> Any:
            name, _, target = text.rpartition("=")
            if not (found := shutil.which(target)):
                raise argparse.ArgumentTypeError(f"{text} is not a program")
            return kind(name or flag, found)

        parser.add_argument(f"--{flag}", dest="servers", action="append", type=server, metavar="[NAME=]BINARY", help=kind.__doc__)
    parser.add_argument("--case", nargs="+", choices=CASES, default=DEFAULT_CASES, help=f"default: {' '.join(DEFAULT_CASES)}")
    parser.add_argument("--seconds", type=compare.at_least(2), default=5, help="of one measurement (default: 5)")
    parser.add_argument("--rates", type=compare.at_least(1), nargs=2, metavar=("GETS", "PUTS"), help="per second, for every server")
    parser.add_argument("--objects", type=compare.at_least(1), default=24, help="of 64 MiB, for the background work (default: 24)")
    parser.add_argument("--settle-seconds", type=compare.at_least(0), default=0, help="a pause after those uploads (default: 0)")
    parser.add_argument("--no-trace", action="store_true", help="do not explain Ringfort's slowest requests, which costs some CPU")
    parser.add_argument("--minio-host", metavar="IP", help="an address of this machine: in a container, MinIO refuses loopback")
    parser.add_argument("--load", default=Path(__file__).resolve().parents[1] / "target/release/ringfort-bench", help="the load generator")
    asked = parser.parse_args()
    if not asked.servers:
        parser.error("name at least one server")
    if not shutil.which(asked.load):
        parser.error(f"{asked.load} is not a program: run `cargo build --release -p ringfort-bench`")
    servers.Minio.host = asked.minio_host or servers.Minio.host
    return asked


def main() -> None:
    asked = arguments()
    for each in compare.SIGNALS:
        signal.signal(each, compare.leave)
    if "delay" in asked.case:
        compare.heading("Server", "Request", "Added round trip, ms", "p50 ms without", "p50 ms with", "Added round trips")
        for server in asked.servers:
            if not server.is_peer:
                delay(asked, server)
    if set(asked.case) != {"delay"}:
        compare.heading("Server", "During", "Request", "Per second", "p50 ms", "p99 ms", "To rest", "Max ms", "Errors", "Written MiB/s")
        loads = [Load(asked, server) for server in asked.servers]
        try:
            for load in loads:
                with started(load.server):
                    background(load)
        finally:
            if lines := [line for load in loads for line in load.stalls]:
                print(f"\nThe worst stalls of {stalls.SLOW_MS} ms or more, including the warm-up:\n", *lines, sep="\n")


if __name__ == "__main__":
    try:
        main()
    except AssertionError as error:
        sys.exit(f"the measurement failed: {error}")
