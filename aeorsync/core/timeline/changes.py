"""Defines one change of one file, and recognizes renames among such changes.

The tree stores a rename as a deletion and a new path, which its move record connects. Without a
record, they are paired if they have the same content (`_is_likely_move`).

Ransomware moves nothing: it writes ``a.txt.locked`` or ``a.locked``, and deletes ``a.txt``. Such a
pair is shown as renamed and changed, so that it counts as damage.
"""

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Iterator
from operator import attrgetter
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from aeorsync.core.dicts import group_pairs
from aeorsync.core.dots import NO_AUTHOR

MAX_GAP_MS: Final = 120_000
"""Changes that are further apart than this do not belong together."""
_SLOW_MOVE_MS: Final = 3_600_000
"""Maximum time between the two halves of a move. Moving a large folder is slow."""

type Action = Literal["added", "changed", "renamed", "deleted", "restored"]
type DamageKind = Literal["overwritten", "backdated", "renamed", "deleted", "duplicated"]
"""The kind of damage that a change would be if it hit many files. See `wire.timeline`."""

time_of: Final = attrgetter("when")


class FileChange(msgspec.Struct, frozen=True, gc=False):
    """One change of a file or symlink. Times are milliseconds since the Unix epoch."""

    when: int
    key: bytes  # tree key of the path; for a rename, of the old path
    action: Action
    author: int  # see `core.dots`
    harm: DamageKind | None = None
    # These describe the version that arrived or was deleted, and only serve to pair renames.
    content: bytes = b""
    created: int = 0
    mtime: int = 0
    since: int = 0  # when a deleted version had arrived
    target: bytes = b""  # tree key of the new path, if the file was renamed within the directory
    is_merge: bool = False  # whether the new content is the result of an automatic merge


def pair_renames(
    changes: list[FileChange], recorded_target: Callable[[FileChange], bytes | None]
) -> list[FileChange]:
    """Return the changes, with one rename in place of each pair of a deletion and a new path.

    ``recorded_target`` returns the key to which a deleted file was moved, if that is recorded.
    """
    deletions = [one for one in changes if one.action == "deleted"]
    if not deletions:
        return changes
    arrivals = [one for one in changes if one.action in {"added", "restored"}]
    result = [one for one in changes if one.action in {"changed", "renamed"}]
    if arrivals:
        pairs, deletions, arrivals = _pair_by_criterion(
            deletions, arrivals, recorded_target, attrgetter("key"), _is_arrival_of_move
        )
        result += _rename_changes(pairs)
    for of_deletion, of_arrival in _CRITERIA:
        if deletions and arrivals:
            pairs, deletions, arrivals = _pair_by_criterion(
                deletions, arrivals, of_deletion, of_arrival, _is_likely_move
            )
            result += _rename_changes(pairs)
        # A restore deletes damaged files and brings back good ones: that is no rename.
        result += [one for one in arrivals if one.action == "restored"]
        arrivals = [one for one in arrivals if one.action == "added"]
    return result + deletions + arrivals


def without_extension(key: bytes) -> bytes:
    """Return a tree key without the last extension of its name."""
    dot = key.rfind(b".")
    return key[:dot] if dot > key.rfind(b"\0") + 1 else key


def _key_without_extension(change: FileChange) -> bytes:
    return without_extension(change.key)


type _Criterion = Callable[[FileChange], Hashable]
type _PairTest = Callable[[FileChange, FileChange], bool]
type _Pair = tuple[FileChange, FileChange]
_CRITERIA: Final[tuple[tuple[_Criterion, _Criterion], ...]] = (
    (attrgetter("content"), attrgetter("content")),
    (attrgetter("key"), _key_without_extension),  # a.txt became a.txt.locked
    (_key_without_extension, _key_without_extension),  # a.txt became a.locked
)


def _pair_by_criterion(
    deletions: list[FileChange],
    arrivals: list[FileChange],
    of_deletion: _Criterion,
    of_arrival: _Criterion,
    accepts: _PairTest,
) -> tuple[list[_Pair], list[FileChange], list[FileChange]]:
    """Return the pairs that agree in a criterion, and the remaining deletions and arrivals."""
    candidates = group_pairs(
        (of_arrival(arrival), arrival) for arrival in sorted(arrivals, key=time_of)
    )
    pairs, unpaired = [], []
    # The latest first: a file may be deleted, restored, and only then renamed.
    for deletion in sorted(deletions, key=time_of, reverse=True):
        alike = candidates.get(of_deletion(deletion))
        if alike and (found := _take_nearest(alike, deletion, accepts)):
            pairs.append((deletion, found))
        else:
            unpaired.append(deletion)
    return pairs, unpaired, [one for alike in candidates.values() for one in alike]


def _take_nearest(
    alike: list[FileChange], deletion: FileChange, accepts: _PairTest
) -> FileChange | None:
    """Remove and return the arrival closest in time that can form a rename with a deletion."""
    after = len(alike)
    if alike[-1].when > deletion.when:
        after = bisect_left(alike, deletion.when + 1, key=time_of)
    for at in (after - 1, after):
        if 0 <= at < len(alike) and accepts(deletion, alike[at]):
            return alike.pop(at)
    return None


def _is_arrival_of_move(deletion: FileChange, arrival: FileChange) -> bool:
    return arrival.action == "added" and abs(deletion.when - arrival.when) <= MAX_GAP_MS


def _is_likely_move(
    deletion: FileChange, arrival: FileChange, max_gap_ms: int = MAX_GAP_MS
) -> bool:
    """Whether the deletion and the arrival of matching files are a move that left no record."""
    distance, age = abs(deletion.when - arrival.when), arrival.when - deletion.since
    if distance > max_gap_ms or age <= 0 or arrival.key == deletion.key:
        return False
    # A moved file keeps the author of its content, but also its identity or its date.
    is_unrelated = arrival.created != deletion.created and arrival.mtime != deletion.mtime
    if is_unrelated and len({deletion.author, arrival.author} - {NO_AUTHOR}) > 1:
        return False
    # Equal files that were uploaded one after the other are not renames of each other.
    is_duplicate = arrival.content == deletion.content and arrival.mtime != deletion.mtime
    return not is_duplicate or distance < age


def likely_sources(
    arrival: FileChange, until_ms: int, deletions: Iterable[FileChange]
) -> list[bytes]:
    """Return the keys from which a file may have come without a record, the most likely first.

    The caller compares the contents. The time of an arrival without a record is an estimate, and
    may be as late as ``until_ms``, the end of that version.
    """
    ranked = []
    for deletion in deletions:
        nearest = replace(arrival, when=max(arrival.when, min(deletion.when, until_ms)))
        if _is_likely_move(deletion, nearest, _SLOW_MOVE_MS):
            is_renamed = deletion.key.rpartition(b"\0")[2] != arrival.key.rpartition(b"\0")[2]
            ranked.append((is_renamed, abs(deletion.when - arrival.when), deletion.key))
    return [key for *_, key in sorted(ranked)]


def _rename_changes(pairs: Iterable[_Pair]) -> Iterator[FileChange]:
    for deletion, arrival in pairs:
        when, key, author = min(deletion.when, arrival.when), deletion.key, deletion.author
        if deletion.content != arrival.content:
            yield FileChange(when, key, "changed", author, "renamed", target=arrival.key)
        is_suffixed = len(arrival.key) > len(key) and without_extension(arrival.key) == key
        harm: DamageKind | None = "renamed" if is_suffixed else None
        yield FileChange(when, key, "renamed", author, harm, target=arrival.key)
