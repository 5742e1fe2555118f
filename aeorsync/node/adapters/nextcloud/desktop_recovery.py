"""Handles the uploads that a new fingerprint causes (`desktop_records`). Blocking.

The client uploads every file that the listings omit. Once it has stored the fingerprint, it
deletes those that are still omitted. A file that the node does not store is therefore held. Its
upload gets the status 412, after which the client stores no fingerprint and runs again.
"""

from contextlib import suppress

from aeorsync.core.paths import ROOT, TreePath, to_key
from aeorsync.core.restore_marker import effective_mtime_s
from aeorsync.core.versions import Version
from aeorsync.errors import AeorError, PreconditionError, UnavailableError
from aeorsync.node.adapters.nextcloud.desktop_records import DesktopRecord, locked_record
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.snapshots.history import history
from aeorsync.node.storage.tree.move_records import winning_version


def hold_deleted_file(call: Call, path: TreePath) -> None:
    """Hold a file whose upload may undo a deletion that the client has missed.

    The person may also have put the file back on purpose, which looks the same.
    """
    with call.node.tree.view() as view:
        tombstone = winning_version(view, to_key(path))
        if tombstone is None or not tombstone.deleted or not _mtime_ms(call):
            return
        if not call.caller.access.may_list(path):
            return
        with locked_record(call) as record:
            is_allowed = record.state.decisions.get(path)
            if is_allowed is None:
                is_allowed = not _may_undo_deletion(call, record, path, tombstone)
            if is_allowed:
                return
            record.record_progress("unfinished")
            with suppress(UnavailableError):  # on a full disk, the status alone protects the file
                record.hold_upload(view, path, "deleted")
    raise PreconditionError(
        "this file was deleted on the server, so it stays only on this computer. To upload or "
        "delete it, open Devices in the server's console"
    )


def _may_undo_deletion(
    call: Call, record: DesktopRecord, path: TreePath, tombstone: Version
) -> bool:
    """Whether an upload may be a leftover copy of a deleted file, judging by its date."""
    if tombstone.updated < record.state.since_ms and record.is_adopting(path):
        # The client may have any version, including one that this node no longer knows.
        return _mtime_ms(call) <= _latest_mtime_ms(tombstone)
    is_own_deletion = tombstone.author == call.caller.author_mark
    if tombstone.updated < record.previous_run_ms or is_own_deletion:
        return False
    # The deletion is new to the client, which may have stored another fingerprint than this one.
    # Otherwise this is an unsent edit, which outlives the deletion.
    if tombstone.is_purge:
        return _mtime_ms(call) <= _latest_mtime_ms(tombstone)
    past = history(call.node.repository, path, call.caller.access).past
    versions = (tombstone, *(earlier.version for earlier in past))
    return _mtime_ms(call) in {effective_mtime_s(version) * 1000 for version in versions}


def _latest_mtime_ms(tombstone: Version) -> int:
    """Return the date of a deleted file. A purge leaves only its own time to compare with."""
    return tombstone.updated if tombstone.is_purge else effective_mtime_s(tombstone) * 1000


def protect_refused_file(call: Call, path: TreePath, error: AeorError, *, is_final: bool) -> None:
    """Keep the client from deleting a file whose upload has failed with ``error``.

    ``path`` is the root if the request names none. ``is_final`` says that a retry would not help.

    Raises:
        PreconditionError: The node may have lost the file. This replaces ``error``.
    """
    access = call.caller.access
    with call.node.tree.view() as view, locked_record(call) as record:
        is_unknown = path == ROOT
        is_listed = not is_unknown and record.is_listed(view, path)
        if is_listed or path in record.state.held_uploads or not record.is_adopting(path):
            return
        is_new = record.state.since_ms <= _mtime_ms(call) <= call.node.wall.now_ms()
        may_be_lost = record.is_recovering(path) and not is_new
        with suppress(UnavailableError):  # on a full disk, the status alone protects the file
            if record.is_out_of_reach(view, path):
                if may_be_lost or not access.may_list(path):
                    record.hold(path)
            elif may_be_lost and is_final and not is_unknown:
                record.hold_upload(view, path, "refused")
            elif may_be_lost:
                record.renew_fingerprint()  # so that the next run tries again
    if may_be_lost:
        raise PreconditionError(
            f"{error.message}. This computer may have the only copy, and keeps it. See Devices in "
            "the server's console"
        ) from error


def _mtime_ms(call: Call) -> int:
    """Return the date of an uploaded file, or 0 if it has none, as for a folder or a part."""
    with suppress(KeyError, ValueError):
        return int(call.request.headers["x-oc-mtime"]) * 1000
    return 0
