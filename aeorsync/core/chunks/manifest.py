"""Stores long reference lists as chunks of their own.

A file's chunk list is kept inline while it has at most `MAX_INLINE_REFS` references. A longer list
is cut into *pieces*; each piece is stored like any chunk, and the entry keeps references to the
pieces. Repeated until the list is short, this gives a shallow tree (`Content.depth` levels):

    depth 0    refs -> data chunks
    depth 1    refs -> pieces -> data chunks
    depth 2    refs -> pieces -> pieces -> data chunks

A piece ends after a reference whose id ends in five zero bits, or at 128 references. The cut
depends on the ids from the previous cut on, so changing one chunk of a 1 GiB file changes one or
two pieces. The rule is part of the format.

A piece's bytes are its references, 40 bytes each, in file order.

Every list made here keeps these rules, and lists from peers are checked for them:

1. A piece has 1 to 128 references, and covers exactly the bytes its parent states.
2. No reference covers zero bytes.
3. From any data chunk on, N bytes lie in at most N / `MIN_AVERAGE_CHUNK` + `MAX_EXTRA_CHUNKS`
chunks. Our own chunks
   have 64 KiB or more, but for the last. Without this rule a few pieces that name each other over
   and over would make a file of billions of chunks.
"""

from collections.abc import Callable, Iterator

from aeorsync.core.hashing import chunk_id
from aeorsync.core.versions import HASH_SIZE, REF_SIZE, Content, pack_references, references
from aeorsync.errors import CorruptError

MAX_INLINE_REFS = 32
"""References an entry keeps inline before a manifest is made."""
MIN_AVERAGE_CHUNK = 1024
"""Minimum average number of file bytes that a data chunk covers."""
MAX_EXTRA_CHUNKS = 64
"""Number of data chunks that a file may have beyond the `MIN_AVERAGE_CHUNK` limit."""
_PIECE_MAX = 128
_CUT_MASK = 0x1F

type ReadChunk = Callable[[bytes], bytes]
"""Returns the plain bytes of a chunk by its id, and raises if the chunk is missing."""


class ReferenceListBuilder:
    """Builds the reference list of one file in bounded memory.

    A piece is passed to ``store`` once the list is certain to need it. A short list therefore
    stores nothing, and a long list holds one unfinished piece per level.
    """

    def __init__(self, store: Callable[[bytes, bytes], None]) -> None:
        """Make an empty list. ``store`` takes the id and the bytes of a finished piece."""
        self._store = store
        # The references of each level's unfinished piece. The top level is short and holds all of
        # its references.
        self._levels: list[list[tuple[bytes, int]]] = [[]]

    def add(self, chunk: bytes, size: int) -> None:
        """Append one reference to the file's data."""
        self._add(0, chunk, size)

    def finish(self) -> tuple[int, bytes]:
        """Return the depth and the inline references of the whole list."""
        depth = 0
        while depth + 1 < len(self._levels):  # closing a piece may add a level
            if self._levels[depth]:
                self._close_piece(depth)
            depth += 1
        return depth, pack_references(self._levels[depth])

    def _add(self, depth: int, chunk: bytes, size: int) -> None:
        level = self._levels[depth]
        level.append((chunk, size))
        if depth + 1 < len(self._levels):
            if len(level) == _PIECE_MAX or not chunk[-1] & _CUT_MASK:
                self._close_piece(depth)
        elif len(level) > MAX_INLINE_REFS:
            # The list no longer fits inline. Split it from the start and add a level above it.
            self._levels[depth:] = [], []
            for reference in level:
                self._add(depth, *reference)

    def _close_piece(self, depth: int) -> None:
        piece, self._levels[depth] = self._levels[depth], []
        body = pack_references(piece)
        name = chunk_id(body)
        self._store(name, body)
        self._add(depth + 1, name, sum(size for _, size in piece))


def data_references(
    content: Content, read: ReadChunk, start: int = 0, stop: int | None = None
) -> Iterator[tuple[int, bytes, int]]:
    """Find the data chunks that hold bytes ``start`` to ``stop`` of a file.

    Yields the offset of each in the file, its id and its size, in file order. Raises
    `CorruptError` if the list breaks a rule of this module.
    """
    end = content.size if stop is None else stop
    first = None
    found = _walk_references(content.refs, content.depth, 0, (start, end), read)
    for count, (offset, name, size) in enumerate(found, 1):
        first = offset if first is None else first
        if count > (offset + size - first) // MIN_AVERAGE_CHUNK + MAX_EXTRA_CHUNKS:
            raise CorruptError("the file has more chunks than any file needs")
        yield offset, name, size


def manifest_piece_ids(content: Content, read: ReadChunk) -> Iterator[bytes]:
    """Yield the ids of all manifest pieces below ``content``, parents before children.

    A piece that a level names several times is yielded once for that level.

    Raises `CorruptError` if the list breaks a rule of this module.
    """
    if content.depth:
        yield from _piece_ids(content.refs, content.depth, read, set())


def _piece_ids(
    refs: bytes, depth: int, read: ReadChunk, seen: set[tuple[int, bytes, int]]
) -> Iterator[bytes]:
    for name, size in check_references(refs):
        if (depth, name, size) in seen:
            continue
        seen.add((depth, name, size))
        yield name
        if depth > 1:
            yield from _piece_ids(check_piece(read(name), size), depth - 1, read, seen)


def _walk_references(
    refs: bytes, depth: int, offset: int, wanted: tuple[int, int], read: ReadChunk
) -> Iterator[tuple[int, bytes, int]]:
    start, stop = wanted
    for name, size in check_references(refs):
        if offset >= stop:
            return
        if offset + size > start:
            if depth:
                below = check_piece(read(name), size)
                yield from _walk_references(below, depth - 1, offset, wanted, read)
            else:
                yield offset, name, size
        offset += size


def check_piece(body: bytes, size: int) -> bytes:
    """Return ``body``, or raise `CorruptError` unless it covers exactly ``size`` bytes."""
    if not body or len(body) % REF_SIZE or len(body) > _PIECE_MAX * REF_SIZE:
        raise CorruptError("a manifest piece is truncated or too long")
    if sum(below for _, below in check_references(body)) != size:
        raise CorruptError("a manifest piece does not add up to the size its parent states")
    return body


def is_single_chunk(content: Content) -> bool:
    """Whether a file is one data chunk, whose reference has the size of the file."""
    is_one = not content.depth and len(content.refs) == REF_SIZE
    return is_one and 0 < content.size == int.from_bytes(content.refs[HASH_SIZE:])


def check_references(refs: bytes) -> list[tuple[bytes, int]]:
    """Return the `references` in a list; CorruptError if one covers zero bytes."""
    if len(refs) == REF_SIZE and any(refs[HASH_SIZE:]):
        return [(refs[:HASH_SIZE], int.from_bytes(refs[HASH_SIZE:]))]  # most files
    pairs = list(references(refs))
    if any(size == 0 for _, size in pairs):
        raise CorruptError("a reference covers zero bytes")
    return pairs
