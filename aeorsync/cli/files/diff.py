"""``aeorsync diff``: shows what changed between two versions of a file."""

from typing import TYPE_CHECKING, Annotated, Final

from aeorsync.cli.commands import Commands, UsageError, option
from aeorsync.cli.file_client import parse_at_option
from aeorsync.cli.files.listing import PathArgument
from aeorsync.cli.output.text import (
    format_time,
)
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.printing import print_text
from aeorsync.cli.private.opening import read_path
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config.values import CommandError
from aeorsync.core.plurals import format_size
from aeorsync.errors import NotFoundError

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.client.model import Version

DIFF_EPILOG: Final = """\
Examples:

aeorsync diff /docs/plan.txt

aeorsync diff /docs/plan.txt --at yesterday

aeorsync diff /docs/plan.txt --at 2026-12-18 --at 2026-12-20
"""

commands = Commands()


@commands.command("diff", epilog=DIFF_EPILOG)
def diff(
    path: PathArgument,
    *,
    at: Annotated[
        list[str] | None,
        option(
            "--at WHEN",
            "Compare with the version at this time: 'yesterday 15:00', 2h, friday, "
            "2026-12-20, ...",
        ),
    ] = None,
    version: Annotated[
        list[str] | None,
        option("--version ID", "Compare with this version (see aeorsync history)."),
    ] = None,
    server: ServerOptions,
) -> None:
    """Compare a file with its previous version, or with another version.

    Give two versions or times to compare them with each other.
    """
    from aeorsync.cli.files import diff_output  # noqa: PLC0415

    where = resolve_path(path, server)
    moments = [moment for text in at or [] if (moment := parse_at_option(text)) is not None]
    ids = version or []
    if len(moments) + len(ids) > 2:  # noqa: PLR2004  # two sides
        raise UsageError("at most two versions can be compared")

    async def read_versions(client: BaseClient) -> list[tuple[str, bytes]]:
        sides = await _select_versions(client, where.path, ids, moments)
        if max(0 if one is None else one.size for one in sides) > diff_output.MAX_DIFF_BYTES:
            sizes = " and ".join(
                f"{format_size(one.size)} in {_describe_version(one)}" for one in sides if one
            )
            raise CommandError(f"{where.path} is too large to compare: {sizes}")
        return [
            (_describe_version(one), await _read_version_bytes(client, where.path, one))
            for one in sides
        ]

    old, new = read_path(where, read_versions)
    if old == new:
        print_text(f"nothing changed: that is {old[0]}")
        return
    diff_output.print_diff(where.path, old, new)


async def _read_version_bytes(client: BaseClient, path: str, one: Version | None) -> bytes:
    return b"" if one is None else await client.read(one.path or path, version=one.id)


async def _select_versions(
    client: BaseClient, path: str, ids: list[str], moments: list[int]
) -> list[Version | None]:
    """Return the older and the newer version to compare; None stands for a deletion."""
    from aeorsync.client.calls.point_in_time import version_from_entry  # noqa: PLC0415  # loaded by now

    chosen = [await client.version_at(path, moment) for moment in moments]
    if not moments or ids:
        known = (await client.history(path, 1000)).versions
        named = {one.id: one for one in known}
        for name in ids or [one.id for one in known if one.end is not None][:1]:
            one = named.get(name)
            chosen.append(one or version_from_entry(await client.stat(path, version=name)))
    if not chosen:
        raise NotFoundError(f"{path} has no older version that is kept")
    if len(chosen) > 1:
        return [*sorted(chosen, key=lambda one: one.written_at)]
    try:
        return [*chosen, version_from_entry(await client.stat(path))]
    except NotFoundError:
        return [*chosen, None]


def _describe_version(one: Version | None) -> str:
    if one is None:
        return "nothing (the file was deleted)"
    return f"the {'current ' if one.end is None else ''}version of {format_time(one.written_at)}"
