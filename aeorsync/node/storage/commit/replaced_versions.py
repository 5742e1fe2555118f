"""Retains each replaced version, so that it can be restored.

A replaced version is stored like a deleted file, as a separate tombstone whose name records when
and where the version was written:

    /.aeordb-system/forks/replaced/<path>/<stamp>.<node>.<id of the version>[.deleted]

Past versions are stored under ``forks/`` because peer filters exclude anything there along with
the path that it belongs to, whereas the rest of the system namespace is sent to every peer.

The tombstone replicates like any deletion, and garbage collection preserves its chunks. The node
that writes the newer version writes the tombstone in the same commit. If that node never had the
replaced version, the nodes that had it write the tombstone when they receive the change. Each node
removes it independently once newer versions cover its period (`core.thinning`). The tombstone
cannot resurrect a deleted file, so no node has to wait for the others.

Where a folder limits its copies, every replaced version is retained, even without a retention
period, and nodes do wait (`storage.maintenance.awaited_history`).

A deleted file has its tombstone at its own path. When something new is written there, that
tombstone moves here and is marked ``deleted``. Directories are retained in the same way, but only
for point-in-time restores (`storage.snapshots.timeline`).

A program that writes continuously would leave thousands of versions. Once a path has
`MAX_PER_MINUTE` retained versions from one minute, versions that the same API key replaces within
a second are therefore not retained. The first versions of such a burst remain, and so does the
last one.

The common base of conflicting versions is also retained, so that a user can merge them
(`ConflictBases`).
"""

import re
from collections.abc import Callable, Collection, Iterator
from itertools import islice
from typing import Final

from msgspec.structs import replace

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.hlc import make_stamp
from aeorsync.core.merge import decode_winner, is_purged, replaced_versions, visible_versions
from aeorsync.core.paths import MAX_PATH, TreePath, from_key, to_key
from aeorsync.core.times import HOUR_MS, MINUTE_MS
from aeorsync.core.tree import merkle
from aeorsync.core.versions import Content, Dot, Entry, Version, decode_entry
from aeorsync.node.storage.commit.arrivals import ArrivalReader
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.commit.resolved_conflicts import (
    PastVersion,
    discarded_version_record,
    list_discarded_versions,
    unseen_version_key,
)
from aeorsync.node.storage.commit.succession import (
    ArrivalRecorder,
    creates_only_new_paths,
    newly_hidden_versions,
    superseded_versions,
)
from aeorsync.node.storage.content.remote_chunks import ContentPlacement
from aeorsync.node.storage.tree.snapshot_records import REPLACED
from aeorsync.node.storage.tree.views import View, is_system_key

MIN_LIFETIME_MS: Final = 1_000
"""A version that lasted this long is retained even beyond `MAX_PER_MINUTE`."""
MAX_PER_MINUTE: Final = 100
"""Retained versions per path and minute, beyond which short-lived versions are dropped."""
_AFTER_STAMPS: Final = b"1"
"""The names of replaced versions sort before this value until the year 2527."""
_HEX: Final = b"([0-9a-f]{1,16})"
_NAME: Final = re.compile(rb"%s\.%s\.%s-%s(\.deleted)?\Z" % ((_HEX,) * 4))
"""The name of a replaced version: its stamp, its node, both parts of its dot, and the mark."""
DELETED_MARK: Final = b".deleted"
"""The name suffix of a version that was a deletion."""
MAX_BASE_SIZE: Final = 1 << 20
"""Maximum size in bytes of a file remembered as a base. Users merge only text files."""
_MAX_BASES: Final = 10_000


def retain_replaced_versions(
    draft: Draft, retention_s: Callable[[TreePath], int], placement: ContentPlacement
) -> None:
    """Retain the versions that this operation replaces, or that a peer did not retain.

    Also records when the new states arrived. The versions that a long operation replaces were
    already retained before its edits were adopted.

    ``retention_s`` returns the retention period in seconds for the replaced versions of a path.
    """
    if creates_only_new_paths(draft):
        return
    arrivals = ArrivalRecorder(
        draft, lambda key, old: draft.is_edited(replaced_version_key(key, old) or b"")
    )
    for key, before, after in draft.edits(0):
        if is_system_key(key):
            continue
        if before is not None and is_purged(before, after):
            _retain_purged_content(draft, key, before, after, placement)
            continue
        for old, is_wanted in (
            () if before is None else _list_unretained(draft, key, before, after)
        ):
            is_due = is_wanted and retention_s(from_key(key))
            if is_due or placement.may_be_partial(key, old.updated):
                retain_version(draft, key, old)
        if key not in draft.peer_merged_keys:
            arrivals.record_change(key, before, after)
    arrivals.finish()


def _retain_purged_content(
    draft: Draft, key: bytes, before: Entry, after: Entry, placement: ContentPlacement
) -> None:
    """Retain purged files that a member may have copied, until the purge removes the history.

    It then keeps their content as long as necessary (`storage.maintenance.purging`).
    """
    for old in before.versions:
        is_gone = old.is_file and old not in after.versions
        if is_gone and placement.may_be_partial(key, old.updated):
            record_key = replaced_version_key(key, old)
            if record_key is not None and draft.entry(record_key) is None:
                retain_version(draft, key, old)


def _list_unretained(
    draft: Draft, key: bytes, before: Entry, after: Entry
) -> list[tuple[Version, bool]]:
    """Return the versions that a change supersedes and that no node has retained yet.

    Each comes with whether the history wants it.
    """
    hidden = newly_hidden_versions(before, after)
    if key not in draft.peer_merged_keys:
        return [
            (old, _is_worth_retaining(draft, old) or not _is_in_burst(draft, key, old))
            for old in (*superseded_versions(before, after), *hidden)
        ]
    found = []
    for old in (*replaced_versions(before, after), *hidden):
        record_key = replaced_version_key(key, old)
        if record_key is None or draft.entry(record_key) is not None:
            continue
        # Its successor may have been replaced too, and then only this record is left as evidence.
        if old in hidden or draft.entry(unseen_version_key(key, old.id) or b"") is not None:
            found.append((old, True))
        elif direct := [one for one in after.versions if _is_direct_successor(one, old, before)]:
            found.append((old, any(_is_record_overdue(draft, key, old, one) for one in direct)))
    return found


def _is_record_overdue(draft: Draft, key: bytes, version: Version, successor: Version) -> bool:
    """Whether the peer that replaced a version should have retained it.

    After an hour, the record may have been thinned out instead.
    """
    is_brief = successor.updated - version.updated < MIN_LIFETIME_MS
    is_recent = draft.now_ms - successor.updated < HOUR_MS
    return is_recent and not (is_brief and _is_in_burst(draft, key, version))


def _is_direct_successor(successor: Version, version: Version, entry: Entry) -> bool:
    """Whether ``successor`` directly follows ``version``.

    A node that never had ``version`` records no base. The writer may have seen all of
    ``entry``, which can include an earlier deletion.
    """
    if successor.base or successor.deleted:
        return successor.base == version.content.hash
    return successor.vector in {version.context, entry.context}


def retain_version(draft: Draft, key: bytes, version: Version) -> None:
    """Retain a version that the current operation replaces, however briefly it existed."""
    record_key = replaced_version_key(key, version)
    if record_key is not None and not draft.is_edited(record_key):
        draft.write_leading_tombstone(
            record_key, state_of(version, deleted=True, author=version.author)
        )


def _is_worth_retaining(draft: Draft, version: Version) -> bool:
    """Whether a version lasted long enough to retain, or is replaced by another author."""
    if version.deleted:
        began = PastVersion(version, version.updated, "deleted").arrived_ms
        return version.updated - began >= MIN_LIFETIME_MS
    if version.author != draft.author:
        return True
    # A version that was moved here has no base, and existed at another path before.
    since = version.updated if version.base else min(version.created, version.updated)
    # The time may be in the future if the clock of the writing node is ahead.
    return abs(draft.now_ms - since) >= MIN_LIFETIME_MS


def _is_in_burst(draft: Draft, key: bytes, version: Version) -> bool:
    """Whether the path has `MAX_PER_MINUTE` retained versions from the preceding minute."""
    since = make_stamp(max(0, version.updated - MINUTE_MS))
    start, stop = (REPLACED + key + b"\0%016x" % stamp for stamp in (since, version.stamp))
    kept = merkle.scan(draft.view.head.tombstone_root, draft.view.cache.read, start, stop)
    return next(islice(kept, MAX_PER_MINUTE - 1, None), None) is not None


def replaced_version_key(key: bytes, version: Version) -> bytes | None:
    """Return the tombstone key for a replaced version, or None if the path is too long."""
    name = f"{version.stamp:016x}.{version.node:x}.{version.id}" + ".deleted" * version.deleted
    record_key = REPLACED + key + b"\0" + name.encode()
    return record_key if len(record_key) < MAX_PATH else None


def past_versions(view: View, path: TreePath) -> Iterator[PastVersion]:
    """Yield the files and symlinks that were replaced, deleted or discarded at a path."""
    arrivals = ArrivalReader(view)
    for one in _past_versions(view, path):
        if one.end == "replaced":
            yield one
        else:  # its tombstone has only the time at which it ended
            yield replace(one, arrival=arrivals.find(to_key(path), one.version.dot))


def _replaced_records(view: View, path: TreePath) -> Iterator[tuple[bytes, bytes]]:
    """Yield the keys and entries of the records of a path itself, oldest first."""
    folder = REPLACED + to_key(path)
    for key, data in view.tombstones(from_key(folder), system=True):
        name = key[len(folder) + 1 :]
        if name >= _AFTER_STAMPS:
            break  # the remaining keys belong to the folder's contents
        if b"\0" not in name:
            yield key, data


def _past_versions(view: View, path: TreePath) -> Iterator[PastVersion]:
    known, contents, since = set(), set[Content](), 0
    for key, data in _replaced_records(view, path):
        if found := parse(key, data, since):
            known.add(found.version.dot)
            contents.add(found.version.content)
            since = max(since, found.until)
            if not found.version.is_folder:
                yield found
    entry = view.entry_at(path)
    last = None if entry is None else visible_versions(entry).winner
    for one in () if entry is None else entry.versions:
        # One client may have deleted the file while another concurrently wrote a new one.
        is_new = one == last or (last is not None and one.content not in {last.content, *contents})
        if one.deleted and not one.is_folder and is_new:
            version = replace(one, deleted=False)
            yield PastVersion(version, one.updated, "deleted", since)
    # A restore may both retain the version that it replaces and resolve a conflict.
    yield from (one for one in list_discarded_versions(view, path) if one.version.dot not in known)


def list_replaced_versions(view: View, path: TreePath) -> Iterator[tuple[Version, Entry]]:
    """Yield the replaced versions of a path, deletions included, each with its record."""
    for key, data in _replaced_records(view, path):
        if found := parse(key, data):
            version = replace(found.version, deleted=found.end == "deleted")
            yield version, decode_entry(data)


def find_past_version(view: View, path: TreePath, version_id: str) -> Version | None:
    """Return a past version of a path by its id, or None if it is not retained."""
    found = (one.version for one in past_versions(view, path) if one.version.id == version_id)
    return next(found, None)


def parse(key: bytes, data: bytes, since: int = 0) -> PastVersion | None:
    """Return the replaced version in a tombstone, or None if the name is not valid.

    The tombstones of a path are ordered by when their versions ended. ``since`` is the end of the
    previous version.
    """
    name = _NAME.match(key, key.rfind(b"\0") + 1)
    if name is None:
        return None
    stamp, node, incarnation, n, deleted_mark = name.groups()
    tombstone = decode_winner(data)
    version = replace(
        tombstone,
        deleted=False,
        stamp=min(int(stamp, 16), tombstone.stamp),  # a peer's name cannot set a future stamp
        node=int(node, 16),
        incarnation=int(incarnation, 16),
        n=int(n, 16),
    )
    if deleted_mark:
        return PastVersion(version, version.updated, "deleted", since)
    return PastVersion(version, tombstone.updated, "replaced")


def dot_in_name(name: bytes) -> Dot | None:
    """Return the dot encoded in the name of a replaced version's tombstone, or None."""
    match = _NAME.match(name)
    return None if match is None else (int(match[3], 16), int(match[4], 16))


class ConflictBases:
    """Recently replaced files, as candidate conflict bases. Used only by the writer thread.

    A version identifies its base only by content hash, and the base is replaced before any
    conflict is known. The writer therefore remembers small files that were replaced recently. When
    a conflict arises, its base is retained like a discarded version
    (`storage.commit.resolved_conflicts`): on all nodes, and for as long as a deleted file. Every
    node that still remembers the base and has its content does this. The content may have been
    garbage-collected before the conflict arose.
    """

    def __init__(self, touch: Callable[[Collection[Content]], bool]) -> None:
        """Start empty. For ``touch``, see `SweepGuard.touch_contents`."""
        self._touch = touch
        self._replaced = BoundedDict[tuple[bytes, bytes], Version](_MAX_BASES)

    def retain_bases(self, draft: Draft) -> None:
        """Retain the bases of the conflicts that the current operation causes."""
        for key, before, after in draft.edits(_MAX_BASES):
            if before is None or is_system_key(key):
                continue
            for version in before.versions:
                if version.is_live_file and 0 < version.content.size <= MAX_BASE_SIZE:
                    self._replaced[key, version.content.hash] = version
            known = _common_base(after)
            base = self._replaced.get((key, known)) if known else None
            if base and visible_versions(after).losers and self._touch([base.content]):
                draft.write_tombstones([discarded_version_record(key, base)])


def _common_base(entry: Entry) -> bytes:
    """Return the hash of the common base of all live versions, or empty bytes if none.

    Purged content is never a base.
    """
    if len(entry.versions) == 1 or any(version.is_purge for version in entry.versions):
        return b""
    bases = {version.base for version in entry.versions if not version.deleted}
    return bases.pop() if len(bases) == 1 else b""
