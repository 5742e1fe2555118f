"""Formats sizes, times, names and tables for people.

Texts from a server are untrusted: control characters are escaped, and nothing is taken for markup.
"""

import json
from collections.abc import Container, Iterable, Sequence
from datetime import datetime
from typing import Any, Final, Literal

from rich.box import SIMPLE_HEAD
from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from aeorsync.cli.output.wrapping import wrap_words
from aeorsync.core.labels import ROOT_NAME
from aeorsync.core.times import utc_datetime
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.authors import is_root_key_name

_EARLIEST_LOCAL_TIME_MS: Final = 2 * 24 * 3600 * 1000
KIND_COLOURS: Final = {"directory": "bold blue", "symlink": "cyan", "file": ""}
_NO_WRAP_COLUMNS: Final = frozenset(
    {"VERSION", "STORED", "MODIFIED", "DELETED", "SINCE", "MADE", "NODE", "ID"}
)
_RIGHT_ALIGNED_COLUMNS: Final = frozenset({"SIZE", "CHANGE", "FILES", "BYTES"})


def make_console(*, err: bool = False) -> Console:
    """Return a console that interprets no markup."""
    return Console(stderr=err, highlight=False, markup=False, emoji=False)


def print_lines(*parts: RenderableType, err: bool = False) -> None:
    """Print human-readable output. Lines are never truncated."""
    out = make_console(err=err)
    if not out.is_terminal and all(isinstance(part, Text) for part in parts):
        # The same output as below, in a tenth of the time: a pipe may get very many names.
        out.file.write("".join(f"{part}\n" for part in parts))
        return
    for part in parts:
        _print_part(out, part)


def _print_part(out: Console, part: RenderableType, *, is_note: bool = False) -> None:
    """Print one part. Texts in a group are notes on a table, and are wrapped even in a pipe."""
    if isinstance(part, Group):
        # Rich would put line breaks into commands, and into words that are wider than a line.
        for member in part.renderables:
            _print_part(out, member, is_note=True)
    elif isinstance(part, Text):
        out.print(wrap_words(out, part, also_in_pipe=is_note), soft_wrap=True)
    else:
        out.print(part, soft_wrap=isinstance(part, str))


def author_name(
    username: str | None, label: str | None, key_id: str, is_link: object = None
) -> str:
    """Format a version's author: the user, and the key's label if it has one.

    The owner of a public link did not write what its visitors upload, and is not named.
    """
    who = "public link" if is_link else username or f"key {key_id[:8]}"
    if who == ROOT_NAME and label and is_root_key_name(label):
        return escape_unprintable(label)
    return escape_unprintable(f"{who} ({label})" if label and label != who else who)


def print_json(value: Any) -> None:  # noqa: ANN401  # any JSON
    """Print a value as one line of JSON."""
    print(json.dumps(value), flush=True)  # noqa: T201 - this line is the product


def styled_name(text: str, kind: str = "file", *, is_executable: bool = False) -> Text:
    """Return a name in the colour of its kind."""
    shown = Text(escape_unprintable(text), KIND_COLOURS.get(kind, ""), no_wrap=True)
    if kind == "file" and is_executable:
        shown.stylize("green")
    return shown


def make_table(*columns: str, no_wrap: Container[str] = _NO_WRAP_COLUMNS) -> Table:
    """Return a table that truncates nothing, so that its values can be copied.

    Values in the ``no_wrap`` columns stay on one line if they fit.
    """
    result = Table(box=SIMPLE_HEAD, pad_edge=False, show_edge=False, header_style="dim")
    for column in columns:
        side: Literal["left", "right"] = "right" if column in _RIGHT_ALIGNED_COLUMNS else "left"
        result.add_column(column, justify=side, overflow="fold", no_wrap=column in no_wrap)
    return result


def aligned_lines(columns: Sequence[str], rows: Iterable[Sequence[str | Text]]) -> list[Text]:
    """Return aligned lines, whose last column is neither cut nor broken at the terminal's edge.

    So the names in it may have any length, and can be copied in one piece.
    """
    table = [[Text(word, "dim") for word in columns]]
    table += [[Text(cell) if isinstance(cell, str) else cell for cell in row] for row in rows]
    widths = [max(row[at].cell_len for row in table) for at in range(len(columns) - 1)]
    lines = []
    for row in table:
        line = Text()
        for cell, width, column in zip(row, widths, columns, strict=False):
            blanks = " " * (width - cell.cell_len)
            line.append_text(
                Text(blanks) + cell if column in _RIGHT_ALIGNED_COLUMNS else cell + Text(blanks)
            ).append("  ")
        lines.append(line.append_text(row[-1]))
    return lines


def format_time(ms: int) -> str:
    """Return a time as text; empty for 0."""
    if not ms:
        return ""
    return local_datetime(ms).strftime("%Y-%m-%d %H:%M:%S")


def local_datetime(ms: int) -> datetime:
    """Return the local time for milliseconds since the Unix epoch."""
    return in_local_zone(utc_datetime(ms))


def in_local_zone(moment: datetime) -> datetime:
    """Return a time in the local time zone. A time without a zone is taken as local."""
    try:
        return moment.astimezone()
    except OSError:  # Windows knows no local time before 1970 or after 3000
        zone = utc_datetime(_EARLIEST_LOCAL_TIME_MS).astimezone().tzinfo
        return moment.astimezone(zone) if moment.tzinfo else moment.replace(tzinfo=zone)


def join_printable(texts: Iterable[str]) -> str:
    """Return untrusted texts, escaped and joined on one line."""
    return ", ".join(map(escape_unprintable, texts))


def printable_text(text: str, style: str = "") -> Text:
    """Return untrusted text for printing, with its unprintable characters escaped."""
    return Text(escape_unprintable(text), style)


def skipped_private_lines(roots: Iterable[str]) -> list[Text]:
    """Return a line for each private folder that a node has left out of a restore."""
    return [
        Text(f"  {escape_unprintable(root)} is private and was left unchanged", "yellow")
        for root in roots
    ]
