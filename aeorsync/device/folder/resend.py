"""Sends single chunks of a local file again, after the server has lost them."""

from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final

from aeorsync.client.calls.uploads import compress_chunk
from aeorsync.core.batches import split_into_batches
from aeorsync.core.chunks.chunking import PLAIN
from aeorsync.core.chunks.manifest import ReferenceListBuilder
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import file_content
from aeorsync.device.folder.disk.root import DiskError, SafeRoot, translate_disk_errors
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Noted
from aeorsync.device.folder.model.local import ChunkRange
from aeorsync.device.folder.model.remote import Server
from aeorsync.errors import AeorError, DeniedError, DiskFullError, StaleError
from aeorsync.runtime import blocking
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import MIB

REPAIRED_MESSAGE: Final = "the server had lost a part of it, which was uploaded again"
_BATCH_BYTES: Final = 4 * MIB
_DIFFERS_MESSAGE: Final = (
    "that part has changed here too. Check the file, and save it again or replace it"
)


def is_local_file(root: SafeRoot, path: str) -> bool:
    """Whether a path is a file whose content is on this disk. Blocking."""
    found = root.fingerprint(path)
    return found is not None and found.is_file and not root.is_cloud_placeholder(path)


def read_chunk_list(root: SafeRoot, path: str, content: bytes) -> bytes:
    """Return the packed chunk list of a file; empty unless it has this content hash. Blocking."""
    if not is_local_file(root, path):
        return b""
    with root.open_parent(path) as (folder, name):
        _, found = file_content.read_file(folder, name)
    return found.chunks if found.hash == content else b""


def explain_failure(error: AeorError) -> str:
    """Return why a file could not be sent. An error that may pass is raised instead."""
    if error.retry and not isinstance(error, DiskError | DiskFullError | StaleError):
        raise error
    return "this login may not upload it" if isinstance(error, DeniedError) else error.message


async def send_lost_chunks(context: PassContext, path: str, chunks: bytes) -> None:
    """Send the chunks of a file's packed list that the server lacks, and the list itself."""
    if not chunks:
        return
    server, root = context.server, context.root
    pieces = await blocking.run(_build_manifest, chunks) if root.chunking is PLAIN else {}
    lacking = await server.check([*local.chunk_ids(chunks), *pieces])
    if lacking_pieces := [compress_chunk(name, pieces[name]) for name in lacking & pieces.keys()]:
        await server.send_chunks(lacking_pieces)
    await send_from_file(server, root, path, chunks, lacking)
    if lacking:
        context.report(Noted(path, REPAIRED_MESSAGE))


def _build_manifest(chunks: bytes) -> dict[bytes, bytes]:
    """Return the pieces in which a node stores a long chunk list, by id."""
    pieces: dict[bytes, bytes] = {}
    builder = ReferenceListBuilder(pieces.__setitem__)
    for one in local.chunk_ranges(chunks):
        builder.add(one.id, one.size)
    builder.finish()
    return pieces


async def send_from_file(
    server: Server, root: SafeRoot, path: str, chunks: bytes, wanted: Collection[bytes]
) -> None:
    """Send some chunks of a file's packed list, as far as the file still has them.

    Raises:
        StaleError: The file has other bytes in place of some. The rest were sent.
    """
    ranges = {one.id: one for one in local.chunk_ranges(chunks) if one.id in wanted}
    sent = 0
    for batch in split_into_batches(((one, one.size) for one in ranges.values()), _BATCH_BYTES):
        intact = await blocking.run(_read_intact, root, path, batch)
        await server.send_chunks(intact)
        sent += len(intact)
    if sent < len(ranges):
        raise StaleError(_DIFFERS_MESSAGE)


def _read_intact(root: SafeRoot, path: str, ranges: Iterable[ChunkRange]) -> list[Chunk]:
    intact = []
    with (
        root.open_parent(path) as (folder, name),
        translate_disk_errors(path),
        folder.open(name) as handle,
    ):
        for one in ranges:
            with suppress(StaleError):
                _, data = file_content.read_range(handle, one, root.chunking)
                intact.append(compress_chunk(one.id, data))
    return intact
