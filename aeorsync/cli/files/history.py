"""``aeorsync history``: lists the versions of a file, or the timeline of a directory."""

from collections.abc import Iterator
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple, cast
from urllib.parse import quote

from msgspec.structs import astuple
from rich.text import Text

from aeorsync.cli.amounts import format_moment, parse_moment
from aeorsync.cli.commands import Commands, UsageError, flag, option
from aeorsync.cli.file_client import ServerPath, hint_if_not_synced_yet, is_folder
from aeorsync.cli.files.listing import PathArgument
from aeorsync.cli.files.timeline import timeline_lines
from aeorsync.cli.output.text import (
    aligned_lines,
    author_name,
    join_printable,
    print_json,
    print_lines,
)
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.printing import print_text, print_warning
from aeorsync.cli.private.opening import as_private_client, read_path
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import path_command
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.plurals import format_size
from aeorsync.core.versions import Kind
from aeorsync.errors import NotFoundError
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.client.model import Version
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.snapshots import HistoryReply
    from aeorsync.wire.timeline import Timeline

HISTORY_EPILOG: Final = """\
Examples:

aeorsync history /docs/plan.txt

aeorsync history . --details

aeorsync history /docs --before 9d --commands

aeorsync cat /docs/plan.txt --at 'yesterday 15:00'
"""
_COLOURS: Final = {None: "green", "deleted": "red", "given up": "magenta", "in conflict": "yellow"}
_PAGE_SIZE: Final = 1000
_DEFAULT_VERSION_LIMIT: Final = 200
_MAX_LIMIT: Final = 100_000
_DEFAULT_TIMELINE_LIMIT: Final = 20

commands = Commands()


@commands.command("history", epilog=HISTORY_EPILOG)
def history(
    path: PathArgument,
    *,
    limit: Annotated[
        int | None,
        option(
            "--limit",
            f"Versions to show ({_DEFAULT_VERSION_LIMIT}), or lines of a "
            f"timeline ({_DEFAULT_TIMELINE_LIMIT}).",
            min=1,
            max=_MAX_LIMIT,
        ),
    ] = None,
    before: Annotated[
        str | None, option("--before WHEN", "For a directory: only changes before this time.")
    ] = None,
    all_commands: Annotated[
        bool, flag("--commands", "For a directory: print a restore command for each line.")
    ] = False,
    details: Annotated[
        bool, flag("--details", "For a directory: list who did what to which files.")
    ] = False,
    caller: RequestOptions,
) -> None:
    """Show the versions of a file, or the timeline of a directory, newest first.

    A timeline shows when files were added, changed, renamed or deleted, and by whom. It flags
    possible damage and prints the command that restores the state just before it.
    """
    where = resolve_path(path, caller)
    before_ms = None if before is None else parse_moment(before, "--before")
    try:
        with hint_if_not_synced_yet(where):
            found = read_path(
                where,
                lambda client: _read_history_and_timeline(
                    client, where, limit, before_ms, details=details
                ),
            )
    except CommandError as error:
        if error.exit_code == Exit.NOT_FOUND and (hint := _explain_no_versions(where)):
            raise CommandError(hint, Exit.NOT_FOUND) from error
        raise
    if found.timeline is not None:
        _show_timeline(
            where, found, found.timeline, all_commands=all_commands, as_json=caller.as_json
        )
        if found.is_deleted:
            raise CommandError(
                _explain_no_versions(where) or f"{where.path} was deleted", Exit.NOT_FOUND
            )
        return
    reason = found.no_timeline_reason or f"{where.path} is a file"
    if details:
        raise UsageError(f"--details needs a timeline: {reason}")
    if before is not None or all_commands:
        raise UsageError(f"--before and --commands need a timeline: {reason}")
    caller.show(found.reply, lambda it: history_lines(it, limit or _DEFAULT_VERSION_LIMIT))
    if found.no_timeline_reason:
        print_warning(f"note: {escape_unprintable(found.no_timeline_reason)}")


def show_versions_in_backup(path: str, *, caller: RequestOptions) -> None:
    """Show all versions of a file, for ``backup history``."""
    where = resolve_path(path, caller)
    if read_path(where, lambda client: is_folder(client, where.path)):
        raise UsageError(
            f"{where.path} is a folder. To see its past, give backup ls a time as --at"
        )
    reply = read_path(where, lambda client: _fetch_history(client, where, _MAX_LIMIT))
    caller.show(reply, lambda it: history_lines(it, _MAX_LIMIT, is_backup=True))


class _PathHistory(NamedTuple):
    """The version history and timeline of a path."""

    reply: JsonOf[HistoryReply]
    timeline: Timeline | None = None
    is_deleted: bool = False  # whether it is a deleted directory that no snapshot has
    no_timeline_reason: str = ""  # why a directory has no timeline


async def _read_history_and_timeline(
    client: BaseClient,
    where: ServerPath,
    limit: int | None,
    before_ms: int | None,
    *,
    details: bool,
) -> _PathHistory:
    """Return the versions of a path and, if it is or was a directory, its timeline."""
    read_timeline = partial(
        client.timeline,
        where.path,
        limit or _DEFAULT_TIMELINE_LIMIT,
        before=before_ms,
        details=details,
    )
    try:
        reply = await _fetch_history(client, where, limit or _DEFAULT_VERSION_LIMIT)
    except NotFoundError as unknown:
        # The root, a deleted directory, or one that exists only through its contents.
        try:
            timeline = await read_timeline()
        except NotFoundError:
            raise unknown from None
        reply = {
            "path": where.path[1:],
            "history": [],
            "unavailable": [],
            "kept": [],
            "next": None,
        }
        return _PathHistory(reply, timeline, not await is_folder(client, where.path))
    if [row["entry_type"] for row in reply["history"][:1]] != [Kind.DIRECTORY]:
        return _PathHistory(reply)
    try:
        return _PathHistory(reply, await read_timeline())
    except NotFoundError as error:
        return _PathHistory(reply, no_timeline_reason=error.message)


def _show_timeline(
    where: ServerPath,
    found: _PathHistory,
    timeline: Timeline,
    *,
    all_commands: bool,
    as_json: bool,
) -> None:
    from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

    if as_json:
        if not found.is_deleted:
            print_json({**found.reply, "timeline": to_json(timeline)})
        return
    print_lines(*timeline_lines(where, timeline, all_commands=all_commands))
    for move in found.reply.get("earlier_paths", ())[:1]:
        earlier = escape_unprintable(move["path"])
        print_text(f"Moved from {earlier} {format_moment(move['moved_at'])}")


async def _fetch_history(
    client: BaseClient, where: ServerPath, limit: int
) -> JsonOf[HistoryReply]:
    """Return the history of a path, as many pages of it as it takes."""
    from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

    if as_private_client(client):
        fields = to_json(await client.history(where.path, limit))
        del fields["versions"]
        return cast("JsonOf[HistoryReply]", fields)
    url = f"/versions/history{quote(where.path)}?limit={min(limit, _PAGE_SIZE)}"
    reply: JsonOf[HistoryReply] = await client.call("GET", url)
    while reply["next"] and max(len(reply["history"]), len(reply["kept"])) < limit:
        page: JsonOf[HistoryReply] = await client.call(
            "GET", f"{url}&after={quote(reply['next'])}"
        )
        reply["history"] += page["history"]
        reply["kept"] += page["kept"]
        reply["next"] = page["next"]
    return reply


def _explain_no_versions(where: ServerPath) -> str | None:
    """Return what happened to a path that has no versions; None if nothing is known."""
    gone = read_path(where, lambda client: client.trash(where.path, 1))
    if gone and gone[0].path == where.path and gone[0].moved_to:
        return f"{where.path} was moved to {gone[0].moved_to}"
    if gone:
        return f"{where.path} was deleted. To restore it: {path_command('restore', where)}"
    return None


def history_lines(
    reply: JsonOf[HistoryReply], limit: int, *, is_backup: bool = False
) -> Iterator[Text]:
    """Yield the lines that describe each version, with its id and snapshot."""
    import msgspec  # noqa: PLC0415  # loaded by now

    from aeorsync.client.history import merge_versions  # noqa: PLC0415
    from aeorsync.client.model import History  # noqa: PLC0415

    found = msgspec.convert(reply, History)
    versions = merge_versions(found.history, found.kept)
    rows = [
        _format_version_row(one, before) for one, before in pairwise([*versions, None]) if one
    ][:limit]
    heading, *lines = aligned_lines(("WRITTEN", "STATUS", "SIZE", "CHANGE", "BY"), rows)
    yield heading
    for line, one in zip(lines, versions, strict=False):
        yield line
        yield Text(f"    {one.id}", "dim")
        if one.content_missing:
            place = "in the backup" if is_backup else "on this node; another node may have it"
            yield Text(f"    its content is not {place}", "yellow")
        if one.snapshot is not None:
            yield Text(f"    in snapshot {one.snapshot}", "dim")
    for move in reply.get("earlier_paths", ()):
        yield Text(
            f"Moved from {escape_unprintable(move['path'])} {format_moment(move['moved_at'])}"
        )
    if target := reply.get("moved_to"):
        sequel = target if is_backup else command_line("history", target)
        yield Text(f"It was moved. Its history continues: {escape_unprintable(sequel)}")
    if is_backup:
        yield Text("To get one: aeorsync backup get DEST PATH --version ID", "dim")
    elif versions and versions[0].kind == "directory":
        yield Text("To see what changed: aeorsync restore PATH --at yesterday --dry-run", "dim")
    elif len(versions) > 1:
        yield Text("Compare: aeorsync diff PATH --version ID", "dim")
        yield Text("Restore: aeorsync restore PATH --version ID", "dim")
    if found.unavailable:
        names = join_printable(found.unavailable)
        yield Text(f"snapshots not checked, because they are not fully on this node yet: {names}")


def _has_size(one: Version) -> bool:
    """Whether the size is known. That of a private file is in its header, which may be lost."""
    return bool(one.kind != "file" or one.size or one.content_hash)


def _format_version_row(one: Version, before: Version | None) -> tuple[str | Text, ...]:
    """Return the cells of a version; ``before`` is the next older one."""
    status = "merged" if one.merged else (one.end or "current").replace("given up", "discarded")
    status += (
        f" {format_moment(one.ended_at)}" if one.ended_at and one.end != "in conflict" else ""
    )
    status += ", merged" if one.is_merge and one.end is None else ""
    status += ", in conflict" if one.conflict and one.end is None else ""
    status += ", forged" if one.kind == "forged" else ""
    change = ""
    if before is not None and one.kind == "file" and _has_size(one) and _has_size(before):
        more = one.size - before.size
        change = f"{'-' if more < 0 else '+'}{format_size(abs(more))}"
    author = one.author
    return (
        format_moment(one.written_at),
        Text(status, "" if one.merged else _COLOURS.get(one.end, "")),
        format_size(one.size) if one.kind == "file" and _has_size(one) else "",
        change,
        "" if author is None else author_name(*astuple(author)),
    )
