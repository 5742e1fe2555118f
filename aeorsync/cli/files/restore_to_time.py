"""``aeorsync restore --at``: previews, restores and checks a path as it was at a time.

The reported result comes from comparing again afterwards, not from the response to the restore.
"""

import dataclasses
import sys
from collections.abc import Iterator
from itertools import starmap
from typing import Final

from msgspec.structs import replace
from rich.text import Text

from aeorsync.cli.amounts import format_moment
from aeorsync.cli.file_client import ServerPath, explain_refusal
from aeorsync.cli.files.restore_report import (
    NO_VERSION_REASON,
    TEMPORARY_REASON,
    RestoreFailures,
    display_path,
    explain_damaged_undo,
    preview_lines,
    suggestion_lines,
)
from aeorsync.cli.files.restore_target import RestoreTarget
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import join_printable, print_json, print_lines
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import run_on_paths
from aeorsync.cli.suggested_commands import path_command
from aeorsync.client.base import BaseClient
from aeorsync.client.model import PointInTimeChange, RestoreResult, to_json
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.plurals import format_count
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.service.local_restore import LEFT_OUT_REASON
from aeorsync.runtime import presence
from aeorsync.runtime.clock import format_exact_time
from aeorsync.wire.damaged import HeldCopy
from aeorsync.wire.limits import MAX_RESTORE_PAGE

_STILL_DIFFERENT_REASON: Final = (
    "it was changed again during the restore, or another file is in its way"
)
_BLOCKED_REASON: Final = "a directory is in its place, and has entries that cannot be deleted"
_NO_VERSIONS_REASON: Final = (
    "it was changed locally, and the server would not keep that change as a version"
)


def restore_to_time(
    where: ServerPath, moment: int, *, is_dry: bool, is_agreed: bool, as_json: bool
) -> None:
    """Restore a file or folder to an earlier time. Asks for confirmation for a folder."""
    # A directory that was not there then is usually synced by now: do not advise to sync it.
    is_directory = where.local is not None and presence.is_dir(where.local)
    named = dataclasses.replace(where, local=None) if is_directory else where
    on_server = run_on_paths(
        [named], lambda client: _preview_on_server(client, where, moment), PrivateCheck.MARKER
    )
    target = RestoreTarget(where)
    plan, expected = _with_local_changes(on_server, target)
    if is_dry:
        expected.is_inconclusive = bool(expected.not_compared) and not plan.changed
        if as_json:
            print_json(
                {**to_json(plan), "path": where.path, "dry_run": True, **expected.as_json()}
            )
        else:
            print_lines(*_preview_lines(target, moment, plan, expected))
        return
    if plan.changed and not is_agreed:
        _confirm_restore(target, moment, plan, expected)
    with target.locked():
        target.upload_local_changes(on_server.unversioned)
        done, after = on_server, on_server
        if on_server.changed or target.folder is not None:
            done, after = run_on_paths(
                [where],
                lambda client: _restore_on_server(client, where.path, moment),
                PrivateCheck.MARKER,
            )
        failures = _collect_failures(after)
        undo = _undo_lines(where, done)
        target.apply_to_disk(failures, undo)
    failures.on_server |= {one.path: _STILL_DIFFERENT_REASON for one in after.changes}
    is_unchanged = not (done.changed or target.local_change_count)
    failures.is_inconclusive = bool(failures.not_compared) and is_unchanged
    if as_json:
        fields = {"path": where.path, "dry_run": False, "changed_here": target.local_change_count}
        print_json({**to_json(done), **fields, **failures.as_json()})
    else:
        damaged = [*starmap(HeldCopy, done.damaged.items())]
        if undo and (intro := explain_damaged_undo(where, damaged)):
            undo = _undo_lines(where, done, intro)
        print_lines(_format_summary(target, moment, done, failures), *failures.lines(), *undo)
        print_lines(*target.skipped_folder_hints("--at", format_exact_time(moment)))
    failures.raise_if_any(where)


async def _fetch_differences(client: BaseClient, path: str, moment: int) -> RestoreResult:
    """Return everything that a restore would change or leave, from all pages."""
    first = page = await client.restore(path, at=moment, dry_run=True, limit=MAX_RESTORE_PAGE)
    changes, unknown, blocked = [*page.changes], [*page.unknown], [*page.blocked]
    while page.next is not None:
        page = await client.restore(
            path, at=moment, dry_run=True, after=page.next, limit=MAX_RESTORE_PAGE
        )
        changes += page.changes
        unknown += page.unknown
        blocked += page.blocked
    return replace(first, changes=changes, unknown=unknown, blocked=blocked, next=None)


async def _preview_on_server(client: BaseClient, where: ServerPath, moment: int) -> RestoreResult:
    """Return what would change on the server.

    Raises:
        NotFoundError: It is one file, which was not there then or is not kept.
        CommandError: It is a folder that had no files yet.
    """
    path = where.path
    plan = await _fetch_differences(client, path, moment)
    if {*(one.path for one in plan.changes), *plan.unknown} <= {path} and path != "/":
        is_same = not plan.changes and not plan.unknown
        if not (is_same and (await client.stat(path)).is_folder):
            await client.version_at(path, moment)
    if plan.earliest is not None:
        command = path_command("restore", where, "--at", format_exact_time(plan.earliest))
        raise CommandError(
            f"{display_path(where)} had no files on the server "
            f"{format_moment(moment)}, so a restore"
            " would delete everything. Nothing was changed. Its history begins"
            f" {format_moment(plan.earliest)}; to return to that time: {command}",
            Exit.NOT_FOUND,
        )
    return plan


async def _restore_on_server(
    client: BaseClient, path: str, moment: int
) -> tuple[RestoreResult, RestoreResult]:
    """Restore on the server; return its response, and what differs from that time afterwards."""
    plan = await _fetch_differences(client, path, moment)
    if not plan.changed:
        return plan, plan
    async with explain_refusal(f"change everything in {path}; nothing was restored"):
        done = await client.restore(path, at=moment)
    return done, await _fetch_differences(client, path, moment)


def _collect_failures(plan: RestoreResult) -> RestoreFailures:
    reasons = dict.fromkeys(plan.unknown, NO_VERSION_REASON) | dict.fromkeys(
        plan.blocked, _BLOCKED_REASON
    )
    reasons |= dict.fromkeys(plan.temporary, TEMPORARY_REASON)
    not_compared = [
        f"the server is not connected to {name}. Changes that only {name} has are not undone; "
        "run this command again after the nodes have synced"
        for name in plan.disconnected_peers
    ]
    if plan.may_omit_deleted:
        not_compared.append(
            "the trash does not go back that far, so files that were deleted since then may stay "
            "missing. Look for them in a snapshot or a backup"
        )
    return RestoreFailures(
        reasons,
        private=plan.private,
        not_compared=not_compared,
        omits_temporary=plan.omits_temporary,
    )


def _with_local_changes(
    plan: RestoreResult, target: RestoreTarget
) -> tuple[RestoreResult, RestoreFailures]:
    """Add what changes only on the disk to the server's plan; also return what will stay."""
    failures, folder = _collect_failures(plan), target.folder
    target.record_unusable_folder(failures)
    if folder is None:
        return plan, failures
    options, changes = folder.folder, {one.path: one for one in plan.changes}
    local_changes: dict[str, str] = {}
    unrestorable = dict.fromkeys(target.local_changes_in(plan.unversioned), _NO_VERSIONS_REASON)
    for path in target.initial_comparison.planned.keys() - unrestorable.keys():
        local_changes[path] = "gone" if path in target.initial_comparison.new else "older"
    for path, problem in target.initial_comparison.problems.items():
        if problem.why is ProblemReason.LOCAL_CHANGE and not folder.exists_locally(path):
            local_changes[path] = "back"
        elif problem.why is not ProblemReason.REMOTE_CHANGE or path not in changes:
            unrestorable[path] = problem.message
    for copy in (
        local_changes.keys() & target.initial_comparison.copies.keys()
    ):  # it counts for its file
        del local_changes[copy]
        local_changes.setdefault(target.initial_comparison.copies[copy], "older")
    for path in local_changes.keys() - changes.keys() - failures.on_server.keys():
        changes[path] = PointInTimeChange(
            path=path, change=local_changes[path] if folder.exists_locally(path) else "back"
        )
    for path, one in changes.items():
        if options.direction is Direction.PUSH:
            unrestorable[path] = "this folder is upload-only"
        elif one.change == "gone" and not options.delete_local and folder.exists_locally(path):
            unrestorable[path] = "this folder does not delete local files"
    unrestorable |= dict.fromkeys(folder.left_out, LEFT_OUT_REASON)
    failures.add_from_disk(
        folder,
        unrestorable | dict.fromkeys(local_changes.keys() & plan.unknown, NO_VERSION_REASON),
    )
    listed = [changes[path] for path in sorted(changes, key=lambda path: path.split("/"))]
    return replace(plan, changed=len(listed), changes=listed), failures


def _preview_lines(
    target: RestoreTarget, moment: int, plan: RestoreResult, expected: RestoreFailures
) -> Iterator[Text]:
    if plan.changed:
        yield from preview_lines(target.where, moment, plan)
    elif not expected:
        yield _format_unchanged(target.where, moment, expected)
    if plan.changed and plan.unversioned:
        folders = join_printable(plan.unversioned)
        text = f"Old versions are not kept in {folders}: changes there are final."
        yield Text(text, "yellow")
    if unsaved := len(target.local_changes_in(["/"]) - target.local_changes_in(plan.unversioned)):
        yield Text(
            f"Uploaded first, so that nothing is lost: {format_count(unsaved, 'local change')}"
        )
    yield from expected.lines("cannot be restored")


def _confirm_restore(
    target: RestoreTarget, moment: int, plan: RestoreResult, expected: RestoreFailures
) -> None:
    """Ask at a terminal, unless only one file changes."""
    where = target.where
    if [one.path for one in plan.changes] == [where.path]:
        return
    if sys.stdin.isatty():
        print_lines(*_preview_lines(target, moment, plan, expected), err=True)
        confirm(f"Restore {display_path(where)} to {format_moment(moment)}?", assume_yes=False)


def _format_summary(
    target: RestoreTarget, moment: int, done: RestoreResult, failures: RestoreFailures
) -> Text:
    where = target.where
    name, at = display_path(where), format_moment(moment)
    changed = f"{format_count(done.changed, 'path')} changed"
    if target.folder is not None:
        changed += f" on the server, {target.local_change_count:,} on this disk"
    if failures:
        return Text(f"{name} is not fully restored to {at}: {changed}")
    if not (done.changed or target.local_change_count):
        return _format_unchanged(where, moment, failures)
    if [one.path for one in done.changes] == [where.path] and done.changes[0].written_at:
        return Text(
            f"{name} is restored to the version written "
            f"{format_moment(done.changes[0].written_at)}"
        )
    return Text(f"{name} is restored to {at}: {changed}")


def _format_unchanged(where: ServerPath, moment: int, failures: RestoreFailures) -> Text:
    name, at = display_path(where), format_moment(moment)
    if failures.is_inconclusive:
        return Text(f"Nothing to restore to {at} in {name}, but not everything could be compared")
    return Text(f"{name} already matches its state as of {at}")


def _undo_lines(where: ServerPath, done: RestoreResult, intro: str = "to undo that") -> list[Text]:
    if done.before is None:
        return []
    only = done.changes[0] if done.changed == len(done.changes) == 1 else None
    if only is not None and (only.path, only.change) == (where.path, "back"):
        # ``--at`` never deletes the one path that it is given.
        return suggestion_lines(intro, path_command("rm", where))
    command = path_command("restore", where, "--at", format_exact_time(done.before))
    return suggestion_lines(intro, command)
