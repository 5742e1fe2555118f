"""``aeorsync find``: finds files by their metadata, and watches the results."""

import sys
from typing import TYPE_CHECKING, Annotated, Any, Final

from rich.text import Text

from aeorsync.cli.amounts import parse_moment, parse_size
from aeorsync.cli.commands import Commands, flag, option
from aeorsync.cli.file_client import ForkOption, ServerPath, SnapshotOption
from aeorsync.cli.files.joining_node import warn_if_node_is_joining
from aeorsync.cli.files.listing import (
    FolderArgument,
    GlobOption,
    LongOption,
    ReverseOption,
    SortOption,
    first_entries,
    format_entry_name,
    parse_sort_field,
    show_entries,
)
from aeorsync.cli.incompatible_flags import reject_incompatible_flags
from aeorsync.cli.output.text import format_time, print_json, print_lines
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.printing import print_text
from aeorsync.cli.private.opening import read_path, run_unless_private
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.runtime.clock import SystemClock

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.client.model import Change, Entry

EPILOG: Final = """\
Examples:

aeorsync find /photos --glob '*.jpg' --larger 10M

aeorsync find / --newer yesterday --sort mtime --reverse --limit 20

aeorsync find /docs --type 'text/*' --older 2026-01-01 --json

aeorsync find /inbox --type file --watch
"""
_CHANGE_SYMBOLS: Final = {
    "enter": ("+", "green"),
    "update": ("~", "yellow"),
    "leave": ("-", "red"),
}

commands = Commands()


@commands.command("find", epilog=EPILOG)
def find(  # noqa: PLR0913  # one parameter per flag
    path: FolderArgument = "/",
    *,
    glob: GlobOption = None,
    kind: Annotated[
        str | None, option("--type TYPE", "file, folder, symlink, or a media type like text/*.")
    ] = None,
    larger: Annotated[
        str | None, option("--larger SIZE", "Minimum file size: 10M, 1.5GiB, ...")
    ] = None,
    smaller: Annotated[str | None, option("--smaller SIZE", "Maximum file size.")] = None,
    newer: Annotated[
        str | None,
        option("--newer WHEN", "Modified since this time: 2h, 3d, yesterday, 2026-12-01, ..."),
    ] = None,
    older: Annotated[str | None, option("--older WHEN", "Modified before this time.")] = None,
    sort: SortOption = "name",
    reverse: ReverseOption = False,
    limit: Annotated[int | None, option("--limit N", "Show at most N results.", min=1)] = None,
    long: LongOption = False,
    watch: Annotated[bool, flag("--watch", "Keep running and show changes until Ctrl-C.")] = False,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    caller: RequestOptions,
) -> None:
    """Find files, links and folders at any depth."""
    where = resolve_path(path, caller)
    sizes = (
        None if larger is None else parse_size(larger, "--larger"),
        None if smaller is None else parse_size(smaller, "--smaller"),
    )
    times = (
        None if newer is None else parse_moment(newer, "--newer"),
        None if older is None else parse_moment(older, "--older") - 1,
    )
    filters: dict[str, Any] = {"glob": glob, "type": kind}
    ranges = {"size": sizes, "mtime": times}
    filters |= {field: bounds for field, bounds in ranges.items() if bounds != (None, None)}
    if watch:
        others: dict[str, object] = {"--sort": sort != "name", "--reverse": reverse}
        others |= {"--limit": limit, "--long": long, "--snapshot": snapshot, "--fork": fork}
        reject_incompatible_flags("aeorsync find --watch", others)
        _watch_matches(where, filters, as_json=caller.as_json)
        return

    async def run_query(client: BaseClient) -> tuple[list[Entry], bool]:
        await warn_if_node_is_joining(client, where)
        found = client.query(
            where.path,
            **filters,
            sort=parse_sort_field(sort),  # type: ignore[arg-type]  # one of the words
            descending=reverse,
            limit=None if limit is None else limit + 1,
            snapshot=snapshot,
            fork=fork,
        )
        return await first_entries(found, limit)

    entries, is_more = read_path(where, run_query)
    show_entries(
        where, entries, is_more=is_more, full_path=True, long=long, as_json=caller.as_json
    )


def _watch_matches(where: ServerPath, filters: dict[str, Any], *, as_json: bool) -> None:
    """Show what matches, and then each change, until Ctrl-C."""

    async def listen(client: BaseClient) -> None:
        is_ready = False
        async for change in client.watch(where.path, **filters):
            if as_json:
                from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

                print_json(to_json(change))
            elif change.entry is not None:
                print_lines(_format_change(change, change.entry, is_new=is_ready))
            elif change.kind == "reset":
                print_text("the server cannot report the missed changes; listing again:", "dim")
            is_ready = change.kind == "ready" or (is_ready and change.kind != "reset")
            sys.stdout.flush()  # a pipe gets each line at once

    try:
        run_unless_private(where, listen, "nodes cannot watch its names")
    except CommandError as error:
        # Ctrl-C is the normal end of this command.
        if error.exit_code != Exit.INTERRUPTED:
            raise


def _format_change(change: Change, entry: Entry, *, is_new: bool) -> Text:
    shown = format_entry_name(entry, full_path=True)
    if not is_new:
        return shown
    sign, colour = _CHANGE_SYMBOLS[change.kind]
    return Text.assemble(
        (format_time(SystemClock().now_ms())[11:], "dim"), (f" {sign} ", colour), shown
    )
