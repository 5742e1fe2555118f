"""Copies a node's data to a new folder, for `operations.restore` and `operations.folder_move`.

Both take the same steps (`storage.backup.activation`):

    step       effect
    ----       ------
    copy       The new folder receives the data. It is marked as a backup, so it cannot start.
    retire     The old folder is marked as moved, so it can no longer start.
    activate   The new folder loses its mark, and a node can start from it.

In this order, a crash never leaves two folders that can start. The old folder is kept, and
running a command again resumes it.
"""

from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

from aeorsync.config.settings import Exit
from aeorsync.errors import StartupError
from aeorsync.node.operations.reporter import Reporter
from aeorsync.node.storage.backup.copying import copy_folder
from aeorsync.node.storage.backup.inspection import OpenedBackup, reword_for_backup
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.maintenance.verify import CURRENT, VerificationResult, verify
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.store.lock import FolderLock, LockedError

MAX_LISTED: Final = 100


class CopyState(NamedTuple):
    """How much of a node a copy has."""

    is_intact: bool  # whether nothing is lost through damage
    lacking_files: int  # files that the copy lacks, since only other nodes stored them


def lock_stopped(folder: Path) -> FolderLock:
    """Lock a data folder, or say how to stop its node."""
    try:
        return FolderLock(folder)
    except LockedError as error:
        text = (
            f"a node or another command is using {folder}. Stop it, for example with aeorsync "
            "service stop node, and run this command again"
        )
        raise StartupError(text, Exit.DATA_LOCKED) from error


def copy_node(source: Path | OpenedBackup, target: Path, reporter: Reporter) -> CopyState:
    """Copy what the target lacks, and list what is damaged."""
    with reporter.show_progress() as progress:
        origin = copy_folder(source, target, progress, force=True)
    if not origin.is_damaged:
        return CopyState(is_intact=True, lacking_files=origin.lacking_files or 0)
    # A backup inherits a node's damage flags, although it may still have all the content. So the
    # copy is verified before it counts as damaged. That also tells lost files from those that
    # other nodes store.
    is_restore = isinstance(source, OpenedBackup)
    result = verify_copy(target, reporter, repair=is_restore)
    state = report_findings(result, reporter, is_of_backup=is_restore)
    if state.is_intact and origin.unreadable_chunks and is_restore:
        # Verification accepts that deleted files lack content.
        reporter.warn(
            "Some content is damaged. It can belong to deleted files, old versions, or no file "
            "at all."
        )
        return state._replace(is_intact=False)
    return state


def verify_copy(folder: Path, reporter: Reporter, *, repair: bool) -> VerificationResult:
    """Verify a copy. ``repair`` records its losses, so that the node reports and fetches them."""
    with (
        closing(open_repository(DataFolder(folder), new_node_id())) as repository,
        reporter.show_progress() as progress,
    ):
        return verify(repository, progress, repair=repair)


def report_findings(
    result: VerificationResult, reporter: Reporter, *, is_of_backup: bool
) -> CopyState:
    """List what is damaged in a copy."""
    for finding in result.findings[:MAX_LISTED]:
        text = reword_for_backup(finding.text) if is_of_backup else finding.text
        reporter.warn(f"Damaged: {finding.path or finding.kind}: {text}")
    if result.count > MAX_LISTED:
        reporter.warn(f"... and {result.count - MAX_LISTED} more")
    if any(one.kind == "node" and one.path and one.tree == CURRENT for one in result.findings):
        reporter.warn(
            "A folder with such a range of damaged entries cannot be listed. Its other files can "
            "be downloaded by name."
        )
    return CopyState(is_intact=not result.count, lacking_files=result.elsewhere)
