"""Stores the members of the cluster and the acknowledgement of each member.

    /.aeordb-system/members/<node id>.json    {"node_id": 7} or {"node_id": 7, "removed": true}
    /.aeordb-system/acks/<node id>            msgpack `core.replication.knowledge.Ack`

Both kinds of record replicate like ordinary files. Two nodes that add a member concurrently write
the same record, so there is no conflict. A removal is permanent. Each node writes only its own
acknowledgement.

A node that has left a cluster still has the records of that cluster's members. Before it
replicates them to another node, it marks them as ``{"node_id": 7, "left": true}``, and all nodes
then ignore them. Unlike a removal, this mark is cleared when the clusters reconnect: a node that
is one of the marked members, or has a peer connection to one, writes the unmarked records again.
"""

import re
from collections.abc import Collection
from contextlib import suppress
from functools import lru_cache
from typing import Final, Protocol

import msgspec

from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import SYSTEM, TreePath, join, name
from aeorsync.core.replication.knowledge import Ack, is_valid_knowledge
from aeorsync.core.versions import Entry, Version
from aeorsync.errors import DECODE_ERRORS
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.record_cache import read_record
from aeorsync.node.storage.store.local_records import (
    FLAG,
    LocalRecord,
    LocalRecordStore,
    msgpack_encoding,
)
from aeorsync.node.storage.store.startup_checks import CATCHING_UP, NON_VOTING_REASON
from aeorsync.node.storage.tree.views import Child, View

MEMBERS: Final = join(SYSTEM, "members")
ACKS: Final = join(SYSTEM, "acks")
JOINING: Final = NON_VOTING_REASON
"""Local record of a node that has joined a cluster and does not vote yet."""
REMOVED: Final = LocalRecord("members", "removed", FLAG)
"""Local record that this node has been notified of its removal from the cluster."""
_LEFT: Final = LocalRecord("members", "left", msgpack_encoding(list[int]))
"""Local record of the members of a cluster that this node has left."""
_NAME: Final = re.compile(r"[1-9][0-9]{0,18}\.json\Z", re.ASCII)
_MAX_NODE_RECORD: Final = 1 << 23


class _MemberRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored record of a member."""

    node_id: int
    removed: bool = False
    left: bool = False


class Membership(msgspec.Struct, frozen=True):
    """A member of the cluster. Times are milliseconds since the Unix epoch."""

    node_id: int
    joined_at: int  # when its record was first written
    removed_at: int | None = None  # when it was removed; None if it was not

    @property
    def is_removed(self) -> bool:
        """Whether it was removed."""
        return self.removed_at is not None


class Members:
    """The members and acknowledgements in the current tree. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository) -> None:
        self._repository = repository

    def all(self) -> dict[int, Membership]:
        """Return all members, including removed members, keyed and sorted by node id."""
        children = self._list_records()
        read = (self._read_membership(child) for child in children)
        left = self._former_cluster_members(children)
        found = {one.node_id: one for one in read if one is not None and one.node_id not in left}
        return dict(sorted(found.items()))

    def current_ids(self) -> list[int]:
        """Return the ids of the members that were not removed, in ascending order."""
        return [node_id for node_id, member in self.all().items() if not member.is_removed]

    def add_missing(self, node_ids: Collection[int]) -> None:
        """Add the nodes that have no record yet; durable on return."""
        self._prepare_exchange(node_ids)
        fresh = [
            (_member_record_path(node), self._store_record(_MemberRecord(node)))
            for node in node_ids
        ]

        def operation(draft: Draft) -> None:
            for path, state in fresh:
                if draft.entry_at(path) is None:
                    put_file(draft, path, state)

        self._repository.commit(operation).result()

    def _prepare_exchange(self, node_ids: Collection[int]) -> None:
        """Prepare the records of former members for an exchange with the given nodes."""
        if self.former_cluster_members().isdisjoint(node_ids):
            self._set_left_marks(_LEFT.read(self._repository) or (), left=True)
        else:
            self._set_left_marks(_find_departed_members(self._list_records()), left=False)
            _LEFT.remove(self._repository)

    def restore_if_reconnected(self, connected_ids: Collection[int]) -> None:
        """Restore members marked as left if this node is one of them or connected to one."""
        marked = _find_departed_members(self._list_records())
        if not marked.isdisjoint((*connected_ids, self._repository.head.node)):
            self._set_left_marks(marked, left=False)

    def _set_left_marks(self, node_ids: Collection[int], *, left: bool) -> None:
        """Set or clear the ``left`` mark of member records. Removals are not changed."""
        states = {node: self._store_record(_MemberRecord(node, left=left)) for node in node_ids}

        def operation(draft: Draft) -> None:
            for node, state in states.items():
                entry = draft.entry_at(_member_record_path(node))
                if entry is not None and _all_versions_match(
                    entry, _MemberRecord(node, left=not left)
                ):
                    put_file(draft, _member_record_path(node), state)

        if states:
            self._repository.commit(operation).result()

    def prepare_join(self, left: Collection[int] = (), *, through: int | None = None) -> None:
        """Prepare to join a cluster ``through`` one of its nodes.

        The members that `leave` has excluded are restored if that node is one of them. ``left``
        lists the members that the cluster has excluded, and those are ignored.
        """
        if through is not None:
            self._prepare_exchange([through])
        if left:
            _LEFT.write(self._repository, sorted({*left} - {self._repository.head.node}))
        else:
            _LEFT.remove(self._repository)

    def leave(self) -> None:
        """Ignore all current members except this node from now on; durable on return.

        This is stored in a local record, not in the cluster's records, so no node treats those
        members as removed if the nodes reconnect.
        """
        others = self.all().keys() - {self._repository.head.node} | self.former_cluster_members()
        _LEFT.write(self._repository, sorted(others))

    def former_cluster_members(self) -> frozenset[int]:
        """Return the members of clusters that any node of this cluster has left."""
        return self._former_cluster_members(self._list_records())

    def _former_cluster_members(self, children: list[Child]) -> frozenset[int]:
        marked = _find_departed_members(children)
        noted = frozenset(_LEFT.read(self._repository) or ())
        return noted if self._repository.head.node in marked else noted | marked

    def _list_records(self) -> list[Child]:
        with self._repository.view() as view:
            return list(view.children(MEMBERS, system=True))

    def removed_or_former_ids(self) -> frozenset[int]:
        """Return the ids of removed nodes and of the members of clusters that were left."""
        removed = (one.node_id for one in self.all().values() if one.is_removed)
        return self.former_cluster_members().union(removed)

    def remove(self, node_id: int, by: Intent = NODE_INTENT) -> None:
        """Remove a node permanently; durable on return."""
        state = self._store_record(_MemberRecord(node_id, removed=True))
        self._repository.commit(
            lambda draft: put_file(draft, _member_record_path(node_id), state), by
        ).result()

    def acks(self, view: View) -> dict[int, Ack]:
        """Return the acknowledgement of each node in a view, by node id."""
        acks = read_node_records(self._repository, view, ACKS, Ack)
        return {
            node: ack
            for node, ack in acks.items()
            if all(map(is_valid_knowledge, (ack.vector, ack.offered, ack.wanted)))
        }

    def acknowledge(self, ack: Ack) -> None:
        """Publish this node's acknowledgement to all members; durable on return."""
        write_node_record(self._repository, ACKS, ack)

    def _store_record(self, record: _MemberRecord) -> FileState:
        content = self._repository.store_bytes(msgspec.json.encode(record))
        return FileState(content, "application/json")

    def _read_membership(self, child: Child) -> Membership | None:
        # A peer may write any file to this folder, so only valid record names are accepted.
        if child.entry is None or not _NAME.match(name(child.path)):
            return None
        node_id = int(name(child.path).removesuffix(".json"))
        removals = [v.updated for v in child.entry.versions if self._is_removal(v, node_id)]
        joined_at = visible_versions(child.entry).winner.created
        return Membership(node_id, joined_at, min(removals, default=None))

    def _is_removal(self, version: Version, node_id: int) -> bool:
        """Whether a version of a record marks its node as removed.

        There are only three possible contents, so the hash is usually sufficient. Reading the
        content could fail on a damaged chunk. That chunk could not be fetched, because no peer is
        known without the member list.
        """
        for record in (
            _MemberRecord(node_id),
            _MemberRecord(node_id, removed=True),
            _MemberRecord(node_id, left=True),
        ):
            if version.content.hash == _record_hash(record):
                return record.removed
        data = read_record(self._repository, version.content, bytes)
        try:
            return msgspec.json.decode(data or b"", type=_MemberRecord).removed
        except DECODE_ERRORS:
            return False


class _NodeRecord(Protocol):
    @property
    def node_id(self) -> int: ...


def read_node_records[R: _NodeRecord](
    repository: PlainRepository, view: View, folder: TreePath, kind: type[R]
) -> dict[int, R]:
    """Return each node's record in a folder, unless it is in conflict or invalid."""
    records = {}
    for child in view.children(folder, system=True):
        if child.version is None or child.entry is None or len(child.entry.versions) > 1:
            continue
        data = read_record(repository, child.version.content, bytes, _MAX_NODE_RECORD)
        with suppress(*DECODE_ERRORS):
            record = msgspec.msgpack.decode(data or b"", type=kind)
            if str(record.node_id) == name(child.path):
                records[record.node_id] = record
    return records


def write_node_record(repository: PlainRepository, folder: TreePath, record: _NodeRecord) -> None:
    """Replace a node's record in a folder, and wait for the commit."""
    path = join(folder, str(record.node_id))
    state = FileState(
        repository.store_bytes(msgspec.msgpack.encode(record)), "application/msgpack"
    )
    repository.commit(lambda draft: put_file(draft, path, state)).result()


def _find_departed_members(children: list[Child]) -> frozenset[int]:
    """Return the members whose records are marked as left."""
    entries = {
        int(name(child.path).removesuffix(".json")): child.entry
        for child in children
        if child.entry is not None and _NAME.match(name(child.path))
    }
    return frozenset(
        node
        for node, entry in entries.items()
        if _all_versions_match(entry, _MemberRecord(node, left=True))
    )


def _all_versions_match(entry: Entry, record: _MemberRecord) -> bool:
    return all(version.content.hash == _record_hash(record) for version in entry.versions)


@lru_cache(4096)
def _record_hash(record: _MemberRecord) -> bytes:
    return content_hash(msgspec.json.encode(record))


def _member_record_path(node_id: int) -> TreePath:
    return join(MEMBERS, f"{node_id}.json")


def is_catching_up(store: LocalRecordStore) -> bool:
    """Whether a node, running or not, has yet to get its cluster's files. Blocking."""
    return JOINING.read(store) == CATCHING_UP
