"""``/addresses``: lists the addresses of all nodes, and adds and removes addresses."""

from collections.abc import Mapping
from typing import Final

from aeorsync.core.addresses import expand_user_address, parse_added_address
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    NotFoundError,
    UnavailableError,
)
from aeorsync.node.api.address_list import build_address_list
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
    text_parameter,
)
from aeorsync.node.storage.records.added_addresses import AddedAddresses, AddressRecord
from aeorsync.remote.address_probe import probe_node_id
from aeorsync.runtime import blocking
from aeorsync.wire import addresses as wire
from aeorsync.wire.addresses import (
    AddAddressRequest,
    AddedAddress,
    AddressList,
    ClusterAddress,
    ListedNode,
)

_HOW_TO_WITHDRAW: Final = {
    wire.SOURCE_ADVERTISED: "is the --advertise-url of {node}; change that setting there",
    wire.SOURCE_MAPPING: "is the port mapping of {node}; run there: aeorsync addresses map off",
    wire.SOURCE_INTERFACE: "belongs to a network interface of {node}; to exclude it, start that "
    "node with --host",
}

routes = Routes()


@routes.add("GET", "/addresses", access=Audience.USER)
async def list_addresses(call: Call) -> Json[AddressList]:
    """List the addresses and roles of all nodes."""
    permissions.require_login(call)
    return json_response(await build_address_list(call.node))


@routes.add(
    "POST",
    "/addresses",
    request=AddAddressRequest,
    status=201,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
)
async def add_address(call: Call) -> Json[AddedAddress]:
    """Publish an address, such as a dynamic DNS name or a tunnel, to all devices.

    The address belongs to the node that answers there, or else to the responding node.
    """
    node = call.node
    url = parse_added_address((await call.body(AddAddressRequest)).url)
    nodes = _nodes_by_id(await build_address_list(node))
    node_id, warning = await _verify_address(node, url, nodes)
    owner = nodes[node_id]
    reply = AddedAddress(url, node_id, owner.name, wire.SOURCE_ADDED, owner.role, warning)
    return await call.commit(
        lambda by: AddedAddresses(node.repository).add(AddressRecord(url, node_id), by),
        lambda _: json_response(reply, 201),
    )


@routes.add(
    "DELETE",
    "/addresses",
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY, text_parameter("url", "The address to remove.")),
)
async def remove_address(call: Call) -> Json[ClusterAddress]:
    """Remove an address that was added."""
    text = call.query.text("url")
    if not text:
        raise BadRequestError("specify the address to remove with the parameter url")
    url, listed = expand_user_address(text), await build_address_list(call.node)
    matches = [one for one in listed.items if one.url == url]
    if matches and all(one.source in _HOW_TO_WITHDRAW for one in matches):
        advice = _HOW_TO_WITHDRAW[matches[0].source].format(node=matches[0].node)
        raise ConflictError(f"only added addresses can be removed, and {url} {advice}")
    nodes = _nodes_by_id(listed)

    def reply(record: AddressRecord) -> Json[ClusterAddress]:
        unknown = ListedNode(record.node_id, str(record.node_id), wire.ROLE_REMOVED)
        owner = nodes.get(record.node_id, unknown)
        return json_response(
            ClusterAddress(url, owner.node_id, owner.name, wire.SOURCE_ADDED, owner.role)
        )

    return await call.commit(
        lambda by: AddedAddresses(call.node.repository).remove(url, by), reply
    )


def _nodes_by_id(listed: AddressList) -> dict[int, ListedNode]:
    return {one.node_id: one for one in listed.nodes}


async def _verify_address(
    node: Node, url: str, nodes: Mapping[int, ListedNode]
) -> tuple[int, str | None]:
    """Return the id of the node that an address belongs to, and a warning if it is unverified."""
    own_id = node.member.node_id
    if not node.own_addresses.has_cluster_certificate:
        return own_id, (
            "Devices use this address only for a node that runs with --tls auto, and this node "
            "does not."
        )
    authority = await blocking.run(get_cluster_ca, node.signing_key)
    try:
        node_id = await probe_node_id(url, authority.certificate)
    except UnavailableError as error:
        return own_id, (
            f"The address could not be verified: {error.message}. Many routers do not let a node "
            "reach its own outside address. To check it, run on a device in another network: "
            f"aeorsync addresses try {url}"
        )
    if node_id not in nodes or nodes[node_id].role == wire.ROLE_REMOVED:
        raise ConflictError(
            f"{url} leads to node {node_id}, which is not a member of this cluster; nothing was "
            "changed"
        )
    return node_id, None
