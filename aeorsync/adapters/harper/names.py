"""Finds the node that a request names: by name, host, address or id."""

from collections.abc import Iterator
from urllib.parse import urlsplit

from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import Call
from aeorsync.cluster.peers.records import PeerState
from aeorsync.core.addresses import complete, parse_address
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.runtime import bridge


def scheme_of(call: Call) -> str:
    """Return the scheme that nodes are reached by if nobody says another."""
    return "https" if call.request.scope.get("scheme") == "https" else "http"


async def find(call: Call, name: str) -> int | None:
    """Return the id of the node with a name or address; None if this node knows none."""
    node = call.node
    removed = await node.member.roster.removed()
    facts = await bridge.run(node.member.roster.facts.all)
    known: dict[int, set[str]] = {}
    labels = {peer.node_id: peer.label for peer in node.member.peers() if peer.label}
    for node_id, called in {**await bridge.run(node.member.names), **labels}.items():
        known.setdefault(node_id, set()).update((called, str(node_id)))
    for node_id, fact in facts.items():
        known.setdefault(node_id, set()).update((fact.name, *_spellings(fact.addresses)))
    for peer in node.member.peers():
        known.setdefault(peer.node_id, set()).update(_spellings((peer.address,)))
    found = [one for one in known.keys() - removed if name in known[one]]
    if not found and (address := _url(name, scheme_of(call))):
        # It may answer at an address of which this node has not heard yet.
        answering = await node.member.identify(address)
        found = [one for one in known.keys() - removed if one == answering]
    if len(found) > 1:
        raise BadRequestError(f"{len(found)} nodes are called {name:.80}; say the port, too")
    return next(iter(found), None)


def _spellings(addresses: tuple[str, ...]) -> Iterator[str]:
    """Yield the ways to write an address."""
    for address in addresses:
        parts = urlsplit(address)
        yield from (address, parts.netloc, parts.hostname or "")


def _url(name: str, scheme: str) -> str | None:
    try:
        return parse_address(complete(name, scheme))
    except AeorError:
        return None


def link_to(node: Node, node_id: int) -> PeerState | None:
    """Return the link to a node; None without one."""
    return next((one for one in node.member.peers() if one.node_id == node_id), None)
