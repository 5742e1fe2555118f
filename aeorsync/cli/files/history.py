"""``aeorsync history``: lists the versions of a file."""

import shlex
from collections.abc import Iterator
from itertools import pairwise
from typing import TYPE_CHECKING, Annotated, Final
from urllib.parse import quote

import typer
from rich.text import Text

from aeorsync.cli.amounts import name_moment
from aeorsync.cli.commands import Caller, Commands
from aeorsync.cli.file_client import (
    ServerPath,
    is_folder,
    place,
)
from aeorsync.cli.files.listing import PathArgument
from aeorsync.cli.node_call import CommandError, Reply, show
from aeorsync.cli.output.text import (
    author_name,
    joined,
    listed,
    size,
)
from aeorsync.cli.private.opening import as_private, on_paths
from aeorsync.config.settings import Exit
from aeorsync.runtime.redact import printable

if TYPE_CHECKING:
    from aeorsync.client import AsyncClient
    from aeorsync.client.model import Version

HISTORY_EPILOG: Final = """\
Examples:

aeorsync history /docs/plan.txt

aeorsync cat /docs/plan.txt --at 'yesterday 15:00'
"""
_COLOURS: Final = {None: "green", "deleted": "red", "given up": "magenta", "in conflict": "yellow"}
_PAGE: Final = 1000

commands = Commands()


@commands.command("history", epilog=HISTORY_EPILOG)
def history(
    path: PathArgument,
    *,
    limit: Annotated[int, typer.Option(min=1, max=100_000, help="Most versions to show.")] = 200,
    caller: Caller,
) -> None:
    """Show all versions of a file that can be had again, the newest first."""
    try:
        where = place(path, caller)
    except CommandError as error:
        if hint := _local_hint(path):  # such as ./plan.txt
            raise CommandError(f"{path} is no path on a server. {hint}", Exit.USAGE) from error
        raise
    try:
        reply = on_paths([where], lambda client: _pages(client, where, limit))
    except CommandError as error:
        if error.exit_code == Exit.NOT_FOUND and (hint := _hint(where, path)):
            raise CommandError(hint, Exit.NOT_FOUND) from error
        raise
    show(reply, lambda it: history_lines(it, limit), as_json=caller.as_json)


async def _pages(client: "AsyncClient", where: ServerPath, limit: int) -> Reply:
    """Return the history of a path, as many pages of it as it takes."""
    from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

    reply: Reply
    if as_private(client):
        reply = to_json(await client.history(where.path, limit))
        del reply["versions"]
        return reply
    url = f"/versions/history{quote(where.path)}?limit={min(limit, _PAGE)}"
    reply = await client.call("GET", url)
    while reply["next"] and max(len(reply["history"]), len(reply["kept"])) < limit:
        page = await client.call("GET", f"{url}&after={quote(reply['next'])}")
        lists = {name: reply[name] + page[name] for name in ("history", "kept")}
        reply = {**reply, **lists, "next": page["next"]}
    return reply


def _hint(where: ServerPath, text: str) -> str | None:
    """Return what was probably meant by a path that has no history; None if nobody knows."""
    if on_paths([where], lambda client: is_folder(client, where.path)):
        command = shlex.join(["aeorsync", "restore", where.path, "--at", "yesterday", "--dry-run"])
        return f"{where.path} is a folder. To see what was different in it: {command}"
    if gone := on_paths([where], lambda client: client.trash(where.path, 1)):
        if gone[0].path == where.path and gone[0].moved_to:
            return f"{where.path} was moved to {gone[0].moved_to}"
        command = shlex.join(["aeorsync", "restore", where.path])
        return f"{where.path} was deleted. To bring it back: {command}"
    hint = _local_hint(text)
    return hint and f"nothing is known of {where.path}. {hint}"


def _local_hint(text: str) -> str | None:
    """Return how to ask about a file in a synced folder of this machine, if the text names one."""
    from aeorsync.cli.conflicts.local_paths import spot  # noqa: PLC0415  # takes a while

    here = None if "://" in text or not text.isprintable() else spot(text)
    if here is None:
        return None
    command = shlex.join(["aeorsync", "history", f"{here.note.url}{here.path}"])
    return f"To see the history of {here.local}: {command}"


def history_lines(reply: Reply, limit: int) -> Iterator[Text]:
    """Yield lines for each version: what it was, and by which names it can be had."""
    import msgspec  # noqa: PLC0415  # loaded by now

    from aeorsync.client.model import History  # noqa: PLC0415
    from aeorsync.client.past import versions_of  # noqa: PLC0415

    found = msgspec.convert(reply, History)
    versions = versions_of(found.history, found.kept)
    rows = [_row(one, before) for one, before in pairwise([*versions, None]) if one][:limit]
    heading, *lines = listed(("WRITTEN", "WHAT BECAME OF IT", "SIZE", "CHANGE", "BY"), rows)
    yield heading
    for line, one in zip(lines, versions, strict=False):
        yield line
        yield Text(f"    {one.id}", "dim")
        if one.snapshot is not None:
            yield Text(f"    in snapshot {one.snapshot}", "dim")
    for one in reply.get("earlier_paths", ()):
        yield Text(f"Moved from {printable(one['path'])} {name_moment(one['moved_at'])}")
    if target := reply.get("moved_to"):
        command = shlex.join(["aeorsync", "history", target])
        yield Text(f"It was moved. Its history continues: {printable(command)}")
    if versions and versions[0].kind == "directory":
        yield Text(
            "What was different in it: aeorsync restore PATH --at yesterday --dry-run", "dim"
        )
    elif len(versions) > 1:
        yield Text("What changed since: aeorsync diff PATH --at 'yesterday 15:00'", "dim")
        yield Text("Bring one back:     aeorsync restore PATH --version ID", "dim")
    if found.unavailable:
        names = joined(found.unavailable)
        yield Text(f"not looked at, as they are not all on this node yet: {names}")


def _row(one: "Version", before: "Version | None") -> tuple[str | Text, ...]:
    """Return the cells of a version; ``before`` is the next older one."""
    became = "is there now" if one.end is None else one.end
    became += f" {name_moment(one.ended_at)}" if one.ended_at and one.end != "in conflict" else ""
    became += ", in conflict" if one.conflict and one.end is None else ""
    became += ", forged" if one.kind == "forged" else ""
    is_file = one.kind == "file"
    more = 0 if before is None else one.size - before.size
    change = f"{'-' if more < 0 else '+'}{size(abs(more))}" if is_file and before else ""
    author = one.author
    return (
        name_moment(one.written_at),
        Text(became, _COLOURS.get(one.end, "")),
        size(one.size) if is_file else "",
        change,
        "" if author is None else author_name(author.username, author.label, author.key_id),
    )
