"""``POST /operations``: Harper's clustering operations, selected by the request body.

The operations change the same peer connections and members as ``/sync/``, and store no state of
their own. A peer connection's filters and direction appear as subscriptions. Its address appears
as a route: a URL (``wss://host:port``), or a host and port if it uses this node's scheme.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec
from msgspec import UNSET

from aeorsync.core.addresses import SCHEME_PORTS, expand_address, format_url, parse_address
from aeorsync.core.auth.serials import parse_serial
from aeorsync.core.replication.peer_state import ConnectionState
from aeorsync.core.start_times import parse_start
from aeorsync.core.suggestions import unknown_name_message
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    NotFoundError,
    RemovedError,
    UnauthorizedError,
)
from aeorsync.node.adapters.harper import bodies
from aeorsync.node.adapters.harper.bodies import (
    ClusterConnection,
    ClusterConnections,
    ClusterNodeTerms,
    ConfigureCluster,
    Credentials,
    DatabaseSocket,
    DeleteRoutes,
    Done,
    GetRoutes,
    RemoveNode,
    Route,
    RoutesDeleted,
    RoutesSet,
    SetRoutes,
    ShowCluster,
    Subscription,
)
from aeorsync.node.api.cluster.joining import require_joiner
from aeorsync.node.api.cluster.peers import peer_states
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import read_password
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.node.storage.records.sync_history import CycleTotals
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.wire.dates import format_date
from aeorsync.wire.peer_states import Direction, PeerState
from aeorsync.wire.peers import JoiningRequest, PeerSettings

OperationHandler = Callable[[Call, Any], Awaitable[object]]
type AnyRoute = str | Route

_MAX_BODY: Final = 1 << 20
_RECENT_CHANGES: Final = 1000
"""The number of recent changes searched for each node's latest change."""
_WEBSOCKET_SCHEMES: Final = {"http": "ws", "https": "wss"}
_DIRECTION_BY_FLAGS: Final = {
    (True, True): Direction.BOTH,
    (True, False): Direction.PULL,
    (False, True): Direction.PUSH,
}
_FLAGS_BY_DIRECTION: Final = {direction: flags for flags, direction in _DIRECTION_BY_FLAGS.items()}
_GLOB_CHARACTERS: Final = frozenset("*?[]{}!\\/")
_SUBTREE_GLOB: Final = "/**"
routes = Routes()


# Nodes


async def add_node(call: Call, operation: ClusterNodeTerms) -> Done:
    """Add a node to the cluster, or update the connection to an existing member."""
    await _connect(call, operation, to_peer_settings(operation.subscriptions))
    return Done(f"Successfully added '{_requested_node_name(operation)}' to cluster")


async def update_node(call: Call, operation: ClusterNodeTerms) -> Done:
    """Update a node's subscriptions, or add the node if it is unknown."""
    known = await find_node(call, _requested_node_name(operation))
    connection = None if known is None else find_peer_state(call.node, known)
    terms = PeerSettings()
    if connection is None or operation.subscriptions is not None:
        before = (
            None
            if connection is None
            else to_subscriptions(connection.sync_paths, connection.direction)
        )
        wanted = operation.subscriptions
        terms = to_peer_settings(None if wanted is None else merge_subscriptions(before, wanted))
    await _connect(call, operation, terms)
    return Done(f"Successfully updated '{_requested_node_name(operation)}'")


async def remove_node(call: Call, operation: RemoveNode) -> Done:
    """Permanently remove a node from the cluster."""
    member, node_id = call.node.member, await find_node(call, operation.hostname)
    if node_id is None:
        raise NotFoundError(f"{operation.hostname:.80} does not exist")
    if node_id in await member.roster.members():
        await member.remove_member(node_id, call.intent)
        await member.forget_peer(node_id)
    else:
        await member.remove_peer(node_id)
    return Done(f"Successfully removed '{operation.hostname}' from cluster")


async def configure_cluster(call: Call, operation: ConfigureCluster) -> Done:
    """Replace this node's peer connections with connections to the given nodes."""
    all_terms = [
        (one, _requested_node_name(one), to_peer_settings(one.subscriptions))
        for one in operation.connections
    ]
    kept: set[int | None] = set()
    failed: dict[str, AeorError] = {}
    for one, name, terms in all_terms:
        try:
            kept.add(await _connect(call, one, terms))
        except AeorError as error:
            failed[name] = error
            kept.add(await find_node(call, name))
    if failed and len(failed) == len(all_terms):
        raise next(iter(failed.values()))
    for peer in call.node.member.peers():
        if peer.node_id not in kept:
            await call.node.member.remove_peer(peer.node_id)
    text = "partially successfully" if failed else "successfully"
    return Done(f"Cluster {text} configured.", [*failed])


async def _connect(call: Call, operation: ClusterNodeTerms, terms: PeerSettings) -> int:
    """Connect to a node and return its ID. A node without a cluster joins this cluster."""
    permissions.reject_administrator(call, "add a node")
    node, name = call.node, _requested_node_name(operation)
    revoked = [parse_serial(one) for one in operation.revoked_certificates]
    if operation.start_time is not None:
        parse_start(operation.start_time, node.wall.now_ms())
    known = await find_node(call, name)
    await _check_shard(call, operation, known)
    location = operation.url or operation.hostname  # a known node may be given by name instead
    # A node identifies itself only if it belongs to this cluster.
    if operation.authorization is not None and (
        known is None or await node.member.fetch_node_id_at(_route_to_url(call, location)) != known
    ):
        request = JoiningRequest(
            address=_route_to_url(call, location),
            key=_extract_api_key(operation.authorization),
            verify_tls=operation.verify_tls,
            start_time=UNSET if operation.start_time is None else operation.start_time,
            sync_paths=terms.sync_paths,
            direction=terms.direction,
        )
        node_id = (await require_joiner(call).join(request, is_host=True)).node_id
    elif known is None:
        raise BadRequestError(
            f"{name:.80} is not a node of this cluster: authorization needs one of its root "
            "keys as the password; nothing was changed"
        )
    else:
        if find_peer_state(node, known) is None:
            fact = (await blocking.run(node.member.roster.facts.all)).get(known)
            advertised = fact.addresses[0] if fact is not None and fact.addresses else None
            # Set the options now, because the connection is kept even if the node does not
            # respond.
            await node.member.add_peer(advertised or _route_to_url(call, location), terms, known)
        node_id = (await node.member.change_peer_on_both_ends(known, terms)).node_id
    if revoked:
        await blocking.run(node.member.roster.revocations.add, revoked, call.intent)
    return node_id


async def _check_shard(call: Call, operation: ClusterNodeTerms, node_id: int | None) -> None:
    """Check that the node's own zone matches the shard in the request."""
    if operation.shard is None:
        return
    facts = await blocking.run(call.node.member.roster.facts.all)
    fact = None if node_id is None else facts.get(node_id)
    if fact is None or fact.zone != str(operation.shard):
        raise BadRequestError(
            f"each node sets its own shard: start {_requested_node_name(operation):.80} with"
            f" --zone {operation.shard!s:.80}; nothing was changed"
        )


def _requested_node_name(operation: ClusterNodeTerms) -> str:
    """Return the node name that a request uses."""
    if not (operation.hostname or operation.url):
        raise BadRequestError("hostname or url is required; nothing was changed")
    return operation.hostname or operation.url


def _extract_api_key(stated: Credentials | str) -> str:
    """Extract the API key from credentials or an ``Authorization`` header value."""
    if isinstance(stated, Credentials):
        return stated.password
    kind, _, rest = stated.strip().partition(" ")
    if kind.lower() == "bearer" and rest:
        return rest.strip()
    try:
        return read_password(rest.encode()) if kind.lower() == "basic" else stated.strip()
    except UnauthorizedError as error:
        raise BadRequestError(f"authorization: {error.message}; nothing was changed") from error


# Connections


async def cluster_status(call: Call, _operation: ShowCluster) -> ClusterConnections:
    """Return the status of the peer connections."""
    node, peers = call.node, await peer_states(call.node)
    names = await blocking.run(node.member.node_names)
    sums = await blocking.run(node.sync_stats.history.totals)
    written = await blocking.run(_last_write_times, node.repository)
    own = node.member.node_id
    return ClusterConnections(
        connections=[_to_cluster_connection(peer, sums, written) for peer in peers],
        node_name=names.get(own) or str(own),
        is_enabled=bool(peers),
    )


def _to_cluster_connection(
    peer: PeerState,
    sums: Mapping[tuple[int, str], CycleTotals],
    written: Mapping[int, int],
) -> ClusterConnection:
    subscriptions = to_subscriptions(peer.sync_paths, peer.direction)
    sent, received = (
        sums.get((peer.node_id, direction), CycleTotals()) for direction in ("push", "pull")
    )
    return ClusterConnection(
        replicateByDefault=subscriptions is None,
        replicates=peer.enabled,
        url=peer.address,
        name=peer.display_name,
        subscriptions=subscriptions,
        database_sockets=[
            DatabaseSocket(
                database=database,
                connected=peer.state == ConnectionState.ACTIVE.value,
                latency=peer.round_trip_ms,
                nodes=[peer.display_name],
                lastCommitConfirmed=_format_date(max(sent.last_at, peer.last_push_at or 0)),
                lastReceivedRemoteTime=_format_date(written.get(peer.node_id, 0)),
                lastReceivedLocalTime=_format_date(received.last_at),
                lastSendTime=_format_date(sent.last_at),
            )
            for database in _synced_top_level_folders(subscriptions)
        ],
    )


def _synced_top_level_folders(subscriptions: list[Subscription] | None) -> list[str]:
    """Return the distinct top-level folders that are synced."""
    return [*dict.fromkeys(one.database or "*" for one in subscriptions or (Subscription(),))]


def _last_write_times(repository: Repository) -> dict[int, int]:
    """Return the write time of the last change received from each node. Blocking."""
    found: dict[int, int] = {}
    with repository.view() as view:
        for change in repository.changes(max(0, view.head.seq - _RECENT_CHANGES), _RECENT_CHANGES):
            if change.via and (entry := view.entry(change.key)) is not None:
                found[change.via] = entry.updated
    return found


def _format_date(at_ms: int) -> str | None:
    return format_date(at_ms // 1000) if at_ms else None


# Routes


async def set_routes(call: Call, operation: SetRoutes) -> RoutesSet:
    """Connect to nodes. Existing peer connections are unchanged."""
    permissions.reject_administrator(call, "add a node")
    reply = RoutesSet("cluster routes successfully set", [], [])
    for route, address in [(one, _route_to_url(call, one)) for one in operation.routes]:
        connection = _peer_at_address(call, address)
        # Harper writes ``wss://`` for any node. Change the scheme only if the node responds on it.
        is_new = connection is None or (
            _url_to_route(call, connection.address) != _url_to_route(call, address)
            and await call.node.member.fetch_node_id_at(address) is not None
        )
        try:
            if is_new:
                await call.node.member.add_peer(address)
        except ConflictError:  # the route is this node; nodes often share one list
            is_new = False
        (reply.set if is_new else reply.skipped).append(route)
    return reply


async def get_routes(call: Call, _operation: GetRoutes) -> list[AnyRoute]:
    """List the routes."""
    return [_url_to_route(call, peer.address) for peer in call.node.member.peers()]


async def delete_routes(call: Call, operation: DeleteRoutes) -> RoutesDeleted:
    """Remove peer connections."""
    reply = RoutesDeleted("cluster routes successfully deleted", [], [])
    for route, address in [(one, _route_to_url(call, one)) for one in operation.routes]:
        if connection := _peer_at_address(call, address):
            await call.node.member.remove_peer(connection.node_id)
        (reply.deleted if connection else reply.skipped).append(route)
    return reply


def _peer_at_address(call: Call, address: str) -> PeerState | None:
    """Return the peer connection to an address's host and port, preferring the same scheme."""
    wanted, route = _host_and_port(address), _url_to_route(call, address)
    connections = [
        one for one in call.node.member.peers() if _host_and_port(one.address) == wanted
    ]
    return min(
        connections, key=lambda one: _url_to_route(call, one.address) != route, default=None
    )


def _host_and_port(address: str) -> tuple[str | None, int]:
    parts = urlsplit(address)
    host = "127.0.0.1" if parts.hostname == "localhost" else parts.hostname
    return host, parts.port or SCHEME_PORTS[parts.scheme]


def _route_to_url(call: Call, route: AnyRoute) -> str:
    """Convert a route to a base URL."""
    if isinstance(route, str):
        return parse_address(expand_address(route, default_peer_scheme(call)))
    return parse_address(format_url(default_peer_scheme(call), route.hostname, route.port))


def _url_to_route(call: Call, address: str) -> AnyRoute:
    parts = urlsplit(address)
    port = parts.port or SCHEME_PORTS[parts.scheme]
    if parts.scheme == default_peer_scheme(call):
        return Route(parts.hostname or "", port)
    host = parts.netloc.removesuffix(f":{parts.port}")
    return f"{_WEBSOCKET_SCHEMES[parts.scheme]}://{host}:{port}"


# The endpoint

_HANDLERS: Final[dict[type[msgspec.Struct], OperationHandler]] = {
    bodies.AddNode: add_node,
    bodies.SetNode: add_node,
    bodies.UpdateNode: update_node,
    RemoveNode: remove_node,
    ConfigureCluster: configure_cluster,
    ShowCluster: cluster_status,
    SetRoutes: set_routes,
    GetRoutes: get_routes,
    DeleteRoutes: delete_routes,
}
_BODY_TYPES: Final = {str(shape.__struct_config__.tag): shape for shape in _HANDLERS}


class _OperationName(msgspec.Struct, frozen=True):
    """The field that all request bodies have."""

    operation: object = ""


@routes.add(
    "POST",
    "/operations",
    request=bodies.Operation,
    reply=(Done, ClusterConnections, RoutesSet, RoutesDeleted, list[str | Route]),
    errors=(NotFoundError, ConflictError, RemovedError),
)
async def run_operation(call: Call) -> Json[object]:
    """Run a Harper clustering operation."""
    data = await call.bytes(_MAX_BODY)
    name = str(call.parse(data, _OperationName).operation)
    if name not in _BODY_TYPES:
        raise BadRequestError(unknown_name_message("operation", name, _BODY_TYPES))
    shape = _BODY_TYPES[name]
    return json_response(await _HANDLERS[shape](call, call.parse(data, shape)))


# Names of nodes


def default_peer_scheme(call: Call) -> str:
    """Return the default URL scheme for reaching other nodes."""
    return "https" if call.request.scope.get("scheme") == "https" else "http"


async def find_node(call: Call, name: str) -> int | None:
    """Return the id of the node with this name or address, or None if it is unknown."""
    node = call.node
    removed = await node.member.roster.removed_ids()
    facts = await blocking.run(node.member.roster.facts.all)
    known: dict[int, set[str]] = defaultdict(set)
    labels = {peer.node_id: peer.label for peer in node.member.peers() if peer.label}
    for node_id, called in {**await blocking.run(node.member.node_names), **labels}.items():
        known[node_id].update((called, str(node_id)))
    for node_id, fact in facts.items():
        known[node_id].update((fact.name, *_address_forms(fact.addresses)))
    for peer in node.member.peers():
        known[peer.node_id].update(_address_forms((peer.address,)))
    found = [one for one in known.keys() - removed if name in known[one]]
    if not found and not call.caller.login:
        # The node may be at an address that this node does not know yet. Asking there sends a peer
        # token, so it is not done for an administrator (`permissions.reject_administrator`).
        with suppress(BadRequestError):
            responder_id = await node.member.fetch_node_id_at(_route_to_url(call, name))
            found = [one for one in known.keys() - removed if one == responder_id]
    if len(found) > 1:
        raise BadRequestError(f"{len(found)} nodes are called {name:.80}; specify the port too")
    return next(iter(found), None)


def _address_forms(addresses: tuple[str, ...]) -> Iterator[str]:
    """Yield the URL, the host and port, and the host of each address."""
    for address in addresses:
        parts = urlsplit(address)
        yield from (address, parts.netloc, parts.hostname or "")


def find_peer_state(node: Node, node_id: int) -> PeerState | None:
    """Return the peer connection to a node, or None."""
    return next((one for one in node.member.peers() if one.node_id == node_id), None)


# Subscriptions


def to_peer_settings(subscriptions: Sequence[Subscription] | None) -> PeerSettings:
    """Convert subscriptions to peer connection settings. None means everything.

    A peer connection has one list of globs and one direction, so all subscriptions must have the
    same direction.
    """
    if subscriptions is None:
        return PeerSettings(sync_paths=None, excludes=None, direction=Direction.BOTH.value)
    directions = {_DIRECTION_BY_FLAGS.get((one.subscribe, one.publish)) for one in subscriptions}
    if not directions or None in directions:
        raise BadRequestError(
            "each subscription needs subscribe, publish or both; omit subscriptions to sync "
            "everything; nothing was changed"
        )
    if len(directions) > 1:
        raise BadRequestError(
            "all subscriptions to one node must have the same subscribe and publish; nothing was"
            " changed"
        )
    direction = directions.pop() or Direction.BOTH
    return PeerSettings(
        sync_paths=[*map(_subscription_to_glob, subscriptions)], direction=direction.value
    )


def to_subscriptions(
    sync_paths: Sequence[str] | None, direction: Direction
) -> list[Subscription] | None:
    """Convert a peer connection to subscriptions. None means everything, in both directions."""
    subscribe, publish = _FLAGS_BY_DIRECTION[direction]
    if sync_paths is None:
        if direction is Direction.BOTH:
            return None
        return [Subscription(path=_SUBTREE_GLOB, subscribe=subscribe, publish=publish)]
    return [_glob_to_subscription(glob, subscribe, publish) for glob in sync_paths]


def merge_subscriptions(
    before: Iterable[Subscription] | None, updates: Iterable[Subscription]
) -> list[Subscription]:
    """Merge subscriptions. A new subscription replaces an old one for the same folder."""
    return [*{_subscription_to_glob(one): one for one in (*(before or ()), *updates)}.values()]


def _subscription_to_glob(one: Subscription) -> str:
    """Return the glob of a subscription."""
    if one.path:
        return one.path
    names = (one.database or "", one.table or "")
    if not all(names) or not _GLOB_CHARACTERS.isdisjoint("".join(names)):
        raise BadRequestError(
            "a subscription needs a database and a table, each the name of a folder, or a path;"
            " nothing was changed"
        )
    return f"/{names[0]}/{names[1]}{_SUBTREE_GLOB}"


def _glob_to_subscription(glob: str, subscribe: bool, publish: bool) -> Subscription:  # noqa: FBT001
    names = glob.removesuffix(_SUBTREE_GLOB).split("/")
    if (
        glob.endswith(_SUBTREE_GLOB)
        and len(names) == 3  # noqa: PLR2004
        and _GLOB_CHARACTERS.isdisjoint("".join(names))
    ):
        _, database, table = names
        return Subscription(database=database, table=table, subscribe=subscribe, publish=publish)
    return Subscription(path=glob, subscribe=subscribe, publish=publish)
