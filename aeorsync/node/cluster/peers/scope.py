"""Decides which paths this node sends to another node, and which it accepts from it.

The filters of a peer connection apply in both directions, and the sending node enforces them. A
node receives the paths that match the filters of all peer connections that may lead to it:

    requesting node             connections whose filters apply
    ---------------             -------------------------------
    has a connection            that connection, and older ones that have never had a response:
                                they may lead to the same node at another address
    has no connection           all connections that have never had a response; if there are none,
                                it receives everything

A cursor carries a fingerprint of the filters that applied. If the filters change, the cursor
becomes invalid, so a node with wider filters also receives what was hidden before. Every node
receives the system namespace, except for snapshots and forks (`cluster.feed.key_matches_filter`).

`WriteRights` narrows the scope further, to the paths that nodes may write
(`core.write_permissions`):

    this node pulls from a peer     it accepts the connection's paths that the peer may write
    a peer pulls from this node     it receives the connection's paths that this node may write
    this node pushes to a peer      the same

Both ends enforce this independently. A node from a release without policies therefore receives
nothing that this node may not write, and its own changes are rejected where it may not write. As
with every filter, the system namespace always passes. The stored peer connection is not modified,
but is narrowed for each cycle. Its cursor therefore becomes invalid when the rights change, and
the omitted entries are listed again.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, lru_cache
from itertools import chain
from typing import Final

import msgspec
from blake3 import blake3
from msgspec.structs import replace

from aeorsync.core.auth import access
from aeorsync.core.auth.access import Access
from aeorsync.core.globs import Filter
from aeorsync.core.policies import PolicyTable
from aeorsync.core.write_permissions import (
    EVERYTHING,
    NOTHING,
    Filters,
    intersect_filters,
    passes_whole_folder,
    writable_filter,
)
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.storage.records.roles import DEFAULT_ROLE, Role
from aeorsync.wire.limits import MAX_FILTERS

_FINGERPRINT_DIGITS = 16

_writable = lru_cache(256)(writable_filter)


class PeerScope(msgspec.Struct, frozen=True, dict=True):
    """The paths that one node may get."""

    sync_paths: tuple[str, ...] | None = None  # globs, or None for all
    excludes: tuple[str, ...] | None = None  # globs of excluded paths
    # The user's original peer connection filters, if this node's write access narrows them; else
    # None.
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


def scope_for_node(node_id: int | None, connections: Sequence[PeerConnectionRecord]) -> PeerScope:
    """Return the paths that a node may get, given the peer connections of this node.

    ``node_id`` is None if the node did not send its id.
    """
    known = [
        connection
        for connection in connections
        if connection.node_id is not None and connection.node_id == node_id
    ]
    since = min((connection.added_at for connection in known), default=None)
    unanswered = [connection for connection in connections if connection.node_id is None]
    older = [
        connection for connection in unanswered if since is None or connection.added_at <= since
    ]
    return intersect_scopes([*known, *older])


def intersect_scopes(connections: Sequence[PeerConnectionRecord]) -> PeerScope:
    """Return the paths that pass the filters of all these peer connections."""
    included = {connection.sync_paths for connection in connections if connection.sync_paths}
    excluded = dict.fromkeys(
        chain.from_iterable(connection.effective_excludes or () for connection in connections)
    )
    if len(included) > 1 or len(excluded) > MAX_FILTERS:
        # The paths that match two lists of globs cannot be written as one list, so none pass.
        return _cached_scope(NOTHING)
    return _cached_scope((next(iter(included), None), tuple(excluded) or None))


def filters_allow_path_from(
    node_id: int, path: str, connections: Sequence[PeerConnectionRecord]
) -> bool:
    """Whether the filters of both ends let a path pass from a node to this one.

    Without a peer connection to that node, the path may come over any connection.
    """
    direct = [connection for connection in connections if connection.node_id == node_id]
    return not connections or any(
        _cached_scope((connection.sync_paths, connection.excludes)).filter.passes(path)
        and _cached_scope((connection.given_paths, connection.given_excludes)).filter.passes(path)
        for connection in direct or connections
    )


def filters_split_folder(folder: str, connection: PeerConnectionRecord) -> bool:
    """Whether a connection may pass some paths in a folder, and hide others."""
    both = (
        (connection.sync_paths, connection.excludes),
        (connection.given_paths, connection.given_excludes),
    )
    passes_some = all(
        one.filter.passes(folder) or one.filter.includes_paths_below(folder)
        for one in map(_cached_scope, both)
    )
    return passes_some and not all(passes_whole_folder(one, folder) for one in both)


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

    def for_incoming(self, connection: PeerConnectionRecord) -> PeerConnectionRecord:
        """Return a connection narrowed for incoming changes: pulls, and pushes from the peer."""
        return _restrict_record_to_rights(
            connection, self.writable_paths(connection.peer_id), self.writable_paths(self._node_id)
        )

    def for_outgoing(self, connection: PeerConnectionRecord) -> PeerConnectionRecord:
        """Return a peer connection narrowed for pushes to the peer."""
        return _restrict_record_to_rights(
            connection, self.writable_paths(self._node_id), self.writable_paths(connection.peer_id)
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
    connection: PeerConnectionRecord, rights: Filters, others: Filters
) -> PeerConnectionRecord:
    """Return a peer connection that also has the filter ``rights``.

    ``rights`` are the writable paths of the sending node, and ``others`` those of the receiving
    node. If either is restricted, the trees of the two nodes may differ.
    """
    if rights == others == EVERYTHING:
        return connection
    said = (connection.sync_paths, connection.effective_excludes)
    paths, excludes = intersect_filters((connection.sync_paths, connection.excludes), rights)
    return replace(connection, sync_paths=paths, excludes=excludes, said_filters=said)


@lru_cache(64)
def _scope_with_rights(
    paths: tuple[str, ...] | None, excludes: tuple[str, ...] | None, rights: Filters
) -> PeerScope:
    if rights == EVERYTHING:
        return PeerScope(paths, excludes)
    return PeerScope(
        *intersect_filters((paths, excludes), rights), original_filters=(paths, excludes)
    )
