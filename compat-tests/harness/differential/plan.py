"""What a seed draws before it starts. Any nine consecutive seeds have each set-up with each size, and each seed has every ailment."""

import random
from dataclasses import dataclass
from typing import Self

# The options of `site create`.
SETUPS = {"default": "", "mirror": "--version-deletes --mirror", "keeps erased versions": "--no-version-deletes"}
ENCRYPTIONS = ["none", "AES256", "aws:kms:vault"]
ORIGIN = "https://app.example"
# The flags in which sites differ, with their values. Both begin with the first.
FLAGS = {
    "default-encryption": ENCRYPTIONS,
    "region": ["us-east-1", "eu-west-1"],
    "cors-origin": ["none", ORIGIN],
    "allow-signature-v2": ["false", "true"],
    "allow-sse-c-over-http": ["true", "false"],
    "default-object-ownership": ["BucketOwnerEnforced", "ObjectWriter"],
}


@dataclass
class Round:
    """Clients work, the pair has an incident, the follower falls ill, and the operator switches."""

    incident: str | None
    ailment: str | None


@dataclass
class Plan:
    seed: int
    setup: str
    nodes: int
    # The `--default-encryption` with which each site is paired.
    encryptions: list[str]
    rounds: list[Round]
    # The requests between two events.
    steps: int = 12

    @classmethod
    def draw(cls, seed: int) -> Self:
        draws = random.Random(seed)
        nodes = 3 if seed // 3 % 3 == 0 else 1
        incidents = ["discard", draws.choice(["discard", "keep"]), *draws.sample([None, "outage", "crash"], 2)]
        ailments = [None, "other_settings", "lost_body", "no_room"]
        draws.shuffle(incidents)
        draws.shuffle(ailments)
        first = draws.choice(ENCRYPTIONS)
        encryptions = [first, draws.choice([first, first, *ENCRYPTIONS])]
        rounds = [Round(*it) for it in zip(incidents, ailments, strict=True)]
        return cls(seed, list(SETUPS)[seed % 3], nodes, encryptions, rounds)
