"""After a planned switch, no client can tell two real sites apart, whatever has befallen them before.

RINGFORT_PAIR_SEED is the first of the ten seeds, which are otherwise fresh. A seed fixes the draws, but not the servers' timing.
Together they take about eight minutes of one core, and wait for longer than that.
"""

import os
import time
from contextlib import ExitStack

import pytest
from harness.differential.plan import Plan
from harness.differential.run import Run

FIRST_SEED = int(os.environ.get("RINGFORT_PAIR_SEED", time.time()))


@pytest.mark.parametrize("number", range(10))
def test_a_switch_shows_no_difference(tmp_path, number):
    plan = Plan.draw(FIRST_SEED + number)
    print(f"\nRINGFORT_PAIR_SEED={FIRST_SEED}, {plan}")
    with ExitStack() as stack:
        run = Run(stack, tmp_path, plan)
        run.run()
    print(f"seed {plan.seed}: {dict(run.counts)}")
