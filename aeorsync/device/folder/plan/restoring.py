"""Restricts the passes that ``aeorsync restore`` makes to one path and one direction.

    step       the pass may
    ----       ------------
    compare    nothing: it is a dry run over the whole folder
    save       upload new and edited files, so that the server has them as versions
    apply      download and delete here, until the disk has what the server has
    refill     download what is missing here; it replaces and deletes nothing

No step sends a deletion, except of a directory that a file has replaced. A file that is missing
here is downloaded again instead. No step replaces a local change that the server does not have.
The user has asked for what these passes delete, so the mass-deletion guard does not apply.
"""

from collections.abc import Container, Iterable

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Planned, PlannedAction, ProblemReason
from aeorsync.device.folder.model.local import LocalChange
from aeorsync.device.folder.model.options import RestorePass, RestoreStep
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.model.waits import Step
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME


def forget_missing(
    ledger: Ledger, restore: RestorePass, local_changes: Iterable[LocalChange]
) -> bool:
    """Forget that missing paths were synced, so that the next pass downloads them. Blocking.

    Returns whether there were any; then the server has to list everything again.
    """
    if restore.step not in {RestoreStep.APPLY, RestoreStep.REFILL}:
        return False
    gone = [one for one in local_changes if one.fingerprint is None]
    paths = [
        one.path
        for one in gone
        if one.synced is not None and _is_restored_or_ancestor(restore, one.path)
    ]
    copies = [one.path for one in gone if one.copy and _is_restored_path(restore, one.copy.path)]
    # A server that was restored from a backup has lost these deletions, which would be repeated.
    journal = ledger.journal
    lost = [
        path
        for path in journal.held.all()
        if restore.covers(path) and journal.tombstones.get(path) and not ledger.synced_state(path)
    ]
    if not (paths or copies or lost):
        return False
    with ledger.transaction():
        ledger.forget(paths)
        journal.tombstones.remove(lost)
        for path in copies:
            ledger.drop_copy(path)
        journal.request_listing()
    return True


def restrict_plan(context: PassContext, restore: RestorePass, plan: Plan) -> None:
    """Remove the steps from a plan that a pass of a restore must not make."""
    if restore.step is RestoreStep.COMPARE:
        for edit in plan.copy_edits:  # an ordinary dry run does not list conflict copies
            action = (
                PlannedAction.DELETE_REMOTE
                if edit.change.fingerprint is None
                else PlannedAction.UPLOAD
            )
            context.report(Planned(edit.change.path, action))
        return
    if restore.step is RestoreStep.SAVE:
        _restrict_to_uploads(restore, plan)
    else:
        _restrict_to_downloads(restore, plan)
    plan.remove_steps(Step.CONFLICT_UPDATE, lambda path: not _updates_copies(restore, path))


def protect_never_seen_files(context: PassContext, plan: Plan, unseen: Container[str]) -> None:
    """Keep the files whose version the server has never seen, while it may be another server.

    This is the one check of the guard that a restore needs: such a file has no other copy.
    Blocking.
    """
    if not context.ledger.journal.server_in_doubt:
        return
    replaced = [download.path for download in plan.downloads if download.replaces_content]
    kept = {
        path for path in (*replaced, *(one.path for one in plan.local_deletes)) if path in unseen
    }
    for path in sorted(kept):
        context.report_problem(
            path, ProblemReason.LOCAL_CHANGE, "the server has never seen the local version"
        )
    plan.remove_steps(Step.LOCAL_DELETE, (kept | local.ancestor_folders(kept)).__contains__)
    plan.remove_steps(Step.DOWNLOAD, kept.__contains__)


def _restrict_to_uploads(restore: RestorePass, plan: Plan) -> None:
    plan.remove_steps(Step.LOCAL_DELETE | Step.COPY_DELETE)
    plan.remove_steps(Step.UPLOAD, lambda path: not _is_restored_or_ancestor(restore, path))
    plan.remove_steps(Step.COPY_EDIT, lambda path: not _is_restored_path(restore, path))
    files = {step.path for step in plan.uploads if not step.fingerprint.is_folder}
    plan.remove_steps(Step.REMOTE_DELETE, lambda path: not local.is_within(path, files))
    # The server's ignore files come first, as in every pass. Nothing else is replaced yet: this
    # disk may have the last good copy of a file.
    rules = {step.path for step in plan.downloads if _is_relevant_ignore_file(restore, step.path)}
    rules |= local.ancestor_folders(rules)
    plan.remove_steps(Step.DOWNLOAD, lambda path: path not in rules)


def _restrict_to_downloads(restore: RestorePass, plan: Plan) -> None:
    plan.remove_steps(Step.UPLOAD | Step.REMOTE_DELETE | Step.COPY_EDIT | Step.COPY_DELETE)
    plan.remove_steps(Step.DOWNLOAD, lambda path: not _is_restored_or_ancestor(restore, path))
    if restore.step is RestoreStep.REFILL:
        plan.downloads = [step for step in plan.downloads if step.fingerprint is None]
        plan.remove_steps(Step.LOCAL_DELETE)
    needed = local.ancestor_folders(restore.unrestorable)
    plan.remove_steps(
        Step.LOCAL_DELETE, lambda path: path in needed or not _is_restored_path(restore, path)
    )


def _updates_copies(restore: RestorePass, path: str) -> bool:
    """Whether this restore step updates the conflict copies of a path."""
    return (_is_relevant_ignore_file if restore.step is RestoreStep.SAVE else _is_restored_path)(
        restore, path
    )


def _is_restored_path(restore: RestorePass, path: str) -> bool:
    return restore.covers(path) and path not in restore.unrestorable


def _is_restored_or_ancestor(restore: RestorePass, path: str) -> bool:
    """Whether a path is restored, or is a directory above what is."""
    return _is_restored_path(restore, path) or restore.path.startswith(f"{path}/")


def _is_relevant_ignore_file(restore: RestorePass, path: str) -> bool:
    """Whether a path is an ignore file that applies to something that is restored."""
    if local.name(path) != IGNORE_FILE_NAME or path in restore.unrestorable:
        return False
    return _is_restored_path(restore, path) or local.is_inside(restore.path, local.parent(path))
