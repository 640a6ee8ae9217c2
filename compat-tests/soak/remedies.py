"""The operator: runs the commands that `doctor` prints, and knows no others. The faults do the physical work themselves."""

import math
import shlex
from collections.abc import Callable, Sequence
from typing import Any

from harness.process import wait_until

from .doctor import Doctor, Finding
from .model import Violation

Step = dict[str, Any]

# For reading or writing a whole disk beside clients. The harness allows four times as long.
PASS_SECONDS = 150
# A report may be 16 s old, so it can still ask for a command that has just helped.
REPEAT_SECONDS = 30
REMEDIES_MAX = 6
# The other notes are about the chores, or end by themselves.
OBEYED_NOTES = ("disk-gone",)
# The kinds of step that the operator runs, each with the flags that give consent.
CONSENT = {"change": ["--yes"], "run": []}


def needs_operator(finding: Finding) -> bool:
    return bool(finding["is_problem"] or finding["code"] in OBEYED_NOTES)


def first_alternative(finding: Finding) -> list[Step]:
    """The steps before the first fallback. No fault of the soak is a reason to give up data."""
    steps = []
    for step in finding["steps"]:
        if step["is_fallback"]:
            break
        if step["gives_up_data"]:
            raise Violation(f"{finding['code']} advises giving up data: {step['text']}")
        steps.append(step)
    return steps


def due_commands(finding: Finding) -> list[Step]:
    """The commands that need no wait and no physical work before them."""
    steps = []
    for step in first_alternative(finding) if needs_operator(finding) else []:
        # An inspection cures nothing, and `ringfort trace` never ends.
        if step["action"]["kind"] == "inspect":
            continue
        if step["action"]["kind"] not in CONSENT or not step["command"]:
            break
        steps.append(step)
    return steps


class Operator:
    def __init__(self, doctor: Doctor) -> None:
        self.doctor, self.journal = doctor, doctor.journal
        self.ended_at: dict[str, float] = {}

    def obey_until(self, is_done: Callable[[Sequence[Finding]], bool], asked: Sequence[str], what: str, seconds: float) -> None:
        """Returns once the report of each asked process passes `is_done`. The time limit begins again after each remedy."""
        findings: list[Finding] = []
        due: list[Finding] = []

        def is_done_or_has_remedy() -> bool:
            for process in asked:
                findings[:] = self.doctor.ask(process)
                due[:] = filter(self._is_due, findings)
                if due or not is_done(findings):
                    return bool(due)
            return True

        for _ in range(REMEDIES_MAX):
            try:
                wait_until(is_done_or_has_remedy, what, seconds, 1)
            except AssertionError as error:
                raise AssertionError(f"{error}: {[it['what'] for it in findings]}") from error
            if not due:
                return
            self._obey(due[0])
        raise AssertionError(f"{REMEDIES_MAX} printed remedies did not bring {what}: {[it['what'] for it in findings]}")

    def _is_due(self, finding: Finding) -> bool:
        return any(self.ended_at.get(it["command"], -math.inf) + REPEAT_SECONDS < self.journal.now() for it in due_commands(finding))

    def _obey(self, finding: Finding) -> None:
        for step in due_commands(finding):
            command, began = step["command"], self.journal.now()
            consent = CONSENT[step["action"]["kind"]]
            with self.journal.checking(f"the printed remedy of {finding['code']}"):
                self._run(*shlex.split(command)[1:], *consent)
            self.ended_at[command] = self.journal.now()
            self.journal.count("printed commands")
            self.journal.say(f"{finding['code']} printed `{command}`, which took {self.journal.now() - began:.0f} s")

    def _run(self, *words: str) -> None:
        if words[0] != "scrub":
            self.doctor.cluster.admin(*words, timeout_seconds=PASS_SECONDS)
            return

        # A scrub cannot repair garbage that the other disks have deleted, and then exits with 1. The report must still clear.
        for disk in self.doctor.cluster.admin(*words, timeout_seconds=PASS_SECONDS, codes=(0, 1)):
            left, trouble = disk["found"] - disk["mended"], disk["trouble"]
            if (left or trouble) and f"No other disk has {left} of them" not in (trouble or ""):
                raise Violation(f"the scrub has left damage: {disk}")
