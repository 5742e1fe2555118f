"""Renders the overview of a cluster: whether its files are safe, and what each node is doing."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, TypedDict, cast

from rich.console import Group, RenderableType
from rich.text import Text

from aeorsync.cli.attention import describe_evictions, fetch_attention, render_attention
from aeorsync.cli.cluster.safety import fetch_safety, node_names, render_answer, render_nodes
from aeorsync.cli.output.tables import format_duration, is_incoming_only, name_cell, peer_name
from aeorsync.cli.output.text import make_table
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.hints import ADD_SERVER_ADVICE
from aeorsync.config.requests import JsonResponse, send_request
from aeorsync.config.settings import TargetNode
from aeorsync.core.plurals import format_count, format_size, join_first
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.protocol import is_supported

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.attention import AttentionItem
    from aeorsync.wire.conflicts import ConflictsReply
    from aeorsync.wire.members import LeavingState, MembersReply, MemberState
    from aeorsync.wire.peer_states import CycleProgress, PeerRejection, PeerState
    from aeorsync.wire.placement import Moves, PlacementReply, WorkReply
    from aeorsync.wire.policies import PoliciesReply, PolicyState
    from aeorsync.wire.safety import SafetyReply
    from aeorsync.wire.status import StatusReply

THIS_NODE: Final = "this node"
PRESENCE_COLORS: Final = {
    "active": "green",
    THIS_NODE: "green",
    "connecting": "yellow",
    "suspected": "yellow",
    "leaving": "yellow",
    "failed": "red",
    "away": "red",
}
_PRESENCE_BY_STATE: Final = {"honeymoon": "connecting", "disconnected": "away"}
_MAX_SHARES_SHOWN: Final = 3
_MAX_PATHS_SHOWN: Final = 3
_MIN_SPEED_SAMPLE_MS: Final = 1_000
"""The minimum duration of a transfer before its speed is estimated."""
_MIN_SHOWN_LAG_MS: Final = 2_000
"""A lag below this is not shown."""


class NodePlacement(TypedDict, total=False):
    """A node's assigned percentage of each partially replicated folder, and its pending work."""

    keeps: dict[str, int]
    moves: JsonOf[Moves] | None
    leaving: JsonOf[LeavingState] | None


class NodeSummary(NodePlacement):
    """The displayed fields of one node."""

    node_id: int
    name: str | None
    address: str | None
    presence: str
    behind_ms: int
    lag_ms: int
    replica_only: bool
    reject_local_writes: bool
    is_leaving: bool
    since: int | None
    reason: str | None
    is_member: bool
    transfer: JsonOf[CycleProgress] | None  # of a cycle that the queried node runs
    waiting_paths: list[str]
    awaits_acknowledgement: bool


class UnwrittenFolder(TypedDict):
    """A folder whose writers were all removed, with their names."""

    path: str
    writers: list[str]


class Overview(TypedDict):
    """The output of ``aeorsync cluster status --json``."""

    url: str
    node_id: int
    name: str | None
    cluster: str | None
    nodes: list[NodeSummary]
    placement: JsonOf[PlacementReply] | None
    shut_out: str | None
    lost_packs: str | None
    full_disk: str | None
    old_versions: str | None
    held_back: str | None
    unconfirmed_nodes: list[str]
    rejections: list[JsonOf[PeerRejection]]
    consistency: list[str]
    unwritten: list[UnwrittenFolder]
    conflict_count: int
    more_conflicts: bool
    safety: JsonOf[SafetyReply] | None
    attention: list[JsonOf[AttentionItem]] | None


def fetch_status(node: TargetNode) -> JsonOf[StatusReply]:
    """Fetch the status of a node and its peer connections."""
    return send_request(node, "GET", "/sync/status")


def fetch_overview(node: TargetNode) -> Overview:
    """Fetch a node's view of its cluster. Removed nodes are omitted."""
    node = node.at_named_node()
    status = fetch_status(node)
    member_list: JsonOf[MembersReply] = send_request(node, "GET", "/sync/members")
    members = member_list["items"]
    conflicts: JsonOf[ConflictsReply] = send_request(node, "GET", "/sync/conflicts")
    policy_list: JsonOf[PoliciesReply] = send_request(node, "GET", "/sync/policies")
    policies = policy_list["items"]
    has_placement = any(one["copies"] or one["zones"] for one in policies)
    has_placement |= any(one["leaving"] for one in members)
    placement: JsonOf[PlacementReply] | None = None
    if has_placement:
        placement = send_request(node, "GET", "/sync/placement")
    return {
        "url": node.request_url,
        "node_id": status["node_id"],
        "name": status["name"],
        "cluster": status["cluster"],
        "nodes": summarize_nodes(
            status, members, _placement_by_node(node, placement) if placement else None
        ),
        "placement": placement,
        "shut_out": status["shut_out"],
        "lost_packs": status["lost_packs"],
        "full_disk": status["full_disk"],
        "old_versions": status["old_versions"],
        "held_back": status["held_back"],
        "unconfirmed_nodes": status["unconfirmed_nodes"],
        "rejections": status["rejections"],
        "consistency": _consistency_levels(status, policies),
        "unwritten": find_folders_without_writers(members, policies),
        "conflict_count": len(conflicts["items"]),
        "more_conflicts": conflicts["more"],
        "safety": fetch_safety(node),
        "attention": fetch_attention(node),
    }


def _consistency_levels(
    status: JsonOf[StatusReply], policies: list[JsonOf[PolicyState]]
) -> list[str]:
    """Return the consistency levels set by the node and by folder policies."""
    levels = {status["consistency"], *(one["consistency"] for one in policies)}
    return sorted(map(str, levels - {None}))


def find_folders_without_writers(
    members: list[JsonOf[MemberState]], policies: list[JsonOf[PolicyState]]
) -> list[UnwrittenFolder]:
    """Return the folders whose writers were all removed, so no node replicates them."""
    member_ids = {one["node_id"] for one in members if not one["removed_at"]}
    return [
        {"path": one["path"], "writers": one["writer_names"] or []}
        for one in policies
        if one["writers"] and not member_ids.intersection(one["writers"])
    ]


def _placement_by_node(
    node: TargetNode, placement: JsonOf[PlacementReply]
) -> dict[int, NodePlacement]:
    """Return each node's share of, and pending work for, partially replicated folders."""
    found: dict[int, NodePlacement] = {}
    for rule in placement["items"]:
        if rule["copies"] == "all" and not rule["zones"]:
            continue
        for one in rule["nodes"]:
            percent = round(100 * one["copies"] / len(rule["partitions"]))
            keeps = found.setdefault(one["node_id"], {"keeps": {}})["keeps"]
            keeps.update(dict.fromkeys(rule["folders"], percent))
    pending: JsonOf[WorkReply] = send_request(node, "GET", "/sync/placement/nodes")
    for work in pending["items"]:
        found.setdefault(work["node_id"], {}).update(
            {"moves": work["moves"], "leaving": work["leaving"]}
        )
    return found


def summarize_nodes(
    status: JsonOf[StatusReply],
    members: list[JsonOf[MemberState]],
    placement: dict[int, NodePlacement] | None = None,
) -> list[NodeSummary]:
    """Return all nodes: this node first, then its peers, then the other members."""
    connections = {peer["node_id"]: peer for peer in status["peers"]}
    known: dict[int, JsonResponse] = {
        one["node_id"]: one for one in members if not one["removed_at"]
    }
    member_ids = {*known, status["node_id"]}
    own = {"label": None, "address": status["address"], **known.pop(status["node_id"], {})}
    own |= {"name": status["name"], "node_id": status["node_id"]}
    summaries = [_summarize_node(own, None, THIS_NODE)]
    summaries += [
        _summarize_node({**known.pop(at, {}), **peer}, peer) for at, peer in connections.items()
    ]
    summaries += [_summarize_node(member, None) for member in known.values()]
    for summary in summaries:
        # An address that never responded is listed, but has no vote.
        summary["is_member"] = summary["node_id"] in member_ids
        placed = (placement or {}).get(summary["node_id"], {})
        summary["keeps"] = placed.get("keeps", {})
        summary["moves"], summary["leaving"] = placed.get("moves"), placed.get("leaving")
    return summaries


def _summarize_node(
    fields: JsonResponse, connection: JsonOf[PeerState] | None, presence: str | None = None
) -> NodeSummary:
    """Summarize a node from the ``fields`` of its membership, overridden by its connection's.

    A peer need not be a member, so the fields of the membership may be missing.
    """
    member = cast("JsonOf[MemberState]", fields)
    behind = since = reason = None
    if connection is not None:
        behind, since = connection["behind_since"], connection["since"]
        reason = connection["reason"] or connection["sync_status"]["last_error"]
    return {
        "node_id": member["node_id"],
        "name": peer_name(member) if member["address"] or member.get("name") else None,
        "address": member["address"],
        "presence": presence or _presence_label(member, connection),
        "behind_ms": max(0, SystemClock().now_ms() - behind) if behind else 0,
        "lag_ms": member.get("lag_ms") or 0,
        "replica_only": bool(member.get("replica_only")),
        "reject_local_writes": bool(member.get("reject_local_writes")),
        "is_leaving": bool(member.get("leaving")),
        "since": since,
        "reason": reason,
        "is_member": True,
        "transfer": None if connection is None else connection["progress"],
        "waiting_paths": list(member.get("waiting_paths") or ()),
        "awaits_acknowledgement": _awaits_acknowledgement(member, connection),
    }


def _awaits_acknowledgement(
    member: JsonOf[MemberState], connection: JsonOf[PeerState] | None
) -> bool:
    """Whether a peer should acknowledge the queried node's changes, but has never done so.

    Its lag is then unknown. An AeorDB peer publishes no version, and never acknowledges. Nor does
    a node that is too old, which the attention list names.
    """
    if connection is None or connection["direction"] == "pull":
        return False
    version = member.get("version") or ""
    return bool(version) and is_supported(0, version) and member.get("queue_size", 0) is None


def _presence_label(member: JsonOf[MemberState], connection: JsonOf[PeerState] | None) -> str:
    if connection is None:
        return str(member.get("presence") or "no link")
    if not connection["enabled"]:
        return "paused"
    if is_incoming_only(connection):
        return "active"
    state, reported = str(connection["state"]), str(connection["presence"])
    # The presence of a newly connected peer is not known yet.
    return (
        reported
        if reported != "active" and state != "honeymoon"
        else _PRESENCE_BY_STATE.get(state, state)
    )


def render_overview(reply: Overview, target: TargetNode) -> list[RenderableType]:
    """Render the overview for 80 columns. Recommended commands address ``target``."""
    safety = reply["safety"]
    rows = render_nodes(safety) if safety else _render_presence(reply["nodes"])
    names = node_names(safety)
    notes = [
        Text(f"{names.get(node['node_id']) or display_name(node)}: {text}")
        for node in reply["nodes"]
        for text in _describe_node(node, has_row=safety is None or node["node_id"] in names)
    ]
    attention = reply["attention"] or []
    notes += render_attention(attention, target, has_answer=safety is not None, indent="")
    notes += [Text(text, "yellow") for text in _describe_notes(reply, target)]
    # As a group they are wrapped between words, like the notes of `aeorsync peers list`.
    return [*render_answer(safety, target), Text(), rows, Group(*notes)]


def _render_presence(nodes: list[NodeSummary]) -> RenderableType:
    """Render whether the node hears from the others, if it has failed to count the copies."""
    rows = make_table("NODE", "PRESENCE")
    for node in nodes:
        presence = Text(node["presence"], PRESENCE_COLORS.get(node["presence"], ""))
        rows.add_row(name_cell(display_name(node)), presence)
    return rows


def _describe_node(node: NodeSummary, *, has_row: bool) -> Iterator[str]:
    """Describe what the table does not show about a node."""
    is_active = node["presence"] == "active"
    if node["reason"] and not is_active:
        yield node["reason"]
    elif not has_row:
        yield node["presence"]
    if is_active and (lag := format_lag(node)):
        yield f"has a lag of {lag}"
    if role := format_role(node):
        yield role
    if share := format_assigned_share(node):
        yield f"is assigned {share}"
    yield from _describe_pending_work(node)


def display_name(node: NodeSummary) -> str:
    """Return a node's display name: its name, address or id."""
    return str(node["name"] or f"node {node['node_id']}")


def format_lag(node: NodeSummary) -> str:
    """Format a node's lag behind the queried node. Empty if they are in sync."""
    late_ms = max(node["behind_ms"], node["lag_ms"])
    return "" if late_ms < _MIN_SHOWN_LAG_MS else format_duration(late_ms // 1000)


def format_role(node: NodeSummary) -> str:
    """Format a node's role restrictions. Empty if it has none."""
    roles = {
        "leaving": node["is_leaving"],
        "read-only copy": node["replica_only"],
        "rejects writes": node["reject_local_writes"],
    }
    return ", ".join(text for text, applies in roles.items() if applies)


def _describe_pending_work(node: NodeSummary) -> Iterator[str]:
    """Describe a node's running transfer, and its problems with partially replicated folders."""
    if transfer := node["transfer"]:
        yield _describe_transfer(transfer)
    is_sending = transfer is not None and transfer["direction"] == "push"
    waiting = node["waiting_paths"]
    if transfer is not None and is_sending:
        waiting = [path for path in waiting if path != transfer["path"]]
    if waiting:
        paths = escape_unprintable(join_first(waiting, _MAX_PATHS_SHOWN))
        yield (
            f"changes of {paths} wait behind that transfer"
            if is_sending
            else f"is in a long transfer from this node, and still lacks {paths}"
        )
    if node["awaits_acknowledgement"] and node["presence"] == "active" and not is_sending:
        yield (
            "has not confirmed this node's changes. It may be in its first sync, or set not to "
            "pull them"
        )
    moves, leaving = node["moves"], node["leaving"]
    if leaving and leaving["leaving"]:
        yield describe_leaving(leaving)
    if moves and moves["problem"]:
        yield moves["problem"]


def _describe_transfer(transfer: JsonOf[CycleProgress]) -> str:
    """Describe the file, the amount and the speed of a transfer."""
    path = escape_unprintable(transfer["path"] or "cluster records")
    action = (
        f"sending it {path}" if transfer["direction"] == "push" else f"receiving {path} from it"
    )
    done, total = format_size(transfer["bytes_done"]), format_size(transfer["bytes_total"])
    parts = [f"this node is {action}", f"{done} of {total}", format_speed(transfer)]
    if (more := transfer["files_total"] - transfer["files_done"] - 1) > 0:
        parts.append(f"{format_count(more, 'more file')} to go")
    return ", ".join(filter(None, parts))


def format_speed(transfer: JsonOf[CycleProgress]) -> str:
    """Format the average speed of a transfer. Empty if it has only just begun."""
    took_ms = SystemClock().now_ms() - transfer["started_at"]
    if took_ms < _MIN_SPEED_SAMPLE_MS:
        return ""
    sent = transfer["bytes_sent"]  # `bytes_done` includes the chunks that were not sent
    return f"{format_size(sent * 1000 // took_ms)}/s"


def describe_leaving(state: JsonOf[LeavingState]) -> str:
    """Summarize the progress of a node that is leaving."""
    if state["done"] and state["deleted"]:
        reason = f" ({state['problem']})" if state["problem"] else ""
        versions = format_count(state["deleted"], "old or deleted version")
        return f"other nodes have all current files, but lack {versions}{reason}"
    if state["done"]:
        return "can be shut down"
    if state["problem"]:
        return f"leaving: {state['problem']}"
    if state["files"]:
        return (
            f"leaving: {format_count(state['files'], 'file')} "
            f"({format_size(state['bytes'])}) to hand over"
        )
    return "leaving"


def format_assigned_share(node: NodeSummary) -> str:
    """Format the share of partially replicated folders that a node should store, if any."""
    shares = [
        f"{share} % of {_folder_from_glob(folder)}"
        for folder, share in sorted(node["keeps"].items())
    ]
    return join_first(shares, _MAX_SHARES_SHOWN)


def _folder_from_glob(folder: str) -> str:
    return folder.removesuffix("/**") or "/"


def _describe_notes(reply: Overview, target: TargetNode) -> Iterator[str]:
    """Yield a message for each matter that is worth knowing, but needs no attention."""
    if evictions := describe_evictions(reply["old_versions"], reply["attention"] or []):
        yield f"{display_name(reply['nodes'][0])}: {evictions}"
    if count := reply["conflict_count"]:
        shown = (
            f"{count}+ conflicts" if reply["more_conflicts"] else format_count(count, "conflict")
        )
        yield f"{shown} to resolve: {node_command(target, 'conflicts', 'list')}"
    yield from _advise_on_even_voters(reply)
    if len(reply["nodes"]) == 1:
        yield f"A second node keeps your files safe if this one fails. {ADD_SERVER_ADVICE}"


def _advise_on_even_voters(reply: Overview) -> Iterator[str]:
    """Yield advice if a quorum is used, and one more voter would let one more node fail."""
    voters = sum(node["is_member"] and not node["replica_only"] for node in reply["nodes"])
    needed = voters // 2 + 1
    if "quorum" in reply["consistency"] and voters % 2 == 0:
        tolerance = f"{voters - needed or 'none'} can fail; with one more node, {needed - 1} can"
        yield f"a quorum of {voters} nodes is {needed}, so {tolerance}"
