"""Draws the chart in docs/internals/performance.md: aeorsync's time relative to another tool's."""

from collections.abc import Iterator, Mapping
from html import escape
from typing import Any, NamedTuple

from benchmarks.recording import RECORD, Works

CHART = RECORD.with_name("chart.svg")
_WIDTH, _LEFT, _RIGHT, _ROW_HEIGHT = 760, 300, 50, 22


class Bar(NamedTuple):
    """A ratio of times, with the smallest and largest ratio of any round."""

    label: str
    value: float
    low: float
    high: float


def _bar(label: str, row: Mapping[str, Any], *, is_rate: bool = False) -> Bar:
    values = [row["value"], *row["spread"]]
    value, *spread = [1 / one for one in values] if is_rate else values
    return Bar(label, value, min(spread), max(spread))


def _groups(works: Works) -> Iterator[tuple[str, list[Bar]]]:
    def rows(work: str) -> list[Mapping[str, Any]]:
        return works.get(work, {}).get("rows", [])

    yield (
        "100 ms and 50 Mbit/s, against rsync --fsync",
        [_bar(row["name"], row) for row in rows("slow-line") if row["unit"] == "x rsync"],
    )
    yield (
        "Loopback, against rclone serve http",
        [
            _bar("GETs of 1 KiB", row, is_rate=True)
            for row in rows("requests")
            if "rclone" in row["name"]
        ],
    )


def draw(works: Works) -> str:
    """Return an SVG image with a bar for each recorded comparison."""
    groups = [(title, bars) for title, bars in _groups(works) if bars]
    largest = max([1.5, *(bar.high for _, bars in groups for bar in bars)])

    def x(value: float) -> int:
        return round(_LEFT + value / largest * (_WIDTH - _LEFT - _RIGHT))

    title = "Time that aeorsync takes, relative to the other tool; shorter is faster"
    shapes, y = [f'<text x="12" y="24" font-size="15">{title}</text>'], 34
    for heading, bars in groups:
        y += _ROW_HEIGHT + 6
        shapes.append(f'<text x="12" y="{y}" font-weight="bold">{escape(heading)}</text>')
        for bar in bars:
            y += _ROW_HEIGHT
            shapes += [
                f'<text x="{_LEFT - 8}" y="{y}" text-anchor="end">{escape(bar.label)}</text>',
                f'<path d="M{_LEFT} {y - 4}H{x(bar.value)}" stroke="#6b9bd1" stroke-width="14"/>',
                f'<path d="M{x(bar.low)} {y - 4}H{x(bar.high)}" stroke="#222"/>',
                f'<text x="{_WIDTH - 12}" y="{y}" text-anchor="end">{bar.value:.2f}</text>',
            ]
    shapes += [
        f'<path d="M{x(1)} 68V{y + 12}" stroke="#222" stroke-dasharray="3"/>',
        f'<text x="{x(1)}" y="{y + 28}" text-anchor="middle">the other tool</text>',
    ]
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" height="{y + 40}"',
            ' font-family="sans-serif" font-size="13">',
            f'<title>{title}</title><rect width="100%" height="100%" fill="#fff"/>',
            *shapes,
            "</svg>\n",
        ]
    )
