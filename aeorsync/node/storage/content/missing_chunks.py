"""Looks up which chunks of some files are not stored, one window at a time.

The manifests are read level by level. If pieces of a level are missing, they are the only result,
because the data chunks are not known yet. The lowest level consists of *leaves*, the reference
lists that name data chunks. A window is a run of leaves (`core.chunks.packed`).

Results are in the order of the files, so that chunks are fetched and stored in the order in which
they will be read.
"""

from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple

from aeorsync.core.chunks.manifest import check_piece, check_references
from aeorsync.core.chunks.packed import fills_window
from aeorsync.core.versions import Content
from aeorsync.node.storage.content.files import FileReader

type FindMissing = Callable[[Collection[bytes]], set[bytes]]
"""`Store.missing`, or `Store.touch` if the caller depends on the files."""
type _Piece = tuple[int, bytes, int]
"""A manifest piece: the depth of the list that names it, its id, and the bytes that it covers."""


class MissingWindow(NamedTuple):
    """The missing chunks of one window."""

    sizes: dict[bytes, int]  # by chunk id; 0 for a manifest piece
    are_pieces: bool
    position: int = 0  # the number of leaves before the window


def find_missing_windows(
    missing: FindMissing, reader: FileReader, contents: Collection[Content], start: int = 0
) -> Iterator[MissingWindow]:
    """Yield the windows that lack chunks, from the position ``start`` on.

    A chunk that occurs in several windows is reported in each. Raises `CorruptError` if a
    reference list violates a rule of `core.chunks.manifest`.
    """
    # A manifest may list a piece many times; each is read once per level.
    leaves: dict[bytes | _Piece, None] = {}
    pieces: dict[_Piece, None] = {}
    for content in contents:
        if content.depth:
            pieces.update(_pieces_in(content.refs, content.depth))
        else:
            leaves[content.refs] = None
    while pieces:
        if unknown := missing({name for _, name, _ in pieces}):
            yield MissingWindow(
                {name: 0 for _, name, _ in pieces if name in unknown}, are_pieces=True
            )
            return
        level, pieces = pieces, {}
        for piece in level:
            depth = piece[0]
            if depth > 1:
                pieces.update(_pieces_in(_read_piece(reader, piece), depth - 1))
            else:
                leaves[piece] = None
    sizes: dict[bytes, int] = {}
    for end, leaf in enumerate(list(leaves)[start:], start + 1):
        refs = leaf if isinstance(leaf, bytes) else _read_piece(reader, leaf)
        sizes.update(check_references(refs))
        if end == len(leaves) or fills_window(len(sizes)):
            if unknown := missing(sizes):
                lacking = {name: size for name, size in sizes.items() if name in unknown}
                yield MissingWindow(lacking, are_pieces=False, position=start)
            sizes, start = {}, end


def find_missing_chunks(
    missing: FindMissing, reader: FileReader, contents: Collection[Content]
) -> tuple[dict[bytes, int], bool]:
    """Look up all chunks, and return about a window of missing ones; see `MissingWindow`."""
    sizes: dict[bytes, int] = {}
    are_pieces = False
    for window in find_missing_windows(missing, reader, contents):
        are_pieces = window.are_pieces
        if not fills_window(len(sizes)):
            sizes |= window.sizes
    return sizes, are_pieces


def _pieces_in(refs: bytes, depth: int) -> dict[_Piece, None]:
    return {(depth, name, size): None for name, size in check_references(refs)}


def _read_piece(reader: FileReader, piece: _Piece) -> bytes:
    _, name, size = piece
    return check_piece(reader.manifest_piece(name), size)
