"""Decides which paths this node sends to another node, and which it accepts from it.

The filters of a link apply in both directions, and the sending node enforces them. A node receives
the paths that match the filters of all links that may lead to it:

    requesting node             links whose filters apply
    ---------------             -------------------------
    has a link                  that link, and older links that have never had a response: they
                                may lead to the same node at another address
    has no link                 all links that have never had a response; if there are none, it
                                receives everything

A cursor carries a fingerprint of the filters that applied. If the filters change, the cursor
becomes invalid, so a node with wider filters also receives what was hidden before. Every node
receives the system namespace, except for snapshots and forks (`cluster.feed.key_matches_filter`).

`WriteRights` narrows the scope further, to the paths that nodes may write
(`core.write_permissions`):

    this node pulls from a peer     it accepts the paths of the link that the peer may write
    a peer pulls from this node     it receives the paths of the link that this node may write
    this node pushes to a peer      the same

Both ends enforce this independently. A node from a release without policies therefore receives
nothing that this node may not write, and its own changes are rejected where it may not write. As
with every filter, the system namespace always passes. The stored link is not modified, but is
narrowed for each cycle. Its cursor therefore becomes invalid when the rights change, and the
omitted entries are listed again.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, lru_cache
from itertools import chain
from typing import Final

import msgspec
from blake3 import blake3

from aeorsync.cluster.peers.records import PeerConnectionRecord
from aeorsync.core.auth import access
from aeorsync.core.auth.access import Access
from aeorsync.core.globs import Filter
from aeorsync.core.policies import PolicyTable
from aeorsync.core.write_permissions import (
    EVERYTHING,
    NOTHING,
    Filters,
    intersect_filters,
    writable_filter,
)
from aeorsync.storage.records.roles import DEFAULT_ROLE, Role
from aeorsync.wire.limits import MAX_FILTERS

_FINGERPRINT_DIGITS = 16

_writable = lru_cache(256)(writable_filter)


class PeerScope(msgspec.Struct, frozen=True, dict=True):
    """The paths that one node may get."""

    sync_paths: tuple[str, ...] | None = None  # globs, or None for all
    excludes: tuple[str, ...] | None = None  # globs of excluded paths
    # The user's original link filters, if this node's write access narrows them; else None.
    original_filters: Filters | None = None

    @property
    def is_everything(self) -> bool:
        """Whether the node may get all paths."""
        return not (self.sync_paths or self.excludes)

    @cached_property
    def filter(self) -> Filter:
        """These globs as a filter."""
        return Filter.parse(self.sync_paths, self.excludes)

    @cached_property
    def access(self) -> Access:
        """These globs as access rules."""
        if self.is_everything:
            return access.EVERYTHING
        return Access.read_only(self.sync_paths or (), self.excludes or ())

    @cached_property
    def fingerprint(self) -> str:
        """A hex fingerprint of these globs, for cursors; empty for all paths."""
        if self.is_everything:
            return ""
        globs = msgspec.msgpack.encode((self.sync_paths, self.excludes))
        return blake3(globs).hexdigest()[:_FINGERPRINT_DIGITS]


ALL_PATHS = PeerScope()


def scope_for_node(node_id: int | None, links: Sequence[PeerConnectionRecord]) -> PeerScope:
    """Return the paths that a node may get, given the links of this node.

    ``node_id`` is None if the node did not send its id.
    """
    known = [link for link in links if link.node_id is not None and link.node_id == node_id]
    since = min((link.added_at for link in known), default=None)
    unanswered = [link for link in links if link.node_id is None]
    older = [link for link in unanswered if since is None or link.added_at <= since]
    return intersect_scopes([*known, *older])


def intersect_scopes(links: Sequence[PeerConnectionRecord]) -> PeerScope:
    """Return the paths that pass the filters of all these links."""
    included = {link.sync_paths for link in links if link.sync_paths}
    excluded = dict.fromkeys(chain.from_iterable(link.effective_excludes or () for link in links))
    if len(included) > 1 or len(excluded) > MAX_FILTERS:
        # The paths that match two lists of globs cannot be written as one list, so none pass.
        return _cached_scope(NOTHING)
    return _cached_scope((next(iter(included), None), tuple(excluded) or None))


def filters_allow_path_from(
    node_id: int, path: str, links: Sequence[PeerConnectionRecord]
) -> bool:
    """Whether the filters of both ends let a path pass from a node to this one.

    Without a link to that node, the path may come over any link.
    """
    direct = [link for link in links if link.node_id == node_id]
    return not links or any(
        _cached_scope((link.sync_paths, link.excludes)).filter.passes(path)
        and _cached_scope((link.given_paths, link.given_excludes)).filter.passes(path)
        for link in direct or links
    )


@lru_cache(64)
def _cached_scope(filters: Filters) -> PeerScope:
    return PeerScope(*filters)


class WriteRights:
    """Looks up the paths that each node may write."""

    def __init__(
        self,
        node_id: int,
        policies: Callable[[], PolicyTable] = PolicyTable,
        roles: Callable[[], Mapping[int, Role]] = dict,
    ) -> None:
        """``policies`` and ``roles`` are called again for each lookup."""
        self._node_id = node_id
        self._policies = policies
        self._roles = roles

    def writable_paths(self, node_id: int) -> Filters:
        """Return where a node may write."""
        if self._roles().get(node_id, DEFAULT_ROLE).replica_only:
            return NOTHING
        return _writable(self._policies(), node_id)

    def for_incoming(self, link: PeerConnectionRecord) -> PeerConnectionRecord:
        """Return a link narrowed for incoming changes: pulls, and pushes from the peer."""
        return _restrict_record_to_rights(
            link, self.writable_paths(link.peer_id), self.writable_paths(self._node_id)
        )

    def for_outgoing(self, link: PeerConnectionRecord) -> PeerConnectionRecord:
        """Return a link narrowed for pushes to the peer."""
        return _restrict_record_to_rights(
            link, self.writable_paths(self._node_id), self.writable_paths(link.peer_id)
        )

    def narrow_scope(self, scope: PeerScope) -> PeerScope:
        """Return ``scope`` narrowed to the paths that this node may write."""
        return _scope_with_rights(
            scope.sync_paths, scope.excludes, self.writable_paths(self._node_id)
        )


UNRESTRICTED_WRITE_RIGHTS: Final = WriteRights(0)
"""The default rights, under which every node may write everywhere."""


@lru_cache(256)
def _restrict_record_to_rights(
    link: PeerConnectionRecord, rights: Filters, others: Filters
) -> PeerConnectionRecord:
    """Return a link that also has the filter ``rights``.

    ``rights`` are the writable paths of the sending node, and ``others`` those of the receiving
    node. If either is restricted, the trees of the two nodes may differ.
    """
    if rights == others == EVERYTHING:
        return link
    said = (link.sync_paths, link.effective_excludes)
    paths, excludes = intersect_filters((link.sync_paths, link.excludes), rights)
    return msgspec.structs.replace(link, sync_paths=paths, excludes=excludes, said_filters=said)


@lru_cache(64)
def _scope_with_rights(
    paths: tuple[str, ...] | None, excludes: tuple[str, ...] | None, rights: Filters
) -> PeerScope:
    if rights == EVERYTHING:
        return PeerScope(paths, excludes)
    return PeerScope(
        *intersect_filters((paths, excludes), rights), original_filters=(paths, excludes)
    )
