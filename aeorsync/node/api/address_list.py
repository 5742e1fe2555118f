"""Builds the list of a cluster's addresses, and selects addresses for links and invitations."""

import re
from collections.abc import Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from typing import Final

from aeorsync.core.addresses import is_local_address
from aeorsync.node.api.request.credentials import base_url
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    Call,
)
from aeorsync.node.storage.records.added_addresses import AddedAddresses, AddressRecord
from aeorsync.node.storage.records.node_metadata import NodeMetadata, PublishedAddress
from aeorsync.runtime import blocking
from aeorsync.wire import addresses as wire
from aeorsync.wire.addresses import (
    AddressList,
    ClusterAddress,
    ListedNode,
)

_LOOPBACK_URL: Final = re.compile(r"https?://(localhost|127\.[0-9.]+|\[::1\])(:[0-9]+)?")
_LOOPBACK_CLIENTS: Final = ("127.", "::1", "::ffff:127.")


def url_for_other_machines(call: Call) -> str:
    """Return the base URL of a request, or a better one if that works only on this machine.

    A request for ``localhost`` from another address came through a container's published port.
    The node's interfaces are then private to the container.
    """
    url, client = base_url(call.request.scope), call.request.client
    own = call.node.own_addresses
    if not _LOOPBACK_URL.fullmatch(url):
        return url
    is_local = client is not None and client.host.startswith(_LOOPBACK_CLIENTS)
    return own.advertised_url or (is_local and own.best_interface_url) or url


async def find_outside_url(node: Node) -> str | None:
    """Return the best URL at which other networks reach this node, or None if it has none."""
    own = [
        one
        for one in (await build_address_list(node)).items
        if one.node_id == node.member.node_id and one.source != wire.SOURCE_INTERFACE
    ]
    public = (one.url for one in own if not is_local_address(one.url))
    # A private address that was added is that of a VPN.
    added = (one.url for one in own if one.source == wire.SOURCE_ADDED)
    return next(public, None) or next(added, None)


async def build_address_list(node: Node) -> AddressList:
    """Return the addresses and roles of all nodes, as this node sees them."""
    roster, own_id = node.member.roster, node.member.node_id
    node_ids = dict.fromkeys((own_id, *await roster.members()))
    removed, unfiltered = await roster.removed_ids(), await roster.unfiltered_group()
    own_addresses = node.own_addresses.all()

    def build() -> AddressList:
        metadata, names = roster.facts.all(), roster.facts.names()
        added = AddedAddresses(node.repository).all()
        reply = AddressList([], [], own_id)
        for node_id in node_ids:
            role = _role_of(node, node_id, removed, unfiltered)
            one = ListedNode(node_id, names.get(node_id, str(node_id)), role)
            reply.nodes.append(one)
            if role != wire.ROLE_REMOVED:
                published = (
                    own_addresses if node_id == own_id else _published_by(metadata.get(node_id))
                )
                reply.items.extend(_addresses_of(one, added, published))
        return reply

    return await blocking.run(build)


def _role_of(
    node: Node, node_id: int, removed: AbstractSet[int], unfiltered: AbstractSet[int]
) -> str:
    """Return the first reason why a client must not switch to a node, or ``full``. Blocking."""
    member = node.member
    role, metadata = member.roles.get_role(node_id), member.roster.facts.all().get(node_id)
    is_self = node_id == member.node_id
    is_revoked = member.roster.revocations.revoked_at(node_id) is not None
    reasons = {
        wire.ROLE_REMOVED: node_id in removed or is_revoked,
        wire.ROLE_LEAVING: role.leaving,
        wire.ROLE_REPLICA: role.replica_only,
        wire.ROLE_READ_ONLY: role.reject_local_writes
        or (is_self and member.rejection.reason is not None),
        wire.ROLE_FILTERED: metadata is not None and node_id not in unfiltered,
        wire.ROLE_OUTDATED: not is_self and (metadata is None or metadata.published is None),
    }
    return next((name for name, applies in reasons.items() if applies), wire.ROLE_FULL)


def _published_by(metadata: NodeMetadata | None) -> Sequence[PublishedAddress]:
    """Return the addresses of another node: those for peers, until it has published any."""
    if metadata is None:
        return ()
    if metadata.published is None:
        return [PublishedAddress(url, wire.SOURCE_ADVERTISED) for url in metadata.addresses]
    return metadata.published


def _addresses_of(
    owner: ListedNode, added: Iterable[AddressRecord], published: Iterable[PublishedAddress]
) -> Iterator[ClusterAddress]:
    """Yield the distinct addresses of a node, at most `MAX_ADDRESSES`."""
    sources = {one.url: wire.SOURCE_ADDED for one in added if one.node_id == owner.node_id}
    for one in published:
        sources.setdefault(one.url, one.source)
    for url, source in list(sources.items())[: wire.MAX_ADDRESSES]:
        yield ClusterAddress(url, owner.node_id, owner.name, source, owner.role)
