"""Measures the cost of each page when a large folder is listed from start to end.

With pagination by name, each page starts where the previous page ended. With pagination by
`offset`, the preceding rows must be counted again if the folder changes.
"""

import json
import statistics
import time
from functools import partial
from pathlib import Path
from urllib.parse import quote

from benchmarks.growth import seed
from benchmarks.measuring import Figures, NodeProcess, WrongError, cpu_seconds
from benchmarks.our_tools import Line
from benchmarks.recording import digits, markdown

NAMES = 200_000
ROWS = (100, 1000)
TARGET_MS = 30
OFFSETS = (0, 100_000, 199_000)


def by_name(line: Line, rows: int) -> list[float]:
    """Milliseconds of each page, from the first to the last."""
    took, after, count = [], "", 0
    while after is not None:
        began = time.perf_counter()
        _, body = line.ask("GET", f"/files/wide/?limit={rows}&after={quote(after)}")
        took.append((time.perf_counter() - began) * 1000)
        page = json.loads(body)
        after, count = page["next"], count + len(page["items"])
    if count != NAMES:
        raise WrongError(f"{count} of {NAMES} names were told")
    return took


def by_number(line: Line, offset: int) -> list[float]:
    """The same of one page."""
    began = time.perf_counter()
    line.ask("GET", f"/files/wide/?limit=1000&offset={offset}")
    return [(time.perf_counter() - began) * 1000]


def bench_listing(folder: Path, figures: Figures) -> None:
    """Pages by name, then by number."""
    seed(folder / "listing", "wide", NAMES)
    works = {f"{rows:,} names": partial(by_name, rows=rows) for rows in ROWS}
    works |= {f"1,000 from number {at:,}": partial(by_number, offset=at) for at in OFFSETS}
    table = []
    with NodeProcess(folder / "listing") as node:
        line = Line(node)
        for name, read in works.items():
            before = cpu_seconds(node)
            took = read(line)
            processor = (cpu_seconds(node) - before) * 1000 / len(took)
            shown = (len(took), took[0], statistics.median(took), took[-1], processor)
            table.append([name, *map(digits, shown)])
            is_by_name = read.func is by_name
            met = not is_by_name or processor <= TARGET_MS
            target = f"<= {TARGET_MS}" if is_by_name else ""
            figures.add(f"page of {name}, processor", processor, "ms", target, met=met)
            figures.add(f"page of {name}, median", statistics.median(took), "ms", "", met=True)
    title = ["ms for a page of", "pages", "first", "median", "last", "processor of the node"]
    figures.tables.append(markdown(title, table))


LISTING_WORKS = {"listing": bench_listing}
