"""Formats the timeline of a directory for ``aeorsync history``."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from rich.text import Text

from aeorsync.cli.amounts import name_moment
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.output.text import author_name, listed
from aeorsync.cli.undo_commands import exact_time, path_command
from aeorsync.runtime.redact import printable

if TYPE_CHECKING:
    from aeorsync.wire.timeline import Timeline, TimelineEntry

_DAMAGE: Final = {
    "overwritten": "many files were overwritten",
    "backdated": "many files were replaced by older ones",
    "renamed": "many files were rewritten or given another extension",
    "deleted": "many files were deleted",
    "duplicated": "many files got an altered copy with another extension",
}
_INDENT: Final = "    "


def timeline_lines(
    where: ServerPath, timeline: "Timeline", *, all_commands: bool
) -> Iterator[Text]:
    """Yield a line for each entry, and the commands that undo damage or, if asked, any entry."""
    entries = timeline.entries
    if not entries:
        yield Text(f"No changes to files in {printable(timeline.path)} are known for that time.")
        return
    rows = [_row(timeline.path, entry) for entry in entries]
    heading, *lines = listed(("WHEN", "BY", "CHANGES"), rows)
    yield heading
    for line, entry in zip(lines, entries, strict=True):
        yield line
        if entry.damage is not None:
            reason = _DAMAGE.get(entry.damage, printable(entry.damage))
            yield Text(f"{_INDENT}Possible damage: {reason}.", "bold red")
            yield Text(f"{_INDENT}To return to just before it, undoing all later changes too:")
        if entry.restore_at is not None and (all_commands or entry.damage is not None):
            command = path_command("restore", where, "--at", exact_time(entry.restore_at))
            yield Text(_INDENT + command, "cyan")
    if any(one.restore_at and not one.damage for one in entries):
        if all_commands:
            yield Text("Each command also undoes all later changes; --dry-run lists them.", "dim")
        else:
            yield Text("Add --commands to see how to return to just before each line.", "dim")
        yield Text("To bring back only one file, start with: aeorsync history FILE", "dim")
    if timeline.next is not None:
        yield Text("Earlier changes:", "dim")
        command = path_command("history", where, "--before", exact_time(timeline.next))
        yield Text(_INDENT + command + " --commands" * all_commands, "cyan")


def _row(directory: str, entry: "TimelineEntry") -> tuple[str, str, Text]:
    counts = {
        "restored": entry.restored,
        "added": entry.added,
        "changed": entry.changed,
        "renamed": entry.renamed,
        "deleted": entry.deleted,
    }
    summary = ", ".join(f"{number:,} {action}" for action, number in counts.items() if number)
    changes = Text(summary, "red" if entry.damage else "green" if entry.restored else "")
    if entry.examples:
        name = entry.examples[0].removeprefix(directory.rstrip("/") + "/")
        more = ", ..." if len(entry.examples) > 1 else ""
        changes.append(f"  ({printable(name)}{more})", "dim")
    names = [author_name(one.username, one.label, one.key_id) for one in entry.authors]
    others = f" +{len(names) - 1}" if len(names) > 1 else ""
    return name_moment(entry.began_at), names[0] + others if names else "-", changes
