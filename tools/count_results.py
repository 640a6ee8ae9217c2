"""Adds up the reports of test runs, and exits with 1 if anything failed: count_results.py FOLDER...

In CI (CI=true), a test that is skipped for an unexpected reason counts as failed, so that a missing tool cannot hide it.
"""

import os
import re
import sys
from collections import Counter
from pathlib import Path
from xml.etree import ElementTree

OUTCOMES = ("passed", "failed", "skipped")
SUMMARIES = (
    r"^test result: \w+\. (\d+) passed; (\d+) failed; (\d+) ignored",
    r"^(\d+) faults survived, (\d+) not, (\d+) skipped",
)
EXPECTED_SKIPS = (
    "needs --full",
    "needs a Kubernetes cluster",
    "hadolint is missing",
    "neither OpenTofu nor Terraform is installed",
    "this awscli has no CRT",
    "S3's pages do not say",
)


def count_log(log: Path) -> Counter[str]:
    text = log.read_text(errors="replace")
    counts: Counter[str] = Counter()
    for summary in SUMMARIES:
        for numbers in re.findall(summary, text, re.MULTILINE):
            counts.update(dict(zip(OUTCOMES, map(int, numbers), strict=True)))
    for caught, tried in re.findall(r"^(\d+) of (\d+) mutations caught", text, re.MULTILINE):
        counts.update(passed=int(caught), failed=int(tried) - int(caught))
    for faults, failures in re.findall(r"^seed \d+: (\d+) faults, (\d+) failures", text, re.MULTILINE):
        counts.update(passed=int(faults), failed=int(failures))
    if log.name.startswith("mutations-"):
        # The simulators print a row for each mutation that they catch: its name, the number of seeds, and the promise.
        counts.update(passed=len(re.findall(r"^\S+ +\d+  (?!NOT CAUGHT)", text, re.MULTILINE)))
    for vitest in re.findall(r"^ +Tests +(.*)", text, re.MULTILINE):
        counts.update({outcome: int(number) for number, outcome in re.findall(r"(\d+) (passed|failed|skipped)", vitest)})
    return counts


def outcome_of(case: ElementTree.Element) -> str:
    if case.find("failure") is not None or case.find("error") is not None:
        return "failed"
    skip = case.find("skipped")
    if skip is None:
        return "passed"
    reason = skip.get("message", "")
    if skip.get("type") == "pytest.xfail" or any(expected in reason for expected in EXPECTED_SKIPS):
        return "skipped"
    print(f"  unexpected skip of {case.get('name')}: {reason}")
    return "failed" if os.environ.get("CI") == "true" else "skipped"


def describe(counts: Counter[str]) -> str:
    return ", ".join(f"{counts[outcome]} {outcome}" for outcome in OUTCOMES)


def count_run(reports: Path) -> Counter[str]:
    total: Counter[str] = Counter()
    for log in reports.glob("*.log"):
        total += count_log(log)
    for report in sorted(reports.glob("*.xml")):
        counts = Counter(map(outcome_of, ElementTree.parse(report).iter("testcase")))
        print(f"  {report.stem}: {describe(counts)}")
        total += counts
    failures = reports / "failed-steps"
    failed_steps = failures.read_text().splitlines() if failures.exists() else []
    for step in failed_steps:
        print(f"  step failed: {step}")
    total["failed"] = max(total["failed"], len(failed_steps))
    return total


def main(runs: list[Path]) -> int:
    total: Counter[str] = sum(map(count_run, runs), Counter())
    print(describe(total))
    has_built_tests = any((reports / "build.log").exists() for reports in runs)
    return int(total["failed"] > 0 or (has_built_tests and total["passed"] == 0))


if __name__ == "__main__":
    sys.exit(main([Path(folder) for folder in sys.argv[1:]]))
