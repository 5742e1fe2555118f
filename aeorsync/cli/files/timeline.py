"""Formats the timeline of a directory for ``aeorsync history``."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from msgspec.structs import astuple
from rich.cells import cell_len
from rich.text import Text

from aeorsync.cli.amounts import format_moment
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.output.text import aligned_lines, author_name, printable_text
from aeorsync.cli.suggested_commands import path_command
from aeorsync.runtime.clock import format_exact_time
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.wire.timeline import Timeline, TimelineDetail, TimelineEntry

_DAMAGE_DESCRIPTIONS: Final = {
    "overwritten": "many files were overwritten",
    "backdated": "many files were replaced by older ones",
    "renamed": "many files were rewritten or given another extension",
    "deleted": "many files were deleted",
    "duplicated": "many files got an altered copy with another extension",
}
_INDENT: Final = "    "
_HEADINGS: Final = ("WHEN", "BY", "CHANGES")
_WIDTH: Final = 80
_AUTHOR_WIDTH: Final = 26
_MIN_EXAMPLE_WIDTH: Final = 12
_ELLIPSIS: Final = "..."


def timeline_lines(where: ServerPath, timeline: Timeline, *, all_commands: bool) -> Iterator[Text]:
    """Yield a line for each entry, and the commands that undo damage or, if asked, any entry."""
    entries = timeline.entries
    if not entries:
        yield Text(
            f"No changes to files in {escape_unprintable(timeline.path)} are known for that time."
        )
        return
    rows = [(format_moment(entry.began_at), _format_authors(entry), "") for entry in entries]
    heading, *starts = aligned_lines(_HEADINGS, rows)
    yield heading
    for start, entry in zip(starts, entries, strict=True):
        first, *others = _format_change_counts(timeline.path, entry, _WIDTH - start.cell_len)
        yield start + first
        yield from (Text(" " * start.cell_len) + line for line in others)
        for detail in entry.details:
            yield from _detail_lines(detail)
        if entry.damage is not None:
            reason = _DAMAGE_DESCRIPTIONS.get(entry.damage, escape_unprintable(entry.damage))
            yield Text(f"{_INDENT}Possible damage: {reason}.", "bold red")
            yield Text(f"{_INDENT}To return to just before it, undoing all later changes too:")
        if entry.restore_at is not None and (all_commands or entry.damage is not None):
            command = path_command("restore", where, "--at", format_exact_time(entry.restore_at))
            yield Text(_INDENT + command, "cyan")
    if any(one.restore_at and not one.damage for one in entries):
        if all_commands:
            yield Text("Each command also undoes all later changes; --dry-run lists them.", "dim")
        else:
            yield Text("Add --commands to see how to return to just before each line.", "dim")
        yield Text("To restore a single file, start with: aeorsync history FILE", "dim")
    if timeline.next is not None:
        yield Text("Earlier changes:", "dim")
        command = path_command("history", where, "--before", format_exact_time(timeline.next))
        options = " --commands" * all_commands + " --details" * bool(entries[0].details)
        yield Text(_INDENT + command + options, "cyan")


def _detail_lines(detail: TimelineDetail) -> Iterator[Text]:
    """Yield who did what in which folder, and then the files."""
    files = f"{detail.count:,} file{'s' * (detail.count != 1)}"
    action = "merged automatically" if detail.action == "merged" else detail.action
    by = "" if detail.author is None else f" by {author_name(*astuple(detail.author))}"
    yield printable_text(f"{_INDENT}{files} in {detail.folder} {action}{by}")
    inside = detail.folder.rstrip("/") + "/"
    for file in detail.files:
        target = f" -> {file.renamed_to.removeprefix(inside)}" if file.renamed_to else ""
        yield Text(
            _INDENT * 2 + escape_unprintable(file.path.removeprefix(inside) + target), "dim"
        )
    if more := detail.count - len(detail.files):
        yield Text(f"{_INDENT * 2}and {more:,} more", "dim")


def _format_authors(entry: TimelineEntry) -> str:
    names = [author_name(*astuple(one)) for one in entry.authors]
    others = f" +{len(names) - 1}" if len(names) > 1 else ""
    return _shorten_middle(names[0], _AUTHOR_WIDTH - len(others)) + others if names else "-"


def _format_change_counts(directory: str, entry: TimelineEntry, width: int) -> list[Text]:
    """Return the counts of an entry and an example, on as many lines as the width requires."""
    counts = {
        "restored": entry.restored,
        "added": entry.added,
        "changed": entry.changed,
        "renamed": entry.renamed,
        "deleted": entry.deleted,
    }
    summary: list[str] = []
    for part in (f"{number:,} {action}" for action, number in counts.items() if number):
        if not summary:
            summary.append(part)
        elif len(f"{summary[-1]}, {part},") <= width:
            summary[-1] += f", {part}"
        else:
            summary[-1] += ","
            summary.append(part)
    style = "red" if entry.damage else "green" if entry.restored else ""
    lines = [Text(line, style) for line in summary or [""]]
    if entry.examples:
        name = escape_unprintable(entry.examples[0].removeprefix(directory.rstrip("/") + "/"))
        end = f", {_ELLIPSIS})" if len(entry.examples) > 1 else ")"
        start = "  ("
        available = width - lines[-1].cell_len - len(start + end)
        if available < min(cell_len(name), _MIN_EXAMPLE_WIDTH):
            lines.append(Text())
            start = "("
            available = width - len(start + end)
        lines[-1].append(start + _shorten_middle(name, available) + end, "dim")
    return lines


def _shorten_middle(name: str, width: int) -> str:
    """Return a name that fits into so many columns; of a longer one, the middle is left out."""
    if cell_len(name) <= width:
        return name
    available = width - len(_ELLIPSIS)
    start, end = name[: available // 3], name[-available:]
    while cell_len(start + end) > available:
        end = end[1:]
    return start + _ELLIPSIS + end
