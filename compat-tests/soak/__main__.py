"""Runs every feature at once on real processes with small disks, with a fault every few minutes.

Needs root, and RINGFORT_BIN. Exits with 1 if a promise is broken. A seed fixes the faults and what clients draw, but not the timing.
"""

import argparse
import itertools
import os
import random
import signal
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from .audit import audit
from .chores import Chores
from .deployment import PLAIN, Deployment, running_deployment
from .doctor import Doctor
from .extraction import check_extraction
from .faults import DEVICE_FAULTS, FAULTS, draw_order, restore_health, suffer
from .journal import Journal
from .remedies import Operator
from .samples import Samples
from .witness import witness
from .workload import WORKERS, Workload

# Ballast is added only in the first part of a run: later, it would hide or feign a leak. Garbage adds to its share.
FILLING_SHARE, FILLED_AT_FIRST, FILLED_AT_LAST = 0.35, 0.4, 0.66
HOUR_SECONDS = 3600


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="compat-tests/run.sh --soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="how long clients work; the last fault may add to it (default: 60)")
    parser.add_argument("--rate", type=float, default=30, help="operations per second, of about two requests each (default: 30)")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32), help="default: a fresh one")
    parser.add_argument("--disk-mib", type=int, default=768, help="the size of each of the three disks, in memory (default: 768)")
    parser.add_argument("--spinning", action="store_true", help="put one node on an emulated spinning disk: see harness/emulated_disk.py")
    parser.add_argument("--faults", nargs="+", choices=FAULTS, metavar="FAULT", help=f"of {', '.join(FAULTS)}")
    parser.add_argument("--fault-seconds", type=float, help="from one fault to the next (default: a tenth of the run, from 10 to 100)")
    parser.add_argument("--reports", type=Path, help="where the logs and samples go (default: a new temporary folder)")
    parser.add_argument(
        "--sabotage", action="store_true", help="a control: delete an object behind the model's back, so that the run fails"
    )
    options = parser.parse_args()
    if min(options.minutes, options.rate) <= 0 or options.disk_mib < 512:
        parser.error("--minutes and --rate must be positive, and --disk-mib at least 512")
    possible = [it for it in FAULTS if options.spinning or it not in DEVICE_FAULTS]
    if impossible := [it for it in options.faults or () if it not in possible]:
        parser.error(f"add --spinning: only an emulated disk can have {', '.join(impossible)}")
    if not (options.faults or options.spinning):
        print(f"Without --spinning, this run leaves out {', '.join(DEVICE_FAULTS)}.")
    options.faults = options.faults or possible
    return options


@contextmanager
def in_background(workload: Workload, doctor: Doctor, samples: Samples, options: argparse.Namespace) -> Iterator[None]:
    stopped = threading.Event()
    tasks = [partial(workload.run, number, options.rate) for number in range(WORKERS)]
    tasks += [
        partial(doctor.watch),
        partial(samples.watch, options.reports / "samples.jsonl"),
        partial(workload.deployment.keep_cache_cold),
    ]
    tasks += [partial(witness, doctor, it) for it in doctor.cluster.endpoints]
    threads = [threading.Thread(target=task, args=[stopped], daemon=True) for task in tasks]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stopped.set()
    for thread in threads:
        thread.join()


def soak(deployment: Deployment, journal: Journal, options: argparse.Namespace) -> None:
    duration, draws = options.minutes * 60, random.Random(options.seed)
    # An hour meets every fault once in each half. A round that takes longer delays the next one.
    interval = options.fault_seconds or min(HOUR_SECONDS / 2 / len(FAULTS), max(10, duration / 10))
    # Both halves have the same victims. A process keeps some memory from its first fault of a kind, which would look like growth.
    names = draw_order(options.faults, draws)
    faults = itertools.cycle([(name, draws.choice(FAULTS[name].victims)) for name in names])
    workload, doctor = Workload(deployment, journal, options.seed), Doctor(deployment, journal)
    samples, chores = Samples(deployment, workload, journal), Chores(deployment, workload, journal)
    operator, suffered = Operator(doctor), Counter[str]()
    journal.say("writing every key, and filling the disks")
    workload.write_every_key()
    workload.fill_disks(FILLED_AT_FIRST)
    if options.sabotage:
        deployment.s3().delete_object(Bucket=PLAIN, Key=workload.ballast[0].name)
    journal.say("clients start")
    journal.began, cpu_began = time.monotonic(), cpu_seconds(deployment)
    with in_background(workload, doctor, samples, options):
        has_healed = True
        for turn in itertools.count():
            # Even late rounds leave a pause, for samples and for reports that no fault excuses.
            due = max((turn + 0.3) * interval, journal.now() + interval / 4)
            time.sleep(max(0, min(duration, due) - journal.now()))
            if journal.now() >= duration:
                break
            if (progress := journal.now() / (duration * FILLING_SHARE)) <= 1:
                with journal.checking("filling the disks"):
                    workload.fill_disks(FILLED_AT_FIRST + (FILLED_AT_LAST - FILLED_AT_FIRST) * min(1, 1.5 * progress))
            with chores.running(), journal.checking("a round"):
                # A fault on top of another may lose data without breaking a promise.
                if not has_healed:
                    restore_health(deployment, operator)
                has_healed = False
                name, victim = next(faults)
                suffered[name] += 1
                suffer(name, victim, deployment, operator, draws, interval / 6)
                has_healed = True
    cores, own = ((now - then) / journal.now() for now, then in zip(cpu_seconds(deployment), cpu_began, strict=True))
    rate = journal.counts["operations"] / journal.now()
    journal.say(f"clients stop: {rate:.1f} operations a second took {cores:.2f} cores, of which the test itself took {own:.2f}")
    journal.say("faults: " + ", ".join(f"{suffered[it]} {it}" for it in names))
    if duration >= HOUR_SECONDS and (missed := [it for it in names if not suffered[it]]):
        journal.fail("faults that never happened", f"the rounds were too slow for {', '.join(missed)}")
    if disk := deployment.spinning_disk:
        journal.say(disk.describe_load())
    audit(deployment, workload, journal)
    with journal.checking("levels"):
        samples.note_work()
        samples.judge(duration)
    check_extraction(deployment, workload, journal)


def cpu_seconds(deployment: Deployment) -> tuple[float, float]:
    """Of this process with all that it has started, and alone."""
    running = sum(float(it.cpu_seconds()) for it in deployment.processes.values() if it.is_alive)
    return sum(os.times()[:4]) + running, time.process_time()


def main() -> int:
    options = parse_arguments()
    if os.geteuid() != 0:
        print("The soak test needs root, to mount its disks.", file=sys.stderr)
        return 2
    options.reports = options.reports or Path(tempfile.mkdtemp(prefix="ringfort-soak-reports-"))
    options.reports.mkdir(parents=True, exist_ok=True)
    print(f"seed {options.seed}; logs and samples go to {options.reports}", flush=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    journal = Journal()
    with (
        tempfile.TemporaryDirectory(prefix="ringfort-soak-") as folder,
        journal.checking("the run"),
        running_deployment(Path(folder), options.disk_mib, options.spinning, options.reports) as deployment,
    ):
        soak(deployment, journal, options)
    print(", ".join(f"{count:,} {what}" for what, count in sorted(journal.counts.items())))
    for kind, count in journal.failures.items():
        print(f"FAILED {count} times: {kind}")
    print(f"seed {options.seed}: {journal.counts['faults']} faults, {journal.failures.total()} failures")
    return int(bool(journal.failures))


if __name__ == "__main__":
    sys.exit(main())
