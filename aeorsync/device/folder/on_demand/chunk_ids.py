"""Looks up chunk ids by path. A mount reads the remote changes without them, as they are large."""

import asyncio
from collections.abc import Container, Sequence
from typing import Final

from aeorsync.client.calls.changes import diff_pages
from aeorsync.client.private.server import MAX_LOOKUP_PATHS
from aeorsync.core.batches import batched
from aeorsync.core.globs import MAX_GLOBS, exact_path_globs
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import remote
from aeorsync.device.folder.model.remote import LosingVersion, PendingChanges, RemoteState
from aeorsync.device.folder.on_demand.state import LocalRules, MountBridge
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import task_group
from aeorsync.wire.sync import FolderAdded

_CONCURRENT_LOOKUPS: Final = 8


def lacks_chunk_ids(state: RemoteState | None) -> bool:
    """Whether a version of a path has content, but no chunk ids."""
    if state is None:
        return False
    versions: list[RemoteState | LosingVersion] = [state]
    versions += [loser for loser in state.losers if not loser.deleted]
    return any(one.kind == Kind.FILE and one.size and not one.chunks for one in versions)


async def add_chunk_ids(
    context: PassContext,
    on_demand: MountBridge,
    pending: PendingChanges,
    changed: Container[str],
) -> PendingChanges:
    """Return the pending changes, with chunk ids wherever the pass may download.

    ``changed`` are the paths with local changes. A path that no longer exists on the server is
    left out, since its deletion will be reported.
    """

    def select() -> list[str]:
        rules = LocalRules(context.ledger)
        return [
            path
            for path, row in pending
            if lacks_chunk_ids(remote.decode(row))
            and (path in changed or rules.must_be_local(path) or context.root.exists(path))
        ]

    wanted = await blocking.run(select) if pending else []
    if not wanted:
        return pending
    found = await look_up_paths(context, on_demand, wanted)
    rows = {path: remote.encode(state) for path, state in found.items()}
    await blocking.run(context.ledger.add_pending, rows)
    gone = set(wanted) - rows.keys()
    context.remaining.has_remote_changes |= bool(gone)
    return [(path, rows.get(path, row)) for path, row in pending if path not in gone]


async def look_up_paths(
    context: PassContext,
    on_demand: MountBridge,
    paths: Sequence[str],
    timeout_s: float | None = None,
) -> dict[str, RemoteState]:
    """Return the current state of those paths that exist. The timeout applies to each request."""
    found: dict[str, RemoteState] = {}
    step = MAX_GLOBS if on_demand.private is None else MAX_LOOKUP_PATHS
    batches = batched(paths, step)

    async def work() -> None:
        for batch in batches:
            async with asyncio.timeout(timeout_s):
                found.update(await _look_up(context, on_demand, batch))

    await task_group(*(work() for _ in range(_CONCURRENT_LOOKUPS)))
    return found


async def _look_up(
    context: PassContext, on_demand: MountBridge, paths: Sequence[str]
) -> dict[str, RemoteState]:
    wanted = {context.scope.absolute(path): path for path in paths}
    if on_demand.private is not None:
        entries = await on_demand.private.look_up(wanted)
        return {
            wanted[path]: remote.entry_to_state(entry)
            for path, entry in entries.items()
            if not isinstance(entry, FolderAdded)
        }
    states: dict[str, RemoteState | None] = {}
    for globs in exact_path_globs(wanted):
        async for page in diff_pages(context.server.diff, None, globs):
            states |= remote.read_page(page, context.scope)
    return {path: state for path in paths if (state := states.get(path)) is not None}
