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
Those that overlap most are chosen. The functions are pure.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterator, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final

MAX_BASES: Final = 4
"""Maximum number of old chunks returned for one new chunk."""
_MAX_CANDIDATES: Final = 16
"""Limits the work for one new chunk if the old chunks are unusually small."""

Reference = tuple[bytes, int]
"""A chunk id and the number of file bytes that the chunk covers."""
ReplacedChunks = dict[bytes, tuple[bytes, ...]]
"""The ids of the old chunks that each new chunk has replaced."""
_Span = tuple[bytes, int, int]
_span_start: Final = itemgetter(1)
_span_end: Final = itemgetter(2)


def find_replaced_chunks(
    old: Sequence[Reference],
    new: Sequence[Reference],
    wanted: Collection[bytes],
    tolerance: int = 0,
) -> ReplacedChunks:
    """Map new chunks to the old chunks that they replaced.

    ``old`` and ``new`` are the references of the file. ``wanted`` holds the ids that need bases.
    Each id gets at most `MAX_BASES` bases. A chunk that replaced nothing is omitted. If the
    sizes in ``new`` are estimates, ``tolerance`` is the allowed error of an offset, in bytes.
    """
    old_index = {name: at for at, (name, _) in enumerate(old)}
    kept = {name for name, _ in new} & old_index.keys()
    found: ReplacedChunks = {}
    for start, stop in _changed_chunk_runs(new, kept):
        run = new[start:stop]
        length = sum(size for _, size in run)
        behind = old_index[new[start - 1][0]] + 1 if start else 0
        before = old_index[new[stop][0]] if stop < len(new) else len(old)
        # Where the old chunks would lie in the run, counted from its start and from its end.
        ahead = list(_old_chunk_spans(old, range(behind, len(old)), kept, length + tolerance))
        back = list(_old_chunk_spans(old, range(before - 1, -1, -1), kept, length + tolerance))
        back = [(name, length - high, length - low) for name, low, high in reversed(back)]
        at = 0
        for name, size in run:
            if name in wanted and name not in found:
                low, high = at - tolerance, at + size + tolerance
                spans = [
                    *_overlapping_spans(ahead, low, high),
                    *_overlapping_spans(back, low, high),
                ]
                found[name] = _nearest_chunks(spans, at, at + size)
            at += size
    return {name: bases for name, bases in found.items() if bases}


def _changed_chunk_runs(
    new: Sequence[Reference], kept: Collection[bytes]
) -> Iterator[tuple[int, int]]:
    """Yield the start and end index of each run of chunks that are not in ``kept``."""
    start = 0
    for is_kept, run in groupby(name in kept for name, _ in new):
        stop = start + sum(1 for _ in run)
        if not is_kept:
            yield start, stop
        start = stop


def _old_chunk_spans(
    old: Sequence[Reference], indexes: range, kept: Collection[bytes], length: int
) -> Iterator[_Span]:
    """Yield old chunks, each with its start and end, until one is kept or ``length`` is full."""
    at = 0
    for index in indexes:
        name, size = old[index]
        if name in kept or at >= length:
            return
        yield name, at, at + size
        at += size


def _overlapping_spans(spans: Sequence[_Span], start: int, stop: int) -> Sequence[_Span]:
    """Return the spans that overlap the range from ``start`` to ``stop``; ``spans`` ascend."""
    first = bisect_right(spans, start, key=_span_end)
    return spans[first : min(bisect_left(spans, stop, key=_span_start), first + _MAX_CANDIDATES)]


def _nearest_chunks(spans: Sequence[_Span], start: int, stop: int) -> tuple[bytes, ...]:
    """Return the chunks that overlap a range most or miss it least, in the order of ``spans``."""
    by_distance = sorted(spans, key=lambda span: max(span[1], start) - min(span[2], stop))
    nearest = list(dict.fromkeys(name for name, _, _ in by_distance))[:MAX_BASES]
    return tuple(dict.fromkeys(name for name, _, _ in spans if name in nearest))
