"""Samples memory, open files, disk use and latency, and says whether each is level."""

import json
import os
import threading
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from .deployment import MIB, PLAIN, WITNESSES, Deployment
from .journal import Journal
from .level import trend
from .workload import Workload

# One pause between late rounds must give enough samples for a trend.
PERIOD_SECONDS = 4
# Caches and garbage take some minutes to reach their steady size, so shorter runs only print their figures.
JUDGED_FROM_SECONDS = 30 * 60
# Growth that counts as none, for each kind of series.
FLOORS = {"memory MiB": 4, "open files": 8, "disk MiB": 16, "p99 ms": 2}
FULL_MIN, FULL_MAX = 0.6, 0.8
# Counters that show that a feature has done some work.
WORK = (
    "ringfort_copy_linked_bytes_total",
    'ringfort_lifecycle_removed_total{what="object"}',
    'ringfort_lifecycle_removed_total{what="older-version"}',
    'ringfort_lifecycle_removed_total{what="upload"}',
    "ringfort_lifecycle_transitioned_bytes_total",
    'action="moved"',
    'action="restored"',
    'action="deleted"',
)


def p99_ms(seconds: Sequence[float]) -> float:
    return 1000 * sorted(seconds)[len(seconds) * 99 // 100]


class Samples:
    def __init__(self, deployment: Deployment, workload: Workload, journal: Journal) -> None:
        self.deployment, self.workload, self.journal = deployment, workload, journal
        # By kind and subject: (time, value).
        self.series: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
        self.idle_features = set(WORK)

    def watch(self, file: Path, stopped: threading.Event) -> None:
        with file.open("w", buffering=1) as lines:
            last = self.journal.now()
            while not stopped.wait(PERIOD_SECONDS):
                since, last = last, self.journal.now()
                if self.journal.disturbances_since(since):
                    continue
                with self.journal.checking("sampling"):
                    try:
                        values = self.take(since)
                    except OSError, KeyError:
                        # A fault may begin at any time.
                        if self.journal.disturbances_since(since):
                            continue
                        raise
                    for name, value in values.items():
                        self.series[name].append((last, value))
                    print(
                        json.dumps(
                            {"at_s": round(last), "cpu_s": self.cpu_seconds()}
                            | {" ".join(it): round(value, 1) for it, value in values.items()}
                        ),
                        file=lines,
                    )

    def take(self, since: float) -> dict[tuple[str, str], float]:
        deployment = self.deployment
        values: dict[tuple[str, str], float] = {}
        for process in deployment.cluster.processes:
            memory = process.memory()
            values["memory MiB", process.name] = (memory["VmRSS"] - memory["RssFile"]) / MIB
            values["open files", process.name] = len(os.listdir(f"/proc/{process.pid}/fd"))
        for node in deployment.cluster.nodes:
            values["disk MiB", node.name] = deployment.used_bytes(node.name) / MIB
        for name, store in deployment.stores.items():
            values["disk MiB", name] = store.used_bytes() / MIB
        if latencies := [taken for due, taken in self.workload.latencies[-100_000:] if due >= since]:
            values["p99 ms", "small reads"] = p99_ms(latencies)
        self.note_work()
        return values

    def cpu_seconds(self) -> dict[str, float]:
        return {name: process.cpu_seconds() for name, process in self.deployment.processes.items() if process.is_alive}

    def note_work(self) -> None:
        for gateway in self.deployment.cluster.gateways:
            counted = " ".join(name for name, value in self.deployment.cluster.metrics(gateway).items() if value and "_total" in name)
            self.idle_features = {it for it in self.idle_features if it not in counted}

    def judge(self, duration: float) -> None:
        """Prints each trend. Latency is only printed, because it depends on what else the machine does."""
        is_judged = duration >= JUDGED_FROM_SECONDS
        for (kind, subject), samples in sorted(self.series.items()):
            found = trend(samples, duration, FLOORS[kind])
            line = f"{kind} of {subject}: "
            if found is None:
                line += f"too few samples; the last is {samples[-1][1]:.1f}"
            else:
                line += f"{found.early:.1f}, then {found.late:.1f}, of at most {found.early + found.allowed:.1f}: "
                line += "level" if found.is_level else "grows"
            # A wiped disk starts without garbage, like a restarted process without its leaks.
            counts = is_judged and (subject in WITNESSES or subject in self.deployment.stores)
            self.journal.say(line + ("" if counts else " (not judged)"))
            if counts and not (found and found.is_level):
                self.journal.fail(f"{kind} of {subject} is not level", line)
        self._print_latency()
        used = [value * MIB / self.deployment.disk_bytes for at, value in self.series["disk MiB", WITNESSES[0]] if at >= duration / 2]
        if used:
            self.journal.say(f"the disk was {median(used):.0%} full in the second half ({min(used):.0%} to {max(used):.0%})")
        if is_judged and not (used and FULL_MIN <= median(used) <= FULL_MAX):
            self.journal.fail("the disks' use", f"it must be {FULL_MIN:.0%} to {FULL_MAX:.0%}: change --disk-mib or --rate")
        saved = self.deployment.cluster.admin("bucket", "show", PLAIN)["saved_bytes"] or 0
        self.journal.say(f"compression saves {saved / MIB:.0f} MiB in the bucket {PLAIN}")
        if not saved:
            self.idle_features.add("bytes that compression saves")
        if is_judged and self.idle_features:
            self.journal.fail("idle features", f"no gateway has counted {sorted(self.idle_features)}")
        elif self.idle_features:
            self.journal.say(f"no gateway has counted {sorted(self.idle_features)} (not judged)")

    def _print_latency(self) -> None:
        latencies = defaultdict(list)
        for due, taken in self.workload.latencies:
            faults = (it.name for it in self.journal.disturbances if it.began <= due + taken and due <= it.ended and it.process)
            latencies[next(faults, "no fault")].append(taken)
        for during, times in sorted(latencies.items()):
            self.journal.say(
                f"small reads during {during}: median {1000 * median(times):.1f} ms, p99 {p99_ms(times):.1f} ms, {len(times)} reads"
            )
