"""Splits files into pieces of adjacent chunks, and sends the pieces to the node."""

import asyncio
import errno
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from typing import Final, NamedTuple

from aeorsync.core.batches import split_into_batches
from aeorsync.device.folder.disk.file_content import ParentDirectoryCache
from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import ChunkRange
from aeorsync.device.folder.model.remote import Server
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    RateLimitedError,
    StaleError,
    UnavailableError,
)
from aeorsync.runtime import blocking
from aeorsync.wire.clones import (
    CHUNK,
    MAX_BYTES,
    MAX_CHUNKS,
    MAX_PIECES,
    MIN_PIECE_BYTES,
    ClonePiece,
    CloneReply,
    PieceResult,
    PieceState,
)

PIECE_BYTES: Final = 16 << 20
_MAX_REMEMBERED_CHUNKS: Final = 16384
"""A chunk that is repeated after more distinct chunks than this is lent again."""
_PASSING_ERRNOS: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS})


class Piece(NamedTuple):
    """Adjacent chunks of the file at a path."""

    path: str
    chunks: list[ChunkRange]
    is_suspect: bool = False  # see `ClonePiece`

    @property
    def size(self) -> int:
        """The number of bytes that the piece covers."""
        return self.chunks[-1].start + self.chunks[-1].size - self.chunks[0].start


def split_into_pieces(
    files: Iterable[tuple[str, Iterable[ChunkRange]]],
    piece_bytes: int = PIECE_BYTES,
    *,
    min_bytes: int = MIN_PIECE_BYTES,
) -> Iterator[Piece]:
    """Yield pieces for some chunks of each path, without repeats and runs that are too short."""
    seen: set[bytes] = set()
    for path, chunks in files:
        for run in _split_into_runs(_skip_repeats(chunks, seen), piece_bytes):
            piece = Piece(path, run)
            if piece.size >= min_bytes:
                yield piece


def _skip_repeats(chunks: Iterable[ChunkRange], seen: set[bytes]) -> Iterator[ChunkRange]:
    for chunk in chunks:
        if chunk.id not in seen:
            if len(seen) >= _MAX_REMEMBERED_CHUNKS:
                seen.clear()
            seen.add(chunk.id)
            yield chunk


def _split_into_runs(chunks: Iterable[ChunkRange], run_bytes: int) -> Iterator[list[ChunkRange]]:
    run: list[ChunkRange] = []
    for chunk in chunks:
        if run:
            has_gap = chunk.start != run[-1].start + run[-1].size
            size = chunk.start - run[0].start
            # The short last chunk of a file could not be lent on its own, so a run may grow.
            is_full = size >= (run_bytes if chunk.size >= MIN_PIECE_BYTES else 2 * run_bytes)
            if has_gap or is_full or len(run) == MAX_CHUNKS:
                yield run
                run = []
        run.append(chunk)
    if run:
        yield run


def split_into_requests(pieces: Iterable[Piece]) -> Iterator[list[Piece]]:
    """Yield as many pieces at a time as one request may have."""
    # Counting each chunk with a minimum size also keeps their number within the limit.
    least = MAX_BYTES // MAX_CHUNKS
    sized = ((piece, max(piece.size, least * len(piece.chunks))) for piece in pieces)
    return split_into_batches(sized, MAX_BYTES, MAX_PIECES)


async def send_pieces(
    server: Server,
    root: SafeRoot,
    pieces: Sequence[Piece],
    *,
    dry_run: bool = False,
    only_replace: bool = False,
) -> CloneReply:
    """Lend the pieces of one request. The reply has a result for each, in order.

    A piece whose file is gone counts as changed, and one whose file cannot be opened as refused.

    Raises:
        AeorError: The request failed. If its ``retry`` is set, it may succeed later.
    """
    with ExitStack() as stack:
        opened = await blocking.run_shielded(_open_files, root, pieces, stack)
        lent = [piece for piece in pieces if isinstance(opened[piece.path], int)]
        descriptors = [one for piece in lent if isinstance(one := opened[piece.path], int)]
        reply = await request_clones(
            server, descriptors, map(_encode, lent), dry_run=dry_run, only_replace=only_replace
        )
    received, results = iter(reply.pieces), list[PieceResult]()
    for piece in pieces:
        file = opened[piece.path]
        if isinstance(file, int):
            results.append(next(received))
        elif isinstance(file, StaleError):
            results.append(PieceResult(PieceState.CHANGED, piece.size))
        else:
            results.append(PieceResult(PieceState.REFUSED, piece.size, file.message))
    return CloneReply(results, reply.data_folder, reply.has_clones, reply.reclaimable_bytes)


async def request_clones(
    server: Server,
    descriptors: Sequence[int],
    pieces: Iterable[ClonePiece],
    *,
    dry_run: bool,
    only_replace: bool = False,
) -> CloneReply:
    """Make one request, and wait for as long as the node's rate limit asks. See `send_pieces`."""
    listed = list(pieces)
    while True:
        try:
            reply = await server.lend_files(
                descriptors, listed, dry_run=dry_run, only_replace=only_replace
            )
        except RateLimitedError as error:
            await asyncio.sleep(max(error.retry_after, 1))
        except OSError as error:
            kind = UnavailableError if error.errno in _PASSING_ERRNOS else ConflictError
            raise kind(f"this system cannot lend files ({error.strerror})") from error
        else:
            if len(reply.pieces) != len(listed):
                raise BadRequestError("the server did not report on each lent file")
            return reply


def _encode(piece: Piece) -> ClonePiece:
    chunks = b"".join([CHUNK.pack(chunk.id, chunk.size) for chunk in piece.chunks])
    return ClonePiece(piece.chunks[0].start, chunks, piece.is_suspect)


def _open_files(
    root: SafeRoot, pieces: Sequence[Piece], stack: ExitStack
) -> dict[str, int | AeorError]:
    """Return the descriptor of each piece's file, or why it has none. Blocking."""
    opened: dict[str, int | AeorError] = {}
    with ParentDirectoryCache(root) as parents:
        for path in dict.fromkeys(piece.path for piece in pieces):
            try:
                with translate_disk_errors(path):
                    file = parents.open_parent(path).open(local.name(path))
                opened[path] = stack.enter_context(file)
            except AeorError as error:
                if getattr(error.__cause__, "errno", None) in _PASSING_ERRNOS:
                    raise
                root.require_present()  # else all files would pass for deleted
                opened[path] = error
    return opened
