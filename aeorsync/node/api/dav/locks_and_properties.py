"""Updates the locks and dead properties of paths that a request deletes, moves or copies.

Work on more than a few records queues for one of the caller's walk slots.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial

from aeorsync.core.paths import TreePath
from aeorsync.node.api.dav.dead_properties import DeadProperties, PropertyRecord
from aeorsync.node.api.dav.locks import Locks
from aeorsync.node.api.state.caller_limits import MIN_INLINE_ROWS
from aeorsync.node.api.web.endpoint import Call
from aeorsync.runtime.blocking import run


async def remove_locks_and_properties(call: Call, path: TreePath) -> None:
    """Remove the locks and properties of an entry that was deleted or moved away."""
    await run(lambda: Locks(call.node, call.caller).remove_inside(path))
    await _remove_unused_properties(call, await run(DeadProperties, call.node, call.caller), path)


@asynccontextmanager
async def move_properties_with_commit(
    call: Call, path: TreePath, to: TreePath
) -> AsyncIterator[None]:
    """Move properties along with the move that the block commits, and end the locks."""
    dead = await run(DeadProperties, call.node, call.caller)
    await _remove_unused_properties(call, dead, to)
    try:
        with call.node.limits.dav_properties.reserve_destination(to):
            records = dead.records_under(path)
            await _process_property_records(
                call, records, partial(dead.prepare_move, path=path, to=to)
            )
            yield
            await _process_property_records(
                call, records, partial(dead.finish_move, path=path, to=to)
            )
        await remove_locks_and_properties(call, path)
    finally:
        await _remove_unused_properties(call, dead, to)


async def copy_dead_properties(call: Call, path: TreePath, to: TreePath) -> None:
    """Give a copy that was just committed the properties of its original."""
    dead = await run(DeadProperties, call.node, call.caller)
    await _remove_unused_properties(call, dead, to)
    records = dead.records_under(path)
    if records and not dead.fits_quota(sum(one.cost + len(to) for one in records)):
        await call.node.limits.walks.run_continuation(dead.reclaim_quota, call.memory.owner)
    await _process_property_records(call, records, partial(dead.copy, path=path, to=to))


async def _remove_unused_properties(call: Call, dead: DeadProperties, path: TreePath) -> None:
    await _process_property_records(call, dead.records_under(path), dead.remove_unused)


async def _process_property_records(
    call: Call, records: Sequence[PropertyRecord], work: Callable[[Sequence[PropertyRecord]], None]
) -> None:
    if len(records) > MIN_INLINE_ROWS:
        await call.node.limits.walks.run_continuation(partial(work, records), call.memory.owner)
    elif records:
        await run(work, records)
