"""Finds the node that a user names: by its node id, its label, its name or its address."""

from typing import TYPE_CHECKING, Annotated, Final, cast

import typer

from aeorsync.cli.commands import argument
from aeorsync.cli.files.completion import is_safe_completion, server_from_context
from aeorsync.config.requests import JsonResponse, send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.errors import AeorError

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.members import MembersReply, MemberState
    from aeorsync.wire.peer_states import PeersReply, PeerState

    _Node = JsonOf[PeerState] | JsonOf[MemberState]
    _Nodes = JsonOf[PeersReply] | JsonOf[MembersReply]

PEERS_ROUTE: Final = "/sync/peers"
"""The route that lists a node's peer connections."""
MEMBERS_ROUTE: Final = "/sync/members"
"""The route that lists all cluster members, including this node and unconnected ones."""
_IDENTIFYING_FIELDS: Final = ("node_id", "label", "name", "address")
_NOUN_AND_LIST_COMMAND: Final = {
    PEERS_ROUTE: ("peer", "aeorsync peers list"),
    MEMBERS_ROUTE: ("node", "aeorsync cluster status"),
}
_COMPLETION_TIMEOUT_S: Final = 3.0


def find_node(node: TargetNode, name: str, route: str = PEERS_ROUTE) -> _Node:
    """Return the peer or member that the user named."""
    reply: _Nodes = send_request(node, "GET", route)
    listed = reply["items"]
    nodes = [one for one in listed if not cast("JsonOf[MemberState]", one).get("removed_at")]
    wanted = name.rstrip("/")
    kind, command = _NOUN_AND_LIST_COMMAND[route]
    for field in _IDENTIFYING_FIELDS:
        found = [
            one for one in nodes if one.get(field) and wanted in _accepted_spellings(one, field)
        ]
        if len(found) == 1:
            return found[0]
        if found:
            raise CommandError(f"{name} matches {len(found)} {kind}s; give a node id instead")
    raise CommandError(f"there is no {kind} {name}; see {command}", Exit.NOT_FOUND)


def _accepted_spellings(node: JsonResponse, field: str) -> tuple[str, ...]:
    """Return the accepted forms of a value. An address also matches as ``host:port``."""
    value = str(node[field])
    return (value, value.partition("://")[2]) if field == "address" else (value,)


def complete_peer(context: typer.Context, incomplete: str) -> list[str]:
    """Return the names of peers that begin with the typed text; none if the node is slow."""
    return _complete_node_names(context, incomplete, PEERS_ROUTE)


def complete_member(context: typer.Context, incomplete: str) -> list[str]:
    """Return the names of members that begin with the typed text; none if the node is slow."""
    return _complete_node_names(context, incomplete, MEMBERS_ROUTE)


def _complete_node_names(context: typer.Context, incomplete: str, route: str) -> list[str]:
    try:
        response: _Nodes = send_request(
            server_from_context(context), "GET", route, deadline_s=_COMPLETION_TIMEOUT_S
        )
    except AeorError, OSError:
        return []
    nodes = response["items"]
    names = (one["label"] or one["name"] or one["address"] for one in nodes)
    texts = {str(name) for name in names if name}
    return sorted(
        text for text in texts if text.startswith(incomplete) and is_safe_completion(text, context)
    )


MemberArgument = Annotated[
    str,
    argument("NODE", "Node id, label, name or address.", autocompletion=complete_member),
]
