"""Marks every tree node and chunk that a tree references.

Tree nodes and manifest pieces are tracked in exact sets, and everything below an already marked
one is skipped. Marking again after a change therefore reads only the nodes that changed. Data
chunks are far more numerous, so they are tracked in a `storage.maintenance.marking.BloomFilter`.
Marking needs about 4 bytes of memory per entry and 3 bytes per chunk.

If a folder limits its number of copies, this node has only some chunks of the files that are
placed on other nodes. Those chunks are marked unless this node may drop the file
(`storage.maintenance.droppable_files`).
"""

import struct
from collections.abc import Callable, Collection, Container
from contextlib import suppress
from typing import Final

from blake3 import blake3

from aeorsync.core.chunks.manifest import check_piece, check_references
from aeorsync.core.digest_set import DigestSet
from aeorsync.core.tree.nodes import EMPTY_ROOT, Node, child_id, decode_node
from aeorsync.core.versions import Content, Entry, decode_entry
from aeorsync.errors import CorruptError
from aeorsync.node.storage.content.files import FileReader, LostChunkError, NonQuarantiningSource
from aeorsync.node.storage.content.missing_chunks import find_missing_chunks
from aeorsync.node.storage.content.remote_chunks import ContentPlacement, FullPlacement
from aeorsync.node.storage.maintenance.droppable_files import NO_DROPPABLE_FILES, DroppableFiles
from aeorsync.node.storage.store.base import LOST_CHUNKS, Store
from aeorsync.node.storage.tree.snapshot_records import REPLACED, history_owner_key
from aeorsync.node.storage.tree.views import verify_node_bytes

FULL_PLACEMENT: Final = FullPlacement()
_BITS_PER_ID = 16
_MIN_BITS = 1 << 16
_unpack_4_words = struct.Struct(">4Q").unpack
_unpack_16_words = struct.Struct(">16Q").unpack


class GarbageMarker:
    """The nodes and chunks marked so far. Not thread-safe."""

    def __init__(  # noqa: PLR0913
        self,
        store: Store,
        salt: int,
        check: Callable[[], None],
        *,
        deleted_since: int = 0,
        replaced_since: int = 0,
        evicted: Container[bytes] = (),
        is_awaited: Callable[[bytes, Entry], bool] = lambda _key, _entry: False,
        placement: ContentPlacement = FULL_PLACEMENT,
        droppable: DroppableFiles = NO_DROPPABLE_FILES,
        is_precise: bool = False,
    ) -> None:
        """Start with nothing marked.

        The chunks of files deleted before ``deleted_since`` (milliseconds since the Unix epoch)
        are not marked. The chunks of versions replaced before ``replaced_since`` are not marked
        either, if their keys are in ``evicted`` or only a snapshot lists them. Neither applies to
        an entry that ``is_awaited``. ``check`` is called regularly and may raise an exception to
        stop the marking. For ``is_precise``, see `BloomFilter`.
        """
        self._check = check
        self._deleted_since = deleted_since
        self._replaced_since = max(deleted_since, replaced_since)
        self._evicted = evicted
        self._is_awaited = is_awaited
        self._placement = placement if placement.is_limited else None
        self._files = droppable
        self._store = store
        self._reader = FileReader(NonQuarantiningSource(store))
        self._pieces = DigestSet()  # see `_piece_digest`
        self.nodes: set[bytes] = set()
        held = store.sizes().chunks
        # Ids of marked chunks, manifest pieces included.
        self.chunks = BloomFilter(held, salt, is_precise=is_precise)
        # Chunks of files that this node may drop; a marked file may need them, too.
        self.droppable_chunks = BloomFilter(held if droppable else 0, salt)
        self.versions = 0  # number of versions read
        # The reason why some chunks could not be marked, or None. The chunks below a damaged tree
        # node are unknown, so no chunk may be swept if this is set.
        self.damage: str | None = None

    def add_head_tree(self, root: bytes) -> None:
        """Mark a current tree, which must be complete.

        Raises `CorruptError` if a node is missing or damaged.
        """
        self._add_tree(root, None)

    def add_snapshot_tree(self, root: bytes, name: str) -> bool:
        """Mark the tree of a snapshot or fork; return False if its root has not arrived yet."""
        if root in self.nodes or root == EMPTY_ROOT:
            return True
        if self._store.missing_nodes([root]):
            return False
        self._add_tree(root, name)
        return True

    def add_unfinished_file(self, content: Content) -> None:
        """Mark the chunks that have arrived of a file that is being downloaded."""

        def mark_stored(names: Collection[bytes]) -> set[bytes]:
            self._check()
            missing = self._store.missing(names)
            for name in set(names) - missing:
                self.chunks.add(name)
            return missing

        with suppress(CorruptError):  # such a download fails, and needs no chunks
            find_missing_chunks(mark_stored, self._reader, [content])

    def record_missing_root(self, name: str) -> None:
        """Record as damage that a previously complete tree has lost its root."""
        self.damage = self.damage or f"{name} is incomplete on this node: its root is missing"

    def _add_tree(self, root: bytes, snapshot_name: str | None) -> None:
        waiting = [root]
        while waiting:
            name = waiting.pop()
            if name == EMPTY_ROOT or name in self.nodes:
                continue
            try:
                node = read_stored_node(self._store, name)
            except CorruptError as error:
                if snapshot_name is None:
                    raise
                self.damage = (
                    self.damage or f"{snapshot_name} is incomplete on this node: {error.message}"
                )
                continue
            self.nodes.add(name)
            self._check()
            if node.level:
                waiting += map(child_id, node.values)
            else:
                for key, data in node.pairs():
                    self._add_entry(key, data, is_in_snapshot=snapshot_name is not None)

    def _add_entry(self, key: bytes, data: bytes, *, is_in_snapshot: bool) -> None:
        is_elsewhere = self._placement is not None and not self._placement.is_placed_here(key)
        # The tree of a snapshot lists replaced versions, too, but needs none of their bytes.
        is_evictable = key.startswith(REPLACED) if is_in_snapshot else key in self._evicted
        since = self._replaced_since if is_evictable else self._deleted_since
        for version in decode_entry(data).versions:
            self.versions += 1
            is_old = version.deleted and version.updated < since
            if is_old and not self._is_awaited(key, Entry((version,))):
                continue
            try:
                if is_elsewhere:
                    self._add_remote_content(key, version.content)
                else:
                    self._add_content(version.content)
            except CorruptError as error:
                # The chunks of a deleted file may be absent, so this does not count as damage.
                if not version.deleted:
                    self.damage = self.damage or f"a file is damaged: {error.message}"

    def _add_content(self, content: Content) -> None:
        waiting = [(content.depth, content.refs)]
        read: set[bytes] = set()
        while waiting:
            depth, refs = waiting.pop()
            for name, size in check_references(refs):
                self.chunks.add(name)
                if not depth:
                    continue
                piece = _piece_digest(depth, name, size)
                if piece in self._pieces or piece in read:
                    continue
                waiting.append((depth - 1, check_piece(self._reader.manifest_piece(name), size)))
                read.add(piece)
        # Update only now: a missing piece ends the loop while other pieces' chunks are unmarked.
        for piece in read:
            self._pieces.add(piece)

    def _add_remote_content(self, key: bytes, content: Content) -> None:
        """Mark the manifest and the locally stored chunks of a file placed on other nodes."""
        marks = (
            self.droppable_chunks
            if self._files.has(history_owner_key(key), content.hash)
            else self.chunks
        )
        waiting = [(content.depth, content.refs)]
        while waiting:
            depth, refs = waiting.pop()
            pairs = check_references(refs)
            if not depth:
                for name in self._store.chunk_sizes([name for name, _ in pairs]):
                    marks.add(name)
                continue
            for name, size in pairs:
                self.chunks.add(name)
                try:
                    below = check_piece(self._reader.manifest_piece(name), size)
                except LostChunkError:
                    # If the manifest is absent, so are the chunks, unless the manifest was
                    # damaged.
                    if LOST_CHUNKS.at(name.hex()).read(self._store) is not None:
                        raise
                else:
                    waiting.append((depth - 1, below))


def _piece_digest(depth: int, name: bytes, size: int) -> bytes:
    """Identify a use of a manifest piece. The same bytes mean other chunks at another depth."""
    return blake3(b"%d %d %b" % (depth, size, name)).digest()


def read_stored_node(store: Store, name: bytes) -> Node:
    """Read a tree node, bypassing all caches. Raises `CorruptError` if missing or damaged."""
    return decode_node(verify_node_bytes(name, store.node(name)))


class BloomFilter:
    """A set of 32-byte hashes with false positives, but no false negatives.

    Ids are already hashes, so their own bytes determine their bit positions. The filter always
    contains an added id. It also contains about one in 400 of the ids that were never added. In a
    garbage collection, such a chunk survives until the next run, which uses a different salt and
    therefore has different false positives.
    """

    def __init__(self, expected: int, salt: int, *, is_precise: bool = False) -> None:
        """Create an empty filter.

        Adding more ids than ``expected`` raises the false positive rate. ``salt`` (0 to 2**64 - 1)
        determines which ids are false positives. With ``is_precise``, the filter uses four times
        the memory and has a false positive rate of one in 30 billion.
        """
        self._words = _extended_hash_words if is_precise else _unpack_4_words
        # With an odd size, the salt changes every remainder.
        self._size = max(_MIN_BITS, expected * _BITS_PER_ID) * (4 if is_precise else 1) | 1
        self._bits = bytearray(self._size // 8 + 1)
        self._salt = salt

    def add(self, name: bytes) -> None:
        """Add an id."""
        bits, size, salt = self._bits, self._size, self._salt
        for word in self._words(name):
            at = (word ^ salt) % size
            bits[at >> 3] |= 1 << (at & 7)

    def __contains__(self, name: bytes) -> bool:
        """Whether an id was added, or is a false positive."""
        bits, size, salt = self._bits, self._size, self._salt
        for word in self._words(name):
            at = (word ^ salt) % size
            if not bits[at >> 3] & 1 << (at & 7):
                return False
        return True


def _extended_hash_words(name: bytes) -> tuple[int, ...]:
    return _unpack_16_words(blake3(name).digest(128))
