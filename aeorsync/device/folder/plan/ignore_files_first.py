"""Applies changed ignore files before anything is synced with the old patterns.

changed locally     Everything is compared again (`has_new_rules`). Neither the remote changes
                    since the cursor nor a partial scan shows which paths are now included.
changed remotely    Ignore files are downloaded before any other step in their directory
                    (`wait_for_ignore_files`), so a new machine does not upload the ignored
                    files.
deleted remotely    Everything is compared again once it is gone (`has_deleted_rules`).
in conflict         A path is ignored if any version ignores it (`Ignore.copies`).
"""

from collections.abc import Mapping
from collections.abc import Set as AbstractSet

from aeorsync.core.versions import Kind
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME


def has_new_rules(
    ledger: Ledger,
    files: Mapping[str, str],
    paths: AbstractSet[str] | None,
    *,
    needs_listing: bool,
) -> bool:
    """Whether ignore files changed, so that everything must first be compared again.

    If so, it requests a listing. ``files`` are the ignore files (`Ignore.files`) found by a scan
    of ``paths``, where None means all paths. With ``needs_listing`` the server lists everything in
    this pass, so this pass already is that comparison.
    """
    journal = ledger.journal
    known = journal.ignore_files or {}
    if paths is None:
        if known == files:
            return False
        with ledger.transaction():
            journal.ignore_files = dict(files)
            if not needs_listing:
                journal.request_listing()
        return not needs_listing
    named = {local.parent(path) for path in paths if local.name(path) == IGNORE_FILE_NAME}
    # An ignore file is also gone if its folder, or one above it, was moved or deleted.
    is_gone = any(
        folder in named or local.is_within(folder, paths) for folder in known.keys() - files.keys()
    )
    if not is_gone and files.items() <= known.items():
        return False
    journal.request_listing()
    return True


def wait_for_ignore_files(plan: Plan, ledger: Ledger) -> list[Wait]:
    """If the plan writes ignore files, request a listing and return the wait of other steps."""
    incoming = [download.path for download in plan.downloads]
    incoming += [upload.path for upload in plan.uploads if upload.is_conflict]
    incoming += [
        path
        for path, remote_state in plan.conflict_updates.items()
        if _lacks_copies(ledger, path, remote_state)
    ]
    folders = {local.parent(path) for path in incoming if _is_ignore_file(path)}
    if not folders:
        return []
    ancestors = {ancestor for folder in folders for ancestor in local.path_and_ancestors(folder)}

    def is_affected(path: str) -> bool:
        above = local.ancestors_and_root(path)
        return not (_is_ignore_file(path) or path in ancestors or folders.isdisjoint(above))

    ledger.journal.request_listing()
    paths = plan.paths().union(plan.conflict_updates, (edit.path for edit in plan.copy_edits))
    return [Wait(waits.OUTDATED_PLAN, covers=list(filter(is_affected, paths)))]


def has_deleted_rules(plan: Plan, synced_paths: AbstractSet[str]) -> bool:
    """Whether an executed plan has deleted an ignore file. A deletion may be held, or fail."""
    return any(
        _is_ignore_file(step.path) and step.path in synced_paths for step in plan.local_deletes
    )


def _lacks_copies(ledger: Ledger, path: str, state: RemoteState | None) -> bool:
    """Whether an ignore file in conflict has a version that is not on the disk yet.

    Every full listing reports the conflict again, so the conflict alone must not delay anything.
    """
    if state is None or not _is_ignore_file(path):
        return False
    written = {copy.content for copy in ledger.copies_of(path).values() if not copy.is_provisional}
    return any(
        loser.kind == Kind.FILE and not loser.deleted and loser.content not in written
        for loser in state.losers
    )


def ignore_file_conflict_copies(ledger: Ledger) -> tuple[str, ...]:
    """Return the paths of the conflict copies of ignore files."""
    return tuple(
        path for path, copy in ledger.conflict_copies().items() if _is_ignore_file(copy.path)
    )


def _is_ignore_file(path: str) -> bool:
    return local.name(path) == IGNORE_FILE_NAME
