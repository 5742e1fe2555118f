"""`/versions/history/{path}`: lists the version history of a path across snapshots."""

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.core.auth.access import Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.versions import Dot
from aeorsync.errors import NotFoundError
from aeorsync.node.api.past_versions import describe_past_version, missing_chunks
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.paging import AFTER, Paging
from aeorsync.node.api.request.positions import FeedPositions
from aeorsync.node.api.state.chunk_access import identity_of
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    integer_parameter,
    json_response,
)
from aeorsync.node.storage.commit.resolved_conflicts import PastVersion
from aeorsync.node.storage.snapshots.history import History, HistoryStep, history
from aeorsync.node.storage.text_merges import is_merge_result, merged_sides
from aeorsync.node.storage.tree.snapshot_records import Snapshot
from aeorsync.runtime import blocking
from aeorsync.wire.conflicts import RetainedVersion
from aeorsync.wire.snapshots import EarlierPath, HistoryReply, HistoryRow

_DEFAULT_LIMIT, _MAX_LIMIT = 200, 1000
_END_CURSOR = "-"
"""The cursor that marks the end. All other cursors start with a digit or a letter."""

routes = Routes()


@routes.add(
    "GET",
    "/versions/history/{path:path}",
    access=Audience.USER,
    parameters=(
        AFTER,
        integer_parameter(
            "limit",
            f"Maximum number of rows. Defaults to {_DEFAULT_LIMIT}.",
            minimum=1,
            maximum=_MAX_LIMIT,
        ),
    ),
    revisions=Revisions.CURRENT,
)
async def show_history(call: Call) -> Json[HistoryReply]:
    """Get the version history of a path, newest first."""
    paging = Paging.read(call.query, _DEFAULT_LIMIT, _MAX_LIMIT)
    path = call.path
    permissions.require(call, path, Op.READ, _no_history_error(path).message)
    return json_response(
        await blocking.run(_history_reply, call, paging, permissions.feed_positions_for(call))
    )


def _no_history_error(path: TreePath) -> NotFoundError:
    return NotFoundError(f"no history was found for {path}")


def _history_reply(call: Call, paging: Paging, positions: FeedPositions) -> HistoryReply:
    path = call.path
    known = history(call.node.repository, path, call.caller.access)
    if not (known.steps or known.unseen or known.past):
        raise _no_history_error(path)
    head = positions.mask_root(known.head.hex())
    steps, versions, cursor = _take_page(known, paging)
    rows = [_history_row(call, head, step) for step in steps]
    merged = set()
    if any(version.end == "given up" for version in versions):
        merged = _merged_sides(call, known)
    past_versions = [_describe_retained_version(call, version, merged) for version in versions]
    unseen = [_snapshot_label(call, snapshot) for snapshot in known.unseen]
    earlier = [EarlierPath(move.source, move.when_ms) for move in known.moves]
    return HistoryReply(
        path.removeprefix("/"),
        rows,
        unseen,
        past_versions,
        cursor,
        earlier or UNSET,
        known.moved_to or UNSET,
    )


def _take_page(
    known: History, paging: Paging
) -> tuple[list[HistoryStep], list[PastVersion], str | None]:
    """Return the next steps and past versions, with one cursor that continues both."""
    # Cursors from servers that listed versions only on the first page have no second part.
    step_cursor, _, past_cursor = paging.after.partition("/")
    older = (step for step in known.steps if not step_cursor or _step_sort_key(step) < step_cursor)
    steps, last_step = paging.take_page(older, _step_sort_key)
    past = (
        version
        for version in known.past
        if not paging.after or _version_sort_key(version) < past_cursor
    )
    versions, last_past = paging.take_page(past, _version_sort_key)
    if last_step or last_past:
        return steps, versions, f"{last_step or _END_CURSOR}/{last_past or _END_CURSOR}"
    return steps, versions, None


def _merged_sides(call: Call, known: History) -> set[Dot]:
    """Return the versions that merges replaced, also under the file's earlier names."""
    with call.node.repository.view() as view:
        paths = {call.path, *(move.source for move in known.moves)}
        return {side for path in paths for side in merged_sides(view, path)}


def _describe_retained_version(call: Call, one: PastVersion, merged: set[Dot]) -> RetainedVersion:
    node, version = call.node, one.version
    is_missing = version.is_file and bool(missing_chunks(node, version.content))
    return replace(
        describe_past_version(call.path, one),
        author=node.files.authors.author_of_version(version),
        content_missing=is_missing or UNSET,
        merged=(one.end == "given up" and version.dot in merged) or UNSET,
    )


def _version_sort_key(one: PastVersion) -> str:
    """Return the permanent sort key of a past version. The newest sorts last."""
    return f"{one.until:016d} {one.version.id}"


def _step_sort_key(step: HistoryStep) -> str:
    """Return the sort key of a row, newest last. It survives deletion of the snapshot."""
    snapshot = step.snapshot
    return "now" if snapshot is None else f"{snapshot.created_at:016d} {snapshot.id}"


def _snapshot_label(call: Call, snapshot: Snapshot) -> str:
    """Return the name of a snapshot, or its id for a caller that may not list snapshots."""
    return snapshot.name if call.caller.access.may_know_exists(ROOT) else snapshot.id


def _history_row(call: Call, head: str, step: HistoryStep) -> HistoryRow:
    node, path = call.node, call.path
    version, snapshot = step.version, step.snapshot
    name, at = (
        ("HEAD", head) if snapshot is None else (_snapshot_label(call, snapshot), snapshot.id)
    )
    if step.entry is None:
        return HistoryRow(at, name, step.when, step.change, version.kind, conflict=False)
    is_file = version.is_file
    return HistoryRow(
        id=at,
        snapshot=name,
        timestamp=step.when,
        change_type=step.change,
        entry_type=version.kind,
        conflict=bool(
            node.repository.apply_conflict_policy(path, visible_versions(step.entry)).losers
        ),
        size=version.content.size if is_file else UNSET,
        content_hash=version.content.hash.hex() if is_file else UNSET,
        content_type=version.media_type if is_file else UNSET,
        hash=identity_of(path, version) if is_file else UNSET,
        version=version.id,
        updated_at=version.updated,
        stamp=version.stamp,
        node_id=version.node,
        node_name=node.member.node_names().get(version.node),
        author=node.files.authors.author_of_version(version),
        is_merge=is_merge_result(node.repository, path, version) or UNSET,
    )
