"""Handles the uploads that a new fingerprint causes (`desktop_records`). Blocking.

Once the desktop client has stored the fingerprint, it deletes the files that are still omitted.
The status of a refusal decides when it does so:

    412       not in this run, and the upload is tried again in the next
    423       in this run, as if the upload had succeeded
    others    never in version 3.7; in 3.16, as soon as it skips the file because of that error
"""

from contextlib import suppress

from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.times import NS_PER_S
from aeorsync.core.versions import Version
from aeorsync.errors import AeorError, LockedError, PreconditionError, UnavailableError
from aeorsync.node.adapters.nextcloud.desktop_records import DesktopRecord, locked_record
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.tree.move_records import winning_version


def reject_deleted_file(call: Call, path: TreePath) -> None:
    """Refuse the upload of a file that was deleted on purpose before the fingerprint changed.

    The client has missed that deletion, for example because the node was moved soon afterwards.
    """
    record = DesktopRecord(call)
    with call.node.tree.view() as view:
        tombstone = winning_version(view, to_key(path))
    if tombstone is None or not tombstone.deleted:
        return
    if tombstone.updated >= record.state.since_ms:
        return
    if not _is_upload_of_deleted_file(call, tombstone):
        return
    if record.is_recovering and call.caller.access.may_list(path):
        # Without new ETags, the client only deletes it later.
        with locked_record(call) as record, suppress(UnavailableError):
            record.update(revision=record.state.revision + 1)
        raise LockedError("this file was deleted on the server; to add it again, rename it")


def _is_upload_of_deleted_file(call: Call, tombstone: Version) -> bool:
    """Whether an upload seems to be the deleted file, judging by its size and its date."""
    if tombstone.is_purge:  # a purge leaves nothing to compare with, except its own time
        return 0 < _mtime_s(call) * 1000 <= tombstone.updated
    size = call.request.headers.get("oc-total-length")
    return size == str(tombstone.content.size) and _mtime_s(call) == tombstone.mtime // NS_PER_S


def protect_refused_file(call: Call, path: TreePath, error: AeorError) -> None:
    """Keep the client from deleting a file whose upload has failed with ``error``.

    Raises:
        PreconditionError: The node is recovering. This status 412 replaces that of ``error``.
    """
    # On a full disk, the record cannot be written, and the status alone protects the file.
    with call.node.tree.view() as view, locked_record(call) as record, suppress(UnavailableError):
        is_older_than_fingerprint = 0 < _mtime_s(call) * 1000 < record.state.since_ms
        if record.is_adopting and record.is_out_of_reach(view, path):
            if record.is_recovering or not call.caller.access.may_list(path):
                record.hold(path)
        elif record.is_recovering and is_older_than_fingerprint:
            record.renew_fingerprint()  # version 3.16 remembers only the last error of a run
    if record.is_recovering:
        raise PreconditionError(
            f"{error.message}. This computer may have the only copy. If the cause remains, "
            "move it out of the synced folder"
        ) from error


def _mtime_s(call: Call) -> int:
    """Return the date of an uploaded file, or 0 if it has none, as for a folder or a part."""
    with suppress(KeyError, ValueError):
        return int(call.request.headers["x-oc-mtime"])
    return 0
