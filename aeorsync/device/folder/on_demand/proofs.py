"""Has the server prove, by reading, that it can replace the local files of a mount."""

from collections.abc import Mapping

from aeorsync.device.folder.chunks import split_chunk_ids
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.on_demand.chunk_ids import look_up_paths
from aeorsync.device.folder.on_demand.state import MountBridge


async def find_proven(on_demand: MountBridge, files: Mapping[str, SyncedState]) -> set[bytes]:
    """Return the content hashes of those files that the server has just read intact.

    Raises:
        AeorError: The server cannot be asked.
        TimeoutError: The folder is closed.
    """
    context = await on_demand.new_context()
    ids = {one.content: local.chunk_ids(one.chunks) for one in files.values() if one.chunks}
    if unlisted := [path for path, one in files.items() if one.content not in ids]:
        states = await look_up_paths(context, on_demand, unlisted)
        ids |= {state.content: split_chunk_ids(state.chunks) for state in states.values()}
    unreadable = await context.server.find_unreadable([x for some in ids.values() for x in some])
    return {content for content, some in ids.items() if unreadable.isdisjoint(some)}
