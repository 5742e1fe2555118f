"""Decides what a node acknowledges so that the others may free content with limited copies.

They keep replaced, deleted and purged content until every member has acknowledged the change
(`storage.maintenance.awaited_history`). A filter may hide that change from a member, so the nodes
that have it also publish that they want it acknowledged. A member with a filter acknowledges the
versions that it was offered (`storage.maintenance.offered`).

Such a member can have a name for the content that the others never receive, such as a snapshot. It
acknowledges no further offers until that name is gone, or until it has the content of a file.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import reduce

from aeorsync.core.globs import Filter
from aeorsync.core.paths import from_key
from aeorsync.core.replication.knowledge import (
    Ack,
    Knowledge,
    common_knowledge,
    is_subset,
    knows_all_versions,
    merge_knowledge,
)
from aeorsync.core.versions import Dot, Entry, decode_entry
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.node.cluster.peers.scope import WriteRights, filters_allow_path_from
from aeorsync.node.storage.commit.replaced_versions import parse
from aeorsync.node.storage.maintenance import offered
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.snapshot_records import (
    PURGES,
    REPLACED,
    is_record_key,
    path_in_purge,
)
from aeorsync.node.storage.tree.views import View, is_system_key


class ContentAcknowledgement:
    """What this node can acknowledge at one moment. Blocking.

    Attributes:
        offered: The value for `Ack.offered`.
        wanted: The value for `Ack.wanted`.
        is_due: Whether another node waits for these values, or for this node's knowledge.
    """

    def __init__(self, repository: Repository) -> None:
        self._repository, self._placement = repository, repository.placement
        self._node = repository.head.node
        self.offered: Knowledge = {}
        self.wanted: Knowledge = {}
        self.is_due = False
        if self._placement.was_ever_limited:
            self._plan(PeerConnectionStore(repository).load_all())

    def _plan(self, connections: Sequence[PeerConnectionRecord]) -> None:
        repository, members = self._repository, Members(self._repository)
        offered.update_offered_by_all(repository, self._list_sources(connections))
        # The knowledge is read before the trees, so the trees contain all that it covers.
        known = repository.known_versions()
        self.offered = offered.read_offered_by_all(repository, known)
        with repository.view() as view:
            acks = members.acks(view)
            asked = _merge_wanted(acks, members.current_ids())
            self.wanted = self._find_wanted(view, asked)
            if self._has_hidden_names(view, connections):
                published = acks[self._node].offered if self._node in acks else ()
                self.offered = common_knowledge(dict(published), self.offered)
        own = acks.get(self._node) or Ack(self._node, 0, ())
        self.is_due = not (
            is_subset(self.wanted, asked)
            and is_subset(common_knowledge(self.wanted, known), dict(own.vector))
            and is_subset(common_knowledge(self.wanted, self.offered), dict(own.offered))
        )

    def _list_sources(self, connections: Sequence[PeerConnectionRecord]) -> set[int]:
        """Return the members that this node has received changes from, and still accepts them."""
        store = PeerConnectionStore(self._repository)
        offering = offered.list_offering_nodes(self._repository)
        return {
            one.peer_id
            for one in connections
            if one.pulls and (one.peer_id in offering or store.pull_position(one))
        }.intersection(Members(self._repository).current_ids())

    def _find_wanted(self, view: View, asked: Knowledge) -> Knowledge:
        """Return ``asked`` together with the local changes whose content waits."""
        wanted = dict(asked)
        for incarnation, n in self._iter_waiting_changes(view, asked):
            wanted[incarnation] = max(n, wanted.get(incarnation, 0))
        return wanted

    def _iter_waiting_changes(self, view: View, asked: Knowledge) -> Iterator[Dot]:
        for key, data in view.tombstones(system=True):
            entry = decode_entry(data)
            if knows_all_versions(asked, entry):
                continue
            past = parse(key, data) if key.startswith(REPLACED) else None
            if self._placement.may_be_partial(key, past.arrived_ms if past else None):
                yield from (version.dot for version in entry.versions)
        for key, data in view.walk(PURGES, system=True):
            if path_in_purge(key) is not None:
                yield from (version.dot for version in decode_entry(data).versions)

    def _has_hidden_names(self, view: View, connections: Sequence[PeerConnectionRecord]) -> bool:
        """Whether this node may need content that the nodes which have it do not know it needs."""
        placement = self._placement
        rights = WriteRights(
            self._node, lambda: self._repository.policies.table, placement.roles.all
        )
        writable = Filter.parse(*rights.writable_paths(self._node))
        hides_from_holders = not writable.accepts_everything or any(
            one.is_filtered and one.peer_id in placement.nodes for one in connections
        )
        if not hides_from_holders:
            return False
        if placement.has_missing_content:
            return True
        if self._node not in placement.nodes:  # it stores everything
            return False
        for key, data in view.walk(system=True):
            entry = decode_entry(data)
            if any(one.node == self._node for one in entry.versions) and (
                is_record_key(key) or self._is_hidden_file(key, entry, writable, connections)
            ):
                return True
        return False

    def _is_hidden_file(
        self,
        key: bytes,
        entry: Entry,
        writable: Filter,
        connections: Sequence[PeerConnectionRecord],
    ) -> bool:
        """Whether this node lacks the content of a file that it does not send to its holders."""
        if is_system_key(key):
            return False
        path = from_key(key)
        if all(
            writable.passes(path) and filters_allow_path_from(node, path, connections)
            for node in self._placement.holders(path) or ()
        ):
            return False
        contents = {one.content for one in entry.versions if one.is_live_file}
        return len(self._repository.stored_contents(contents)) < len(contents)


def _merge_wanted(acks: Mapping[int, Ack], members: Sequence[int]) -> Knowledge:
    return reduce(merge_knowledge, (dict(acks[one].wanted) for one in members if one in acks), {})
