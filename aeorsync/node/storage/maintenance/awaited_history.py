"""Decides which old versions and deleted files must wait for the acknowledgement of a member.

Where a folder limits its copies, a node can copy, move or snapshot a file without having its
content. The nodes that have the content may replace or delete the file before they learn of that.
They therefore keep it until every member has acknowledged the record that retains it
(`core.replication.knowledge`), and until they have the trees of all snapshots. By then they know
every other name of the content, and no member can give it a new one. Where filters prevent
knowledge, the versions that a node was offered count instead (`cluster.members.content_acks`).

A purge removes the records at once, and keeps only a local list of their content (`HELD_CONTENT`).

A node remembers the acknowledgements that have counted once. Otherwise a full node, which falls
behind its peers, could free nothing.
"""

from typing import Final

from aeorsync.core.replication.knowledge import (
    acknowledged_knowledge,
    is_subset,
    knows_all_versions,
    merge_knowledge,
)
from aeorsync.core.versions import Content, Entry
from aeorsync.node.storage.maintenance.offered import read_offers
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import MAINTENANCE_NOTES
from aeorsync.node.storage.store.local_records import LocalRecord, LocalRecordMap, msgpack_encoding
from aeorsync.node.storage.tree.snapshot_records import read_snapshots_and_forks

_ACKNOWLEDGED: Final = LocalRecord(
    MAINTENANCE_NOTES, "acknowledged", msgpack_encoding(dict[int, dict[int, int]])
)
HELD_CONTENT: Final = LocalRecordMap(
    "purged content", msgpack_encoding(dict[bytes, list[Content]])
)
"""By purge id and tree key, the content that stays until all members acknowledge the purge."""


class AwaitedHistory:
    """The acknowledgements of all members at one moment. Blocking."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self._placement = repository.placement
        self._known = self._read_knowledge() if self._placement.was_ever_limited else {}

    def _read_knowledge(self) -> dict[int, dict[int, int]]:
        """Return what each member has acknowledged; nothing if this node is the only one."""
        repository, members = self._repository, Members(self._repository)
        # The knowledge is read before the trees, so the trees contain all that it covers.
        ours, node_ids = repository.known_versions(), members.current_ids()
        if {*node_ids} <= {repository.head.node}:
            return {}
        offers = read_offers(repository)
        with repository.view() as view:
            records = read_snapshots_and_forks(view, repository.read)
            has_trees = all(repository.has_trees(record.trees) for record in records)
            acks = members.acks(view) if has_trees else {}
        before = _ACKNOWLEDGED.read(repository) or {}
        pairs = zip(node_ids, acknowledged_knowledge(acks, node_ids, ours), strict=True)
        known = {node: merge_knowledge(before.get(node, {}), vector) for node, vector in pairs}
        for node in known.keys() & acks.keys():
            # A member's copies and snapshots must have arrived, unless it stores all content. Only
            # its own offer shows that, because a relay's filter may hide them.
            received = merge_knowledge(ours, offers[node].versions if node in offers else {})
            if node not in self._placement.nodes or is_subset(dict(acks[node].vector), received):
                known[node] = merge_knowledge(known[node], dict(acks[node].offered))
        return known

    def remember(self) -> None:
        """Store the acknowledgements, so that they still count if this node falls behind."""
        if self._known != (_ACKNOWLEDGED.read(self._repository) or {}):
            _ACKNOWLEDGED.write(self._repository, self._known)

    def includes(self, key: bytes, tombstone: Entry, written_ms: int | None = None) -> bool:
        """Whether the content of a tombstone must stay; see `Placement.may_be_partial`."""
        if not (self._known and self._placement.may_be_partial(key, written_ms)):
            return False
        return bool(self.list_unaware_members(tombstone))

    def list_unaware_members(self, change: Entry) -> list[int]:
        """Return the members that have not acknowledged a change."""
        return [
            node for node, known in self._known.items() if not knows_all_versions(known, change)
        ]
