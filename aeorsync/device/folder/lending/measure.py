"""Finds out how much of a folder shares its blocks with the node. No file data is read.

A small folder is checked completely. In a larger one, chunks are drawn at random, in proportion
to the sizes of the files. Identical files count as stored once if the node shares with one of
them, because it then has no copy of its own.
"""

import math
import struct
from collections.abc import Iterator
from contextlib import ExitStack
from operator import itemgetter
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.ledger.unlent import MAX_TWINS
from aeorsync.device.folder.lending.pieces import (
    Piece,
    send_pieces,
    split_into_pieces,
    split_into_requests,
)
from aeorsync.device.folder.model.local import CHUNK_REFERENCE, ChunkRange, chunk_ranges
from aeorsync.device.folder.model.remote import Server
from aeorsync.runtime import blocking, randomness
from aeorsync.wire.clones import MIN_PIECE_BYTES, PieceState

MAX_CHECKED_PIECES: Final = 256
_PIECE_BYTES: Final = 4 << 20
_CHUNK_SIZE: Final = struct.Struct(">32xI")


class Sharing(msgspec.Struct, frozen=True):
    """How the synced files of a folder are stored. The four sizes add up to that of the files.

    Attributes:
        once_bytes: The node keeps no copy of these.
        twice_bytes: The node keeps a copy, although they are large enough to share.
        small_bytes: Files that are too small to share.
        is_exact: False if the sizes of the larger files are estimated from a sample.
        other_bytes: The node shares these with a file elsewhere, or with a snapshot of the disk.
    """

    once_bytes: int = 0
    twice_bytes: int = 0
    small_bytes: int = 0
    is_exact: bool = True
    other_bytes: int = 0


class _Check(msgspec.Struct):
    """A piece to check.

    Attributes:
        paths: The identical files in which it has yet to be checked.
        weight: The bytes of the folder that it stands for.
        separate_part: The smallest part of it, from 0 to 1, that a checked file does not share.
        other_part: The part of it that the node shares with something else instead of that file.
    """

    chunks: list[ChunkRange]
    paths: list[str]
    weight: float
    separate_part: float = 1.0
    other_part: float = 0.0


async def measure(client: Server, local_folder: Path, record: FolderRecord) -> Sharing:
    """Ask the node which blocks it shares with a synced folder. Another process may sync it.

    Raises:
        AeorError: The folder or its ledger cannot be opened, or the node cannot borrow files.
    """
    if not await blocking.run(lambda: record.has_ledger):
        return Sharing()
    with ExitStack() as stack:
        ledger, root = await blocking.run_shielded(_open, local_folder, record, stack)
        total, lendable, pieces = await blocking.run(
            ledger.sum_file_sizes, MIN_PIECE_BYTES, _PIECE_BYTES
        )
        is_exact = pieces <= MAX_CHECKED_PIECES
        stride = 1 if is_exact else math.ceil(lendable / MAX_CHECKED_PIECES)
        checks = await blocking.run(list, _choose_checks(ledger, stride))
        while unsure := [check for check in checks if check.separate_part and check.paths]:
            await _check_next_paths(client, root, unsure)
    scale = lendable / sum(check.weight for check in checks) if checks and not is_exact else 1
    separate = min(round(scale * sum(one.weight * one.separate_part for one in checks)), lendable)
    other = min(round(scale * sum(one.weight * one.other_part for one in checks)), separate)
    return Sharing(
        once_bytes=int(lendable - separate),
        twice_bytes=int(separate - other),
        small_bytes=int(total - lendable),
        is_exact=is_exact,
        other_bytes=int(other),
    )


def _open(folder: Path, record: FolderRecord, stack: ExitStack) -> tuple[Ledger, SafeRoot]:
    ledger = stack.enter_context(Ledger(record.ledger, read_only=True))
    root = SafeRoot(folder, ledger.journal.tag or "", identity.stored_id(ledger))
    return ledger, stack.enter_context(root)


def _choose_checks(ledger: Ledger, stride: int) -> Iterator[_Check]:
    """Yield a check for about every ``stride`` bytes, or with 1 for everything. Blocking."""
    for path in ledger.sample_files(MIN_PIECE_BYTES, stride):
        synced = ledger.synced_state(path)
        if synced is None or not synced.chunks:
            continue
        twins = [twin for twin, _ in ledger.find_by_content(synced.content, MAX_TWINS)]
        paths = list(dict.fromkeys([path, *twins]))
        if stride == 1:
            for piece in split_into_pieces([(path, chunk_ranges(synced.chunks))], _PIECE_BYTES):
                yield _Check(piece.chunks, paths.copy(), piece.size)
        else:
            size = max(synced.fingerprint.size, stride)
            count = round(size / stride)
            for _ in range(count):
                yield _Check([_draw_chunk(synced.chunks)], paths.copy(), size / count)


def _draw_chunk(chunks: bytes) -> ChunkRange:
    """Return a random chunk of a packed list, at the place where it first occurs."""
    count = len(chunks) // CHUNK_REFERENCE.size
    # The last chunk may be too short to be a piece.
    drawn = randomness.below(max(count - 1, 1)) * CHUNK_REFERENCE.size
    name, size = CHUNK_REFERENCE.unpack_from(chunks, drawn)
    before = memoryview(chunks)[: chunks.index(name)]
    return ChunkRange(name, sum(map(itemgetter(0), _CHUNK_SIZE.iter_unpack(before))), size)


async def _check_next_paths(client: Server, root: SafeRoot, checks: list[_Check]) -> None:
    pieces = [Piece(check.paths.pop(0), check.chunks) for check in checks]
    results = []
    for some in split_into_requests(pieces):
        results += (await send_pieces(client, root, some, dry_run=True)).pieces
    for check, piece, result in zip(checks, pieces, results, strict=True):
        is_measured = result.state in {PieceState.SHARED, PieceState.SEPARATE}
        if is_measured and result.separate_bytes / piece.size <= check.separate_part:
            check.separate_part = result.separate_bytes / piece.size
            check.other_part = result.other_bytes / piece.size
