"""Holds the chunk list of a large file without one Python object for each chunk.

A file of 100 GiB has about 655,000 chunks. A list, set or dictionary of their ids takes 70 to 200
bytes for each, and most steps need several. Long lists therefore stay packed, and only a *window*
of `WINDOW_CHUNKS` ids is unpacked at a time.

    class         provides                       bytes for each chunk
    -----         --------                       --------------------
    `PackedIds`   the id at a position           none besides the packed list
    `IdIndex`     the position of an id          8
    `ChunkList`   both, and offsets in the file  16
"""

from array import array
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import accumulate, islice
from typing import Final, overload

from aeorsync.core.hashing import HASH_SIZE

WINDOW_CHUNKS = 16_384
"""Number of chunks that are looked up, assembled or fetched at a time: about 2.5 GiB of a file."""
_FREE_SLOT: Final = -1


def in_windows[T](items: Iterable[T]) -> Iterator[list[T]]:
    """Yield items in order, `WINDOW_CHUNKS` at a time."""
    remaining = iter(items)
    while window := list(islice(remaining, WINDOW_CHUNKS)):
        yield window


def first_window[T](items: Iterable[T]) -> list[T]:
    """Return the first `WINDOW_CHUNKS` items."""
    return list(islice(items, WINDOW_CHUNKS))


def fills_window(count: int) -> bool:
    """Return whether so many chunks are at least one window."""
    return count >= WINDOW_CHUNKS


def join_ids(ids: Iterable[bytes]) -> bytes:
    """Concatenate ids. Unlike `bytes.join`, this does not hold all of them as objects."""
    joined = bytearray()
    for name in ids:
        joined += name
    return bytes(joined)


class PackedIds(Sequence[bytes]):
    """A view of the ids in a packed list, whose records each begin with an id."""

    __slots__ = ("_packed", "_starts")

    def __init__(self, packed: bytes, record_size: int = HASH_SIZE) -> None:
        self._packed = packed
        self._starts = range(0, len(packed), record_size)

    def __len__(self) -> int:
        return len(self._starts)

    @overload
    def __getitem__(self, position: int) -> bytes: ...
    @overload
    def __getitem__(self, position: slice) -> list[bytes]: ...
    def __getitem__(self, position: int | slice) -> bytes | list[bytes]:
        if isinstance(position, slice):
            return [self._packed[at : at + HASH_SIZE] for at in self._starts[position]]
        at = self._starts[position]
        return self._packed[at : at + HASH_SIZE]

    def __iter__(self) -> Iterator[bytes]:
        return (self._packed[at : at + HASH_SIZE] for at in self._starts)


class IdIndex:
    """Finds ids in a list. It is a hash table with linear probing that stores only positions."""

    def __init__(self, ids: Sequence[bytes]) -> None:
        """Index a list, which takes about a second for a million ids."""
        self._ids = ids
        self._slots = array("i", [_FREE_SLOT]) * (2 * len(ids) + 1)
        for position, name in enumerate(ids):
            slot = self._find_slot(name)
            if self._slots[slot] == _FREE_SLOT:
                self._slots[slot] = position

    def __contains__(self, name: bytes) -> bool:
        return self.find(name) is not None

    def find(self, name: bytes) -> int | None:
        """Return the first position of an id, or None if the list does not have it."""
        position = self._slots[self._find_slot(name)]
        return None if position == _FREE_SLOT else position

    def _find_slot(self, name: bytes) -> int:
        """Return the slot of an id, or the free slot where it belongs."""
        slots = self._slots
        # Python's hash is keyed, so that a peer cannot choose ids that collide.
        slot = hash(name) % len(slots)
        while slots[slot] != _FREE_SLOT and self._ids[slots[slot]] != name:
            slot = (slot + 1) % len(slots)
        return slot


class ChunkList:
    """The chunks of one file.

    Attributes:
        ids: The chunk ids in file order, with repeats.
        offsets: The start of each chunk in the file, followed by the size of the file.
    """

    def __init__(self, ids: Sequence[bytes], sizes: Iterable[int]) -> None:
        self.ids = ids
        self.offsets = array("Q", accumulate(sizes, initial=0))

    @cached_property
    def index(self) -> IdIndex:
        """The index of the ids, which is built on first use."""
        return IdIndex(self.ids)

    def size_at(self, position: int) -> int:
        """Return the number of file bytes that the chunk at a position covers."""
        return self.offsets[position + 1] - self.offsets[position]
