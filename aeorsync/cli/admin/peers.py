"""``aeorsync peers``: manages a node's peer connections.

A peer is specified by node id, label, name or address. If that matches no peer or several, the
command fails and changes nothing.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Final, cast
from urllib.parse import urlencode, urlsplit

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin.node_names import MEMBERS_ROUTE, complete_peer, find_node
from aeorsync.cli.admin.unmatched_paths import warn_of_unmatched_globs
from aeorsync.cli.commands import Commands, UsageError, argument, flag, option
from aeorsync.cli.output.tables import cycles_table, describe_failed_cycles, peers_table
from aeorsync.cli.printing import print_escaped_warning
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.hints import ADD_SERVER_ADVICE
from aeorsync.config.requests import JsonResponse, send_request
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError, Exit
from aeorsync.core.addresses import expand_address
from aeorsync.core.dicts import without_none
from aeorsync.core.globs import validate_peer_globs
from aeorsync.core.plurals import format_count
from aeorsync.errors import BadRequestError

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.members import AbsenceReply, MembersReply
    from aeorsync.wire.peer_states import PeersReply, PeerState, RemovedReply, TriggerReport

EPILOG: Final = """\
Examples:

aeorsync peers list

aeorsync peers add http://b.example:6830 --label b --path '/docs/**'

aeorsync peers set b --direction push --bandwidth-limit 500

aeorsync peers push b
"""
_SYNC_CYCLE_TIMEOUT_S: Final = 90.0
_ATTEMPT_POLL_INTERVAL_S: Final = 0.1
_MAX_ATTEMPT_POLLS: Final = 30
_FIELD_BY_FLAG: Final = {
    "--label": "label",
    "--path": "sync_paths",
    "--exclude": "excludes",
    "--direction": "direction",
    "--compression": "compression",
    "--bandwidth-limit": "bandwidth_limit",
}

_DEFAULT: Final = "default"
_INHERITED_FIELDS: Final = ("compression", "bandwidth_limit")

PeerArgument = Annotated[
    str,
    argument("PEER", "Node id, label, name or address.", autocompletion=complete_peer),
]
OptionalPeerArgument = Annotated[
    str | None,
    argument(
        "[PEER]",
        "Node id, label, name or address. (default: all peers)",
        autocompletion=complete_peer,
    ),
]


@dataclass(frozen=True)
class PeerOptions:
    """The options that configure a peer connection."""

    label: Annotated[str | None, option("--label", "Display name for the peer.")] = None
    path: Annotated[
        list[str] | None, option("--path GLOB", "Sync only matching paths; '' for everything.")
    ] = None
    exclude: Annotated[
        list[str] | None, option("--exclude GLOB", "Exclude matching paths; '' for no exclusions.")
    ] = None
    direction: Annotated[
        str | None, option("--direction both|pull|push", "Direction of the sync.")
    ] = None
    enable: Annotated[
        bool | None, flag("--enable/--disable", "Resume or pause the connection.")
    ] = None
    compression: Annotated[
        str | None,
        option(
            "--compression zstd|gzip|none",
            "Compression of the peer's responses; 'default' uses the node's setting.",
        ),
    ] = None
    bandwidth_limit: Annotated[
        str | None,
        option(
            "--bandwidth-limit KB/S",
            "Maximum rate in kB/s; 0 for no limit; 'default' uses the node's setting.",
        ),
    ] = None

    def to_request_fields(self) -> JsonResponse:
        """Return the options that were given, keyed by their API field names."""
        options = {
            "label": self.label,
            "sync_paths": _validate_globs("--path", self.path),
            "excludes": _validate_globs("--exclude", self.exclude),
            "direction": self.direction,
            "enabled": self.enable,
            "compression": self.compression,
            "bandwidth_limit": _read_bandwidth_limit(self.bandwidth_limit),
        }
        found = without_none(options)
        return found | {name: None for name in _INHERITED_FIELDS if found.get(name) == _DEFAULT}


commands = Commands()


@commands.group("peers", EPILOG)
def peers() -> None:
    """Manage the peer connections of a running node."""


@peers.command("list")
def list_peers(*, caller: RequestOptions) -> None:
    """List the peers of a node, with their states."""
    reply: JsonOf[PeersReply] = caller.request("GET", "/sync/peers")
    if reply["items"]:
        caller.show(reply, lambda response: [peers_table(response["items"])])
    else:
        caller.show(reply, lambda _: [Text(explain_no_peers(caller.node), "dim")])


def explain_no_peers(node: TargetNode) -> str:
    """Return advice for a node without peers. ``peers add`` helps only within a cluster."""
    with suppress(CommandError):  # an AeorDB node lists no members
        members: JsonOf[MembersReply] = send_request(node, "GET", MEMBERS_ROUTE)
        if sum(not one["removed_at"] for one in members["items"]) > 1:
            command = node_command(node, "peers", "add", "http://host:6830")
            return f"No peers. To connect to another node of this cluster: {command}"
    return f"No peers. {ADD_SERVER_ADVICE}"


@peers.command("add", epilog=EPILOG)
def add(
    address: Annotated[str, argument("ADDRESS", "The peer's URL, as http://host:port.")],
    *,
    terms: PeerOptions,
    caller: RequestOptions,
) -> None:
    """Connect a node to another node in its cluster.

    To add a server to the cluster, use aeorsync invite --node instead.
    """
    report_added_peer(caller, add_peer(caller, address, terms))
    warn_of_unmatched_globs(caller.node, "the exclusion", terms.exclude or ())


def add_peer(caller: RequestOptions, address: str, options: PeerOptions) -> JsonOf[PeerState]:
    """Add a peer connection. A bare ``host:port`` gets the scheme of the calling node."""
    if ":" in address:  # a bare word may be the name of a node
        address = expand_address(address, urlsplit(caller.node.url).scheme)
    body = {"address": address, **options.to_request_fields()}
    return caller.request("POST", "/sync/peers", body)


def report_added_peer(caller: RequestOptions, added: JsonOf[PeerState]) -> None:
    """Show a new peer, and fail if it is in another cluster. A silent one may start later."""
    peer = _await_first_attempt(caller, added)
    caller.show(added, lambda _: [peers_table([peer])])
    if peer["state"] != "disconnected" or not peer["enabled"]:
        return
    address = peer["address"]
    if "another cluster" in (peer["reason"] or ""):
        undo = node_command(caller.node, "peers", "remove", address)
        # The connection stays, because a filter has to be in place before its node joins.
        raise CommandError(
            f"{address} does not share this node's key, so the two will not sync. The connection "
            f"was kept in case that node joins. To remove it: {undo}. {ADD_SERVER_ADVICE}",
            Exit.JOIN_REFUSED,
        )
    text = f"{address} is not connected yet. It will sync only if it is in this cluster"
    print_escaped_warning(f"warning: {text}. {ADD_SERVER_ADVICE}")


def _await_first_attempt(caller: RequestOptions, peer: JsonOf[PeerState]) -> JsonOf[PeerState]:
    """Return the state of a peer after the node's first attempt to connect, or a short wait."""
    for _ in range(_MAX_ATTEMPT_POLLS):
        if peer["reason"] != "not tried yet":
            break
        asyncio.run(asyncio.sleep(_ATTEMPT_POLL_INTERVAL_S))
        reply: JsonOf[PeersReply] = caller.request("GET", "/sync/peers")
        peer = next((one for one in reply["items"] if one["address"] == peer["address"]), peer)
    return peer


@peers.command("set", epilog=EPILOG)
def change(
    peer: PeerArgument,
    *,
    address: Annotated[str | None, option("--address", "The peer's new address.")] = None,
    terms: PeerOptions,
    caller: RequestOptions,
) -> None:
    """Change a peer connection. Omitted options are unchanged."""
    body = {**terms.to_request_fields(), **({} if address is None else {"address": address})}
    if not body:
        raise UsageError("no changes were specified; see --help")
    url_path = f"/sync/peers/{find_node(caller.node, peer)['node_id']}"
    reply: JsonOf[PeerState] = caller.request("PATCH", url_path, body)
    caller.show(reply, lambda peer: [peers_table([peer])])
    warn_of_unmatched_globs(caller.node, "the exclusion", terms.exclude or ())


@peers.command("remove")
def remove(peer: PeerArgument, *, caller: RequestOptions) -> None:
    """Remove a peer connection. Both nodes keep their files."""
    removed = cast("JsonOf[PeerState]", find_node(caller.node, peer))
    reply: JsonOf[RemovedReply] = caller.request("DELETE", f"/sync/peers/{removed['node_id']}")
    caller.show(
        reply,
        lambda response: _render_removed_peer(response, _readd_command(caller.node, removed)),
    )


@peers.command("decide")
def decide(
    choice: Annotated[str, argument("delete|keep", "What to do with the files.")],
    *,
    caller: RequestOptions,
) -> None:
    """Delete or keep files that were deleted elsewhere during a long outage.

    Use delete to also delete the files on this node (they can be restored), or keep to restore
    them on all nodes. The node does not sync until you decide. aeorsync status lists the files.
    After --merge, this also decides about the files that only this node had deleted.
    """
    if choice not in {"delete", "keep"}:
        raise UsageError("specify delete or keep; nothing was changed")
    reply: JsonOf[AbsenceReply] = caller.request(
        "POST", "/sync/absence", {"files": choice}, deadline_s=_SYNC_CYCLE_TIMEOUT_S
    )
    text = "the files are kept. If a node reports more deletions, you will be asked again"
    if choice == "delete":
        count = reply["deleted"]
        text = f"{format_count(count, 'file')} deleted; aeorsync restore can recover them"
    caller.report(reply, text)


@peers.command("pull")
def pull(peer: OptionalPeerArgument = None, *, caller: RequestOptions) -> None:
    """Pull changes from peers now, and wait until done."""
    _trigger_sync_cycle(caller, peer, "pull")


@peers.command("push")
def push(peer: OptionalPeerArgument = None, *, caller: RequestOptions) -> None:
    """Push changes to peers now, and wait until done."""
    _trigger_sync_cycle(caller, peer, "push")


def _trigger_sync_cycle(caller: RequestOptions, peer: str | None, direction: str) -> None:
    query = {"direction": direction}
    if peer is not None:
        query["peer"] = str(find_node(caller.node, peer)["node_id"])
    url_path = f"/sync/trigger?{urlencode(query)}"
    reply: JsonOf[TriggerReport] = caller.request(
        "POST", url_path, deadline_s=_SYNC_CYCLE_TIMEOUT_S
    )
    caller.show(reply, lambda response: [cycles_table(response, direction)])
    if text := describe_failed_cycles(reply, direction):
        raise CommandError(text, is_reported=True)
    if not reply["peers_synced"]:
        text = f"nothing was {direction}ed. {explain_no_peers(caller.node)}"
        raise CommandError(text, is_reported=True)


def _read_bandwidth_limit(text: str | None) -> int | str | None:
    if text in {None, _DEFAULT}:
        return text
    try:
        return int(text or "")
    except ValueError as error:
        raise UsageError("--bandwidth-limit must be a number, or default") from error


def _validate_globs(flag_name: str, given: list[str] | None) -> list[str] | None:
    """Return the given globs after a check, whose error names the flag."""
    try:
        return (
            None if given is None else list(validate_peer_globs([glob for glob in given if glob]))
        )
    except BadRequestError as error:
        raise UsageError(f"{flag_name} {error.message}") from error


def _render_removed_peer(reply: JsonOf[RemovedReply], readd_command: str) -> list[RenderableType]:
    lines: list[RenderableType] = [Text(f"peer {reply['node_id']} is removed; its files stay")]
    if not reply["peer_told"]:
        reason = reply["reason"] or "it did not respond"
        lines.append(
            Text(f"the peer was not notified ({reason}); remove this node there, too", "yellow")
        )
    return [*lines, Text("to restore the connection:"), Text(f"    {readd_command}", "cyan")]


def _readd_command(node: TargetNode, peer: JsonOf[PeerState]) -> str:
    """Return the command that recreates a removed peer connection with the same options."""
    words = [str(peer["address"])]
    for flag_name, field in _FIELD_BY_FLAG.items():
        value = peer.get(field)
        if value is None or field in peer["inherited"]:
            continue
        for one in value if isinstance(value, list) else [value]:
            words += [flag_name, str(one)]
    words += [] if peer["enabled"] else ["--disable"]
    return node_command(node, "peers", "add", *words)
