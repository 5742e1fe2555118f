"""Retains resolved conflicts, so that one version or the whole conflict can be restored.

Each discarded version is stored like a deleted file, as a separate tombstone. So is each side of
the conflict, including the side that was kept, because the resolving version has a different time,
node and base. A tombstone has its own id, stamp and node, so those of the side are encoded in the
name:

    /.aeordb-system/forks/given-up/<path>/<id of the version>
    /.aeordb-system/forks/settled/<path>/<id of the resolving version>.<number of sides>
                                         .<id, stamp and node of this side>[.deleted]
    /.aeordb-system/forks/settled/<path>/<id of the resolving version>.copy.<id of the copy>
                                         a symlink to a file that was saved beside the path
    /.aeordb-system/forks/settled/<path>/<id of the resolving version>.former
                                         a symlink to its previous id (`keep_only_versions`)
    /.aeordb-system/forks/settled/<path>/<id of the resolving version>.ancestor.<id>
                                         names the ancestor that a merge used; the id is
                                         ``unknown`` if a client made the merge
    /.aeordb-system/forks/settled/<path>/<id of a merged side>.branch.<id>
                                         names the version from which that side branched off
    /.aeordb-system/forks/settled/<path>/<id of a replaced version>.skipped.<id>
                                         names a version that its successor was based on, and that
                                         this node did not have
    /.aeordb-system/forks/settled/<path>/unseen.<id>
                                         names a version that was replaced on a node that did not
                                         have it, and therefore could not retain it

These records therefore replicate and expire like any deletion (`cluster.members.tombstones`).
Garbage collection preserves their chunks, and the live tree does not contain them. They are stored
under ``forks/`` because the filters of a peer connection exclude a record there if they exclude
its path, and clients can still read the chunks that it shares with files.

The draft writes the tombstones in the commit that resolves the conflict (`storage.commit.draft`).
A node also writes them when it receives a resolved conflict without them, as older nodes stored
it. All nodes use the same names.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from aeorsync.core.merge import (
    conflict_resolutions,
    decode_winner,
    discarded_versions,
    is_purged,
)
from aeorsync.core.paths import MAX_PATH, TreePath, from_key, to_key
from aeorsync.core.versions import (
    Dot,
    Entry,
    Kind,
    Vector,
    Version,
    covers,
    symlink_content,
)
from aeorsync.node.storage.commit.arrivals import ArrivalReader, ArrivalTime, default_arrival
from aeorsync.node.storage.commit.path_state import PathState, state_of
from aeorsync.node.storage.tree.snapshot_records import DISCARDED, HISTORY_PREFIXES, RESOLVED
from aeorsync.node.storage.tree.views import View, is_system_key

type Tombstone = tuple[bytes | None, PathState]
"""The key and state of a record. The key is None for a system path or a path that is too long."""

type EndReason = Literal["replaced", "deleted", "given up", "in conflict"]
"""The reason why a version is not visible to readers."""

_COPY: Final = "copy."
_ANCESTOR: Final = ".ancestor."
_UNKNOWN: Final = "unknown"
_BRANCH: Final = ".branch."
_SKIPPED: Final = ".skipped."
_UNSEEN: Final = "unseen."
_MAX_UNSEEN: Final = 16
"""Maximum `unseen_version_records` of one write. A client's vector can name thousands."""
_FORMER: Final = ".former"
_NUMBER: Final = "[1-9a-f][0-9a-f]{0,15}"
_ID: Final = re.compile(rf"{_NUMBER}-{_NUMBER}\Z")
_SIDE: Final = re.compile(
    rf"(?P<count>{_NUMBER})\.(?P<id>{_NUMBER}-{_NUMBER})"
    rf"\.(?P<stamp>{_NUMBER})\.(?P<node>{_NUMBER})"
    r"(?P<deleted>\.deleted)?\Z"
)


class PastVersion(msgspec.Struct, frozen=True):
    """An earlier version of a path that can be restored."""

    # The state with its original id, time and node. A deleted or discarded version has the time
    # and node of the deletion or discard instead.
    version: Version
    until: int  # when it stopped being visible, in milliseconds since the Unix epoch
    end: EndReason
    since: int = 0  # when the previous version stopped being visible, if known
    arrival: ArrivalTime | None = None  # as recorded, see `storage.commit.arrivals`

    @property
    def arrived_ms(self) -> int:
        """The time at which the state arrived at the path, in milliseconds since the epoch."""
        if self.arrival is not None:
            return self.arrival.when_ms
        if self.end == "replaced":
            return self.version.updated
        default = default_arrival(self.version, is_deletion=True)
        # A version that ended no earlier than this one was in conflict with it.
        return max(default, self.since) if self.since < self.until else default


class ResolvedConflict(msgspec.Struct, frozen=True):
    """A conflict as it was before a version resolved it."""

    # The visible versions, with their times, nodes and bases. Their ids are meaningless.
    sides: list[Version]
    # Path and id of each version that was saved beside the path.
    copies: list[tuple[TreePath, str]]


def discarded_version_key(key: bytes, version_id: str) -> bytes | None:
    """Return the key of the tombstone that stores a discarded version of a path.

    Returns None for system records, which are never restored, and if the key would exceed
    `MAX_PATH`.
    """
    return _record_key(DISCARDED, key, version_id)


def resolution_records(key: bytes, before: Entry, after: Entry) -> Iterator[Tombstone]:
    """Yield the records to store when a change fully or partly resolves a conflict."""
    if is_purged(before, after):
        return
    for version in discarded_versions(before, after):
        yield discarded_version_record(key, version)
    for successor, sides in conflict_resolutions(before, after):
        yield from conflict_side_records(key, successor, sides)


def discarded_version_record(key: bytes, version: Version) -> Tombstone:
    """Return the record that stores a discarded version."""
    state = state_of(version, deleted=True, author=version.author)
    return discarded_version_key(key, version.id), state


def conflict_side_records(
    key: bytes, successor: Version, sides: Sequence[Version]
) -> Iterator[Tombstone]:
    """Yield the records that store the sides of a conflict resolved by ``successor``."""
    for side in sides:
        name = f"{successor.id}.{len(sides):x}.{side.id}.{side.stamp:x}.{side.node:x}"
        record_key = _record_key(RESOLVED, key, name + ".deleted" * side.deleted)
        yield record_key, state_of(side, deleted=True, author=side.author)


def conflict_copy_record(
    key: bytes, successor: Version, path: TreePath, copy: Version
) -> Tombstone:
    """Return the record that locates a copy made when ``successor`` resolved a conflict."""
    return _record_key(RESOLVED, key, f"{successor.id}.{_COPY}{copy.id}"), _symlink_tombstone(path)


def former_id_record(key: bytes, successor: Version, former: Version) -> Tombstone:
    """Return the record that identifies ``successor`` as a rewrite of ``former``."""
    return _record_key(RESOLVED, key, successor.id + _FORMER), _symlink_tombstone(former.id)


def merge_ancestor_record(key: bytes, merge: Version, ancestor: Version | None) -> Tombstone:
    """Return the record that names a merge's ancestor, which an undo would otherwise obscure.

    ``ancestor`` is None for a merge that a client made. Only this record marks such a merge. With
    `MERGED_BASE`, it could become the ancestor of a concurrent resolution (`core.ancestors`, rule
    3), and the next merge would drop the lines that a user chose.
    """
    ancestor_id = _UNKNOWN if ancestor is None else ancestor.id
    name = merge.id + _ANCESTOR + ancestor_id
    return _record_key(RESOLVED, key, name), _symlink_tombstone(ancestor_id)


def is_client_merge(view: View, key: bytes, dot: Dot) -> bool:
    """Whether a client made a version by merging a conflict."""
    incarnation, n = dot
    record_key = _record_key(RESOLVED, key, f"{incarnation:x}-{n:x}{_ANCESTOR}{_UNKNOWN}")
    return record_key is not None and view.entry(record_key) is not None


def list_merge_ancestors(view: View, path: TreePath) -> Iterator[tuple[Dot, Dot]]:
    """Yield the merges of a path, each with the ancestor that it used."""
    return _list_id_pairs(view, path, _ANCESTOR)


def branch_point_record(key: bytes, side: Version, earlier: Version) -> Tombstone:
    """Return the record that names the version from which a merged side branched off."""
    name = side.id + _BRANCH + earlier.id
    return _record_key(RESOLVED, key, name), _symlink_tombstone(earlier.id)


def list_branch_points(view: View, path: TreePath) -> Iterator[tuple[Dot, Dot]]:
    """Yield the merged sides of a path, each with a version from which it branched off."""
    return _list_id_pairs(view, path, _BRANCH)


def skipped_version_records(key: bytes, before: Entry, context: Vector) -> Iterator[Tombstone]:
    """Yield the records for a write whose author had seen versions that this node lacks.

    The node may lag, or may have been restored from a backup. Without these records, the versions
    that the write replaces would pass for the ones that it was edited from (`core.ancestors`).
    """
    known = before.context
    skipped = next((f"{run:x}-{n:x}" for run, n in context if not covers(known, (run, n))), None)
    for replaced in before.versions:
        if skipped and not replaced.deleted and covers(context, replaced.dot):
            name = replaced.id + _SKIPPED + skipped
            yield _record_key(RESOLVED, key, name), _symlink_tombstone(skipped)


def unseen_version_records(key: bytes, known: Vector, context: Vector) -> Iterator[Tombstone]:
    """Yield the records that ask other nodes to retain the versions that a write replaces unseen.

    ``known`` covers the versions that this node has seen, and ``context`` those of the author.
    """
    unseen = [f"{run:x}-{n:x}" for run, n in context if not covers(known, (run, n))]
    for version_id in unseen[:_MAX_UNSEEN]:
        yield unseen_version_key(key, version_id), _symlink_tombstone(version_id)


def unseen_version_key(key: bytes, version_id: str) -> bytes | None:
    """Return the key of one of the `unseen_version_records`."""
    return _record_key(RESOLVED, key, _UNSEEN + version_id)


def list_indirectly_replaced(view: View, path: TreePath) -> Iterator[Dot]:
    """Yield the versions of a path that have `skipped_version_records`."""
    return (replaced for replaced, _ in _list_id_pairs(view, path, _SKIPPED))


def _list_id_pairs(view: View, path: TreePath, separator: str) -> Iterator[tuple[Dot, Dot]]:
    for name, _tombstone in _list_path_records(view, RESOLVED, path):
        first, _, second = name.partition(separator)
        if _ID.match(first) and _ID.match(second):
            yield _dot_from_id(first), _dot_from_id(second)


def list_resolutions(view: View, path: TreePath) -> Iterator[tuple[Dot, Version]]:
    """Yield each side of a path's resolved conflicts, after the version that replaced it."""
    for name, tombstone in _list_path_records(view, RESOLVED, path):
        successor, _, rest = name.partition(".")
        if (side := _SIDE.match(rest)) and _ID.match(successor):
            version = version_from_tombstone(tombstone, side["id"])
            is_deleted = side["deleted"] is not None
            yield _dot_from_id(successor), with_stamp_from_name(version, side, deleted=is_deleted)


def was_rewritten(find: Callable[[bytes], Entry | None], key: bytes, version: Version) -> bool:
    """Whether a version was rewritten when another version was deleted."""
    record_key = _record_key(RESOLVED, key, version.id + _FORMER)
    return record_key is not None and find(record_key) is not None


def former_dots(
    find: Callable[[bytes], Entry | None], key: bytes, version: Version, author: int | None
) -> Iterator[Dot]:
    """Yield the dots that a version had before it was rewritten, newest first.

    If ``author`` is given, stop at the first rewrite by a different author.
    """
    name = version.id
    while True:
        record_key = _record_key(RESOLVED, key, name + _FORMER)
        entry = None if record_key is None else find(record_key)
        if entry is None or author not in {None, entry.versions[0].author}:
            return
        name = entry.versions[0].target
        yield _dot_from_id(name)


def _symlink_tombstone(target: str) -> PathState:
    text = target.encode()
    content = symlink_content(text)
    return PathState(kind=Kind.SYMLINK, deleted=True, content=content, target=target)


def _record_key(prefix: bytes, key: bytes, name: str) -> bytes | None:
    record_key = prefix + key + b"\0" + name.encode()
    return None if is_system_key(key) or len(record_key) >= MAX_PATH else record_key


def is_history_key(key: bytes) -> bool:
    """Whether a key belongs to a history record of a path."""
    return key.startswith(HISTORY_PREFIXES)


def list_discarded_versions(view: View, path: TreePath) -> Iterator[PastVersion]:
    """Yield the retained discarded versions of a path, in no particular order."""
    for name, tombstone in _list_path_records(view, DISCARDED, path):
        if _ID.match(name):
            yield PastVersion(
                version_from_tombstone(tombstone, name), tombstone.updated, "given up"
            )


def list_resolved_sides(
    view: View, path: TreePath, arrivals: ArrivalReader
) -> Iterator[tuple[bytes, PastVersion]]:
    """Yield the live sides of resolved conflicts at and below a path, with their keys.

    A side that was not discarded has the id of the version that succeeds it.
    """
    for record_key, data in list_history_records(view, RESOLVED, path):
        key, _, name = record_key[len(RESOLVED) :].rpartition(b"\0")
        successor, _, rest = name.decode().partition(".")
        side = _SIDE.match(rest)
        if side is None or side["deleted"]:
            continue
        discarded_key = discarded_version_key(key, side["id"])
        is_discarded = discarded_key is not None and view.entry(discarded_key) is not None
        version_id = side["id"] if is_discarded else successor
        if _ID.match(version_id):
            tombstone = decode_winner(data)
            version = version_from_tombstone(with_stamp_from_name(tombstone, side), version_id)
            arrival = arrivals.find(key, _dot_from_id(side["id"]))
            yield key, PastVersion(version, tombstone.updated, "replaced", arrival=arrival)


def version_from_tombstone(tombstone: Version, version_id: str) -> Version:
    """Return the version that a tombstone stores, with its original id."""
    incarnation, n = _dot_from_id(version_id)
    return replace(tombstone, deleted=False, incarnation=incarnation, n=n)


def _dot_from_id(version_id: str) -> Dot:
    incarnation, _, n = version_id.partition("-")
    return int(incarnation, 16), int(n, 16)


def with_stamp_from_name(tombstone: Version, name: re.Match[str], **changes: object) -> Version:
    """Return the version in a tombstone, with the stamp and node encoded in its name."""
    # Prevent a peer from introducing a future stamp through a name.
    stamp = min(int(name["stamp"], 16), tombstone.stamp)
    return replace(tombstone, stamp=stamp, node=int(name["node"], 16), **changes)


def list_history_records(
    view: View, prefix: bytes, path: TreePath
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the tombstones under a prefix that belong to a path or its descendants."""
    folder = from_key(prefix[:-1]) + path.rstrip("/")
    return view.tombstones(TreePath(folder), system=True)


def find_resolved_conflict(view: View, path: TreePath, version_id: str) -> ResolvedConflict | None:
    """Return the conflict that a version resolved, or None if its records are incomplete."""
    sides, copies, count = [], [], 0
    for name, tombstone in _list_path_records(view, RESOLVED, path):
        successor, _, rest = name.partition(".")
        side = _SIDE.match(rest)
        if successor != version_id:
            continue
        if side is not None:
            count = int(side["count"], 16)
            sides.append(
                with_stamp_from_name(tombstone, side, deleted=side["deleted"] is not None)
            )
        elif rest.startswith(_COPY) and tombstone.target:
            copies.append((TreePath(tombstone.target), rest.removeprefix(_COPY)))
    # Some sides may not have arrived yet, or may already have expired.
    return ResolvedConflict(sides, copies) if sides and len(sides) == count else None


def _list_path_records(view: View, prefix: bytes, path: TreePath) -> Iterator[tuple[str, Version]]:
    """Yield the names and tombstones of a path's records under a prefix."""
    folder = prefix + to_key(path)
    for key, data in view.tombstones(from_key(folder), system=True):
        name = key[len(folder) + 1 :]
        if b"\0" not in name:
            yield name.decode(), decode_winner(data)
