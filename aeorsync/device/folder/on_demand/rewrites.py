"""Renames online-only files, or changes their times and modes, without downloading them.

The commit names the chunks that the server already has. It is logged and recorded like the commits
of a pass, so the next pass recovers a lost response (`observe.interrupted`). The caller holds
`MountBridge.pass_lock`.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec

from aeorsync.core.batches import batched
from aeorsync.device.folder.chunks import fetch_chunks, split_chunk_ids
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.permissions import Permissions
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.device.folder.model.steps import SentChange
from aeorsync.device.folder.observe import interrupted
from aeorsync.device.folder.on_demand.chunk_ids import look_up_paths
from aeorsync.device.folder.on_demand.state import MountBridge, to_online_state
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.upload.batch import resubmit_file
from aeorsync.errors import AeorError, BadRequestError, StaleError, UnavailableError
from aeorsync.runtime import blocking
from aeorsync.wire.blobs import (
    CommitDelete,
    CommitFolder,
    CommitOrigin,
    CommitReply,
    CommitRequest,
)
from aeorsync.wire.headers import format_mode

_LOOKUP_TIMEOUT_S: Final = 8.0
_COMMIT_TIMEOUT_S: Final = 60.0
_FILES_PER_COMMIT: Final = 1000
_MAX_SUPPLIED_BYTES: Final = 16 << 20
"""All other changes in the mount wait while this much is downloaded and uploaded."""


class Rewrite(msgspec.Struct, frozen=True):
    """An online-only file, its new path, and its synced version with the new times and mode."""

    source: str
    target: str
    state: RemoteState


class NewDirectory(msgspec.Struct, frozen=True):
    """A directory that the server lacks: its current local path, and its restricted mode bits."""

    source: str
    closed: int


def would_be_ignored(context: PassContext, files: Iterable[str]) -> bool:
    """Whether the ignore rules keep any of some files off the server. Blocking."""
    selection = PathFilter(context.root, Ignore.parse())
    return not all(selection.includes(path, is_folder=False) for path in files)


async def require_server(on_demand: MountBridge) -> None:
    """Raise `AeorError` or `TimeoutError` unless the server responds."""
    async with asyncio.timeout(_LOOKUP_TIMEOUT_S):
        await (await on_demand.new_context()).server.blob_config()


async def commit_rewrites(
    on_demand: MountBridge,
    rewrites: Sequence[Rewrite],
    directories: Mapping[str, NewDirectory],
) -> None:
    """Commit and record rewrites. ``directories`` are their new parents, by new path.

    Raises:
        StaleError: The server has another version of a file.
        TimeoutError: The server did not respond.
    """
    context, remaining = await on_demand.new_context(), dict(directories)
    for some in batched(rewrites, _FILES_PER_COMMIT):
        sources = [one.source for one in some]
        current = await look_up_paths(context, on_demand, sources, _LOOKUP_TIMEOUT_S)
        for one in some:
            if one.source not in current or current[one.source].version != one.state.version:
                raise StaleError(f"{one.source} has just changed on the server")
        parents = sorted(local.ancestor_folders(one.target for one in some) & remaining.keys())
        await _commit(context, some, current, {path: remaining.pop(path) for path in parents})


async def _commit(
    context: PassContext,
    rewrites: Sequence[Rewrite],
    current: Mapping[str, RemoteState],
    directories: Mapping[str, NewDirectory],
) -> None:
    absolute, ledger = context.scope.absolute, context.ledger
    moves = [one for one in rewrites if one.source != one.target]

    def log() -> tuple[str, list[SentChange], dict[str, str]]:
        states = ((one.target, ledger.synced_state(one.target)) for one in rewrites)
        bases = {path: synced.base for path, synced in states if synced is not None}
        rows = [SentChange(one.source, None) for one in moves]
        rows += [_sent_change(one, is_new=one.target not in bases) for one in rewrites]
        # Without a synced state, a directory that is removed before the next pass would return.
        rows += [
            SentChange(
                path,
                local.FOLDER_FINGERPRINT,
                is_new=True,
                permissions=Permissions(one.closed, one.closed),
            )
            for path, one in directories.items()
            if ledger.synced_state(path) is None and ledger.pending_at(path) is None
        ]
        with ledger.transaction():
            # Otherwise a pass would delete the file that is about to get this name.
            ledger.online.remove_unlinked(one.target for one in moves)
            return interrupted.log_commit(context, rows), rows, bases

    def record(reply: CommitReply) -> None:
        context.record_commit(op, rows, reply, is_racy=False)
        new = {row.path: directories[row.path].source for row in rows if row.path in directories}
        ids = directory_ids.read_ids(context.root, new.values())
        directory_ids.store_ids(ledger, {at: ids[was] for at, was in new.items() if was in ids})

    op, rows, bases = await blocking.run(log)
    origins: list[tuple[str, str, str | None]] = [
        (path, one.source, None) for path, one in directories.items() if path != one.source
    ]
    origins += [(one.target, one.source, one.state.base) for one in moves]
    request = CommitRequest(
        deletes=[CommitDelete(path=absolute(one.source), base=one.state.base) for one in moves],
        folders=[
            CommitFolder(
                path=absolute(path), mode=format_mode(is_executable=True, closed=x.closed)
            )
            for path, x in directories.items()
        ],
        files=[
            resubmit_file(
                absolute(one.target), one.state, current[one.source], bases.get(one.target, "")
            )
            for one in rewrites
        ],
        origins=[
            CommitOrigin(path=absolute(path), source=absolute(source), base=base)
            for path, source, base in origins
        ],
        on_conflict="keep",
        op=op,
    )
    async with asyncio.timeout(_COMMIT_TIMEOUT_S):
        try:
            reply = await context.server.commit(request)
        except AeorError as error:
            states = [current[one.source] for one in rewrites]
            if not (lacks_chunks(error) and await _supply_chunks(context, states)):
                raise
            reply = await context.server.commit(request)
    await blocking.run(record, reply)


def lacks_chunks(error: Exception) -> bool:
    """Whether a node has rejected a commit because it does not store some of the content."""
    return isinstance(error, BadRequestError) and "missing" in error.details


async def _supply_chunks(context: PassContext, states: Sequence[RemoteState]) -> bool:
    """Upload the chunks that only other nodes store. Return False if they are too large.

    Raises:
        UnavailableError: Those nodes cannot be reached.
    """
    ids = [split_chunk_ids(state.chunks) for state in states]
    missing = await context.server.check(sorted({name for some in ids for name in some}))
    sizes = (it.size for it, some in zip(states, ids, strict=True) if not missing.isdisjoint(some))
    if sum(sizes) > _MAX_SUPPLIED_BYTES:
        return False
    chunks = await fetch_chunks(context, missing)
    if len(chunks) < len(missing):
        raise UnavailableError("no reachable node has the content; nothing was changed")
    await context.server.send_chunks(chunks, volatile=True)
    return True


def _sent_change(rewrite: Rewrite, *, is_new: bool) -> SentChange:
    synced = to_online_state(rewrite.state)
    return SentChange(
        rewrite.target,
        synced.fingerprint,
        synced.mtime_ns,
        synced.content,
        is_new=is_new,
        permissions=synced.permissions,
    )
