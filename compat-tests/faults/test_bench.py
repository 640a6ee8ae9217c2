"""bench/compare runs, and reports what it measured. No figure is judged."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

COMPARE = Path(__file__).resolve().parents[2] / "bench" / "compare"


def test_every_kind_of_request_succeeds_with_a_node_down():
    binary = Path(os.environ.get("RINGFORT_BIN", "ringfort"))
    load = binary.with_name("ringfort-bench")
    if not load.exists():
        pytest.skip("ringfort-bench is not beside the binary")
    cases = ["put-1m", "list-10k", "delete-100", "mixed-64k"]
    argv = [sys.executable, COMPARE, "--ringfort", binary, "--load", load, "--fault", "node-down", "--case", *cases]
    argv += ["--rounds", "1", "--seconds", "1", "--idle-seconds", "1", "--keys", "200"]
    done = subprocess.run(argv, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    rows = {cells[0]: cells for cells in (line[2:].split(" | ") for line in done.stdout.splitlines())}
    for case in cases:
        rate, cpu_ms = (float(rows[case][column].replace(",", "")) for column in (2, 5))
        assert rate > 0 and cpu_ms > 0, rows[case]
