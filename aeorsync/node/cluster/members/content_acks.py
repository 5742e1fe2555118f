"""Decides what a node acknowledges so that the others may free content with limited copies.

They keep replaced, deleted and purged content until every member has acknowledged the change
(`storage.maintenance.awaited_history`). A filter may hide that change from a member, so the nodes
that have it also publish that they want it acknowledged.

A member acknowledges a change only if it can no longer list the file as it was before. Either it
has the change (`storage.maintenance.offered`), or all its sources have it and each file that it
lists passes the filters of at least one source.

A member with a filter can also have a snapshot or copy that refers to the content, and that the
others never receive. It acknowledges no further offers until that is gone, or until it has the
content of the copy.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import reduce
from typing import Final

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
from aeorsync.node.cluster.peers.records import (
    DisconnectedNodes,
    PeerConnectionRecord,
    PeerConnectionStore,
)
from aeorsync.node.cluster.peers.scope import WriteRights, filters_allow_path_from
from aeorsync.node.storage.commit.replaced_versions import parse
from aeorsync.node.storage.maintenance.offered import (
    PeerOffer,
    read_limited_knowledge,
    read_offers,
)
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.snapshot_records import (
    PURGES,
    REPLACED,
    is_record_key,
    path_in_purge,
)
from aeorsync.node.storage.tree.views import View, is_system_key

_NO_OFFER: Final = PeerOffer({}, ())


class ContentAcknowledgement:
    """What this node can acknowledge at one moment. Blocking.

    Attributes:
        offered: The value for `Ack.offered`.
        to_request: The value for `Ack.wanted`.
        is_due: Whether another node waits for these values, or for this node's knowledge.
    """

    def __init__(self, repository: Repository) -> None:
        self._repository, self._placement = repository, repository.placement
        self._node = repository.head.node
        self.offered: Knowledge = {}
        self.to_request: Knowledge = {}
        self.is_due = False
        if self._placement.was_ever_limited:
            self._plan(PeerConnectionStore(repository).load_all())

    def _plan(self, connections: Sequence[PeerConnectionRecord]) -> None:
        repository, members = self._repository, Members(self._repository)
        # The vectors are read before the trees, so the trees contain all that they cover.
        known, received = repository.known_versions(), read_limited_knowledge(repository)
        sources = self._read_source_offers(connections)
        with repository.view() as view:
            acks = members.acks(view)
            already_requested = _merge_wanted(acks, members.current_ids())
            self.to_request = self._find_versions_to_request(view, already_requested)
            self.offered = self._add_hidden_versions(view, received, sources)
            if self._may_need_unannounced_content(view, connections):
                # Do not advance beyond the published acknowledgement.
                published = acks[self._node].offered if self._node in acks else ()
                self.offered = common_knowledge(dict(published), self.offered)
        own = acks.get(self._node) or Ack(self._node, 0, ())
        self.is_due = not (
            is_subset(self.to_request, already_requested)
            and is_subset(common_knowledge(self.to_request, known), dict(own.vector))
            and is_subset(common_knowledge(self.to_request, self.offered), dict(own.offered))
        )

    def _read_source_offers(self, connections: Sequence[PeerConnectionRecord]) -> list[PeerOffer]:
        """Return the offers of the members that have sent changes here, and may send more."""
        repository = self._repository
        store, offers = PeerConnectionStore(repository), read_offers(repository)
        pulled = {one.peer_id for one in connections if store.pull_position(one)}
        refused = {one.peer_id for one in connections if not one.pulls}
        refused |= DisconnectedNodes(repository).all().keys() - {
            one.peer_id for one in connections
        }
        sources = (pulled | offers.keys()) - refused
        return [
            offers.get(node, _NO_OFFER)
            for node in Members(repository).current_ids()
            if node in sources
        ]

    def _add_hidden_versions(
        self, view: View, received: Knowledge, sources: Sequence[PeerOffer]
    ) -> Knowledge:
        """Add the versions that all sources have, unless a file here may be outdated."""
        if not sources:
            return received
        everywhere = reduce(common_knowledge, (one.versions for one in sources))
        if is_subset(everywhere, received) or self._may_list_outdated_file(view, sources):
            return received
        return merge_knowledge(received, everywhere)

    def _may_list_outdated_file(self, view: View, sources: Sequence[PeerOffer]) -> bool:
        """Whether this node lists a file whose content it may drop, and that no source updates."""
        if self._node not in self._placement.nodes:  # it stores everything
            return False
        routes = [[Filter.parse(*one) for one in offer.filters] for offer in sources]
        return any(
            self._placement.is_limited_at(key)
            and not any(all(one.passes(from_key(key)) for one in route) for route in routes)
            and any(one.is_live_file for one in decode_entry(data).versions)
            for key, data in view.walk()
        )

    def _find_versions_to_request(self, view: View, already_requested: Knowledge) -> Knowledge:
        """Return ``already_requested`` together with the local changes whose content waits."""
        to_request = dict(already_requested)
        for incarnation, n in self._iter_waiting_changes(view, already_requested):
            to_request[incarnation] = max(n, to_request.get(incarnation, 0))
        return to_request

    def _iter_waiting_changes(self, view: View, already_requested: Knowledge) -> Iterator[Dot]:
        for key, data in view.tombstones(system=True):
            entry = decode_entry(data)
            if knows_all_versions(already_requested, entry):
                continue
            past = parse(key, data) if key.startswith(REPLACED) else None
            if self._placement.may_be_partial(key, past.arrived_ms if past else None):
                yield from (version.dot for version in entry.versions)
        for key, data in view.walk(PURGES, system=True):
            if path_in_purge(key) is not None:
                yield from (version.dot for version in decode_entry(data).versions)

    def _may_need_unannounced_content(
        self, view: View, connections: Sequence[PeerConnectionRecord]
    ) -> bool:
        """Whether this node may need content that the nodes which have it do not know it needs."""
        placement = self._placement
        is_limited_node = self._node in placement.nodes  # any other node stores everything
        if placement.has_missing_content or (is_limited_node and placement.is_catching_up):
            return True
        rights = WriteRights(
            self._node, lambda: self._repository.policies.table, placement.roles.all
        )
        writable = Filter.parse(*rights.writable_paths(self._node))
        hides_from_holders = not writable.accepts_everything or any(
            one.is_filtered and one.peer_id in placement.nodes for one in connections
        )
        if not (hides_from_holders and is_limited_node):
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
