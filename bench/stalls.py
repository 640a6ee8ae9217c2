"""Explains a cluster's slowest requests: where their time went, and which of its threads waited for the disk meanwhile."""

import json
import subprocess
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import takewhile
from pathlib import Path
from typing import Any

# Servers log only requests of a second or more, so shorter stalls need a live trace.
SLOW_MS = 50
SAMPLE_SECONDS = 0.1
# Gateways learn of a trace, and report to it, within this time.
REPORT_SECONDS = 2
SHOWN = 3
Sample = tuple[float, str]


def free_page_reports() -> int:
    """How often this machine has returned free memory to its hypervisor, which may stop the virtual disk meanwhile."""
    with suppress(OSError):
        lines = Path("/proc/interrupts").read_text().splitlines()
        return sum(int(word) for line in lines if line.endswith("reporting_vq") for word in takewhile(str.isdigit, line.split()[1:]))
    return 0


def blocked_threads(nodes: list[Any], ended: threading.Event) -> list[Sample]:
    """When a thread was in an uninterruptible wait, and in which function of the kernel."""
    samples, reports = [], free_page_reports()
    while not ended.wait(SAMPLE_SECONDS):
        before, reports = reports, free_page_reports()
        if reports > before:
            samples.append((time.time() * 1000, "the hypervisor in free page reporting"))
        for node in nodes:
            # Threads and nodes may end at any time.
            with suppress(OSError):
                for task in Path(f"/proc/{node.pid}/task").iterdir():
                    name, _, state = (task / "stat").read_text().partition("(")[2].rpartition(") ")
                    if state.startswith("D"):
                        samples.append((time.time() * 1000, f"{node.name} {name} in {(task / 'wchan').read_text()}"))
    return samples


def began_ms(request: dict[str, Any]) -> float:
    return float(request["at_ms"] - sum(request["totals"]["spent_us"].values()) / 1000)


def describe(requests: list[dict[str, Any]], samples: list[Sample]) -> Iterator[str]:
    """The slowest request of each of the worst stalls."""
    left = sorted(requests, key=lambda it: began_ms(it) - it["at_ms"])
    for _ in range(SHOWN):
        if not left:
            return
        worst, count = left[0], len(left)
        began, ended = began_ms(worst), worst["at_ms"]
        left = [it for it in left if it["at_ms"] < began or began_ms(it) > ended]
        spent = ", ".join(f"{name} {us / 1000:.0f}" for name, us in Counter(worst["totals"]["spent_us"]).most_common())
        blocked = ", ".join(f"{what} ({n}x)" for what, n in Counter(what for at, what in samples if began <= at <= ended).most_common(8))
        yield (
            f"{worst['operation']} {worst['status']} in {ended - began:.0f} ms ({spent}), the worst of {count - len(left)}; "
            f"slowest call: {worst['slowest_disk']} {worst['slowest_call_us'] / 1000:.0f} ms; blocked: {blocked or 'none seen'}"
        )


@contextmanager
def explained(cluster: Any) -> Iterator[list[str]]:
    """Watches the cluster. Afterwards, the list has a line for each stall."""
    lines: list[str] = []
    argv = [cluster.binary, "trace", "--json", f"--slower-than={SLOW_MS}ms", f"--admin-endpoint=http://{cluster.node_admin[0]}"]
    env, ended = {**cluster.env, "RINGFORT_ADMIN_TOKEN": cluster.admin_token}, threading.Event()
    with tempfile.TemporaryFile("w+") as output:
        with ThreadPoolExecutor(1) as pool, ExitStack() as undo:
            trace = undo.enter_context(subprocess.Popen(argv, stdout=output, stderr=output, env=env))
            undo.callback(trace.kill)
            undo.callback(ended.set)
            samples = pool.submit(blocked_threads, cluster.nodes, ended)
            yield lines
            time.sleep(REPORT_SECONDS)
            if trace.poll() is not None:
                lines.append(f"`ringfort trace` has exited with {trace.returncode}, so requests are missing")
        output.seek(0)
        said = output.read().split("\n")[:-1]
    lines += describe([json.loads(it) for it in said if it.startswith("{")], samples.result())
    # Other warnings name the processes that the benchmark has killed.
    lines += [it for it in said if it.startswith("error") or "left out" in it or "held up" in it][:SHOWN]
