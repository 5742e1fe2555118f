"""Restores a node from a backup, in the steps that `operations.copies` describes."""

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from aeorsync.config.settings import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.errors import DiskFullError, StartupError
from aeorsync.node.operations.copies import (
    MAX_LISTED,
    CopyState,
    copy_node,
    lock_stopped,
    report_findings,
    verify_copy,
)
from aeorsync.node.operations.data_link import make_default, reject_whole_disk, set_aside
from aeorsync.node.operations.reporter import Reporter
from aeorsync.node.storage.backup.activation import (
    activate,
    forget_losses,
    is_retired_for,
    prepare_target,
    retire,
    startable_database,
)
from aeorsync.node.storage.backup.database_copies import remove_database
from aeorsync.node.storage.backup.destination import Origin, is_backup, refusal
from aeorsync.node.storage.backup.inspection import OpenedBackup, inspect_backup
from aeorsync.node.storage.backup.peer_states import PEER_STATES
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import presence
from aeorsync.runtime.durable import make_folders, sync_folder


class RestorePlan(NamedTuple):
    """The folders that a restore uses and replaces."""

    backup: Path
    made_ms: int  # the time of the backup
    new: Path
    originals: set[Path]  # the folders from which the backed-up node can still start
    is_occupied: bool  # whether `new` has a node's data, which is set aside
    is_default: bool  # whether `new` becomes the default location, which the service uses

    @property
    def staged(self) -> Path:
        """The folder that receives the copy."""
        return Path(f"{self.new}.restoring") if self.is_occupied else self.new

    @property
    def folders_to_lock(self) -> set[Path]:
        """The folders that the restore retires or sets aside. No node may be running in them."""
        return self.originals | {self.new} if self.is_occupied else self.originals


class RestoreResult(NamedTuple):
    """The state of a restored node."""

    plan: RestorePlan
    copy: CopyState
    is_key_lost: bool  # whether the backup has lost the signing key
    is_database_damaged: bool  # of the backup


def restore_node(
    backup: Path,
    new: Path,
    reporter: Reporter,
    *,
    has_service: bool,
    confirm_plan: Callable[[RestorePlan], None],
    confirm_damage: Callable[[], None],
) -> RestoreResult:
    """Restore a backup into a folder. Both paths are real paths.

    Either confirmation may raise an error, which leaves the original node able to start.
    ``confirm_damage`` is called before a damaged copy replaces that node.
    """
    with inspect_backup(backup) as opened, ExitStack() as locks:
        plan = _plan_restore(backup, new, opened.origin, has_service=has_service)
        _check_plan(plan, opened)
        for path in plan.folders_to_lock:
            lock = lock_stopped(path)
            locks.callback(lock.release)
        confirm_plan(plan)
        restored = _stage(plan, opened, reporter)
        if plan.originals and not restored.is_intact:  # they may still have that content
            confirm_damage()
        if plan.new == plan.backup and not restored.is_intact:
            verify_copy(plan.backup, reporter, repair=True)  # only now may the backup be changed
        for path in plan.originals:
            retire(path, new)
    _install(plan, reporter)
    return RestoreResult(plan, restored, opened.is_key_lost, opened.salvage.is_needed)


def _plan_restore(backup: Path, new: Path, origin: Origin, *, has_service: bool) -> RestorePlan:
    default = app_directory("XDG_DATA_HOME").resolve()
    candidates = Path(origin.path).resolve(), default, new
    originals = {path for path in candidates if startable_database(path) == origin.database}
    is_occupied = presence.exists(new / "packs") and not is_backup(new)
    # The service and the default location are never taken from another node. They are used if
    # they belong to this node, if an interrupted restore has retired the node that was there, or
    # if a service is wanted and no node can start there.
    is_default = (
        default in {new, *originals}
        or is_retired_for(default, new)
        or (has_service and not startable_database(default))
    )
    return RestorePlan(backup, origin.at_ms, new, originals, is_occupied, is_default)


def _check_plan(plan: RestorePlan, backup: OpenedBackup) -> None:
    if plan.is_default:
        reject_whole_disk(plan.new)
    # In place, the node would run on the damaged database: the saved rows only go into a copy.
    if plan.new == plan.backup and backup.salvage.is_needed:
        text = (
            f"the database in {plan.backup} is damaged; nothing was changed. To save everything "
            "that is readable, restore it into another folder"
        )
        raise StartupError(text, Exit.DATA_UNUSABLE)
    if backup.is_key_lost and any(DataFolder(path).has_key for path in plan.originals):
        reason = f"the database in {plan.backup} is damaged, and has lost the node's signing key"
        raise refusal(reason, "Keep the original node, or use another backup")


def _stage(plan: RestorePlan, backup: OpenedBackup, reporter: Reporter) -> CopyState:
    """Prepare the folder that becomes the node, and say what is damaged."""
    if plan.is_default:
        make_folders(app_directory("XDG_DATA_HOME").parent)
    if plan.new == plan.backup:
        result = verify_copy(plan.backup, reporter, repair=False)
        restored = report_findings(result, reporter, is_of_backup=True)
        if backup.has_lost_peer_states:
            remove_database(plan.backup / PEER_STATES)
    else:
        restored = _copy_backup(plan, backup, reporter)
    if restored.is_intact and not restored.lacking_files:
        forget_losses(plan.staged)
    _report_damage(backup, reporter)
    return restored._replace(is_intact=restored.is_intact and not backup.salvage.lost_records)


def _copy_backup(plan: RestorePlan, backup: OpenedBackup, reporter: Reporter) -> CopyState:
    # The service's user may have another ID here than the owner of the backup.
    owned_like = plan.new if plan.is_occupied else plan.new.parent
    is_private = prepare_target(plan.backup, plan.staged, owned_like=owned_like)
    if not is_private:
        reporter.warn(f"other users can read your files and signing key in {plan.new}")
    try:
        restored = copy_node(backup, plan.staged, reporter)
    except StartupError as error:
        if error.exit_code == Exit.DAMAGED:  # for a restore, that code means that it finished
            raise StartupError(error.message, Exit.DATA_UNUSABLE) from error
        is_disk_full = isinstance(error.__cause__, DiskFullError)
        if not (plan.is_occupied and is_disk_full):
            raise
        text = (
            f"{error.message}. A restore keeps the old folder {plan.new}, so the disk needs room "
            "for both. Move that folder to another disk, or restore to another disk with -D"
        )
        raise StartupError(text, error.exit_code) from error
    if not restored.is_intact:
        backup.require_unchanged()
    return restored


def _report_damage(backup: OpenedBackup, reporter: Reporter) -> None:
    """Say what the restore did without."""
    salvage = backup.salvage
    for sentence in backup.damage:
        reporter.warn(f"In the backup, {sentence}.")
    if backup.has_lost_peer_states:
        reporter.warn(
            f"The node is restored without {PEER_STATES}. If it has AeorDB peers, it compares all "
            "files with them again, and those that differ become conflicts."
        )
    for description in salvage.lost_records[:MAX_LISTED]:
        reporter.warn(f"Damaged: {description}")
    if salvage.lost_records:
        reporter.warn(
            "The lost records may have withdrawn access, which would now work again. Check the "
            "node's peers, devices and keys, and repeat removals, key replacements and purges."
        )


def _install(plan: RestorePlan, reporter: Reporter) -> None:
    """Put the finished copy in its place, and let a node start from it."""
    if plan.is_occupied:
        set_aside(plan.new, reporter)
        plan.staged.rename(plan.new)
        sync_folder(plan.new.parent)
    activate(plan.new, is_restored=True)
    if plan.is_default:
        make_default(plan.new, reporter)
