"""The messages of ``POST /blobs/clones``, by which a client on the node's machine lends files."""

import struct
from enum import StrEnum
from typing import Final

import msgspec

from aeorsync.wire.bodies import RequestBody

MIN_PIECE_BYTES: Final = 64 << 10
"""Shorter runs of chunks are uploaded, because a clone costs about one block."""
MAX_PIECES: Final = 64
"""The most pieces in one request."""
MAX_BYTES: Final = 64 << 20
"""The most bytes that the pieces of one request may cover."""
MAX_CHUNKS: Final = 16384
"""The most chunks in one request."""
CHUNK: Final = struct.Struct(">32sI")
"""The id and size of one chunk of a piece."""


class ClonePiece(msgspec.Struct, frozen=True):
    """Adjacent chunks in a lent file.

    Attributes:
        start: The offset of the first chunk.
        chunks: For each chunk, its id (32 bytes) and its size (a big-endian u32), in Base64. In a
            dry run it may be empty, to ask only whether the node can clone from the file.
        suspect: In a dry run, whether the file seems to have other bytes here. The node then reads
            the blocks that it shares with the file, to find out whether they are damaged.
    """

    start: int
    chunks: bytes
    suspect: bool = False


class CloneRequest(RequestBody):
    """Asks the node to borrow one open file for each piece, and to share its blocks.

    Attributes:
        secret: Names the client's socket, and shows the client that the borrower is the node.
        pieces: May be empty, to ask only for the other fields of the reply.
        dry_run: Report the state of each piece, and store nothing.
        only_replace: Add no chunk that the node lacks, because it may have been purged.
    """

    secret: bytes
    pieces: list[ClonePiece]
    dry_run: bool = False
    only_replace: bool = False


class PieceState(StrEnum):
    """How a piece of a lent file relates to the node's copy."""

    SHARED = "shared"  # they are the same blocks on the disk
    SEPARATE = "separate"  # they are not: this is a dry run, or the node has declined the piece
    CHANGED = "changed"  # the file does not contain these chunks
    DAMAGED = "damaged"  # the disk has damaged a chunk in blocks that they shared
    REFUSED = "refused"  # the system does not clone from this file


class PieceResult(msgspec.Struct, frozen=True):
    """What the node found or did for one piece.

    Attributes:
        state: The state after the request.
        separate_bytes: The size of the piece's chunks that the node does not share with the file.
            A dry run leaves out those that the node does not store.
        reason: For a refused piece, why, as a phrase for people.
        other_bytes: In a dry run, the part of ``separate_bytes`` that the node shares with another
            file or with a snapshot of the disk.
    """

    state: PieceState
    separate_bytes: int = 0
    reason: str | None = None
    other_bytes: int = 0


class CloneReply(msgspec.Struct, frozen=True):
    """The result of lending.

    Attributes:
        pieces: One result for each piece, in order.
        data_folder: Changes when the node's data is moved, copied or restored, which ends sharing.
        has_clones: Whether the data folder already has the format that the first clone gives it.
        reclaimable_bytes: The space of copies that clones have replaced, which the node is about
            to free.
    """

    pieces: list[PieceResult]
    data_folder: str
    has_clones: bool
    reclaimable_bytes: int
