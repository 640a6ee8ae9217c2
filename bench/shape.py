"""What the cases of `shapes` share: they get a `Bench`, start servers with it, and yield `Figure`s."""

import contextlib
import os
import statistics
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

import servers


class Figure(NamedTuple):
    """One cell of the table. `name` includes the unit."""

    name: str
    size: int
    value: float


@dataclass
class Bench:
    """One server to measure."""

    name: str
    binary: str
    is_minio: bool
    load: str
    scale: float

    def sizes(self, largest: int) -> tuple[int, int]:
        """N and 10 N, where 10 N is `largest` unless --scale changes it."""
        small = max(1, round(largest * self.scale / 10))
        return small, 10 * small

    @contextlib.contextmanager
    def server(self, **attributes: Any) -> Iterator[Any]:
        """A new, empty server. `attributes` override those of its class, as in `code=(4, 2)`."""
        server = (servers.Minio if self.is_minio else servers.Ringfort)(self.name, self.binary)
        vars(server).update(attributes)
        try:
            server.start()
            yield server
        finally:
            server.stop()
            os.sync()


Shape = Callable[[Bench], Iterator[Figure]]


def cpu_ms(server: Any, request: Callable[[], object], times: int = 20, rounds: int = 5) -> float:
    """The CPU time that all processes of `server` use per request, background work included: the median of several rounds."""

    def used() -> float:
        # Linux's id of a process's CPU clock, which is much finer than the ticks in /proc.
        return sum(time.clock_gettime(~process.pid << 3 | 2) for process in server.running)

    def one_round() -> float:
        before = used()
        for _ in range(times):
            request()
        return (used() - before) * 1000 / times

    return statistics.median(one_round() for _ in range(rounds))
