"""Rebuilds a disk of a 4+2 store: alone, beside a trickle of requests, and at a third of full load."""

import argparse
import contextlib
import shutil
import statistics
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from harness.process import wait_until
from shape import Bench, Figure, Shape
from steady import SMALL, Load, report_of

CODE = (4, 2)
OBJECT_MIB = 64
# With the usual number, a store this small would spend its rebuild on listing empty partitions.
SETTINGS = {"RINGFORT_PARTITIONS": "32"}
# Latency is measured in windows, because nobody knows beforehand how long a rebuild lasts.
WINDOW_SECONDS = 2
# Ringfort takes this long to notice that its clients have changed.
NOTICE_SECONDS = 7
WAIT_SECONDS = 900
# Reading the metrics more often would itself delay requests.
POLL_SECONDS = 0.25


class Window(NamedTuple):
    middle: float
    p99_ms: dict[str, float]


class Rebuild(NamedTuple):
    began: float
    ended: float
    mib_per_second: float


@contextlib.contextmanager
def clients(load: Load, rates: dict[str, int]) -> Iterator[list[Window]]:
    """Sends requests at these rates, and collects their latencies."""
    windows: list[Window] = []
    stop = threading.Event()

    def send() -> None:
        args = ("--prepared", "--concurrency", 32, "--seconds", WINDOW_SECONDS, "--warmup-seconds", 0)
        while rates and not stop.is_set():
            with contextlib.ExitStack() as stack:
                processes = [stack.enter_context(load.running(scenario, "--rate", rate, *args)) for scenario, rate in rates.items()]
                reports = [report_of(process) for process in processes]
            assert load.server.is_peer or not any(it["errors"] for it in reports), reports
            windows.append(Window(time.monotonic() - WINDOW_SECONDS / 2, {it["scenario"]: it["p99_ms"] for it in reports}))

    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        try:
            time.sleep(NOTICE_SECONDS)
            yield windows
        finally:
            stop.set()
        sending.result()


def rebuilt_mib(server: Any) -> float:
    node = server.nodes[-1]
    if server.is_peer:
        return len(list((server.folder / node.name).glob("large-*/**/part.1"))) * OBJECT_MIB / CODE[0]
    return float(server.cluster.metric(node, "ringfort_disk_live_bytes") / (1 << 20))


def rebuild(server: Any, objects: int) -> Rebuild:
    """Gives the last node an empty disk. Times the rebuild of the large objects, from their first bytes to their last."""
    node = server.nodes[-1]
    node.kill()
    if server.is_peer:
        shutil.rmtree(server.folder / node.name)
        (server.folder / node.name).mkdir()
        node.start()
    else:
        server.cluster.exchange_disk(node.name)
        server.cluster.restart(node)

    total_mib = objects * OBJECT_MIB / CODE[0]
    wait_until(lambda: rebuilt_mib(server), "the start of the rebuild", WAIT_SECONDS, POLL_SECONDS)
    began, first_mib = time.monotonic(), rebuilt_mib(server)
    wait_until(lambda: rebuilt_mib(server) >= total_mib, "the rebuild", WAIT_SECONDS, POLL_SECONDS)
    ended = time.monotonic()
    return Rebuild(began, ended, max(0, total_mib - first_mib) / (ended - began))


def await_whole(server: Any) -> None:
    def has_healed() -> bool:
        return not (server.folder / server.nodes[-1].name / ".minio.sys/buckets/.healing.bin").exists()

    wait_until(has_healed if server.is_peer else server.cluster.is_whole, "the end of the rebuild", WAIT_SECONDS, 0.5)


def measure(load: Load, objects: int) -> Iterator[tuple[str, float]]:
    server = load.server
    for name, rates in (("alone", {}), ("beside 10 GETs a second", {"get-4k": 10})):
        with clients(load, rates):
            yield f"MiB/s {name}", rebuild(server, objects).mib_per_second
            await_whole(server)

    with clients(load, load.rates) as windows:
        at_rest = list(windows)
        done = rebuild(server, objects)
    yield "MiB/s at a third of full load", done.mib_per_second
    nearest = min(windows, key=lambda it: abs(it.middle - done.began))
    during = [it for it in windows if done.began <= it.middle <= done.ended] or [nearest]
    for scenario in SMALL:
        for name, some in (("at rest", at_rest), ("during that rebuild", during)):
            yield f"p99 ms of {scenario} {name}", statistics.mean(it.p99_ms[scenario] for it in some)


def rebuilds(bench: Bench) -> Iterator[Figure]:
    for objects in bench.sizes(30):
        with bench.server(code=CODE, settings=SETTINGS) as server:
            load = Load(argparse.Namespace(load=bench.load, objects=objects, rates=None), server)
            load.prepare()
            for name, value in measure(load, objects):
                # A rebuild that ends between two polls has no rate.
                if value:
                    yield Figure(name, objects, value)


SHAPES: dict[str, Shape] = {"rebuild": rebuilds}
