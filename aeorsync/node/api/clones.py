"""Lets a client on the node's machine lend its files, so that the node shares their blocks.

The node opens no path: it receives open files from the caller's process. A caller is credited only
with chunks that the node has hashed in its own clone of the file. Nothing in the response
depends on whether the node has a chunk that the caller may not use.
"""

import errno
import os
import struct
from collections.abc import Container, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Final

from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    CorruptError,
    OverloadedError,
    RateLimitedError,
    TooLargeError,
)
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.storage.store.checking import find_damaged_chunks, quarantine_indexed
from aeorsync.node.storage.store.clone_records import ChunkRun
from aeorsync.node.storage.store.disk_space import disk_write_error, is_full
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency import threads
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.system import clones
from aeorsync.system.interface.clones import SECRET_SIZE
from aeorsync.wire import limits
from aeorsync.wire.clones import (
    CHUNK,
    MAX_BYTES,
    MAX_CHUNKS,
    MAX_PIECES,
    MIN_PIECE_BYTES,
    ClonePiece,
    CloneReply,
    CloneRequest,
    PieceResult,
    PieceState,
)

_MAX_BODY_BYTES: Final = limits.MIB
_MIN_MEAN_CHUNK: Final = 1024
_MAX_OFFSET: Final = 1 << 62
_PASSING_ERRORS: Final = {errno.EAGAIN, errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}
_REFUSALS: Final = {
    errno.EXDEV: "the folder and the server's data are on different file systems or mounts",
    errno.EINVAL: "copy-on-write is turned off for the file or for the server's data",
    errno.EOPNOTSUPP: "the file system cannot share blocks between files",
}

routes = Routes()


@dataclass(frozen=True)
class _Piece:
    """A `ClonePiece` that is within the limits."""

    start: int
    chunks: Sequence[tuple[bytes, int]]  # ids and sizes
    is_suspect: bool

    @cached_property
    def ids(self) -> frozenset[bytes]:
        return frozenset(name for name, _ in self.chunks)

    @property
    def size(self) -> int:
        return sum(size for _, size in self.chunks)

    def size_without(self, ids: Container[bytes]) -> int:
        return sum(size for name, size in self.chunks if name not in ids)


def can_clone(node: Node) -> bool:
    """Whether the disk of the node's data can share blocks with other files. Blocking."""
    store = node.repository.store
    return isinstance(store, EmbeddedStore) and store.clones.is_supported


@routes.add(
    "POST",
    "/blobs/clones",
    access=Audience.USER,
    request=CloneRequest,
    errors=(ConflictError, OverloadedError, RateLimitedError),
)
async def clone_files(call: Call) -> Json[CloneReply]:
    """Store chunks by sharing the blocks of files that a client on the node's machine lends."""
    permissions.require_login(call)
    node, caller = call.node, call.caller
    node.limits.clone_requests.count_attempt(caller.owner.hex(), loop_time())
    request = call.parse(await call.bytes(_MAX_BODY_BYTES), CloneRequest)
    pieces = _parse_pieces(request)
    store = node.repository.store
    if not (isinstance(store, EmbeddedStore) and await blocking.run(can_clone, node)):
        raise ConflictError("the disk of the server's data cannot share blocks between files")
    named = set[bytes]().union(*(piece.ids for piece in pieces))
    usable = await node.files.chunk_access.filter_committable(caller.owner, caller.access, named)
    may_add = caller.access.may_write_somewhere() and not request.only_replace
    borrower = _Borrower(store, named - usable, may_add=may_add)
    reply = await node.limits.clones.run(partial(borrower.answer, request, pieces), caller.owner)
    await node.files.chunk_access.record_uploads(
        caller.owner, caller.access, borrower.verified - usable
    )
    return json_response(reply)


def _parse_pieces(request: CloneRequest) -> list[_Piece]:
    if len(request.secret) != SECRET_SIZE:
        raise BadRequestError(f"the secret must have {SECRET_SIZE} bytes")
    chunk_count = sum(len(piece.chunks) for piece in request.pieces) // CHUNK.size
    if len(request.pieces) > MAX_PIECES or chunk_count > MAX_CHUNKS:
        raise TooLargeError(f"a request may have {MAX_PIECES} pieces and {MAX_CHUNKS} chunks")
    pieces = [_parse_piece(piece) for piece in request.pieces]
    if sum(piece.size for piece in pieces) > MAX_BYTES:
        raise TooLargeError(f"the pieces of a request may cover {MAX_BYTES} bytes")
    if not (request.dry_run or all(piece.chunks for piece in pieces)):
        raise BadRequestError("only in a dry run may a piece have no chunks")
    return pieces


def _parse_piece(piece: ClonePiece) -> _Piece:
    try:
        chunks = list(CHUNK.iter_unpack(piece.chunks))
    except struct.error as error:
        raise BadRequestError(f"each chunk of a piece takes {CHUNK.size} bytes") from error
    if not all(0 < size <= limits.MAX_CHUNK for _, size in chunks):
        raise BadRequestError(f"a chunk must have 1 to {limits.MAX_CHUNK} bytes")
    if not 0 <= piece.start < _MAX_OFFSET:
        raise BadRequestError("a piece starts outside any file")
    return _Piece(piece.start, chunks, piece.suspect)


class _Borrower:
    """Answers one request. Blocking.

    Attributes:
        verified: The chunks that the lent files were found to contain, and that are now stored.
    """

    def __init__(self, store: EmbeddedStore, hidden: set[bytes], *, may_add: bool) -> None:
        """``hidden`` are the named chunks that the caller may not commit, stored or not."""
        self._store = store
        self._hidden = hidden
        self._may_add = may_add
        self._runs: dict[int, ChunkRun] = {}  # by the index of their piece
        self._seen: set[bytes] = set()
        self.verified: set[bytes] = set()

    def answer(self, request: CloneRequest, pieces: Sequence[_Piece]) -> CloneReply:
        """Borrow the files, and clone or examine each piece."""
        try:
            # The lender decides how long this takes, so it must not hold up other work.
            with threads.waiting_for_remote(), clones.borrow(request.secret, len(pieces)) as lent:
                if request.dry_run:
                    results = list(map(self._examine, lent, pieces, strict=True))
                else:
                    results = list(map(self._clone, lent, pieces, range(len(pieces)), strict=True))
        except ConnectionRefusedError as error:
            text = "the server runs on another machine, or in a container with its own network"
            raise ConflictError(text) from error
        except OSError as error:
            _raise_if_passing(error)
            text = f"the server could not borrow the files: {error.strerror or error}"
            raise ConflictError(text) from error
        records = self._store.clones
        if self._runs:
            runs = list(self._runs.values())
            stored = records.put(runs, only_replace=not self._may_add, hidden=self._hidden)
            self.verified = {name for run in stored for name, _ in run.chunks}
            for index, run in self._runs.items():
                if run not in stored:
                    results[index] = PieceResult(PieceState.SEPARATE, run.size)
        return CloneReply(
            results, records.folder_id, records.has_records, records.reclaimable_bytes
        )

    def _examine(self, source: int, piece: _Piece) -> PieceResult:
        if piece.is_suspect and self._is_usable(piece):
            try:
                self._store.clones.check_shared(source, piece.start, piece.chunks)
            except OSError:  # the system does not say which blocks are shared, so any may be
                quarantine_indexed(self._store, find_damaged_chunks(self._store, piece.ids))
            if self._is_damaged(source, piece):
                return PieceResult(PieceState.DAMAGED, piece.size)
        shared = self._find_shared(source, piece)
        if piece.chunks and shared == piece.ids:
            return PieceResult(PieceState.SHARED)
        absent, with_others = set[bytes](), set[bytes]()
        if self._is_usable(piece):
            absent = self._store.missing(piece.ids)
            with suppress(OSError):
                with_others = self._store.clones.find_shared_with_any(piece.chunks)
        separate_bytes = piece.size_without(shared | absent)
        other_bytes = separate_bytes - piece.size_without(shared | absent | with_others)
        try:
            self._store.clones.try_clone(source)
        except OSError as error:
            return _refusal(error, separate_bytes)
        return PieceResult(PieceState.SEPARATE, separate_bytes, other_bytes=other_bytes)

    def _clone(self, source: int, piece: _Piece, index: int) -> PieceResult:
        separate_bytes = piece.size_without(self._find_shared(source, piece))
        if not separate_bytes:
            return PieceResult(PieceState.SHARED)
        if not ((self._may_add or self._is_usable(piece)) and self._is_worth_a_record(piece)):
            return PieceResult(PieceState.SEPARATE, separate_bytes)
        try:
            self._runs[index] = self._store.clones.verify(source, piece.start, piece.chunks)
        except (CorruptError, OSError) as error:
            if self._is_damaged(source, piece):
                return PieceResult(PieceState.DAMAGED, separate_bytes)
            if isinstance(error, OSError):
                return _refusal(error, separate_bytes)
            return PieceResult(PieceState.CHANGED, separate_bytes)
        self._seen |= piece.ids
        return PieceResult(PieceState.SHARED)

    def _is_worth_a_record(self, piece: _Piece) -> bool:
        """Whether a piece saves far more than it costs. Otherwise lending could fill the disk."""
        distinct = {name: size for name, size in piece.chunks if name not in self._seen}
        return sum(distinct.values()) >= max(MIN_PIECE_BYTES, _MIN_MEAN_CHUNK * len(piece.chunks))

    def _is_usable(self, piece: _Piece) -> bool:
        """Whether the caller may learn what the node knows about the piece's chunks."""
        return self._hidden.isdisjoint(piece.ids)

    def _is_damaged(self, source: int, piece: _Piece) -> bool:
        damage = self._store.clones.damage
        return self._is_usable(piece) and damage.find_in_file(source, piece.start, piece.chunks)

    def _find_shared(self, source: int, piece: _Piece) -> set[bytes]:
        if self._is_usable(piece):
            with suppress(OSError):  # the file system does not say where its blocks are
                return self._store.clones.find_shared(source, piece.start, piece.chunks)
        return set()


def _raise_if_passing(error: OSError) -> None:
    """Raise an error that makes the client try again, where a refusal would make it upload."""
    if is_full(error):
        raise disk_write_error(error) from error
    if isinstance(error, TimeoutError) or error.errno in _PASSING_ERRORS:
        text = f"the server cannot clone files now ({error.strerror or error}); try again"
        raise OverloadedError(text) from error


def _refusal(error: OSError, separate_bytes: int) -> PieceResult:
    _raise_if_passing(error)
    number = error.errno or errno.EIO
    reason = _REFUSALS.get(number) or f"the system reports: {os.strerror(number)}"
    return PieceResult(PieceState.REFUSED, separate_bytes, reason)
