"""Sends small files *inline*, inside a page of changes, and stores received inline files.

Inlining saves a round trip. Only files that were written on the sending node are inlined. A file
that came from another peer may reach the receiver from that peer too, and should be transferred
only once. A pulling node requests inline files only if it has a cursor and the peer connection
uses zstd compression.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import msgspec

from aeorsync.core.versions import HASH_SIZE, Content
from aeorsync.errors import CorruptError, DiskFullError
from aeorsync.node.storage.content.files import matches_content
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.wire import framing
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import KIB

INLINE_FILE_LIMIT: Final = 16
"""Approximate number of inline files per page; beyond that, an extra request costs little."""
_MAX_LOOKUPS: Final = 4 * INLINE_FILE_LIMIT
"""Maximum number of small files per page to look up in the store, unless all were inline."""
MAX_INLINE_BYTES: Final = 4 * KIB
"""Maximum size of an inline file in bytes, of the same order of magnitude as its entry."""


class InlineFiles(msgspec.Struct, frozen=True):
    """The inline files of one page that were stored."""

    chunks: int = 0
    bytes: int = 0  # size as transferred
    has_all_files: bool = False  # whether all files of the page are now stored and verified


NO_INLINE: Final = InlineFiles()


def inline_frames(repository: Repository, contents: Iterable[Content]) -> list[bytes]:
    """Return the CHUNK frames of the files that are small enough. Blocking."""
    names = [
        content.refs[:HASH_SIZE] for content in contents if is_small_enough_to_inline(content)
    ]
    return [
        framing.encode_chunk(chunk.id, framing.Codec(chunk.codec), chunk.size, chunk.data)
        for chunk in (repository.stored_chunks(list(dict.fromkeys(names))) if names else ())
    ]


def store_inline(
    repository: Repository,
    contents: Collection[Content],
    chunks: Sequence[Chunk],
    held: Collection[Content] = (),
) -> InlineFiles:
    """Store the inline chunks that are missing locally. Blocking; readable on return.

    On any error the result is `NO_INLINE`, and the chunks are requested in the usual way. If a
    page needs only a few small files, those that are already stored are read and verified
    immediately, so that no further request or lookup is needed. The files in ``held`` are in this
    node's tree and therefore already verified.
    """
    names = {chunk.id for chunk in chunks}
    inline = [content for content in contents if content.refs[:HASH_SIZE] in names]
    are_small = all(map(is_small_enough_to_inline, contents))
    may_be_all = are_small and (len(contents) <= _MAX_LOOKUPS or len(inline) == len(contents))
    if not may_be_all:
        contents = inline  # the others are looked up before they are requested
    if not contents:
        return NO_INLINE
    try:
        lacking, are_pieces = repository.touch_file_chunks(list(contents))
        received = (
            {} if are_pieces else {chunk.id: chunk for chunk in chunks if chunk.id in lacking}
        )
        stored = [StoredChunk(*chunk) for chunk in received.values()]
        plain = dict(zip(received, repository.receive_chunks(stored), strict=True))
    except CorruptError, DiskFullError:
        return NO_INLINE
    is_all = (
        may_be_all
        and plain.keys() >= lacking.keys()
        and all(
            content in held or _is_verified(repository, content, plain) for content in contents
        )
    )
    return InlineFiles(
        len(received), sum(len(chunk.stored) for chunk in received.values()), is_all
    )


def _is_verified(
    repository: Repository, content: Content, received: Mapping[bytes, bytes | memoryview]
) -> bool:
    """Return whether a small file's chunk, received or stored, matches its content hash."""
    plain = received.get(content.refs[:HASH_SIZE])
    if plain is not None:
        return matches_content(content, plain)
    try:
        repository.check_content(content)
    except CorruptError:
        return False
    return True


def is_small_enough_to_inline(content: Content) -> bool:
    """Return whether a file consists of one small chunk."""
    return content.only_chunk is not None and content.size <= MAX_INLINE_BYTES
