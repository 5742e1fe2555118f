"""Tells the user what a commit has changed on the server."""

from typing import Final

from aeorsync.core.versions import MAX_TIME, Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.local_checks.linked_folders import (
    describe_linked_folder,
    find_linked_folder,
)
from aeorsync.device.folder.model.events import Deleted, Moved, Noted, Side, Uploaded
from aeorsync.device.folder.model.local import printable
from aeorsync.device.folder.model.steps import paths_of
from aeorsync.device.folder.upload.batch import CommitBatch

_DATE_CLAMPED_MESSAGE: Final = (
    "servers store dates from 1823 to 2116, so the server's copy has the nearest date in that "
    "range"
)


def report_committed(context: PassContext, batch: CommitBatch) -> None:
    """Count and report the changes of a batch that the server has accepted."""
    stats = context.stats
    moved: set[str] = set()
    for upload in batch.uploads:
        source = batch.moves.get(upload.path)
        stats.uploaded += 1
        if source is None:
            size = upload.fingerprint.size if upload.fingerprint.is_file else 0
            context.report(Uploaded(upload.path, size, upload.synced is None))
        else:
            stats.moved += 1
            moved.add(source)
            context.report(Moved(source, upload.path, Side.REMOTE))
        is_new_link = upload.fingerprint.kind is Kind.SYMLINK and upload.synced is None
        if is_new_link and (target := find_linked_folder(context.root.path, upload.path)):
            context.report(Noted(upload.path, printable(describe_linked_folder(target))))
        if abs(upload.fingerprint.mtime_ns) == MAX_TIME:
            context.report(Noted(upload.path, _DATE_CLAMPED_MESSAGE))
    uploaded_paths = paths_of(batch.uploads)
    for delete in batch.deletes:
        stats.deleted_remote += delete.path not in uploaded_paths
        if delete.path not in moved and delete.path not in uploaded_paths:
            context.report(Deleted(delete.path, Side.REMOTE))
