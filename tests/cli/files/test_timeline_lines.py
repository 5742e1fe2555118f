"""The rows of a timeline fit into 80 columns, and keep all of their counts."""

import pytest

from aeorsync.cli.files.timeline import timeline_lines
from aeorsync.wire.conflicts import Author
from aeorsync.wire.timeline import Timeline, TimelineEntry

ACTIONS = ("restored", "added", "changed", "renamed", "deleted")


def render_timeline_rows(label: str, name: str, counts: dict[str, int]) -> list:
    entry = TimelineEntry(
        began_at=1_700_000_000_000,
        ended_at=1_700_000_000_000,
        restore_at=None,
        authors=[Author(username="ada", label=label, key_id="1"), Author(key_id="2")],
        damage=None,
        examples=[f"/docs/{name}", "/docs/other"],
        **dict.fromkeys(ACTIONS, 0) | counts,
    )
    timeline = Timeline(path="/docs", entries=[entry], next=None)
    return list(timeline_lines(None, timeline, all_commands=False))[1:]


@pytest.mark.parametrize("label", ["laptop", "sync of a folder with a long name", "電腦" * 30])
@pytest.mark.parametrize("name", ["a.txt", "deep/" * 30 + "plan.txt", "計畫" * 50 + ".txt"])
@pytest.mark.parametrize("actions", [1, 2, 5])
def test_timeline_rows_fit_into_80_columns_with_all_counts(label, name, actions) -> None:
    lines = render_timeline_rows(label, name, dict.fromkeys(ACTIONS[:actions], 100_000))
    assert max(line.cell_len for line in lines) <= 80
    text = "\n".join(line.plain for line in lines)
    for expected in (" +1", ".txt, ...)", *(f"100,000 {one}" for one in ACTIONS[:actions])):
        assert expected in text


def test_a_timeline_row_that_fits_is_one_line_with_whole_names() -> None:
    [line] = render_timeline_rows("laptop", "sub/plan.txt", {"changed": 2, "deleted": 1})
    assert line.plain.endswith("  ada (laptop) +1  2 changed, 1 deleted  (sub/plan.txt, ...)")
