"""`/versions/.../changes`: lists the changes since a snapshot or in a fork."""

from collections.abc import Iterable, Iterator

import msgspec

from aeorsync.core.merge import decode_winner, is_same_state
from aeorsync.core.paths import from_key
from aeorsync.core.versions import Version
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, Paging
from aeorsync.node.api.request.revision import find_fork, find_snapshot
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.node.storage.snapshots.forks import ForkView
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.wire.responses import Difference

_DiffRows = Iterable[tuple[bytes, bytes | None, bytes | None]]
"""Keys with their old and new entries."""
routes = Routes()


class ChangeSince(Difference, frozen=True):
    """A path that has changed."""


class ChangesSinceReply(msgspec.Struct, frozen=True):
    """A page of changes, sorted by path.

    Attributes:
        items: The changes.
        next: Cursor for the next page, or null on the last page.
    """

    items: list[ChangeSince]
    next: str | None


@routes.add(
    "GET",
    "/versions/snapshots/{id_or_name}/changes",
    errors=(NotFoundError, ConflictError),
    parameters=PAGING_PARAMETERS,
)
async def list_changes_since_snapshot(call: Call) -> Json[ChangesSinceReply]:
    """List the changes since a snapshot."""
    paging = Paging.read(call.query)
    name = call.request.path_params["id_or_name"]
    return json_response(await blocking.run(_changes_since_snapshot, call.node, name, paging))


@routes.add(
    "GET",
    "/versions/forks/{name}/changes",
    errors=(NotFoundError, ConflictError),
    parameters=PAGING_PARAMETERS,
)
async def list_changes_in_fork(call: Call) -> Json[ChangesSinceReply]:
    """List the changes in a fork."""
    paging = Paging.read(call.query)
    name = call.request.path_params["name"]
    return json_response(await blocking.run(_changes_in_fork, call.node, name, paging))


def _changes_since_snapshot(node: Node, name: str, paging: Paging) -> ChangesSinceReply:
    then = find_snapshot(node, name).trees[0]
    with node.repository.view() as view:
        return _changes_page(node.repository.diff_trees(then, view.head.root, paging.key), paging)


def _changes_in_fork(node: Node, name: str, paging: Paging) -> ChangesSinceReply:
    fork = find_fork(node, name)
    with ForkView(node.repository.view(), fork) as view:
        return _changes_page(view.changes(paging.key), paging)


def _changes_page(rows: _DiffRows, paging: Paging) -> ChangesSinceReply:
    page, last = paging.take_page(_describe_changes(rows), lambda change: change.path)
    return ChangesSinceReply(page, last)


def _describe_changes(rows: _DiffRows) -> Iterator[ChangeSince]:
    for key, old, new in rows:
        if is_system_key(key):
            continue
        was, now = _winning_version(old), _winning_version(new)
        if was is not None and now is not None and is_same_state(was, now):
            continue
        seen = now or was
        if seen is not None:
            change = "deleted" if now is None else "added" if was is None else "modified"
            yield ChangeSince(
                path=from_key(key),
                change_type=change,
                entry_type=int(seen.kind),
                content_type=seen.media_type or None,
                size=seen.content.size,
            )


def _winning_version(data: bytes | None) -> Version | None:
    return None if data is None else decode_winner(data)
