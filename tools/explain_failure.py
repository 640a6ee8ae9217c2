"""Prints why a step of run-tests failed, and how to replay it: explain_failure.py LOG COMMAND.

Tables, backtraces and the servers' logs stay in LOG. COMMAND repeats the whole step, for a log that names no shorter replay.
"""

import re
import sys
from pathlib import Path

CAUSES = (
    # The output of a Rust test.
    r"^---- \S+ (?:stdout|crashed) ----\n(?:(?!---- |failures:|Replay it:).*\n)*",
    # A panic outside a test.
    r"^thread .* panicked at .*\n.*\n",
    # A message of the compiler.
    r"^(?:error|warning).*\n +--> (?:.+\n)*",
    # A promise that a simulation or an injected fault has broken, with its excerpt.
    r"^(?:seed \d+|broken): .*\n(?: +.*\n)*",
    # A traceback of pytest.
    r"^_+ .+ _+\n(?:(?![-=]{3}|_+ ).*\n)*",
)
BACKTRACE = r"^stack backtrace:\n(?: .*\n)*|^note: .*RUST_BACKTRACE.*\n"
CAUSES_MAX = 5
LINES_MAX = 40


def shorten(cause: str) -> str:
    """Keeps both ends: a compiler puts the reason first, and a traceback last."""
    lines = [line[:1000] for line in cause.strip().splitlines()]
    if len(lines) > LINES_MAX:
        lines[LINES_MAX // 2 : -LINES_MAX // 2] = ["[...]"]
    return "\n".join(lines)


def explain(log: str, command: str) -> str:
    log = re.sub(BACKTRACE, "", log, flags=re.MULTILINE)
    causes = re.findall("|".join(CAUSES), log, re.MULTILINE) or ["\n".join(log.splitlines()[-LINES_MAX:])]
    paragraphs = [shorten(cause) for cause in causes[:CAUSES_MAX]]
    if len(causes) > CAUSES_MAX:
        paragraphs.append(f"The log has {len(causes) - CAUSES_MAX} more.")
    replays = re.findall(r"Replay it: .*", log) or [f"Replay it: {command}"]
    return "\n\n".join([*paragraphs, "\n".join(replays[:LINES_MAX])])


if __name__ == "__main__":
    print(explain(Path(sys.argv[1]).read_text(errors="replace"), sys.argv[2]))
    print(f"The whole log: {sys.argv[1]}")
