"""Seeded mutations of valid input, for parsers that only a running server has. `tests/fuzz` covers the others."""

import os
import random

SEED = int(os.environ.get("RINGFORT_FUZZ_SEED", "1"))
# A request costs far more than a call of a parser.
RUNS = max(1, int(os.environ.get("RINGFORT_FUZZ_RUNS", "2000")) // 100)
NUMBERS = [0, 1, -1, 255, 2**32 - 1, 2**63, 2**64 - 1, 2**64, 0.5]
TEXTS = ["", " ", "\0", "*", "/", "..", "%", "\n", "é" * 70, "a" * 3000, "\ud800"]


def dice_for(name):
    print(f"fuzzing {name}: seed {SEED}")
    return random.Random(f"{SEED} {name}")


def mutated_bytes(data, dice):
    at = dice.randrange(len(data) + 1)
    return data[:at] + dice.choice([b"", b"\0", b"\xff\xff", dice.randbytes(1), data[at : at + 9]]) + data[at + dice.choice([0, 1, 2, 40]) :]


def mutated_json(value, dice):
    """Changes one value, and mostly keeps its type, so that the document gets past the JSON parser."""
    if not value or dice.random() < 0.05:
        return dice.choice([None, True, [], {}, *NUMBERS, *TEXTS])
    if isinstance(value, (dict, list)):
        changed = value.copy()
        place = dice.choice(list(value) if isinstance(value, dict) else range(len(value)))
        changed[place] = mutated_json(value[place], dice)
        return changed
    if isinstance(value, str):
        return dice.choice([dice.choice(TEXTS), mutated_bytes(value.encode(), dice).decode(errors="replace")])
    return dice.choice(NUMBERS)
