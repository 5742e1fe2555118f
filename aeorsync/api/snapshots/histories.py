"""`/versions/history/{path}`: lists the states of a path, snapshot by snapshot."""

import msgspec
from msgspec import UNSET

from aeorsync.api.given_up import kept
from aeorsync.api.request import permissions
from aeorsync.api.request.paging import AFTER, Paging
from aeorsync.api.request.parameters import Query
from aeorsync.api.request.positions import FeedPositions
from aeorsync.api.snapshots.replies import HistoryReply, HistoryRow
from aeorsync.api.state.chunk_access import identity_of
from aeorsync.api.web.endpoint import Access, Call, Json, Parameter, Revisions, Routes, answer
from aeorsync.core.auth.access import Op
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.versions import Kind
from aeorsync.errors import NotFoundError
from aeorsync.runtime import bridge
from aeorsync.storage.commit.given_up import PastVersion
from aeorsync.storage.snapshots.history import Step, history
from aeorsync.storage.tree.snapshot_records import Snapshot

_DEFAULT, _MOST = 200, 1000
_NO_MORE = "-"
"""The mark that nothing comes after; all others begin with a digit or a letter."""

routes = Routes()


@routes.add(
    "GET",
    "/versions/history/{path:path}",
    access=Access.USER,
    parameters=(
        AFTER,
        Parameter(
            "limit",
            {"type": "integer", "minimum": 1, "maximum": _MOST},
            f"Rows at most; {_DEFAULT} when absent.",
        ),
    ),
    sees=Revisions.PRESENT,
)
async def show(call: Call) -> Json[HistoryReply]:
    """Tell what a path was, newest first."""
    paging = Paging.read(Query.of(call), _DEFAULT, _MOST)
    path = call.path
    permissions.require(call, path, Op.READ, _unknown(path).message)
    reply = await bridge.run(_show, call, paging, permissions.positions_of(call))
    return answer(reply)


def _unknown(path: TreePath) -> NotFoundError:
    return NotFoundError(f"nothing is known of {path}")


def _show(call: Call, paging: Paging, positions: FeedPositions) -> HistoryReply:
    node, path = call.node, call.path
    found = history(node.repository, path)
    if not (found.steps or found.unseen or found.past):
        raise _unknown(path)
    head = positions.root(found.head.hex())
    # The mark of a server that told of versions on the first page only has no second part.
    step_mark, _, past_mark = paging.after.partition("/")
    older = (step for step in found.steps if not step_mark or _place(step) < step_mark)
    page, last_step = paging.cut(older, _place)
    past = (one for one in found.past if not paging.after or _past_place(one) < past_mark)
    versions, last_past = paging.cut(past, _past_place)
    rows = [_row(call, head, step) for step in page]
    given_up = [
        msgspec.structs.replace(kept(path, one), author=node.files.authors.of(one.version))
        for one in versions
    ]
    unseen = [_called(call, one) for one in found.unseen]
    following = None
    if last_step or last_past:
        following = f"{last_step or _NO_MORE}/{last_past or _NO_MORE}"
    return HistoryReply(path.removeprefix("/"), rows, unseen, given_up, following)


def _past_place(one: PastVersion) -> str:
    """Return the sort key of a past version, the latest last; it never changes."""
    return f"{one.until:016d} {one.version.id}"


def _place(step: Step) -> str:
    """Return the sort key of a row, the newest last; it stays valid if its snapshot is deleted."""
    snapshot = step.snapshot
    return "now" if snapshot is None else f"{snapshot.created_at:016d} {snapshot.id}"


def _called(call: Call, snapshot: Snapshot) -> str:
    """Return the name of a snapshot; its id for a caller that may not list snapshots."""
    return snapshot.name if call.caller.access.may_know(ROOT) else snapshot.id


def _row(call: Call, head: str, step: Step) -> HistoryRow:
    node, path = call.node, call.path
    version, snapshot = step.version, step.snapshot
    name, at = ("HEAD", head) if snapshot is None else (_called(call, snapshot), snapshot.id)
    if step.entry is None:
        return HistoryRow(at, name, step.when, step.change, version.kind, conflict=False)
    is_file = version.kind == Kind.FILE
    return HistoryRow(
        id=at,
        snapshot=name,
        timestamp=step.when,
        change_type=step.change,
        entry_type=version.kind,
        conflict=bool(node.repository.shown(path, visible_versions(step.entry)).losers),
        size=version.content.size if is_file else UNSET,
        content_hash=version.content.hash.hex() if is_file else UNSET,
        content_type=version.media_type if is_file else UNSET,
        hash=identity_of(path, version) if is_file else UNSET,
        version=version.id,
        updated_at=version.updated,
        stamp=version.stamp,
        node_id=version.node,
        node_name=node.member.names().get(version.node),
        author=node.files.authors.of(version),
    )
