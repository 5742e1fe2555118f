"""``aeorsync du``: shows how large folders are."""

from contextlib import aclosing
from typing import TYPE_CHECKING, Annotated, Any, Final

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.commands import Commands
from aeorsync.cli.file_client import ForkOption, SnapshotOption
from aeorsync.cli.files.completion import path_argument
from aeorsync.cli.files.joining_node import warn_if_node_is_joining
from aeorsync.cli.output.text import aligned_lines, styled_name
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.private.opening import read_path
from aeorsync.cli.server_options import RequestOptions
from aeorsync.core.plurals import format_size
from aeorsync.errors import DeniedError, NotFoundError

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.trash import DeletedListing

DU_EPILOG: Final = """\
Examples:

aeorsync du /photos

aeorsync du / --json
"""

commands = Commands()


@commands.command("du", epilog=DU_EPILOG)
def du(
    path: Annotated[str, path_argument("[PATH]", "The folder.")] = "/",
    *,
    snapshot: SnapshotOption = None,
    fork: ForkOption = None,
    caller: RequestOptions,
) -> None:
    """Show the size of a folder and of each entry in it, largest first.

    Identical files are stored once on the server, but are counted each time here. Deleted files
    in the trash are counted separately, except in a private folder.
    """
    where = resolve_path(path, caller)

    async def sum_sizes(client: BaseClient) -> dict[str, Any]:
        await warn_if_node_is_joining(client, where)
        top = where.path.rstrip("/") + "/"
        sums: dict[str, list[int]] = {}
        # By name, so that it takes no memory for each file.
        files = client.list(where.path, depth=-1, after="", snapshot=snapshot, fork=fork)
        async with aclosing(files):
            async for entry in files:
                inner = entry.path.removeprefix(top).partition("/")
                one = sums.setdefault(top + inner[0] + inner[1], [0, 0])
                one[0] += entry.size
                one[1] += 1
        largest = sorted(sums.items(), key=lambda one: (-one[1][0], one[0]))
        items = [{"path": own, "size": of, "files": n} for own, (of, n) in largest]
        total = [sum(column) for column in zip(*sums.values(), strict=True)] or [0, 0]
        report = {"path": where.path, "size": total[0], "files": total[1], "items": items}
        if snapshot is None and fork is None:
            report["trash_size"] = await fetch_trash_size(client, where.path)
        return report

    caller.show(read_path(where, sum_sizes), _render_size_table)


async def fetch_trash_size(client: BaseClient, path: str) -> int | None:
    """Return the bytes of deleted files that the node stores at and below a path, if known."""
    if client.is_private:  # the node must not receive the path
        return None
    query = {"path": path, "limit": "0", "skip_moved": "true", "stored_size": "true"}
    try:
        listing: JsonOf[DeletedListing] = await client.call("GET", "/files/deleted", query=query)
    except DeniedError, NotFoundError:  # a limited key
        return None
    return listing.get("stored_size")  # AeorDB does not report it


def _render_size_table(reply: dict[str, Any]) -> list[RenderableType]:
    total = {**reply, "path": reply["path"].rstrip("/") + "/"}
    rows = (
        (
            format_size(one["size"]),
            f"{one['files']:,}",
            styled_name(one["path"], "directory" if one["path"].endswith("/") else "file"),
        )
        for one in (*reply["items"], total)
    )
    lines: list[RenderableType] = [*aligned_lines(("SIZE", "FILES", "NAME"), rows)]
    if trash_size := reply.get("trash_size"):
        size = format_size(trash_size)
        lines.append(Text(f"Deleted files in the trash take up to {size} more."))
    return lines
