"""Tells an edit from damage that the disk has done to blocks that a file shares with the node.

A write gives a file new blocks, so it cannot change the node's copy. If both have changed in the
same way, the disk did it. Uploading that would replace the good version on all devices.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.root import DiskError
from aeorsync.device.folder.lending.lender import Lender
from aeorsync.device.folder.lending.pieces import split_into_pieces, split_into_requests
from aeorsync.device.folder.model.local import ChunkRange, chunk_ranges
from aeorsync.device.folder.model.steps import Upload
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking, machine
from aeorsync.wire.clones import PieceState

_DAMAGED_MESSAGE: Final = (
    "the disk has damaged this file, so it was not uploaded. Check the disk, and replace the file "
    "with `aeorsync get PATH --force`. To keep an edit of it, first copy it to another name"
)
_UNCHECKED_MESSAGE: Final = (
    "the server cannot check whether this change is an edit or disk damage, so it was not "
    "uploaded yet. If that lasts, run `aeorsync remove` and `aeorsync add` for the folder"
)


async def find_damaged(
    context: PassContext, lender: Lender, uploads: Iterable[Upload]
) -> dict[str, AeorError]:
    """Return an error for each file that has known damage, or that cannot be checked."""
    # Each file is split on its own, because a clone of a damaged file has the same damage.
    suspects = (
        piece._replace(is_suspect=True)
        for upload in uploads
        for piece in split_into_pieces(
            [(upload.path, _list_replaced_chunks(context, upload))], min_bytes=1
        )
    )
    requests = split_into_requests(suspects)
    damaged: dict[str, AeorError] = {}
    while pieces := await blocking.run(next, requests, None):
        reply = await lender.send(pieces, dry_run=True)
        if reply is None:
            if await _may_share_blocks(context):
                damaged |= {piece.path: DiskError(_UNCHECKED_MESSAGE) for piece in pieces}
            continue
        for piece, result in zip(pieces, reply.pieces, strict=True):
            if result.state is PieceState.DAMAGED:
                damaged[piece.path] = DiskError(_DAMAGED_MESSAGE)
    return damaged


async def _may_share_blocks(context: PassContext) -> bool:
    """Whether the node is still on this machine, on a disk that can share blocks."""
    config = await context.server.blob_config()
    return config.clones and machine.is_this_machine(config.machine)


def _list_replaced_chunks(context: PassContext, upload: Upload) -> Iterator[ChunkRange]:
    """Yield the synced chunks in whose place the file now has other bytes. Blocking."""
    synced = context.deletion_order.former_states.get(upload.path, upload.synced)
    content = upload.content
    if synced is None or content is None or content.hash == synced.content:
        return
    current = chunk_ranges(content.chunks)
    now = next(current, None)
    for before in chunk_ranges(synced.chunks):
        if before.start + before.size > content.size:
            return
        while now is not None and now.start < before.start:
            now = next(current, None)
        if now != before:
            yield before
