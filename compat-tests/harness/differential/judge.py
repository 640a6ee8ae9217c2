"""The differences that docs/reference/site.md lets a switch show. Nothing else passes."""

from dataclasses import dataclass, field

from .view import Difference


@dataclass
class Judge:
    # The versions that a client has erased at one site, and whose erasure was not owed to the other, or was lost with its leader.
    kept_copies: set[tuple[str, ...]] = field(default_factory=set)
    # The buckets and keys for which an old leader has listed unsent changes, when its operator ran `unsent --keep`.
    kept_keys: set[tuple[str, ...]] = field(default_factory=set)
    # The versions of keys whose delete markers `unsent` does not list.
    unlisted_markers: set[tuple[str, ...]] = field(default_factory=set)
    # The buckets that an old leader has created, and never sent.
    unsent_buckets: set[str] = field(default_factory=set)

    def excuse(self, difference: Difference) -> str | None:
        (aspect, *name), before, after = difference
        if aspect == "listed" and None in (before, after) and tuple(name) in self.kept_copies:
            return "an older version was erased at one site only"
        if tuple(name[:2]) in self.kept_keys and (aspect != "listed" or before is None):
            return "unsent changes were kept"
        if aspect == "listed" and before is None and "ETag" not in after and tuple(name) in self.unlisted_markers:
            return "a marker hides a kept copy"
        if aspect == "bucket" and before is None and name[0] in self.unsent_buckets:
            return "only the old leader had a bucket"
        if aspect == "upload" and before == "QuotaExceeded":
            return "the new leader has more room"
        return None

    def begin_term(self) -> None:
        """The new leader sends all that it has kept."""
        self.kept_keys.clear()
        self.unlisted_markers.clear()
        self.unsent_buckets.clear()
