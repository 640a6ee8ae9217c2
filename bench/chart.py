#!/usr/bin/env python3
"""Draws docs/reference/performance.svg from the first table of the page beside it.

With --check, it only verifies that the chart is up to date.
"""

import argparse
import sys
from html import escape
from itertools import dropwhile, takewhile
from pathlib import Path

PAGE = Path(__file__).resolve().parents[1] / "docs/reference/performance.md"
CHART = PAGE.with_suffix(".svg")
# For the table's columns of rates: two of Ringfort, then the peers.
COLOURS = ("#0b5394", "#56a5dc", "#d98e04", "#8a8a8a")
FIRST_PEER = 2
WIDTH, LEFT, RIGHT, TOP, BAR, GAP = 760, 190, 20, 84, 8, 12


def first_table(page: str) -> list[list[str]]:
    lines = dropwhile(lambda line: not line.startswith("|"), page.splitlines())
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in takewhile(bool, lines)]


def relative_rates(cells: list[str]) -> list[float]:
    """Each cell begins with a rate. The best peer's becomes 1."""
    rates = [float(cell.split()[0].replace(",", "")) for cell in cells[: len(COLOURS)]]
    return [rate / max(rates[FIRST_PEER:]) for rate in rates]


def label(x: float, y: float, text: str, anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}">{escape(text)}</text>'


def box(x: float, y: float, width: float, height: float, colour: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.0f}" height="{height:.0f}" fill="{colour}"/>'


def draw(table: list[list[str]]) -> str:
    heading, _, *rows = table
    cases = {row[0].partition(" (")[0]: relative_rates(row[1:]) for row in rows}
    highest = max(map(max, cases.values()))
    unit = (WIDTH - LEFT - RIGHT) / highest
    step = BAR * len(COLOURS) + GAP
    height = TOP + step * len(cases)
    shapes = [box(0, 0, WIDTH, height, "#fff"), label(LEFT, 20, "Requests per second, relative to the better peer")]
    for index, colour in enumerate(COLOURS):
        x: float = LEFT + index * 140
        shapes += [box(x, 34, 12, 12, colour), label(x + 17, 45, heading[index + 1])]
    for tick in range(int(highest) + 1):
        x = LEFT + tick * unit
        shapes += [box(x, TOP - 6, 1, height - TOP, "#555" if tick == 1 else "#ddd"), label(x, TOP - 12, str(tick), "middle")]
    for place, (case, rates) in enumerate(cases.items()):
        y = TOP + place * step
        shapes.append(label(LEFT - 10, y + 20, case, "end"))
        shapes += [box(LEFT, y + index * BAR, rate * unit, BAR - 1, COLOURS[index]) for index, rate in enumerate(rates)]
    size = f'width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">', *shapes, "</svg>\n"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if the chart differs")
    is_checking = parser.parse_args().check
    chart = draw(first_table(PAGE.read_text()))
    if not is_checking:
        CHART.write_text(chart)
    elif CHART.read_text() != chart:
        sys.exit(f"{CHART.name} does not match its table: run bench/chart.py")


if __name__ == "__main__":
    main()
