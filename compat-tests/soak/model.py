"""What one key must hold. Pure.

A key has one client. After a change without a definite answer, that client only looks at the key until the outcome is known. So a key
has at most two possible states.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace

# A change that has not shown so long after its request has ended never will. No gateway is paused for that long.
DOUBT_SECONDS = 60
MARKER = ""

# A version's id and its name.
Seen = tuple[str, str]


class Violation(Exception):
    """The store has broken a promise."""


@dataclass(frozen=True)
class Version:
    # Unique to its write, and stored in its metadata; or `MARKER`.
    name: str
    # The body is a function of these two.
    content: str = ""
    size: int = 0
    encryption: str | None = None
    # None until the store has told them.
    id: str | None = None
    etag: str | None = None
    # None: a release of the hold got no answer.
    is_held: bool | None = False
    retained_until: float = 0
    # From then on, a lifecycle rule may remove it.
    expires_at: float = math.inf
    # Its storage class or a lifecycle rule sends its body to the tier.
    may_be_tiered: bool = False


# The oldest comes first.
Versions = tuple[Version, ...]


def match(versions: Versions, seen: Sequence[Seen], now: float) -> Versions | None:
    """Those of `versions` that are left, with their ids, if `seen` is a state that they allow."""
    left: list[Version] = []
    for version in versions:
        if len(left) < len(seen) and seen[len(left)][1] == version.name and version.id in (None, seen[len(left)][0]):
            left.append(replace(version, id=seen[len(left)][0]))
        elif now < version.expires_at:
            return None
    return tuple(left) if len(left) == len(seen) else None


class Key:
    def __init__(self, bucket: str, name: str) -> None:
        self.bucket, self.name = bucket, name
        self.versions: Versions = ()
        self.undecided: Versions | None = None
        self.doubt_until = math.inf
        self.attempts = 0
        # What the key's events must say: ("added" or "removed", the version's id).
        self.changes: set[tuple[str, str | None]] = set()

    def __str__(self) -> str:
        return f"{self.bucket}/{self.name}"

    @property
    def current(self) -> Version | None:
        versions = self.versions
        return versions[-1] if versions and versions[-1].name != MARKER else None

    def begin(self, outcome: Versions) -> None:
        """Comes before the request that would lead to `outcome`."""
        self.undecided, self.doubt_until = outcome, math.inf
        self.attempts += 1

    def applied(self, outcome: Versions) -> None:
        before, after = {it.id for it in self.versions}, {it.id for it in outcome}
        self.changes |= {("added", it) for it in after - before} | {("removed", it) for it in before - after}
        self.versions, self.undecided = outcome, None

    def refused(self) -> None:
        self.undecided = None

    def unanswered(self, now: float) -> None:
        self.doubt_until = now + DOUBT_SECONDS

    def observe(self, seen: Sequence[Seen], began: float, ended: float) -> None:
        """Judges the key's versions, as requests between these two times have found them."""
        if (left := match(self.versions, seen, ended)) is not None:
            self.versions = left
            if began >= self.doubt_until:
                self.undecided = None
        elif self.undecided is not None and (left := match(self.undecided, seen, ended)) is not None:
            self.applied(left)
        else:
            states = ([(it.id, it.name) for it in state] for state in (self.versions, self.undecided) if state is not None)
            raise Violation(f"{self} has {list(seen)}, but must have {' or '.join(map(str, states))}")
