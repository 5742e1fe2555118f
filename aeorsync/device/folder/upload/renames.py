"""Keeps a renamed file on the server under its old path until the new one is there.

One commit moves an unchanged file. An edited file is an upload and a deletion, and the upload may
be refused, fail or run in the background. The deletion then waits. A later pass that scans one
of the two paths also scans the other (`SyncPair.unsent_renames`).
"""

from collections.abc import Mapping

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChange
from aeorsync.device.folder.model.steps import DeleteRemote, Plan, paths_of
from aeorsync.device.folder.scan.same_file import find_file_moves


def find_edited_renames(
    context: PassContext, plan: Plan, moves: Mapping[str, DeleteRemote]
) -> dict[str, str]:
    """Map each upload's path to the old path whose deletion must wait for it. Blocking.

    ``moves`` are the unchanged files (`Plan.find_moves`).
    """
    if not plan.remote_deletes:
        return {}
    known = context.unsent_renames
    waiting = {path: known[path] for path in plan.paths_still_written() if path in known}
    files = {
        upload.path: LocalChange(upload.path, upload.fingerprint, upload.synced)
        for upload in plan.uploads
        if not upload.fingerprint.is_folder
    }
    # A file in conflict leaves its path together with its copies.
    settled = paths_of(moves.values()) | paths_of(plan.copy_edits)
    gone = {
        delete.path: LocalChange(delete.path, None, delete.synced)
        for delete in plan.remote_deletes
        # A directory must be emptied before a file can replace it.
        if delete.path not in settled and not local.is_within(delete.path, files.keys())
    }
    found = find_file_moves(context.root, gone | files) if gone and files else {}
    return waiting | {move.target: source for source, move in found.items() if source in gone}
