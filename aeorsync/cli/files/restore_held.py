"""``aeorsync restore --held``: brings back the files of held deletions, and changes no others.

1. The server undeletes them, with those that were deleted before the limit was reached. A deleted
   directory that had any of them is undeleted as a whole.
2. The files that are missing on the disk are downloaded, which ends the hold.

After an interruption the remaining deletions are still held, so the command can be repeated.
"""

from typing import Final

from aeorsync.cli.commands import UsageError
from aeorsync.cli.file_client import ServerPath
from aeorsync.cli.files.restore_report import NOT_PERMITTED_REASON, RestoreFailures, display_path
from aeorsync.cli.files.restore_target import RestoreTarget
from aeorsync.cli.files.undelete import outermost_paths, refusal_reason
from aeorsync.cli.output.text import print_json, print_lines
from aeorsync.cli.printing import print_text
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import run_on_paths
from aeorsync.client.base import BaseClient
from aeorsync.client.model import DIRECTORY
from aeorsync.client.private.store import map_concurrently
from aeorsync.config.values import CommandError
from aeorsync.core.paths import ROOT, TreePath, ancestors, is_inside
from aeorsync.core.plurals import format_count
from aeorsync.device.folder.guard.holds import SIDE_PHRASES
from aeorsync.device.folder.model.events import PlannedAction, Side
from aeorsync.errors import ConflictError, DeniedError, NotFoundError

_REFUSALS: Final = (ConflictError, DeniedError, NotFoundError)


def restore_held(where: ServerPath, side_name: str, *, as_json: bool) -> None:
    """Restore the files at or below a local path whose deletion is held on one side."""
    if where.local is None:
        raise UsageError("--held needs a local path in a synced folder")
    side, target, failures = Side(side_name), RestoreTarget(where), RestoreFailures()
    wanted: set[str] = set()
    with target.locked():
        if target.folder is not None:
            wanted, spared = target.folder.read_hold(side)
            if not wanted:
                raise CommandError(
                    f"no deletions are held {SIDE_PHRASES[side]} in {display_path(where)}; "
                    "nothing was changed"
                )
            run_on_paths(
                [where],
                lambda client: _undelete(client, where, wanted, failures.on_server),
                PrivateCheck.MARKER,
            )
            if side is Side.LOCAL:  # then the local deletions are unrelated, and are still sent
                planned = target.initial_comparison.planned.items()
                spared |= {at for at, one in planned if one.act is PlannedAction.DELETE_REMOTE}
            target.download_missing(failures, spared - wanted - _directories_above(wanted))
        else:
            target.record_unusable_folder(failures)
    count = len(wanted - failures.on_server.keys())
    if as_json:
        print_json({"path": where.path, "files": count, **failures.as_json()})
    elif failures:
        print_lines(*failures.lines())
    else:
        print_text(f"restored in {display_path(where)}: {format_count(count, 'file')}")
    failures.raise_if_any(where)


def _directories_above(paths: set[str]) -> set[str]:
    return {above for path in paths for above in ancestors(TreePath(path))}


async def _undelete(
    client: BaseClient, where: ServerPath, wanted: set[str], failures: dict[str, str]
) -> None:
    """Undelete those of the files that are deleted on the server, and add to ``failures``."""

    async def undelete_directory(path: str) -> None:
        try:
            await client.undelete(path, recursive=True)
        except _REFUSALS as error:
            # Its files are tried one by one, except in a deleted share: the first file would
            # create a new directory, whose history lacks the others.
            if where.node.is_home and refusal_reason(error) == NOT_PERMITTED_REASON:
                inside = (file for file in wanted if is_inside(TreePath(file), TreePath(path)))
                failures.update(dict.fromkeys(inside, NOT_PERMITTED_REASON))

    async def undelete_file(path: str) -> None:
        try:
            await client.undelete(path)
        except _REFUSALS as error:
            failures[path] = refusal_reason(error)

    root = ROOT if where.node.is_home else where.path
    trash = await client.trash(root, None)
    above = _directories_above(wanted & {one.path for one in trash})
    if directories := [one for one in trash if one.entry_type == DIRECTORY and one.path in above]:
        await map_concurrently(undelete_directory, outermost_paths(directories))
        trash = await client.trash(root, None)
    remaining = wanted - failures.keys()
    await map_concurrently(undelete_file, [one.path for one in trash if one.path in remaining])
