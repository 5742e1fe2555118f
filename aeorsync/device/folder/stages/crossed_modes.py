"""Applies a ``chmod`` that has crossed an edit of the same file, before the plan is made.

    chmod       edit        what happens
    -----       ----        ------------
    local       remote      the server's version gets the mode, and the next pass downloads it
    remote      local       the local file gets the mode, which is recorded as synced

Both sides then agree on the mode, and the edit is transferred as usual, also after a crash. For a
deletion see `plan.mode_changes`. Changes that were both sent are combined by a node, or in a
private folder by `resolve_private_conflicts`.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec.structs import replace

from aeorsync.core.dicts import without_keys, without_none
from aeorsync.core.modes import merge_restrictions, missing_read_bits
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import read_modes
from aeorsync.device.folder.model import remote
from aeorsync.device.folder.model.local import Fingerprint, LocalChange, LocalChanges, SyncedState
from aeorsync.device.folder.model.permissions import Permissions, after_upload, gained_read_bits
from aeorsync.device.folder.model.remote import PendingChanges, RemoteState, RemoteStates
from aeorsync.device.folder.model.waits import subtree_test
from aeorsync.device.folder.observe.unseen import VersionStatus
from aeorsync.device.folder.upload.rejections import is_definite_rejection
from aeorsync.errors import AeorError, PreconditionError
from aeorsync.runtime import blocking
from aeorsync.system import files
from aeorsync.wire.blobs import CommitRequest

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer


async def apply_crossed_modes(
    context: PassContext, changes: LocalChanges, pending: PendingChanges, status: VersionStatus
) -> tuple[LocalChanges, PendingChanges]:
    """Apply the crossed modes, and return the local and remote changes that are left to plan."""
    unreliable = status.current | status.never_seen | status.hidden
    is_waiting = subtree_test(status.waits)
    updated: dict[str, LocalChange | None] = {}
    for path, row in pending:
        change = changes.get(path)
        if change is None or path in unreliable or is_waiting(path):
            continue
        synced, now, reported = change.synced, change.fingerprint, remote.decode(row)
        if synced is None or now is None or reported is None or reported.losers:
            continue
        if not (synced.is_file and now.is_file and reported.is_file) or now.is_online:
            continue
        if reported.content == synced.content:
            if new := await blocking.run(_set_local_mode, context, change, reported):
                updated[path] = new
        elif await _set_remote_mode(context, path, now, synced, reported):
            updated[path] = None
            context.retry_later(path)
            context.remaining.has_remote_changes = True
    if not updated:
        return changes, pending
    remaining = without_none({**changes, **updated})
    return remaining, [row for row in pending if row[0] in remaining or row[0] not in updated]


async def resolve_private_conflicts(
    context: PassContext, private: PrivateServer, states: RemoteStates
) -> RemoteStates:
    """Resolve the conflicts with a chmod, which nodes cannot see. Return the other states."""
    resolved = set()
    for path, state in states.items():
        if state is None or not state.losers:
            continue
        with suppress(AeorError):  # without the history, both versions are kept
            if await private.apply_crossed_mode(context.scope.absolute(path)):
                resolved.add(path)
                context.remaining.has_remote_changes = True
    return without_keys(states, resolved)


def _is_same_write(before: Fingerprint, now: Fingerprint) -> bool:
    return (before.inode, before.size, before.mtime_ns) == (now.inode, now.size, now.mtime_ns)


async def _set_remote_mode(
    context: PassContext, path: str, now: Fingerprint, synced: SyncedState, reported: RemoteState
) -> bool:
    """Apply a local chmod to the server's version. Return whether there is a newer one now."""
    if not _is_same_write(synced.fingerprint, now):
        return False
    mode = await blocking.run(_read_mode, context, path)
    if mode is None:  # the disk has no modes
        return False
    wanted = reported
    if now.executable != synced.fingerprint.executable:
        wanted = replace(wanted, executable=now.executable)
    if synced.permissions and synced.permissions.local is not None:
        changed = after_upload(synced.permissions, mode)
        closed = merge_restrictions(synced.permissions.shared, changed.shared, reported.closed)
        wanted = replace(wanted, closed=closed)
    if wanted == reported:
        return False
    from aeorsync.device.folder.upload.batch import resubmit_file  # noqa: PLC0415  # slow to load

    file = resubmit_file(context.scope.absolute(path), wanted, reported, reported.base)
    try:
        reply = await context.server.commit(CommitRequest(files=[file], on_conflict="refuse"))
    except PreconditionError:  # there is a still newer version
        return True
    except AeorError as error:
        if not is_definite_rejection(error):
            raise
        return False  # the download must not wait for a permission to write
    return reply.files[0].version != reported.version


def _read_mode(context: PassContext, path: str) -> int | None:
    return (read_modes(context.root, [path]) or {}).get(path)


def _set_local_mode(
    context: PassContext, change: LocalChange, reported: RemoteState
) -> LocalChange | None:
    """Apply a remote chmod to a changed local file, and return its change after that. Blocking."""
    path, synced, now = change.path, change.synced, change.fingerprint
    if synced is None or now is None or not context.root.has_modes:
        return None
    before = after = synced.permissions
    # If both sides have changed the read permissions, `plan.mode_changes` decides.
    if before is not None and not change.has_new_mode:
        after = reported.synced_permissions(synced)
    has_new_execute_bit = reported.executable != synced.fingerprint.executable
    if before == after and not has_new_execute_bit:
        return None
    try:
        with context.root.open_parent(path) as (folder, name):
            now = folder.set_times_and_mode(
                name,
                now,
                now.mtime_ns,
                executable=reported.executable if has_new_execute_bit else now.executable,
                closed=0 if after is None or after == before else after.shared,
                opened=gained_read_bits(before, after),
                sync=files.sync_file_and_metadata,
            )
    except AeorError:  # the upload finds what is wrong with the file
        return None
    if after is not None and after != before and (mode := _read_mode(context, path)):
        after = Permissions(after.shared, missing_read_bits(mode))
    fingerprint = synced.fingerprint._replace(executable=reported.executable)
    synced = replace(synced, fingerprint=fingerprint, permissions=after, is_racy=True)
    context.ledger.record_synced([(path, synced)])
    # Setting the time hides a write just before it, so a later scan reads the file again.
    return replace(change, fingerprint=now, synced=synced, is_racy=True)
