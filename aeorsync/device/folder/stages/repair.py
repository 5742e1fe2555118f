"""Sends the content that the server has lost, from the files of a synced folder.

    the server lacks                  the client
    ----------------                  ----------
    chunks of a file                  sends them
    a part of a file's chunk list     builds and sends it
    anything else, such as the        commits the same content as a new version
    header of a private file

Only synced content leaves the computer: each chunk is checked against the ledger before it is
sent. A mount first turns a fully cached file into a local one. A file that this folder should be
able to supply, but cannot, is a problem, so the folder is not in sync.
"""

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Noted, ProblemReason
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.on_demand.state import is_online
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.resend import (
    REPAIRED_MESSAGE,
    explain_failure,
    is_local_file,
    read_chunk_list,
    send_lost_chunks,
)
from aeorsync.errors import AeorError, StaleError
from aeorsync.runtime import blocking
from aeorsync.wire.blobs import CommitFile, CommitFileWithSizes, CommitRequest


async def repair_server(pair: SyncPair, context: PassContext) -> bool:
    """Send what this folder has of the server's damaged files. Return whether any was repaired."""
    supplied: dict[str, bytes] = {}  # the chunk list of each file whose chunks the server has now
    damaged = await _list_damaged(pair)
    chosen = await blocking.run(_filter_chosen_copies, pair, damaged)
    for path in sorted({*await _filter_current(pair, damaged), *chosen}):
        try:
            if pair.mount is not None:
                await blocking.run(pair.mount.make_local_if_cached, context, path)
            if chunks := await _send_versions(pair, context, path):
                supplied[path] = chunks
        except AeorError as error:
            _report_failure(context, path, error)
    left = supplied.keys() & await _list_damaged(pair) if supplied else set()
    for path in await _filter_current(pair, sorted(left)):
        try:
            if await _commit_again(pair, path, supplied[path]):
                left.remove(path)
                context.stats.problems.pop(path, None)  # it may have passed for a forgery
                context.report(Noted(path, REPAIRED_MESSAGE))
        except AeorError as error:
            _report_failure(context, path, error)
    return len(left) < len(supplied)


async def _list_damaged(pair: SyncPair) -> list[str]:
    scope = pair.scope
    listed = await pair.server.damaged_paths("/" if scope.is_home else scope.absolute(""))
    return [path for path in map(scope.relative, listed) if path]


async def _filter_current(pair: SyncPair, paths: list[str]) -> list[str]:
    """Return the paths whose synced version the server still has. An older one may be purged."""
    versions = await blocking.run(holds.synced_versions, pair.ledger, pair.scope, paths)
    current = set((await pair.server.version_status(versions)).stands) if versions else set()
    return [path for path in paths if pair.scope.absolute(path) in current]


def _filter_chosen_copies(pair: SyncPair, paths: list[str]) -> list[str]:
    """Return the deleted files whose pending download has the content of a conflict copy."""
    ledger = pair.ledger
    return [
        path
        for path in paths
        if (copies := ledger.copies_of(path))
        and ledger.synced_state(path) is None
        and (pending := ledger.pending_state(path)) is not None
        and any(copy.content == pending.content for copy in copies.values())
    ]


def _report_failure(context: PassContext, path: str, error: AeorError) -> None:
    """Report why a file could not be sent. An error that may pass ends the pass instead."""
    reason = explain_failure(error)
    text = f"the server has lost a part of it. Keep this copy, which could not be sent: {reason}"
    differs = isinstance(error, StaleError)  # for example because of disk damage
    context.report_problem(path, ProblemReason.REFUSED, text, is_symptom=differs)


async def _send_versions(pair: SyncPair, context: PassContext, path: str) -> bytes:
    """Send the lost chunks of a file and its conflict copies. Return the file's chunk list."""
    for copy_path, copy in (await blocking.run(pair.ledger.copies_of, path)).items():
        chunks = await blocking.run(read_chunk_list, pair.root, copy_path, copy.content)
        await send_lost_chunks(context, copy_path, chunks)
    chunks = await blocking.run(_find_synced_chunks, pair, path)
    await send_lost_chunks(context, path, chunks)
    return chunks


def _find_synced_chunks(pair: SyncPair, path: str) -> bytes:
    """Return the chunk list of a local file; empty if this disk lacks its content. Blocking."""
    root, ledger = pair.root, pair.ledger
    synced = ledger.synced_state(path)
    if synced is None or not synced.is_file or is_online(synced) or not is_local_file(root, path):
        return b""
    return synced.chunks or read_chunk_list(root, path, synced.content)


async def _commit_again(pair: SyncPair, path: str, chunks: bytes) -> bool:
    """Write the synced version again, unless it is in conflict. Return whether it was written."""
    synced = await blocking.run(_find_undisputed_state, pair, path)
    if synced is None or not pair.may_upload:
        return False
    sizes = [one.size for one in local.chunk_ranges(chunks)]
    file = CommitFile(
        path=pair.scope.absolute(path),
        chunk_ids=local.joined_chunk_ids(chunks),
        content_hash=synced.content.hex(),
        size=sum(sizes),
        base=synced.base,
        mtime_ns=synced.mtime_ns,
    )
    await pair.server.commit(CommitRequest(files=[CommitFileWithSizes.of(file, sizes)]))
    return True


def _find_undisputed_state(pair: SyncPair, path: str) -> SyncedState | None:
    return None if path in pair.ledger.journal.conflicts else pair.ledger.synced_state(path)
