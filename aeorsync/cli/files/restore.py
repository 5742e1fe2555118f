"""``aeorsync restore``: restores a file or a directory.

This module has the arguments and the help. `restore_to_time`, `restore_version`, `restore_held`
and `undelete` do the work. They are loaded on demand: they load HTTP and the folder client.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Annotated, Final, Literal

from aeorsync.cli.commands import Commands, UsageError, flag, option
from aeorsync.cli.file_client import AtOption, SnapshotOption, VersionOption, parse_at_option
from aeorsync.cli.files.listing import PathArgument
from aeorsync.cli.output.confirm import YesOption
from aeorsync.cli.output.text import make_console
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.server_options import RequestOptions
from aeorsync.client.readings import ReadProgress, reading_once
from aeorsync.core.plurals import format_size

RESTORE_EPILOG: Final = """\
Examples:

aeorsync restore . --at 'yesterday 15:00'

aeorsync restore /docs --at friday --dry-run

aeorsync restore /photos/old.jpg

aeorsync restore /docs --snapshot monday

aeorsync restore /docs/plan.txt --version 17ddc6222732e3e3-7
"""

commands = Commands()


@commands.command("restore", epilog=RESTORE_EPILOG)
def restore(
    path: PathArgument,
    *,
    at: AtOption = None,
    version: VersionOption = None,
    snapshot: SnapshotOption = None,
    held: Annotated[
        Literal["local", "remote"] | None,
        option(
            "--held local|remote",
            "Restore only the files of a held mass deletion that are kept on this side.",
        ),
    ] = None,
    dry_run: Annotated[bool, flag("--dry-run", "Only show what would change.")] = False,
    yes: YesOption = False,
    caller: RequestOptions,
) -> None:
    """Restore deleted files, or return a file or folder to an earlier state.

    A path in a synced folder or a mount is restored both on the server and locally, after local
    changes are uploaded. With --at, files added to a folder since then are deleted. Replaced and
    deleted files can be restored again. Anything that cannot be restored is listed, and the exit
    code is 1.
    """
    where = resolve_path(path, caller, spans_shares=held is not None)
    if snapshot is not None and version is not None:
        raise UsageError("specify a snapshot or a version, not both")
    moment = parse_at_option(at, version=version, snapshot=snapshot)
    if dry_run and (snapshot is not None or version is not None):
        text = "--dry-run cannot be combined with --snapshot or --version; nothing was changed"
        raise UsageError(text)
    if held is not None and (dry_run or (at, snapshot, version) != (None, None, None)):
        text = "--held cannot be combined with --at, --snapshot, --version or --dry-run"
        raise UsageError(f"{text}; nothing was changed")
    if version is None:
        # For a deleted private folder, a node would otherwise restore only the marker file.
        where = replace(where, is_folder=True)
    with reading_once(_show_reading), ExitStack() as stack:
        if where.local is not None:
            from aeorsync.cli.mount.following import in_step_with_mount  # noqa: PLC0415

            following = in_step_with_mount(where, is_dry=dry_run, is_held=held is not None)
            where = stack.enter_context(following)
        if held is not None:
            from aeorsync.cli.files.restore_held import restore_held  # noqa: PLC0415

            restore_held(where, held, as_json=caller.as_json)
        elif moment is not None:
            from aeorsync.cli.files.restore_to_time import restore_to_time  # noqa: PLC0415

            restore_to_time(where, moment, is_dry=dry_run, is_agreed=yes, as_json=caller.as_json)
        elif snapshot is not None or version is not None:
            from aeorsync.cli.files.restore_version import restore_version  # noqa: PLC0415

            restore_version(where, snapshot=snapshot, version=version, as_json=caller.as_json)
        else:
            from aeorsync.cli.files.undelete import preview_undelete, undelete  # noqa: PLC0415

            (preview_undelete if dry_run else undelete)(where, as_json=caller.as_json)


@contextmanager
def _show_reading() -> Iterator[ReadProgress]:
    label = "Checking the old content"
    with make_console(err=True).status(label) as status:
        yield lambda done, total: status.update(
            f"{label}: {format_size(done)} of {format_size(total)}"
        )
