"""The faults, what `doctor` must and may say about each, and what an operator does to end it."""

import os
import random
import signal
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass

from harness.cluster import http_status
from harness.incidents import faked_clock
from harness.process import wait_until
from harness.segments import CHUNK, ROW, flip, records_of

from .deployment import MIB, PLAIN, RESERVE_MIB, TIER, WITNESSES, Deployment
from .doctor import Doctor
from .journal import EACH, Journal
from .witness import SHOWS_SECONDS

# `wait_until` allows four times as long.
REPORT_SECONDS, HEALING_SECONDS = 30, 75
# For reading or writing a whole disk beside clients.
PASS_SECONDS = 150
# These problems must end within two minutes of the cure.
OF_SERVICE = ("requests-failing", "probe-failing", "gateway-silent", "process-crashing", "job-failing", "folder-unwritable")


@contextmanager
def killed(deployment: Deployment, name: str, _: random.Random) -> Iterator[None]:
    deployment.processes[name].kill()
    yield
    deployment.restart(name)


@contextmanager
def paused(deployment: Deployment, name: str, _: random.Random) -> Iterator[None]:
    deployment.processes[name].send(signal.SIGSTOP)
    yield
    deployment.processes[name].send(signal.SIGCONT)


@contextmanager
def wiped(deployment: Deployment, node: str, draws: random.Random) -> Iterator[None]:
    """Follows "Replace a disk" in docs/guide/failures.md."""
    cluster = deployment.cluster
    (old,) = next(it["disks"] for it in cluster.status()["nodes"] if it["name"] == node)
    with killed(deployment, node, draws):
        deployment.disks.pop(node).unmount()
        deployment.mount_disk(node)
        (deployment.disks[node].folder / "new-disk").touch()
    yield
    wait_until(deployment.is_replicated, "the rebuild of the disk", PASS_SECONDS, 1)
    cluster.admin("layout", "apply", "--remove", old["id"], "--yes")


@contextmanager
def rotten(deployment: Deployment, node: str, draws: random.Random) -> Iterator[None]:
    """Flips bits in rows and chunks of many segments: reads and compaction remove some of them before a scrub comes."""
    closed = sorted(deployment.disks[node].folder.glob("segment-*"))[:-1]
    for path in draws.sample(closed, min(len(closed), 12)):
        deployment.rotten_files.add(path)
        with suppress(FileNotFoundError):
            records = [it for it in records_of(path) if it.kind in (ROW, CHUNK) and it.payload_at < it.end]
            for record in draws.sample(records, min(len(records), 2)):
                flip(path, draws.randrange(record.payload_at, record.end), draws.randrange(8))
    # `doctor` judges by the last finished pass.
    deployment.cluster.admin("verify", "--node", node, "--wait", codes=(1,), timeout_seconds=PASS_SECONDS)
    yield
    deployment.cluster.admin("scrub", "--node", node, "--wait", timeout_seconds=PASS_SECONDS)


@contextmanager
def filled(deployment: Deployment, node: str, _: random.Random) -> Iterator[None]:
    """Another program takes the disk's free space, and half of its reserve."""
    disk = deployment.disks[node]
    with open(disk.folder / "filler", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, disk.free_bytes() - RESERVE_MIB * MIB // 2)
    yield
    os.unlink(file.name)


@contextmanager
def tier_killed(deployment: Deployment, name: str, draws: random.Random) -> Iterator[None]:
    with killed(deployment, name, draws):
        yield
    deployment.cluster.admin("tier", "sweep", TIER, "--wait")


@contextmanager
def crashing(deployment: Deployment, name: str, _: random.Random) -> Iterator[None]:
    for _turn in range(5):
        deployment.processes[name].kill()
        deployment.restart(name)
    yield


@contextmanager
def ahead(deployment: Deployment, name: str, _: random.Random) -> Iterator[None]:
    process = deployment.processes[name]
    usual = process.env
    process.terminate()
    process.env = usual | faked_clock("+30")
    process.start()
    yield
    process.terminate()
    process.env = usual
    deployment.restart(name)


@contextmanager
def restarted_in_turn(deployment: Deployment, _name: str, _: random.Random) -> Iterator[None]:
    for process in deployment.cluster.processes:
        if process.name not in WITNESSES:
            process.terminate()
            deployment.restart(process.name)
            wait_until(deployment.cluster.is_whole, f"the disk of {process.name}", HEALING_SECONDS)
    yield


@contextmanager
def flooded(deployment: Deployment, _name: str, _: random.Random) -> Iterator[None]:
    until = time.monotonic() + SHOWS_SECONDS
    while time.monotonic() < until:
        for endpoint in deployment.cluster.endpoints:
            assert http_status(f"{endpoint}/{PLAIN}/any", 60) == 403
        time.sleep(0.02)
    yield


@dataclass(frozen=True)
class Fault:
    inject: Callable[[Deployment, str, random.Random], AbstractContextManager[None]]
    victims: Sequence[str]
    # `doctor` must report one of these findings.
    findings: Collection[str] = ()
    # It may also report these problems.
    consequences: Collection[str] = ()
    seconds_min: float = 0


NODE_AWAY = ("node-silent", "node-missed", "node-flaps", "partitions-short", "control-without-margin", "garbage-waits", "layout-behind")
NODE_FAILS = (*NODE_AWAY, "node-cut-off", "job-failing", "process-crashing")
# After a start, a disk takes no writes until the control set has confirmed or replaced it.
NODE_RESTARTS = (*NODE_FAILS, "disk-closed")
DISK_REFUSES = ("partitions-short", "repair-stalled", "job-failing")
FAULTS = {
    "kill-node": Fault(killed, ["n2", "n3"], ["node-silent"], NODE_RESTARTS),
    "pause-node": Fault(paused, ["n1", "n2", "n3"], ["node-silent"], NODE_FAILS),
    "kill-gateway": Fault(killed, ["g2"], [], ["gateway-silent", "process-crashing"]),
    "pause-gateway": Fault(paused, ["g1", "g2"], ["gateway-silent"], [], SHOWS_SECONDS + 10),
    "wipe-disk": Fault(wiped, ["n2", "n3"], ["disk-gone"], NODE_RESTARTS),
    "flip-bits": Fault(rotten, ["n1", "n2", "n3"], ["rot-unmended"]),
    "fill-disk": Fault(filled, ["n2", "n3"], ["disk-full", "disk-nearly-full"], DISK_REFUSES),
    "stop-remote": Fault(killed, ["remote"], ["replication-failing"]),
    "stop-tier": Fault(tier_killed, ["cold"], ["tier-failing"], ["import-failing", "clone-waiting", "requests-failing"]),
    "stop-webhook": Fault(killed, ["webhook"], ["feed-failing"]),
    "crash-loop": Fault(crashing, ["n2", "n3"], ["process-crashing"], (*NODE_RESTARTS, "views-differ")),
    "no-inodes": Fault(lambda it, node, _: it.disks[node].without_inodes(), ["n2", "n3"], ["folder-unwritable"], DISK_REFUSES),
    "clock-ahead": Fault(ahead, ["g2"], ["clocks-astray"], ["probe-failing", "requests-failing", "job-failing"], SHOWS_SECONDS + 10),
    "rolling-restart": Fault(restarted_in_turn, [EACH], [], (*NODE_AWAY, "views-differ")),
    "strangers": Fault(flooded, ["nobody"]),
}


def wait_for_health(deployment: Deployment, doctor: Doctor) -> None:
    try:
        wait_until(lambda: deployment.is_replicated() and doctor.is_quiet(), "a healthy cluster", HEALING_SECONDS, 1)
    except AssertionError as error:
        raise AssertionError(f"{error}: {[it['what'] for it in doctor.ask(WITNESSES[0])]}") from error


def suffer(name: str, victim: str, deployment: Deployment, doctor: Doctor, journal: Journal, draws: random.Random, seconds: float) -> None:
    """Keeps the fault for so long, and until `doctor` has reported it. Returns once every process calls the cluster healthy."""
    fault = FAULTS[name]
    asked = draws.choice([it for it in doctor.addresses if it != victim])
    # Its own generator: how much a fault draws depends on timing, and must not change the later faults.
    details = random.Random(draws.random())
    journal.say(f"{name} {victim}")

    def is_reported() -> bool:
        return any(finding["code"] in fault.findings for finding in doctor.ask(asked))

    def is_cured() -> bool:
        return not any(it["is_problem"] and it["code"] in OF_SERVICE for it in doctor.ask(asked))

    with journal.disturbed(name, [*fault.findings, *fault.consequences], victim):
        began, told = journal.now(), ""
        # The inner check lets the fault end even if `doctor` has missed it.
        with journal.checking(name), fault.inject(deployment, victim, details), journal.checking(f"the report of {name}"):
            if fault.findings:
                wait_until(is_reported, f"{asked} reports {' or '.join(fault.findings)}", REPORT_SECONDS, 1)
                told = f"reported after {journal.now() - began:.0f} s, "
            time.sleep(max(0, began + max(seconds, fault.seconds_min) - journal.now()))
        ended = journal.now()
        wait_until(is_cured, f"the end of the alarm about {name}", REPORT_SECONDS, 2)
        wait_for_health(deployment, doctor)
    journal.count("faults")
    journal.say(f"{name} {victim}: {told}ended after {ended - began:.0f} s, healthy {journal.now() - ended:.0f} s later")
