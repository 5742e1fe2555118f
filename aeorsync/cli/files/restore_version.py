"""``aeorsync restore --version`` and ``--snapshot``: restores a version or a snapshot."""

from contextlib import suppress
from typing import Final

from rich.text import Text

from aeorsync.cli.admin.snapshots import PRE_RESTORE_PREFIX, latest_pre_restore_snapshot
from aeorsync.cli.file_client import ServerPath, explain_refusal, run_with_client
from aeorsync.cli.files.restore_report import (
    RestoreFailures,
    display_path,
    explain_damaged_undo,
    suggestion_lines,
)
from aeorsync.cli.files.restore_target import RestoreTarget
from aeorsync.cli.output.text import print_json, print_lines
from aeorsync.cli.private.checks import PrivateCheck
from aeorsync.cli.private.opening import run_on_paths
from aeorsync.cli.suggested_commands import path_command
from aeorsync.client.base import BaseClient
from aeorsync.client.model import RestoreResult
from aeorsync.core.times import DAY_MS, MINUTE_MS
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.runtime.clock import SystemClock, format_exact_time
from aeorsync.wire.damaged import HeldCopy

_MAX_VERSIONS: Final = 100_000
_KEPT_INTRO: Final = "the replaced version is kept; to restore it"
_ONE_SIDE_REASON: Final = (
    "the snapshot has a conflict there, and the server provides only its visible version. Upgrade "
    "the server, then run this command again"
)


def restore_version(
    where: ServerPath, *, snapshot: str | None, version: str | None, as_json: bool
) -> None:
    """Restore a path from a snapshot or to a specific version."""
    if snapshot == PRE_RESTORE_PREFIX:
        known = run_with_client(where.node, lambda client: client.snapshots())
        snapshot = latest_pre_restore_snapshot([one.name for one in known])

    async def restore(client: BaseClient) -> tuple[RestoreResult, bool]:
        async def is_readable() -> bool:
            with suppress(NotFoundError):
                await client.stat(where.path, snapshot=snapshot, version=version)
                return True
            return False

        existed = await client.exists(where.path)
        async with explain_refusal(f"restore {where.path}", is_readable):
            done = await client.restore(where.path, snapshot=snapshot, version=version)
        return done, existed

    async def prepare_upload(client: BaseClient) -> list[str]:
        # A mistyped name must not upload anything.
        await _require_version_exists(client, where.path, snapshot, version)
        return await _unversioned_folders(client, where.path)

    target = RestoreTarget(where)
    unversioned: list[str] = []
    if target.folder is not None:
        unversioned = run_on_paths([where], prepare_upload, PrivateCheck.MARKER)
    with target.locked():
        target.upload_local_changes(unversioned)
        done, existed = run_on_paths([where], restore, PrivateCheck.MARKER)
        failures = RestoreFailures(
            dict.fromkeys(done.unknown, _ONE_SIDE_REASON), private=done.private
        )
        undo = _undo_lines(where, done) if existed else []
        target.apply_to_disk(failures, undo)
    if as_json:
        kept = [one.version for one in done.kept]
        fields = {"changed": done.changed, "auto_snapshot": done.auto_snapshot, "kept": kept}
        private = {"private": done.private} if done.private else {}
        local_fields = {"changed_here": target.local_change_count}
        print_json({"path": where.path, **fields, **private, **local_fields, **failures.as_json()})
    else:
        replaced = [HeldCopy(where.path, one.version) for one in done.kept]
        if undo and (intro := explain_damaged_undo(where, replaced)):
            undo = _undo_lines(where, done, intro)
        print_lines(_format_summary(target, done, failures), *failures.lines(), *undo)
        source = ("--snapshot", snapshot) if snapshot else ("--version", version or "")
        print_lines(*target.skipped_folder_hints(*source))
    failures.raise_if_any(where)


async def _require_version_exists(
    client: BaseClient, path: str, snapshot: str | None, version: str | None
) -> None:
    """Raise `NotFoundError` if the path is not in the snapshot, or never had the version."""
    try:
        await client.stat(path, snapshot=snapshot, version=version)
    except NotFoundError:
        # The history also has the versions from before a rename.
        known = () if version is None else (await client.history(path, _MAX_VERSIONS)).versions
        if all(one.id != version for one in known):
            raise


async def _unversioned_folders(client: BaseClient, path: str) -> list[str]:
    """Return the folders at or below a path in which a replaced version may not be kept.

    A restore preview lists them. It needs a past time, and this clock may be ahead.
    """
    for lead_ms in (0, MINUTE_MS, DAY_MS):
        with suppress(BadRequestError, NotFoundError):
            preview = await client.restore(
                path, at=SystemClock().now_ms() - lead_ms, dry_run=True, check_content=False
            )
            return preview.unversioned
    return [path]


def _format_summary(target: RestoreTarget, done: RestoreResult, failures: RestoreFailures) -> Text:
    name = display_path(target.where)
    if not (done.changed or target.local_change_count or failures):
        return Text(f"{name} is already in that state")
    state = "is not fully restored" if failures else "is restored"
    kept_as = (
        done.auto_snapshot and f"; the previous state is saved as snapshot {done.auto_snapshot}"
    )
    return Text(f"{name} {state}{kept_as or ''}")


def _undo_lines(where: ServerPath, done: RestoreResult, intro: str = _KEPT_INTRO) -> list[Text]:
    if done.kept:
        commands = (path_command("restore", where, "--version", one.version) for one in done.kept)
        return suggestion_lines(intro, *commands)
    if done.auto_snapshot is not None:
        source = "--snapshot", done.auto_snapshot
    elif done.before is not None:
        source = "--at", format_exact_time(done.before)
    else:
        return []
    return suggestion_lines("to undo that", path_command("restore", where, *source))
