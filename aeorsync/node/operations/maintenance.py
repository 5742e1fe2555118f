"""Collects garbage in, verifies, exports and imports the data folder of a stopped node."""

import os
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from aeorsync.config.settings import Exit
from aeorsync.errors import BadRequestError, CorruptError, NotFoundError, StartupError
from aeorsync.node.operations.data_link import find_service_data
from aeorsync.node.storage.backup.destination import is_backup, refusal, repair_marker
from aeorsync.node.storage.backup.inspection import (
    OpenedBackup,
    explain_read_errors,
    inspect_backup,
    read_origin,
    reword_for_backup,
)
from aeorsync.node.storage.data_folder import DataFolder, open_repository
from aeorsync.node.storage.maintenance.collector import CollectionResult, GarbageCollector
from aeorsync.node.storage.maintenance.verify import VerificationResult, verify
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.members import is_catching_up
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.transfer.exporting import ExportResult, export
from aeorsync.node.storage.transfer.importing import ImportResult, import_archive
from aeorsync.runtime import presence
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.progress import Progress

KEEP_OLD_BACKUP: Final = "Until then keep this one, since a restore saves all that is readable"


class Verification(NamedTuple):
    """The result of verifying a data folder or a backup."""

    result: VerificationResult
    is_backup: bool = False
    is_database_damaged: bool = False  # of a backup


def collect_garbage(
    folder: DataFolder, progress: Progress, *, dry_run: bool, deleted: bool
) -> CollectionResult:
    """Remove unreferenced chunks and tree nodes to free disk space."""
    if is_backup(folder.path):
        reason = f"{folder.path} is a backup, which can have content that its node has lost"
        raise refusal(reason, "Collect garbage on the node; the next backup run follows it")
    with _open_repository(folder) as repository:
        collector = GarbageCollector(repository, SystemClock())
        return collector.run(dry_run=dry_run, deleted=deleted, progress=progress)


def verify_folder(folder: DataFolder, progress: Progress, *, repair: bool) -> Verification:
    """Check every chunk, tree node and file. Only ``repair`` writes to a backup."""
    is_of_backup = is_backup(folder.path)
    if is_of_backup and not repair:
        with inspect_backup(folder.path) as backup, explain_read_errors(folder.path):
            result = verify(backup.repository, progress, repair=False)
            _add_backup_damage(result, backup)
            if result.count:
                backup.require_unchanged()
    else:
        with _open_repository(folder) as repository:
            result = verify(repository, progress, repair=repair, record=not is_of_backup)
        if not is_of_backup:
            return Verification(result)
        with inspect_backup(folder.path) as backup:
            _add_backup_damage(result, backup)
    return Verification(result, is_backup=True, is_database_damaged=backup.salvage.is_needed)


def _add_backup_damage(result: VerificationResult, backup: OpenedBackup) -> None:
    """Word the findings for a backup, and add the damage that was found when it was opened."""
    result.findings = [
        msgspec.structs.replace(one, text=reword_for_backup(one.text)) for one in result.findings
    ]
    for sentence in backup.damage:
        result.add("database", None, sentence)
    for description in backup.salvage.lost_records:
        result.add("database", None, f"lost: {description}")


def export_folder(
    folder: DataFolder, file: Path, progress: Progress, *, snapshot: str | None, base: str | None
) -> tuple[ExportResult, bool]:
    """Write a new export file. Also return whether the node is still catching up."""
    with _open_repository(folder) as repository:
        now_ms = SystemClock().now_ms()
        result = export(
            repository, file, now_ms=now_ms, snapshot=snapshot, base=base, progress=progress
        )
        return result, is_catching_up(repository)


def import_file(
    folder: DataFolder, file: Path, progress: Progress, *, system: bool
) -> ImportResult:
    """Merge an export into a data folder, creating the folder if needed."""
    try:
        file.open("rb").close()
    except OSError as error:
        raise StartupError(f"{file} cannot be read: {error.strerror}", Exit.USAGE) from error
    with _open_repository(folder, importing=True) as repository:
        return import_archive(repository, file, system=system, progress=progress)


@contextmanager
def _open_repository(folder: DataFolder, *, importing: bool = False) -> Iterator[Repository]:
    """Open the repository in a data folder, which an import may create."""
    if importing:
        folder.check_usable()
    elif os.access(folder.path, os.W_OK) and is_backup(folder.path):
        read_origin(folder.path)  # refuses an unfinished backup and a newer format
        repair_marker(folder.path)
    else:
        folder.check_initialized()
    was_there = presence.exists(folder.path)
    folder.create()
    try:
        with closing(_open_or_explain(folder)) as repository:
            yield repository
    except NotFoundError as error:
        raise StartupError(error.message, Exit.NOT_FOUND) from error
    except (BadRequestError, CorruptError) as error:
        if not was_there:
            # This command created the folder for a file that cannot be imported, so it is empty.
            shutil.rmtree(folder.path)
        is_damage = isinstance(error, CorruptError)
        code = Exit.DAMAGED if is_damage else Exit.FAILED
        raise StartupError(error.message, Exit.BAD_ARCHIVE if importing else code) from error


def _open_or_explain(folder: DataFolder) -> Repository:
    try:
        return open_repository(folder, new_node_id())
    except StartupError as error:
        if error.exit_code == Exit.DATA_UNUSABLE and is_backup(folder.path):
            _reject_damaged_backup(folder.path)  # the store's own advice is for a node
        if error.exit_code != Exit.DATA_LOCKED:
            raise
        how = ": aeorsync service stop node" if folder.path == find_service_data() else ""
        text = (
            f"a node or another command is using {folder.path}; stop it first{how}. To collect "
            "garbage on a running node: POST /system/gc"
        )
        raise StartupError(text, Exit.DATA_LOCKED) from error


def _reject_damaged_backup(folder: Path) -> None:
    with inspect_backup(folder) as backup:
        if backup.salvage.is_needed:
            reason = f"the database in {folder} is damaged, and cannot be repaired"
            raise refusal(reason, f"Make a backup in a new folder. {KEEP_OLD_BACKUP}")
