"""The faults, what `doctor` must and may say about each, and the physical work that ends it. `doctor` prints all other remedies."""

import errno
import os
import random
import signal
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness.cluster import http_status
from harness.incidents import faked_clock
from harness.process import wait_until
from harness.segments import CHUNK, ROW, flip, records_of

from .deployment import MIB, PLAIN, RESERVE_MIB, SPINNING_NODE, WITNESSES, Deployment
from .disks import SpinningDisk
from .doctor import Finding
from .journal import EACH
from .remedies import PASS_SECONDS, Operator, first_alternative, needs_operator
from .witness import SHOWS_SECONDS

# `wait_until` allows four times as long.
REPORT_SECONDS, HEALING_SECONDS = 30, 75
# Twice as long as a node needs to notice a hung disk, so that the watch asks every process meanwhile.
HUNG_SECONDS = 60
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
    with killed(deployment, node, draws):
        deployment.disks.pop(node).unmount()
        deployment.mount_disk(node)
        (deployment.disks[node].folder / "new-disk").touch()
    yield
    wait_until(deployment.is_replicated, "the rebuild of the disk", PASS_SECONDS, 1)


def damage_records(deployment: Deployment, node: str, draws: random.Random, damage: Callable[[Path, int], None]) -> None:
    """Damages rows and chunks of many segments: reads and compaction remove some of them before a scrub comes."""
    closed = sorted(deployment.disks[node].folder.glob("segment-*"))[:-1]
    for path in draws.sample(closed, min(len(closed), 12)):
        deployment.rotten_files.add(path)
        try:
            records = [it for it in records_of(path) if it.kind in (ROW, CHUNK) and it.payload_at < it.end]
            for record in draws.sample(records, min(len(records), 2)):
                damage(path, draws.randrange(record.payload_at, record.end))
        except OSError as error:
            # Compaction has removed the segment, or it still has a bad sector.
            if error.errno not in (errno.ENOENT, errno.EIO):
                raise
    # `doctor` judges by the last finished pass.
    deployment.cluster.admin("verify", "--node", node, "--wait", codes=(1,), timeout_seconds=PASS_SECONDS)


@contextmanager
def rotten(deployment: Deployment, node: str, draws: random.Random) -> Iterator[None]:
    damage_records(deployment, node, draws, lambda path, offset: flip(path, offset, draws.randrange(8)))
    yield


def device_of(deployment: Deployment, node: str) -> SpinningDisk:
    disk = deployment.disks[node]
    assert isinstance(disk, SpinningDisk), f"{node} has no emulated disk"
    return disk


@contextmanager
def with_bad_sectors(deployment: Deployment, node: str, draws: random.Random) -> Iterator[None]:
    """A sector also holds the headers and neighbours of small records. It stays bad until the file system writes to it."""
    disk = device_of(deployment, node)
    errors = disk.errors()
    damage_records(deployment, node, draws, disk.spoil)
    assert disk.errors() > errors, "no read has met a bad sector"
    yield


@contextmanager
def unplugged(deployment: Deployment, node: str, _: random.Random) -> Iterator[None]:
    """Ends as the step `reconnect` says: stop the node, mount the disk again, and start the node."""
    disk = device_of(deployment, node)
    disk.unplug()
    yield
    deployment.processes[node].terminate()
    disk.plug_in()
    deployment.restart(node)


@contextmanager
def filled(deployment: Deployment, node: str, _: random.Random) -> Iterator[None]:
    """Another program takes the disk's free space, and half of its reserve."""
    disk = deployment.disks[node]
    with open(disk.folder / "filler", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, disk.free_bytes() - RESERVE_MIB * MIB // 2)
    yield
    os.unlink(file.name)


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
    # The kind of step that the finding must begin with, for the victim.
    first_step: str | None = None


NODE_AWAY = ("node-silent", "node-missed", "node-flaps", "partitions-short", "control-without-margin", "garbage-waits", "layout-behind")
NODE_FAILS = (*NODE_AWAY, "node-cut-off", "job-failing", "process-crashing")
# After a start, a disk takes no writes until the control set has confirmed or replaced it.
NODE_RESTARTS = (*NODE_FAILS, "disk-closed")
DISK_REFUSES = ("partitions-short", "repair-stalled", "job-failing")
DISK_AWAY = ("partitions-short", "garbage-waits", "job-failing")
# A failed fsync takes a disk out, which leaves two disks for the code 2+1, and none to which its partitions could move.
DISK_OUT = ("disk-out", "code-does-not-fit", "moves-stalled")
# Only the emulated disk can have these faults.
DEVICE_FAULTS = {
    "bad-sectors": Fault(with_bad_sectors, [SPINNING_NODE], ["rot-unmended"]),
    "hang-disk": Fault(
        lambda it, node, _: device_of(it, node).device.hung(), [SPINNING_NODE], ["disk-closed"], DISK_AWAY, HUNG_SECONDS, "reconnect"
    ),
    "unplug-disk": Fault(unplugged, [SPINNING_NODE], ["disk-closed"], (*NODE_RESTARTS, *DISK_OUT), first_step="reconnect"),
}
FAULTS = DEVICE_FAULTS | {
    "kill-node": Fault(killed, ["n2", "n3"], ["node-silent"], NODE_RESTARTS),
    "pause-node": Fault(paused, ["n1", "n2", "n3"], ["node-silent"], NODE_FAILS),
    "kill-gateway": Fault(killed, ["g2"], [], ["gateway-silent", "process-crashing"]),
    "pause-gateway": Fault(paused, ["g1", "g2"], ["gateway-silent"], [], SHOWS_SECONDS + 10),
    "wipe-disk": Fault(wiped, ["n2", "n3"], ["disk-gone"], NODE_RESTARTS),
    "flip-bits": Fault(rotten, ["n1", "n2", "n3"], ["rot-unmended"]),
    "fill-disk": Fault(filled, ["n2", "n3"], ["disk-full", "disk-nearly-full"], DISK_REFUSES),
    "stop-remote": Fault(killed, ["remote"], ["replication-failing"]),
    "stop-tier": Fault(killed, ["cold"], ["tier-failing"], ["import-failing", "clone-waiting", "requests-failing"]),
    "stop-webhook": Fault(killed, ["webhook"], ["feed-failing"]),
    "crash-loop": Fault(crashing, ["n2", "n3"], ["process-crashing"], (*NODE_RESTARTS, "views-differ")),
    "no-inodes": Fault(lambda it, node, _: it.disks[node].without_inodes(), ["n2", "n3"], ["folder-unwritable"], DISK_REFUSES),
    "clock-ahead": Fault(ahead, ["g2"], ["clocks-astray"], ["probe-failing", "requests-failing", "job-failing"], SHOWS_SECONDS + 10),
    "rolling-restart": Fault(restarted_in_turn, [EACH], [], (*NODE_AWAY, "views-differ")),
    "strangers": Fault(flooded, ["nobody"]),
}


def draw_order(names: Sequence[str], draws: random.Random) -> list[str]:
    """The faults of the device come early, so that even an hour of slow rounds meets them twice."""
    order = draws.sample(names, len(names))
    return sorted(order, key=lambda it: order.index(it) / (4 if it in DEVICE_FAULTS else 1))


def restore_health(deployment: Deployment, operator: Operator) -> None:
    def is_healthy(findings: Sequence[Finding]) -> bool:
        return not any(map(needs_operator, findings)) and deployment.is_replicated()

    operator.obey_until(is_healthy, list(operator.doctor.addresses), "a healthy cluster", HEALING_SECONDS)


def suffer(name: str, victim: str, deployment: Deployment, operator: Operator, draws: random.Random, seconds: float) -> None:
    """Keeps the fault for so long, and until `doctor` has reported it. Returns once every process calls the cluster healthy."""
    fault, doctor, journal = FAULTS[name], operator.doctor, operator.journal
    asked = draws.choice([it for it in doctor.addresses if it != victim])
    # Its own generator: how much a fault draws depends on timing, and must not change the later faults.
    details = random.Random(draws.random())
    journal.say(f"{name} {victim}")

    def is_reported() -> bool:
        finding = next((it for it in doctor.ask(asked) if it["code"] in fault.findings), None)
        if finding and fault.first_step:
            step = first_alternative(finding)[0]
            assert (step["action"]["kind"], step["action"].get("node")) == (fault.first_step, victim), f"the first step is {step}"
            journal.say(f"{finding['what']} {step['text']}")
        return finding is not None

    def is_cured(findings: Sequence[Finding]) -> bool:
        return not any(it["is_problem"] and it["code"] in OF_SERVICE for it in findings)

    with journal.disturbed(name, [*fault.findings, *fault.consequences], victim):
        began, told = journal.now(), ""
        # The inner check lets the fault end even if `doctor` has missed it.
        with journal.checking(name), fault.inject(deployment, victim, details), journal.checking(f"the report of {name}"):
            if fault.findings:
                wait_until(is_reported, f"{asked} reports {' or '.join(fault.findings)}", REPORT_SECONDS, 1)
                told = f"reported after {journal.now() - began:.0f} s, "
            time.sleep(max(0, began + max(seconds, fault.seconds_min) - journal.now()))
        ended = journal.now()
        operator.obey_until(is_cured, [asked], f"the end of the alarm about {name}", REPORT_SECONDS)
        restore_health(deployment, operator)
    journal.count("faults")
    journal.say(f"{name} {victim}: {told}ended after {ended - began:.0f} s, healthy {journal.now() - ended:.0f} s later")
