"""Finds the old chunks that a new chunk replaced, which are the best delta bases.

Both versions of a file are lists of chunks. A run of new chunks lies between two *anchors*. An
anchor is a chunk that is also in the old list, or an end of the file. In the old list, the
replaced chunks follow the first anchor or precede the second, up to the next chunk that is still
in use:

    old   A  B  C  D  E          X and C both follow B and precede D, so X replaced C
    new   A  B  X  D  E

    old   A  B  C  D             the halves were swapped; X holds the end of D, which followed C,
    new   C  X  B  Y             and the start of A, which preceded B

No content is searched, so the cost is one pass over both lists. An old chunk is a base of a new
chunk only if their ranges overlap, within a tolerance, when measured from one of the anchors.
Those that overlap most are chosen. Long lists stay packed (`core.chunks.packed`).
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from typing import Final

from aeorsync.core.chunks.packed import ChunkList

MAX_BASES: Final = 4
"""Maximum number of old chunks returned for one new chunk."""
_MAX_CANDIDATES: Final = 16
"""Limits the work for one new chunk if the old chunks are unusually small."""

Reference = tuple[bytes, int]
"""A chunk id and the number of file bytes that the chunk covers."""
ReplacedChunks = dict[bytes, tuple[bytes, ...]]
"""The ids of the old chunks that each new chunk has replaced."""
_Span = tuple[bytes, int, int]


class DeltaBaseFinder:
    """Compares two versions of a file once, and then finds the bases of any new chunk."""

    def __init__(self, old: ChunkList, new: ChunkList, tolerance: int = 0) -> None:
        """If the new sizes are estimates, ``tolerance`` is the allowed error of an offset."""
        self._old = old
        self._new = new
        self._tolerance = tolerance
        # For each chunk of a list, whether the other list has it too.
        self._old_anchors = bytes(name in new.index for name in old.ids)
        self._new_anchors = bytes(name in old.index for name in new.ids)

    def find(self, wanted: Iterable[bytes]) -> ReplacedChunks:
        """Map new chunks to at most `MAX_BASES` old ones. Omit those that replaced nothing."""
        found: ReplacedChunks = {}
        for name in wanted:
            position = self._new.index.find(name)
            if position is None or self._new_anchors[position]:
                continue
            if bases := self._bases_at(position):
                found[name] = bases
        return found

    def _bases_at(self, position: int) -> tuple[bytes, ...]:
        old, new = self._old, self._new
        # The run of new chunks around this one.
        start = self._new_anchors.rfind(1, 0, position) + 1
        stop = _next_anchor(self._new_anchors, position)
        # The old chunks after the run's first anchor, and those before its second.
        first = self._old_position(start - 1) + 1 if start else 0
        end = self._old_position(stop) if stop < len(new.ids) else len(old.ids)
        following = range(first, _next_anchor(self._old_anchors, first))
        preceding = range(self._old_anchors.rfind(1, 0, end) + 1, end)
        low, high = new.offsets[position], new.offsets[position + 1]
        spans = [
            *self._overlapping(following, new.offsets[start] - old.offsets[first], low, high),
            *self._overlapping(preceding, new.offsets[stop] - old.offsets[end], low, high),
        ]
        return _nearest_chunks(spans, low, high)

    def _old_position(self, anchor: int) -> int:
        """Return the position in the old list of an anchor of the new list."""
        return self._old.index.find(self._new.ids[anchor]) or 0

    def _overlapping(self, candidates: range, shift: int, low: int, high: int) -> list[_Span]:
        """Return the old chunks that overlap a range of the new file when moved by ``shift``."""
        ids, offsets = self._old.ids, self._old.offsets
        first = max(candidates.start, bisect_right(offsets, low - self._tolerance - shift) - 1)
        stop = min(candidates.stop, bisect_left(offsets, high + self._tolerance - shift))
        return [
            (ids[at], offsets[at] + shift, offsets[at + 1] + shift)
            for at in range(first, stop)[:_MAX_CANDIDATES]
        ]


def find_replaced_chunks(
    old: Sequence[Reference], new: Sequence[Reference], wanted: Iterable[bytes], tolerance: int = 0
) -> ReplacedChunks:
    """Return the bases of the ``wanted`` chunks of a short list; see `DeltaBaseFinder`."""
    return DeltaBaseFinder(_to_list(old), _to_list(new), tolerance).find(wanted)


def _to_list(references: Sequence[Reference]) -> ChunkList:
    return ChunkList([name for name, _ in references], (size for _, size in references))


def _next_anchor(anchors: bytes, start: int) -> int:
    """Return the position of the first anchor from ``start`` on, or the end of the list."""
    position = anchors.find(1, start)
    return len(anchors) if position < 0 else position


def _nearest_chunks(spans: Sequence[_Span], start: int, stop: int) -> tuple[bytes, ...]:
    """Return the chunks that overlap a range most or miss it least, in the order of ``spans``."""
    by_distance = sorted(spans, key=lambda span: max(span[1], start) - min(span[2], stop))
    nearest = list(dict.fromkeys(name for name, _, _ in by_distance))[:MAX_BASES]
    return tuple(dict.fromkeys(name for name, _, _ in spans if name in nearest))
