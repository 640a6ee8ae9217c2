"""Whether a note of `doctor` fits what the soak has done. Pure."""

from collections.abc import Sequence
from typing import Any

from .deployment import CONVERTED, SPINNING_NODE
from .journal import EACH, Disturbance

# The chores and the clients cause these, or a busy machine does. They blame nothing.
OF_CHORES = ("clone-running", "import-waiting", "tier-backup-outdated")
OF_LOAD = ("replicas-differ", "chunks-missing", "tiers-unchecked", "replication-unchecked", "processors-busy")
# Latencies are summed for a minute, and a report may be 16 s old.
LINGERS_SECONDS = 80
CRASHES_COUNT_SECONDS = 3600


def is_explained(note: dict[str, Any], disturbances: Sequence[Disturbance], at: float, has_spinning_disk: bool) -> bool:
    """A note that this function does not know is false."""
    code, what = note["code"], note["what"]

    def names(node: str) -> bool:
        return node in (EACH, note["about"]) or f" of node {node} " in what

    def victims(problem: str, seconds: float = LINGERS_SECONDS) -> list[str]:
        return [it.process for it in disturbances if problem in it.problems and it.ended + seconds >= at]

    was_away = any(map(names, victims("node-silent")))
    match code:
        case "disk-lagging":
            return was_away or (has_spinning_disk and names(SPINNING_NODE))
        case "link-lagging":
            # No fault slows the network.
            return was_away and "or that node" in what
        case "node-returning":
            return was_away
        case "garbage-waits" | "sweep-overdue" | "replication-unknown":
            return bool(victims("partitions-short"))
        case "process-crashing":
            return any(map(names, victims(code, CRASHES_COUNT_SECONDS)))
        case "disk-gone":
            return any(map(names, victims(code, 0)))
        case "code-retired":
            return bool(note["about"] == CONVERTED)
        case _:
            return code in (*OF_CHORES, *OF_LOAD) or bool(victims(code, 0))
