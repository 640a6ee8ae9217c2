"""Whether a series of samples has stopped growing. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

GROWTH_MAX = 0.05
SAMPLES_MIN = 5


@dataclass(frozen=True)
class Trend:
    early: float
    late: float
    allowed: float

    @property
    def is_level(self) -> bool:
        return self.late - self.early <= self.allowed


def trend(samples: Sequence[tuple[float, float]], duration: float, floor: float) -> Trend | None:
    """Compares the medians of the first and the last third of the run's second half; None if either has too few (time, value) samples.

    The later one may be higher by the largest of `GROWTH_MAX`, `floor`, and twice the earlier third's median deviation. Medians ignore
    spikes. Steady growth cannot hide in the deviation: it raises the median by eight times as much.

    While a fault stalls clients, garbage goes and none comes. Recovering from such a dip is no growth, so the baseline is at least the
    median of the period before. If a series grows steadily, that is lower, and changes nothing.
    """
    before = [value for at, value in samples if duration / 3 <= at < duration / 2]
    early = [value for at, value in samples if duration / 2 <= at < duration * 2 / 3]
    late = [value for at, value in samples if duration * 5 / 6 <= at <= duration]
    if min(len(early), len(late)) < SAMPLES_MIN:
        return None
    base = median(early)
    noise = median(abs(value - base) for value in early)
    baseline = max(base, median(before)) if len(before) >= SAMPLES_MIN else base
    return Trend(baseline, median(late), max(base * GROWTH_MAX, floor, 2 * noise))
