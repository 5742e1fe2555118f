"""``aeorsync cluster``: shows and manages the nodes of a cluster.

Peer connections belong to ``aeorsync peers``. The commands of the same names here are aliases of
those in `admin.peers`.
"""

import asyncio
import sys
from typing import TYPE_CHECKING, Annotated, Final

import typer
from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin import peers
from aeorsync.cli.admin.node_names import MEMBERS_ROUTE, MemberArgument, find_node
from aeorsync.cli.admin.unconfirmed_nodes import warn_of_unconfirmed_nodes
from aeorsync.cli.cluster import overview
from aeorsync.cli.cluster.at_risk import at_risk
from aeorsync.cli.cluster.overview import describe_leaving
from aeorsync.cli.commands import Commands, UsageError, argument, flag, option
from aeorsync.cli.file_client import run_with_client
from aeorsync.cli.living_node import at_living_node
from aeorsync.cli.node_requests import escape_json, print_response
from aeorsync.cli.output.confirm import YesOption, ask_yes_no, confirm
from aeorsync.cli.output.help_text import OTHER_SYSTEMS
from aeorsync.cli.output.text import make_console, printable_text
from aeorsync.cli.printing import print_warning
from aeorsync.cli.server_options import RequestOptions
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config import values
from aeorsync.config.hints import ADD_SERVER_ADVICE
from aeorsync.config.requests import JsonResponse, send_request
from aeorsync.config.settings import Exit, Profiles, TargetNode, resolve_target
from aeorsync.config.target import FINGERPRINT_VARIABLE, expected_fingerprint, join_key
from aeorsync.config.values import CommandError
from aeorsync.core.addresses import expand_address
from aeorsync.errors import AeorError, NotFoundError, UnavailableError
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.members import LeavingState, OrphansReply
    from aeorsync.wire.peers import JoiningReply
    from aeorsync.wire.status import StatusReply

EPILOG: Final = """\
Examples:

aeorsync cluster status

aeorsync cluster join https://files.example:6830

aeorsync cluster peer set-role nas readonly

For filters, directions and bandwidth limits, see aeorsync peers.
"""
_REPLICA_ONLY_BY_ROLE: Final = {"full": False, "readonly": True}
commands = Commands()
JoinTokenOption = Annotated[
    str | None,
    option(
        "--join-token KEY",
        "Root key of the other node. Prefer aeorsync login, because flags are visible in "
        "ps. (AEORSYNC_JOIN_TOKEN)",
    ),
]

_JOIN_TIMEOUT_S: Final = 90.0
_READY_POLL_INTERVAL_S: Final = 0.3
_MAX_READY_POLLS: Final = 200

LEAVING_ROUTE: Final = "/sync/leaving"
_POLL_INTERVAL_S: Final = 1.0
_ORPHANS_TIMEOUT_S: Final = 120.0


@commands.group("cluster", EPILOG)
def cluster() -> None:
    """Show and manage the nodes of a cluster."""


@cluster.group("peer", rich_help_panel=OTHER_SYSTEMS)
def peer() -> None:
    """Connect nodes and set their roles."""


@cluster.group("push", rich_help_panel=OTHER_SYSTEMS)
def push() -> None:
    """Push changes or configuration to other nodes."""


@cluster.command("status")
def status(*, caller: RequestOptions) -> None:
    """Show whether your files are safe, all nodes, and anything that needs attention.

    For details on one node's peer connections, use aeorsync peers list.
    """
    node = at_living_node(caller.node)
    caller.show(overview.fetch_overview(node), lambda it: overview.render_overview(it, node))


cluster.command("at-risk")(at_risk)


@cluster.command("join")
def join(
    address: Annotated[
        str | None,
        argument("[ADDRESS]", "URL of any node in the other cluster, as http://host:port."),
    ] = None,
    *,
    join_token: JoinTokenOption = None,
    fingerprint: Annotated[
        str | None,
        option(
            "--fingerprint SHA256",
            "Fingerprint of that cluster's certificate authority. If omitted, it is "
            "taken from your login there, or you are asked to confirm it. "
            f"({FINGERPRINT_VARIABLE})",
        ),
    ] = None,
    merge: Annotated[
        bool, flag("--merge", "Merge this node's cluster with the other one.")
    ] = False,
    caller: RequestOptions,
) -> None:
    """Join a running node to another node's cluster, keeping its files.

    Without an address, show how other nodes can join this one, like aeorsync cluster info.
    """
    node = caller.node
    if address is None:
        if merge or join_token is not None or fingerprint is not None:
            raise UsageError("specify a node in the cluster to join; nothing was done")
        info(caller=caller)
        return
    url = _other_node_url(address, node)
    if url == node.url:
        raise UsageError(
            f"{url} cannot join itself; select the node that should join {url} with --url or "
            "--profile"
        )
    known = expected_fingerprint(fingerprint) or Profiles.for_current_user().ca_fingerprint_of(url)
    reply = _join_cluster(node, url, _root_key_for(url, join_token), known, is_merging=merge)
    caller.show(reply, lambda reply: _render_join_result(reply, node.url, url))


@cluster.command("info")
def info(*, caller: RequestOptions) -> None:
    """Show a node's name, id, address and cluster."""
    node = at_living_node(caller.node)
    status = overview.fetch_status(node)
    address = status["address"] or node.request_url
    details = {
        "node_id": status["node_id"],
        "name": status["name"],
        "address": address,
        "cluster": status["cluster"],
        "version": status["version"],
    }
    caller.show(details, lambda _: _render_node_info(escape_json(status), escape_json(address)))


@cluster.command("remove")
def remove(name: MemberArgument, *, yes: YesOption = False, caller: RequestOptions) -> None:
    """Permanently remove a lost node. Other nodes stop waiting for it and reject it.

    To only stop syncing between two nodes, use aeorsync peers remove. If the machine was stolen,
    use aeorsync key rotate instead, which also makes its keys useless.
    """
    node = at_living_node(caller.node)
    member = find_node(node, name, MEMBERS_ROUTE)
    display_name = escape_unprintable(name)
    orphans = _describe_orphaned_data(node, member["node_id"])
    text = (
        f"Remove {display_name} permanently? Data that exists only on that node stays there, "
        "including deleted files and old versions. If it is running, run this on it instead: "
        "aeorsync cluster leave --remove. It can only rejoin as a new node."
    )
    _confirm_orphaned_data(orphans, text, is_agreed=yes)
    reply: JsonResponse = send_request(
        node, "DELETE", f"{MEMBERS_ROUTE}/{member['node_id']}", limits_access=True
    )
    caller.report(reply, f"{display_name} is removed from the cluster")
    warn_of_unconfirmed_nodes(reply)
    _advise_rotation(display_name, may_ask=not yes and sys.stdin.isatty())


def _advise_rotation(name: str, *, may_ask: bool) -> None:
    """Tell the user that a removed node still has the keys, unless it is known to be safe."""
    if may_ask and not ask_yes_no(f"Was {name} or its disk lost or stolen?", default=True):
        return
    print_warning(
        f"The data folder of {name} can still open the cluster. If someone else may have it, run "
        "this on a remaining server: aeorsync key rotate"
    )


@cluster.command("leave")
def leave(
    *,
    stay: Annotated[bool, flag("--stay", "Cancel leaving and stay in the cluster.")] = False,
    remove: Annotated[bool, flag("--remove", "Remove the node permanently when done.")] = False,
    yes: YesOption = False,
    caller: RequestOptions,
) -> None:
    """Hand over a running node's data to the others, so it can be shut down.

    Run it on the server that is to leave. The handover includes version history. The exit code is
    1 if no other node accepts the history. While leaving, the node rejects changes from clients,
    and nothing on it is deleted. To detach a stopped node and run it standalone, use aeorsync
    leave.
    """
    # Imported here: they load the storage, which help and usage errors do not need.
    from aeorsync.cli.cluster.retirement import offer_to_remove_service  # noqa: PLC0415
    from aeorsync.cli.devices.own_server import is_server_named, own_server  # noqa: PLC0415

    node = own_server(caller)
    if stay:
        if remove:
            raise UsageError("--stay and --remove cannot be combined; nothing was changed")
        text = "this node stays in the cluster and accepts changes again"
        reply: JsonResponse = send_request(node, "DELETE", LEAVING_ROUTE)
        caller.report(reply, text)
        return
    status = overview.fetch_status(node)
    orphans = _describe_orphaned_data(node, status["node_id"])
    name = escape_unprintable(status["name"] or node.url)
    if (backup := status["backup"]) and backup["last_success_at"]:
        print_warning(f"{name} makes a backup. To keep having one, set it up on another server.")
    if remove:
        text = (
            f"Hand over the data of {name}, and then remove it permanently? It can only rejoin "
            "as a new node."
        )
        _confirm_orphaned_data(orphans, text, is_agreed=yes)
    elif orphans:
        # Scripts continue without confirmation, because leaving can be canceled.
        _confirm_orphaned_data(
            orphans, f"Let {name} leave?", is_agreed=yes or not sys.stdin.isatty()
        )
    _leave_and_wait(node, name, removes=remove, as_json=caller.as_json)
    if remove and not is_server_named(caller):
        may_ask = not (yes or caller.as_json) and sys.stdin.isatty()
        offer_to_remove_service(node, status, may_ask=may_ask)


def _confirm_orphaned_data(orphans: str, question: str, *, is_agreed: bool) -> None:
    """List what a node leaves behind and ask to confirm. Also listed with ``--yes``."""
    if orphans and is_agreed:
        typer.echo(orphans, err=True)
    confirm("\n".join(filter(None, (orphans, question))), assume_yes=is_agreed)


@peer.command("add")
def add(
    address: Annotated[str, argument("ADDRESS", "The peer's URL, as http://host:port.")],
    role: Annotated[str | None, argument("[full|readonly]", "The peer's role.")] = None,
    *,
    terms: peers.PeerOptions,
    caller: RequestOptions,
) -> None:
    """Connect a node to another node, like aeorsync peers add."""
    if role is not None and role not in _REPLICA_ONLY_BY_ROLE:
        raise UsageError("specify full or readonly; nothing was changed")
    reply = peers.add_peer(caller, address, terms)
    if role is not None:
        caller.request(
            "PATCH",
            f"{MEMBERS_ROUTE}/{reply['node_id']}",
            {"replica_only": _REPLICA_ONLY_BY_ROLE[role]},
        )
    peers.report_added_peer(caller, reply)


@peer.command("set-role")
def set_role(
    name: MemberArgument,
    role: Annotated[str, argument("full|readonly", "The node's role.")],
    *,
    caller: RequestOptions,
) -> None:
    """Set whether a node's changes are replicated, or it is a read-only replica."""
    if role not in _REPLICA_ONLY_BY_ROLE:
        raise UsageError("specify full or readonly; nothing was changed")
    node = at_living_node(caller.node)
    member = find_node(node, name, MEMBERS_ROUTE)
    body = {"replica_only": _REPLICA_ONLY_BY_ROLE[role]}
    reply: JsonResponse = send_request(
        node, "PATCH", f"{MEMBERS_ROUTE}/{member['node_id']}", body, limits_access=True
    )
    effect = (
        "only receives changes" if _REPLICA_ONLY_BY_ROLE[role] else "sends and receives changes"
    )
    lines = [Text(f"{escape_unprintable(name)} {effect}")]
    if _REPLICA_ONLY_BY_ROLE[role]:
        text = "Client writes to that node are not replicated. To reject them, start it with"
        lines.append(Text(f"{text} --reject-local-writes on", "dim"))
    caller.show(reply, lambda _: lines)
    warn_of_unconfirmed_nodes(reply)


@push.command("config")
def push_config(
    address: Annotated[str, argument("ADDRESS", "The node's URL, as http://host:port.")],
    *,
    join_token: JoinTokenOption = None,
    caller: RequestOptions,
) -> None:
    """Add a running node to this cluster, sending it keys, users, policies and members.

    These sync automatically within a cluster, so each node needs this only once.
    """
    node = caller.node
    url = _other_node_url(address, node)
    other = TargetNode(url, _root_key_for(url, join_token), resolve_target(url, None).cluster_ca)
    other = other.at_exact_url()
    ours, theirs = overview.fetch_status(node), overview.fetch_status(other)
    # An AeorDB node sends only its id and its peers.
    if ours.get("cluster") and ours.get("cluster") == theirs.get("cluster"):
        details = {"address": url, "node_id": theirs["node_id"], "cluster": ours["cluster"]}
        text = f"{escape_unprintable(url)} is in this cluster; its settings sync automatically"
        caller.report(details, text)
        return
    known = Profiles.for_current_user().ca_fingerprint_of(node.url)
    reply = _join_cluster(
        other, ours.get("address") or node.url, node.key, known, is_merging=False
    )
    caller.show(reply, lambda reply: _render_join_result(reply, url, node.url))


def _render_node_info(status: JsonOf[StatusReply], address: str) -> list[RenderableType]:
    rows = [
        ("node", f"{status['name'] or ''} {status['node_id']}".strip()),
        ("address", address),
        ("cluster", status["cluster"]),
    ]
    lines: list[RenderableType] = [
        Text.assemble((f"{word:<9}", "dim"), text) for word, text in rows
    ]
    return [
        *lines,
        Text("All nodes of a cluster show the same cluster id.", "dim"),
        Text(ADD_SERVER_ADVICE, "dim"),
    ]


cluster.command(
    "pull",
    help="Pull changes from peers now, like aeorsync peers pull.",
    rich_help_panel=OTHER_SYSTEMS,
)(peers.pull)


cluster.command("sync", hidden=True)(peers.pull)


peer.command(
    "remove", help="Remove a peer connection, like aeorsync peers remove. Files are kept."
)(peers.remove)


push.command("records", help="Push changes to peers now, like aeorsync peers push.")(peers.push)


def _other_node_url(address: str, node: TargetNode) -> str:
    """Return the URL of another node. A bare ``host:port`` gets the scheme of ``node``."""
    return values.parse_url(
        values.RawValue(expand_address(address, node.url.partition(":")[0]), "ADDRESS")
    )


def _render_join_result(
    reply: JsonOf[JoiningReply], requested: str, other: str
) -> list[RenderableType]:
    """Render which node joined which cluster. A standalone node joins the other node."""
    joined, host = (requested, other) if reply["is_restarting"] else (other, requested)
    lines: list[RenderableType] = [Text(f"{joined} is in the cluster of {host}")]
    if "warning" in reply:
        lines.append(Text(reply["warning"], "yellow"))
    if Profiles.for_current_user().ca_fingerprint_of(joined) not in {
        None,
        Profiles.for_current_user().ca_fingerprint_of(host),
    }:
        text = f"it has a certificate of that cluster; log in again: aeorsync login {joined}"
        lines.append(Text(text, "dim"))
    return lines


def _join_cluster(
    node: TargetNode, address: str, key: str | None, fingerprint: str | None, *, is_merging: bool
) -> JsonOf[JoiningReply]:
    """Join a node to a cluster. In a terminal, confirm the fingerprint and any merge."""
    body = {"address": address, "key": key or "", "merge": is_merging, "fingerprint": fingerprint}
    try:
        reply: JsonOf[JoiningReply] = send_request(
            node, "POST", "/sync/joining", body, deadline_s=_JOIN_TIMEOUT_S
        )
    except CommandError as error:
        cause = error.__cause__
        details = cause.details if isinstance(cause, AeorError) else {}
        lines, found = details.get("lines"), details.get("fingerprint")
        if isinstance(found, str) and fingerprint is None and sys.stdin.isatty():
            # Imported here: it loads the networking code.
            from aeorsync.remote.ca_bootstrap import trust_prompt  # noqa: PLC0415

            confirm(trust_prompt(address, found), assume_yes=False)
            return _join_cluster(node, address, key, found, is_merging=is_merging)
        if not isinstance(lines, tuple) or is_merging:
            raise
        question = "\n".join((*lines, "Merge the two clusters?"))
        if not sys.stdin.isatty():
            text = f"{' '.join(question.splitlines())} Pass --merge to confirm"
            raise CommandError(text, error.exit_code) from error
        confirm(question, assume_yes=False)
        return _join_cluster(node, address, key, fingerprint, is_merging=True)
    _await_ready(node)
    return reply


def _await_ready(node: TargetNode) -> None:
    """Wait until a restarting node is ready, so that the next command can reach it."""

    async def wait(client: BaseClient) -> None:
        for _ in range(_MAX_READY_POLLS):
            try:
                await client.call("GET", "/system/ready")
            except UnavailableError:
                await asyncio.sleep(_READY_POLL_INTERVAL_S)
            else:
                return

    run_with_client(node.at_exact_url(), wait)


def _root_key_for(url: str, secret: str | None) -> str | None:
    """Return the root key for a server: as given, stored or typed."""
    key = secret or join_key(url)
    if key is None and sys.stdin.isatty():
        key = typer.prompt(f"Root key of {url} (not shown)", hide_input=True, err=True)
    if key is None:
        raise CommandError(
            f"{url} requires a root key; store one: aeorsync login {url}", Exit.CONFIG
        )
    return key.strip()


def _describe_orphaned_data(node: TargetNode, node_id: int) -> str:
    """Describe the data that a node would leave behind, one sentence per line."""
    try:
        reply: JsonOf[OrphansReply] = send_request(
            node, "GET", f"{MEMBERS_ROUTE}/{node_id}/orphans", deadline_s=_ORPHANS_TIMEOUT_S
        )
    except CommandError as error:
        if isinstance(error.__cause__, NotFoundError):  # it is not a member
            return ""
        raise
    return "\n".join(map(escape_unprintable, reply["lines"]))


def _leave_and_wait(node: TargetNode, name: str, *, removes: bool, as_json: bool) -> None:
    """Make a node leave, and wait until it has handed over its data."""

    def request_state(method: str) -> JsonOf[LeavingState]:
        return send_request(node, method, LEAVING_ROUTE)

    state = request_state("PUT")
    try:
        with make_console(err=True).status(describe_leaving(state)) as shown:
            while not state["done"]:
                asyncio.run(asyncio.sleep(_POLL_INTERVAL_S))
                state = request_state("GET")
                if not state["leaving"]:
                    raise CommandError("leaving was canceled by someone else; this node stays")
                shown.update(describe_leaving(state))
    except KeyboardInterrupt:
        status = node_command(node, "cluster", "status")
        stay = node_command(node, "cluster", "leave", "--stay")
        text = f"the node is still leaving. To see its progress: {status}. To keep it: {stay}"
        raise CommandError(text, Exit.INTERRUPTED) from None
    node_id = overview.fetch_status(node)["node_id"]
    if removes and not state["removed"] and not state["deleted"]:
        send_request(node, "DELETE", f"{MEMBERS_ROUTE}/{node_id}")
        state = request_state("GET")
    print_response(
        {"node_id": node_id, **state},
        lambda _: _render_leave_result(node, name, state),
        as_json=as_json,
    )
    if state["deleted"] and not state["removed"]:
        raise CommandError(
            "the history is not handed over, so this node was not removed. The other nodes "
            "need free space, a current release, and a --keep-versions as long as this "
            "node's. Then run this command again. To discard those versions, run on another "
            f"node: aeorsync cluster remove {node_id}"
        )


def _render_leave_result(node: TargetNode, name: str, state: JsonOf[LeavingState]) -> list[Text]:
    if state["deleted"]:
        return [printable_text(describe_leaving(state), "yellow")]
    lines = [Text(f"{name} can be shut down: the other nodes have all of its data")]
    if state["removed"]:
        lines.append(Text("it is removed from the cluster and can only rejoin as a new node"))
    else:
        for text, flag_name in (
            ("To come back later, start it and run:", "--stay"),
            ("If it will not come back, run this before you shut it down:", "--remove"),
        ):
            command = node_command(node, "cluster", "leave", flag_name)
            lines += [Text(text, "dim"), Text(f"  {command}", "cyan")]
    return lines
