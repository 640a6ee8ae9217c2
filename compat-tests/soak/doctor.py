"""Runs `ringfort doctor`, and fails on each problem or note that the run does not explain."""

import itertools
import json
import threading
from collections.abc import Iterable, Sequence
from typing import Any

from .deployment import WITNESSES, Deployment
from .journal import EACH, Disturbance, Journal
from .notes import is_explained

Finding = dict[str, Any]

PERIOD_SECONDS = 5
# Why a disk may be closed: for a moment after its start, or by a fault.
STARTING = ("is still being opened", "waiting for the control set to confirm")
CLOSED_BY = {
    "wipe-disk": (*STARTING, "the node does not have this disk"),
    "hang-disk": ("the disk hangs",),
    "unplug-disk": (*STARTING, "Input/output error", "Read-only file system"),
}


def false_reports(findings: Iterable[Finding], disturbances: Sequence[Disturbance]) -> list[Finding]:
    """The problems that none of these disturbances explains. A problem of a node or a disk must name the node that was hit."""

    def explains(disturbance: Disturbance, finding: Finding) -> bool:
        code, victim = finding["code"], disturbance.process
        reasons = CLOSED_BY.get(disturbance.name, STARTING)
        if code == "disk-closed" and not any(it in finding["what"] for it in reasons):
            return False
        is_about_another = code.startswith("node-") and victim != finding["about"]
        is_about_another |= code.startswith(("disk-", "rot-")) and f" of node {victim} " not in finding["what"]
        return code in disturbance.problems and (victim == EACH or not is_about_another)

    return [it for it in findings if it["is_problem"] and not any(explains(disturbance, it) for disturbance in disturbances)]


class Doctor:
    def __init__(self, deployment: Deployment, journal: Journal) -> None:
        cluster, self.has_spinning_disk = deployment.cluster, deployment.has_spinning_disk
        self.cluster, self.journal, self.log = cluster, journal, deployment.reports / "doctor.jsonl"
        self.log.write_text("")
        names = (process.name for process in cluster.processes)
        self.addresses: dict[str, str] = dict(zip(names, (*cluster.node_admin, *cluster.gateway_admin), strict=True))
        self.shown_notes: set[str] = set()

    def ask(self, process: str) -> list[Finding]:
        began = self.journal.now()
        at = ("--admin-endpoint", f"http://{self.addresses[process]}", "--admin-token", self.cluster.admin_token)
        findings: list[Finding] = self.cluster.run("doctor", "--json", *at, codes=(0, 1))["findings"]
        disturbances = self.journal.disturbances_since(began)
        self.journal.count("reports during faults" if disturbances else "reports between faults")
        during = " and ".join(it.name for it in disturbances) or "no fault"
        with self.log.open("a") as lines:
            lines.write(json.dumps({"at_s": round(began), "asked": process, "during": during, "findings": findings}) + "\n")
        for finding in false_reports(findings, disturbances):
            self.journal.fail(f"false report {finding['code']} during {during}", f"{process} says: {finding['what']}")
        for finding in (it for it in findings if not it["is_problem"]):
            if not is_explained(finding, self.journal.disturbances, began, self.has_spinning_disk):
                self.journal.fail(f"false note {finding['code']} during {during}", f"{process} says: {finding['what']}")
            elif not (disturbances or finding["code"] in self.shown_notes):
                self.shown_notes.add(finding["code"])
                self.journal.say(f"a note between faults, {finding['code']}: {finding['what']}")
        return findings

    def watch(self, stopped: threading.Event) -> None:
        """Asks all processes in turn."""
        for process in itertools.cycle(self.addresses):
            if stopped.wait(PERIOD_SECONDS):
                return
            began = self.journal.now()
            with self.journal.checking("doctor"):
                try:
                    if not self.is_hit(process, began):
                        self.ask(process)
                except AssertionError, ValueError:
                    if not self.is_hit(process, began):
                        raise

    def is_hit(self, process: str, since: float) -> bool:
        names = [process] if process in WITNESSES else [process, EACH]
        return any(it.process in names for it in self.journal.disturbances_since(since))
