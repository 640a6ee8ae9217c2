#!/usr/bin/env python3
"""Checks that links between pages, and mentions of pages in code, resolve, and that the indexes are complete.

Also checks that the tests in the list of deletions exist.
"""

import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
DESIGN = DOCS / "internals/design"


def grep(pattern: str, *paths: str) -> list[tuple[str, str]]:
    """The file and the text of each match. Skips ignored files, and works in a source archive too."""
    command = ["git", "grep", "--no-index", "--exclude-standard", "-IoE", pattern, "--", *paths]
    output = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout
    return sorted(set(re.findall(r"^(.*?):(.*)$", output, re.M)))


def prose(page: Path) -> str:
    return re.sub(r"^ *```.*?^ *```", "", page.read_text(encoding="utf-8"), flags=re.M | re.S)


@cache
def anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives the headings."""
    headings = re.findall(r"^#+ (.*)", prose(page), re.M)
    slugs = Counter(re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings)
    return {f"{slug}-{number}" if number else slug for slug, count in slugs.items() for number in range(count)}


def local_links(page: Path) -> list[str]:
    text = re.sub(r"`[^`]*`", "", prose(page))
    return [link for link in re.findall(r"\]\(([^)\s]+)\)", text) if not re.match(r"\w+:", link)]


def resolves(page: Path, link: str) -> bool:
    path, _, anchor = link.partition("#")
    target = page.parent / path if path else page
    return target.exists() and (not anchor or (target.is_file() and anchor in anchors(target)))


def missing_tests(page: Path) -> Iterator[str]:
    """The last cell of each table row must name tests, as `code`."""
    defined = {match.split()[1][:-1] for _, match in grep(r"(fn|def) [a-z0-9_]+\(", "*.rs", "*.py")}
    for first, last in re.findall(r"^\| (.*?) \|.*\| (.*) \|$(?!\n\|-)", prose(page), re.M):
        names = re.findall(r"`(.*?)`", last)
        if not names:
            yield f"{page.relative_to(ROOT)}: name a test for {first}"
        yield from (f"{page.relative_to(ROOT)}: there is no test {name}" for name in names if name not in defined)


def undeclared_holds(page: Path) -> Iterator[str]:
    """The cell before the tests must begin with yes or no."""
    for row in re.findall(r"^\| (.*) \|$(?!\n\|-)", prose(page), re.M):
        cells = row.split(" | ")
        if not re.match(r"(yes|no)(,|$)", cells[-2]):
            yield f"{page.relative_to(ROOT)}: say whether the deletion hold stops {cells[0]}"


def unlisted_pages(index: Path, pattern: str) -> Iterator[str]:
    """The index must link to every page in its folder that matches the pattern."""
    folder = index.parent
    listed = local_links(index)
    for page in sorted(folder.glob(pattern)):
        if page != index and str(page.relative_to(folder)) not in listed:
            yield f"{index.relative_to(ROOT)}: add a link to {page.relative_to(folder)}"


def problems() -> Iterator[str]:
    yield from missing_tests(DOCS / "internals/deletions.md")
    yield from undeclared_holds(DOCS / "internals/deletions.md")
    for name, _ in grep(r"\]\(", "*.md"):
        for link in local_links(ROOT / name):
            if not resolves(ROOT / name, link):
                yield f"{name}: broken link to {link}"
    for name, link in grep(r"docs/[A-Za-z0-9/_-]+\.md(#[a-z0-9-]+)?", ":!*.md"):
        if not resolves(ROOT / "README.md", link):
            yield f"{name}: {link} does not exist"
    yield from unlisted_pages(DOCS / "SUMMARY.md", "**/*.md")
    yield from unlisted_pages(DOCS / "README.md", "*/*.md")
    yield from unlisted_pages(DESIGN / "README.md", "*.md")


if __name__ == "__main__":
    sys.exit("\n".join(problems()) or 0)
