"""What the threads of a run share: its clock, when it was disturbed on purpose, its counts and its failures."""

import math
import threading
import time
import traceback
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from .model import Violation

REPEATS_SHOWN = 3
# The victim of a fault that hits one process after the other.
EACH = "each"


@dataclass
class Disturbance:
    """Lasts from a fault until the cluster has healed."""

    name: str
    # The codes of the problems that `doctor` may report, and the process that is hit.
    problems: Collection[str]
    process: str
    began: float
    ended: float = math.inf


class Journal:
    def __init__(self) -> None:
        self.began = time.monotonic()
        self.disturbances: list[Disturbance] = []
        self.counts: Counter[str] = Counter()
        self.failures: Counter[str] = Counter()
        self._lock = threading.RLock()

    def now(self) -> float:
        return time.monotonic() - self.began

    def say(self, text: str) -> None:
        with self._lock:
            print(f"[{time.strftime('%T', time.gmtime())} {self.now():5.0f} s] {text}", flush=True)

    def count(self, what: str) -> None:
        with self._lock:
            self.counts[what] += 1

    def fail(self, kind: str, text: str) -> None:
        with self._lock:
            self.failures[kind] += 1
            if self.failures[kind] <= REPEATS_SHOWN:
                self.say(f"FAILED, {kind}: {text}")

    @contextmanager
    def checking(self, kind: str) -> Iterator[None]:
        """Records an exception as a failure. The run goes on, so that an hour finds more than one thing."""
        try:
            yield
        except (Violation, AssertionError) as error:
            self.fail(kind, str(error) or traceback.format_exc())
        except Exception:
            self.fail(kind, traceback.format_exc())

    @contextmanager
    def disturbed(self, name: str, problems: Collection[str], process: str = "") -> Iterator[None]:
        disturbance = Disturbance(name, problems, process, self.now())
        self.disturbances.append(disturbance)
        try:
            yield
        finally:
            disturbance.ended = self.now()

    def disturbances_since(self, at: float) -> list[Disturbance]:
        return [it for it in self.disturbances if it.ended >= at]
