"""``/sync/safety``: answers for the whole cluster whether the files are safe.

Each node counts the copies of the files in its own tree. A node that is full or has a filter lacks
entries, so the answer combines this node's result with those in the reports.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from msgspec import structs

from aeorsync.core.dicts import group_pairs
from aeorsync.core.paths import from_key, parse, to_key
from aeorsync.core.plurals import format_count, format_size
from aeorsync.node.api.cluster.node_reports import describe_this_node, refresh_reports
from aeorsync.node.api.state.copies import CopyCount, counts_copies, view_cluster
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response, text_parameter
from aeorsync.node.cluster.safety.inventory import (
    CurrentFile,
    copies_in_policy,
    current_files,
    read_entries_after,
)
from aeorsync.node.cluster.safety.table import has_connection
from aeorsync.node.cluster.safety.tally import Counts, FileGroup, find_holders
from aeorsync.node.cluster.safety.verdict import ClusterView, format_age
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.wire.node_reports import NodeReport, Shortfall
from aeorsync.wire.safety import FileAtRisk, FilesAtRiskReply, NodeSafety, SafetyReply, Transfer

_PAGE_FILES: Final = 1000
_MAX_READS_PER_PAGE: Final = 25

routes = Routes()


@routes.add("GET", "/sync/safety")
async def show_safety(call: Call) -> Json[SafetyReply]:
    """Get how many servers have the files, and the state of each server.

    The node first asks its connected peers for new reports.
    """
    await refresh_reports(call.node)
    return json_response(await describe_safety(call.node))


async def describe_safety(node: Node) -> SafetyReply:
    """Return the answer from the reports that this node has. Nothing is sent."""
    own_id, own = node.member.node_id, await describe_this_node(node)
    view = await view_cluster(node)
    view = replace(view, latest={**view.latest, own_id: view.latest[own_id]._replace(report=own)})
    metadata = await blocking.run(node.member.roster.facts.all)
    counts = node.feature_state(CopyCount).tally.current.limited_to(view.current)
    others = [report for node_id, report in view.current.items() if node_id != own_id]
    # A peer that stores the same files adds nothing, and may not know their newest copies yet.
    differing = (one for one in others if one.inventory != own.inventory or one.copies == 0)
    all_copies = (counts.fewest_copies, *(report.copies for report in differing))
    copies = min((one for one in all_copies if one is not None), default=None)
    shortfall = _combine_shortfalls(view.find_shortfall(counts, own_id), others)
    if len(view.members) == 1 and not (shortfall and await counts_copies(node)):
        state, text = "single", _describe_sole_member(node, own)
        copies = shortfall = None
    elif own.inventory is None or own_id not in view.compared:
        state, text = "unknown", "This server is still counting its files."
        copies = shortfall = None
    else:
        state, text = _judge_copies(view, counts, copies, shortfall)
        text = " ".join((text, *filter(None, map(view.describe_last_shortfall, view.unknown))))
    backup = _describe_backup(view, counts, node.wall.now_ms())
    return SafetyReply(
        state=state,
        answer=f"{text} {backup}",
        copies=None if view.unknown else copies,  # a silent node may have files of its own
        files_at_risk=0 if shortfall is None else shortfall.files,
        bytes_at_risk=0 if shortfall is None else shortfall.size,
        nodes=[
            _describe_node(
                view, counts, one, own_id, metadata[one].version if one in metadata else ""
            )
            for one in sorted(view.members, key=lambda one: (one != own_id, view.name(one)))
        ],
    )


def _describe_sole_member(node: Node, own: NodeReport) -> str:
    text = "This is the only server."
    if node.member.peers():
        text = "No other server reports copies of the files."
    return f"{text} Some files are damaged." if own.is_damaged else text


def _combine_shortfalls(own: Shortfall | None, others: Iterable[NodeReport]) -> Shortfall | None:
    """Return the largest shortfall, together with the files at risk that its tree lacks."""
    shortfalls = list(filter(None, (own, *(report.shortfall for report in others))))
    if not shortfalls:
        return None
    worst = max(shortfalls, key=lambda one: (one.files, one.size))
    shares = [one.share for one in shortfalls if one.share is not None]
    if len(shares) < len(shortfalls):
        if len({(one.files, one.size, one.holders) for one in shortfalls}) == 1:
            return worst
        return structs.replace(worst, text=f"{worst.text} More files may be at risk.")
    files, size = map(sum, zip(*shares, strict=True))
    if files <= worst.files:
        return worst
    total = f"In all, {format_count(files, 'file')} ({format_size(size)}) have too few copies."
    return structs.replace(worst, files=files, size=size, text=f"{worst.text} {total}")


def _judge_copies(
    view: ClusterView, counts: Counts, copies: int | None, shortfall: Shortfall | None
) -> tuple[str, str]:
    """Return the state and the sentence about the copies."""
    if shortfall is not None:
        return "at-risk" if shortfall.is_certain else "unknown", shortfall.text
    if copies is None:
        text = "There are no files yet"
    elif copies > 1:
        text = f"Every file is on {copies} servers"
        # The other copies are about to be dropped, such as those that a new node has fetched.
        if any(group.policy_copies == 1 for group in counts.files):
            text += " for now, but a folder's policy asks for only 1 copy"
    else:
        text = "Some files are on only 1 server, as their folder's policy says"
    if view.unknown:
        return "unknown", f"{text}, as far as is known: {view.describe_unknown_nodes()}."
    return "safe", f"{text}."


def _describe_backup(view: ClusterView, counts: Counts, now_ms: int) -> str:
    node_id = max(view.latest, key=lambda one: view.latest[one].report.backup_at or 0)
    newest = view.latest[node_id].report
    if not newest.backup_at:
        return "No backup is known." if view.unknown else "There is no backup."
    text = f"Backed up {format_age((now_ms - newest.backup_at) / 1000)} ago"
    if newest.backup_lacks:
        text += f", but that backup lacks {format_count(newest.backup_lacks, 'file')}"
    elif newest.backup_was_receiving:
        text += f", but that backup may lack files that {view.name(node_id)} was still receiving"
    elif len(view.members) > 1 and _may_lack_files(view, counts, node_id):
        text += f", but only the files that {view.name(node_id)} has"
    return f"{text}."


def _may_lack_files(view: ClusterView, counts: Counts, node_id: int) -> bool:
    """Return whether there may be files, in the tree of any node, that one node does not store."""
    report = view.latest[node_id].report
    if report.is_full or report.is_rejecting or report.is_partial or view.transfer_to(node_id):
        return True
    shortfalls = filter(None, (aged.report.shortfall for aged in view.latest.values()))
    if any(node_id not in shortfall.holders for shortfall in shortfalls):
        return True
    return any(node_id not in group.holders for group in counts.files)


def _describe_node(
    view: ClusterView, counts: Counts, node_id: int, own_id: int, version: str
) -> NodeSafety:
    aged, report = view.latest.get(node_id), view.current.get(node_id)
    state, note = _state_of(view, counts, node_id)
    cut_off_from = [
        other_id
        for other_id, other in sorted(view.current.items())
        if report is not None and other_id != node_id
        if not (has_connection(report, other_id) or has_connection(other, node_id))
    ]
    return NodeSafety(
        node_id=node_id,
        name=view.name(node_id),
        is_self=node_id == own_id,
        version=version or None,
        state=state,
        note=note,
        report_age_ms=None if aged is None else round(aged.age_s * 1000),
        free_bytes=None if report is None else report.free,
        transfer=_describe_transfer(view, counts, node_id),
        cut_off_from=cut_off_from,
        backup_at=None if aged is None else aged.report.backup_at,
    )


def _describe_transfer(view: ClusterView, counts: Counts, node_id: int) -> Transfer | None:
    """Return the rest of a node's current batch, and the missing files that will follow it."""
    batch = view.transfer_to(node_id)
    if batch is None:
        return None
    files, size = 0, 0
    if node_id in view.compared and not view.current[node_id].is_partial:
        files, size = counts.missing_on(node_id)
    bytes_left = batch.bytes_left + max(0, size - batch.size)
    return Transfer(
        files_left=batch.files_left + max(0, files - batch.files),
        bytes_left=bytes_left,
        seconds_left=bytes_left // batch.bytes_per_s if batch.bytes_per_s else None,
    )


def _state_of(view: ClusterView, counts: Counts, node_id: int) -> tuple[str, str]:
    """Return `NodeSafety.state` and its note."""
    report = view.current.get(node_id)
    if report is None:
        return "unknown", view.describe_silence(node_id)
    lacking, _ = counts.missing_on(node_id)
    is_compared = node_id in view.compared or len(view.members) == 1
    states = (
        (report.is_full, "full", "full"),
        (report.is_rejecting, "rejecting", "rejects changes"),
        (report.is_damaged, "damaged", "has damaged files"),
        (view.transfer_to(node_id), "receiving", "receiving"),
        (report.is_stuck, "behind", "cannot fetch all of its files"),
        (not is_compared, "unknown", "still being compared"),
        (lacking and report.is_partial, "behind", "set to sync only some files"),
        (lacking, "behind", f"lacks {format_count(lacking, 'file')}"),
    )
    return next(((state, note) for applies, state, note in states if applies), ("ok", ""))


@routes.add(
    "GET",
    "/sync/safety/files",
    parameters=(text_parameter("after", "The value of next in the previous page."),),
)
async def list_files_at_risk(call: Call) -> Json[FilesAtRiskReply]:
    """List the files that have too few confirmed copies. A sole server needs only its own."""
    node, after = call.node, call.query.text("after")
    after_key = b"" if after is None else to_key(parse(after))
    if after is None:
        await refresh_reports(node)
    view, table = await view_cluster(node), node.member.reports
    counts = node.feature_state(CopyCount).tally.current.limited_to(view.current)
    known = counts.at_risk_by_first_holder(len(view.members))
    own_files = sum(files for files, _ in known.values())
    better_informed = (
        view.name(node_id)
        for node_id, report in view.current.items()
        if node_id != table.node_id and (theirs := report.shortfall)
        if theirs.files > own_files or (theirs.share or (0, 0)) > known.get(node_id, (0, 0))
    )
    items: list[FileAtRisk] = []
    last_key = None
    if own_files and await counts_copies(node):
        inventories = table.inventories()
        items, last_key = await call.run_queued(
            lambda: _find_files_at_risk(node.repository, view, inventories, after_key)
        )
    return json_response(
        FilesAtRiskReply(
            items=items,
            next=None if last_key is None else from_key(last_key),
            more_on=next(better_informed, None),
        )
    )


def _find_files_at_risk(
    repository: Repository,
    cluster: ClusterView,
    inventories: Mapping[int, Sequence[bytes | None]],
    after: bytes,
) -> tuple[list[FileAtRisk], bytes | None]:
    """Return the next files at risk, and the key to continue after; None at the end. Blocking."""
    items: list[FileAtRisk] = []
    members = len(cluster.members)
    for _ in range(_MAX_READS_PER_PAGE):
        with repository.view() as view:
            entries = read_entries_after(view, after)
        if not entries:
            return items, None
        files = current_files(entries)
        holders: dict[CurrentFile, frozenset[int]] = {}
        for number, some in group_pairs((file.partition, file) for file in files).items():
            buckets = {node_id: inventory[number] for node_id, inventory in inventories.items()}
            found = find_holders([file.fingerprint for file in some], buckets)
            holders.update(zip(some, found, strict=True))
        for file in files:
            group = FileGroup(holders[file], copies_in_policy(repository, file.key))
            if group.is_at_risk(members):
                names = sorted(map(cluster.name, group.holders))
                path, size = from_key(file.key), file.content.size
                items.append(
                    FileAtRisk(path=path, size=size, holders=names, wanted=group.wanted(members))
                )
        after = entries[-1][0]
        if len(items) >= _PAGE_FILES:
            break
    return items, after
