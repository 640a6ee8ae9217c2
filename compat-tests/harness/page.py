"""The commands of a page of the manual, by the heading that they are under."""

import re
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs" / "guide"


def commands(page="install.md"):
    """Heading to the blocks of shell commands below it."""
    found, heading, block = {}, None, None
    for line in (DOCS / page).read_text().splitlines():
        if block is not None:
            if line == "```":
                found.setdefault(heading, []).append("\n".join(block))
                block = None
            else:
                block.append(line)
        elif line == "```sh":
            block = []
        elif match := re.match(r"#+ (.*)", line):
            heading = match[1]
    return found


def blocks(heading, page="install.md"):
    return commands(page)[heading]
