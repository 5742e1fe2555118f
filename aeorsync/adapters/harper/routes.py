"""Shows the links of this node as routes, and adds and removes them.

A route is a URL (``wss://host:port``), or host and port for the scheme of this node.
"""

from typing import TypeAlias
from urllib.parse import urlsplit

from aeorsync.adapters.harper.bodies import (
    DeleteRoutes,
    GetRoutes,
    Route,
    RoutesDeleted,
    RoutesSet,
    SetRoutes,
)
from aeorsync.adapters.harper.names import scheme_of
from aeorsync.api.web.endpoint import Call
from aeorsync.core.addresses import complete, parse_address

_PORTS = {"http": 80, "https": 443}
_SOCKETS = {"http": "ws", "https": "wss"}
AnyRoute: TypeAlias = str | Route


async def add(call: Call, order: SetRoutes) -> RoutesSet:
    """Link to nodes; links that are there stay as they are."""
    member = call.node.member
    made: list[AnyRoute] = []
    skipped: list[AnyRoute] = []
    wanted = [(one, _address(call, one)) for one in order.routes]
    for route, address in wanted:
        if any(peer.address == address for peer in member.peers()):
            skipped.append(route)
        else:
            await member.add_peer(address)
            made.append(route)
    return RoutesSet("cluster routes successfully set", made, skipped)


async def show(call: Call, _order: GetRoutes) -> list[AnyRoute]:
    """List the routes."""
    return [_route(call, peer.address) for peer in call.node.member.peers()]


async def remove(call: Call, order: DeleteRoutes) -> RoutesDeleted:
    """Remove links."""
    member = call.node.member
    gone: list[AnyRoute] = []
    skipped: list[AnyRoute] = []
    wanted = [(one, _address(call, one)) for one in order.routes]
    for route, address in wanted:
        known = next((peer for peer in member.peers() if peer.address == address), None)
        if known is None:
            skipped.append(route)
        else:
            await member.remove_peer(known.node_id)
            gone.append(route)
    return RoutesDeleted("cluster routes successfully deleted", gone, skipped)


def _address(call: Call, route: AnyRoute) -> str:
    """Return the base URL that a route stands for."""
    if isinstance(route, str):
        return parse_address(complete(route, scheme_of(call)))
    host = f"[{route.hostname}]" if ":" in route.hostname else route.hostname
    return parse_address(f"{scheme_of(call)}://{host}:{route.port}")


def _route(call: Call, address: str) -> AnyRoute:
    parts = urlsplit(address)
    port = parts.port or _PORTS[parts.scheme]
    if parts.scheme == scheme_of(call):
        return Route(parts.hostname or "", port)
    host = parts.netloc.removesuffix(f":{parts.port}")
    return f"{_SOCKETS[parts.scheme]}://{host}:{port}"
