"""Uploads the saves of files that keep their old paths on this disk while they are in use.

Only a plain edit of the server's version is sent. Everything else, and whatever fails here, is
left to the plan that follows the rename. The file's record stays at the old path, with the version
at the new one.
"""

from contextlib import suppress
from typing import Final

from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import read_files, read_modes
from aeorsync.device.folder.local_checks.exclusions import exclude_key_files
from aeorsync.device.folder.model.events import Uploaded
from aeorsync.device.folder.model.local import LocalChange, SyncedState
from aeorsync.device.folder.model.steps import Upload
from aeorsync.device.folder.upload.batch import CommitBatch, make_commit_file, sent_changes
from aeorsync.device.folder.upload.large_files import upload_missing_chunks
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.wire.blobs import CommitRequest
from aeorsync.wire.limits import KIB

_MAX_KEY_FILE_SIZE: Final = 32 * KIB
"""A larger file is not checked for whether it contains a key."""


async def send_save(context: PassContext, change: LocalChange, target: str) -> None:
    """Upload a changed file to its path on the server, if that is safe."""
    with suppress(AeorError):
        upload = await blocking.run(_read_edit, context, change, target)
        if upload is not None and await _has_moved_to(context, change.path, target):
            await _commit(context, upload, target)


def _read_edit(context: PassContext, change: LocalChange, target: str) -> Upload | None:
    """Return the upload of a file that was edited from the content that the server has."""
    ledger = context.ledger
    fingerprint = change.fingerprint
    on_server = ledger.pending_state(target)
    if on_server is None or change.synced is None or fingerprint is None:
        return None
    if fingerprint.kind is not Kind.FILE or change.path in ledger.journal.open_versions:
        return None
    if on_server.losers or on_server.content != change.synced.content:
        return None
    may_be_key = fingerprint.size <= _MAX_KEY_FILE_SIZE
    read = read_files(context.root, {change.path: fingerprint}, keep_data=may_be_key)
    if read.failed:
        return None
    excluded = exclude_key_files(ledger, read.data)
    if excluded:
        return None
    content = read.contents[change.path]
    return Upload(change.path, fingerprint, content, "", on_server.base, change.synced)


async def _has_moved_to(context: PassContext, path: str, target: str) -> bool:
    """Whether the server confirms that this folder's item at a path is now at ``target``."""
    absolute = context.scope.absolute
    known = await blocking.run(context.ledger.items.at, [path])
    created = known[path].created
    if created is None:
        return False
    locations = await context.server.locate({absolute(path): created})
    return any(location.path == absolute(target) for location in locations.values())


async def _commit(context: PassContext, upload: Upload, target: str) -> None:
    """Commit an upload at ``target``, and record the new version at the file's old path."""
    modes = await blocking.run(read_modes, context.root, [upload.path])
    mode = (modes or {}).get(upload.path)
    upload = upload.with_mode(mode, is_replaced=True)
    await upload_missing_chunks(context, upload)
    file = make_commit_file(context.scope.absolute(target), upload, mode)
    reply = await context.server.commit(CommitRequest(files=[file], on_conflict="refuse"))
    batch = CommitBatch(uploads=[upload])
    for sent, stored in zip(sent_changes(batch), reply.files, strict=False):
        if synced := sent.to_synced_state(stored.etag or "", stored.version):
            await blocking.run(_record, context, upload.path, synced)
    context.remaining.has_remote_changes = True
    context.stats.uploaded += 1
    context.report(Uploaded(target, upload.fingerprint.size, is_new=False))


def _record(context: PassContext, path: str, synced: SyncedState) -> None:
    with context.recording():
        context.ledger.record_synced([(path, synced)])
