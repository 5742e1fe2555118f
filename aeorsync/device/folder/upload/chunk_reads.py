"""Reads the chunks that an upload sends, and compresses them, or lends them instead."""

from collections.abc import Iterable

from aeorsync.client.calls.uploads import compress_chunk
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import ParentDirectoryCache, ReadResults, read_range
from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import ChunkRange
from aeorsync.device.folder.model.steps import Upload
from aeorsync.errors import AeorError
from aeorsync.wire.framing import Chunk


async def lend_wanted_chunks(
    context: PassContext, sources: Iterable[Upload], wanted: set[bytes]
) -> dict[str, AeorError]:
    """Remove the chunks that could be lent from ``wanted``. Return the errors by path."""
    if context.lender is None:
        return {}
    began = context.request_sizer.start_time()
    lent = await context.lender.lend_uploads(
        (
            one.path,
            (chunk for chunk in local.chunk_ranges(one.content.chunks) if chunk.id in wanted),
        )
        for one in sources
        if one.content is not None
    )
    context.request_sizer.record_request(lent.size, began)
    wanted.difference_update(lent.ids)
    return lent.failed


def read_wanted_chunks(
    root: SafeRoot, sources: Iterable[Upload], wanted: Iterable[bytes], in_memory: ReadResults
) -> tuple[list[Chunk], dict[str, AeorError]]:
    """Read the wanted chunks of some files, each chunk once. Blocking.

    The chunks of the ``in_memory`` files are removed from there, so that they are not held both
    plain and compressed. Also returns the errors by path.
    """
    chunks, failed, left = list[Chunk](), dict[str, AeorError](), set(wanted)
    with ParentDirectoryCache(root) as parents:
        for source in sources:
            packed = source.content.chunks if source.content else b""
            if in_memory.data.pop(source.path, None) is not None:
                for name in local.chunk_ids(packed):
                    if name in left:
                        left.remove(name)
                        chunks.append(compress_chunk(name, in_memory.chunks.pop(name)))
            elif ranges := [
                chunk_range for chunk_range in local.chunk_ranges(packed) if chunk_range.id in left
            ]:
                try:
                    chunks += _read_ranges(parents, source, ranges)
                except AeorError as error:
                    failed[source.path] = error
                else:
                    left.difference_update(chunk_range.id for chunk_range in ranges)
    return chunks, failed


def read_chunks(root: SafeRoot, source: Upload, ranges: list[ChunkRange]) -> list[Chunk]:
    """Read some chunks of one file; raise if it has changed or cannot be read. Blocking."""
    with ParentDirectoryCache(root) as parents:
        return _read_ranges(parents, source, ranges)


def _read_ranges(
    parents: ParentDirectoryCache, source: Upload, ranges: list[ChunkRange]
) -> list[Chunk]:
    # `read_range` checks each chunk's hash, so it does not matter what else has changed.
    folder = parents.open_parent(source.path)
    with translate_disk_errors(source.path), folder.open(local.name(source.path)) as handle:
        return [
            compress_chunk(one.id, read_range(handle, one, folder.settings.chunking)[1])
            for one in ranges
        ]
