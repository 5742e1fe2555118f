"""Restores one past version: one that was replaced, deleted, or given up in a conflict.

A caller that may write at a path may make such a decision, so it may also take it back. No
snapshot is made before: the replaced version is kept like one that was given up.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress

from aeorsync.api.conflicts.given_up import kept_now
from aeorsync.api.request import etag_headers
from aeorsync.api.snapshots.replies import RestoredPathReply
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import Call, Json, answer
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Content, Kind, Version
from aeorsync.errors import UnavailableError
from aeorsync.runtime import bridge
from aeorsync.storage.changes.conditions import NO_CONDITIONS, check
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.past import find_past
from aeorsync.storage.snapshots import restore
from aeorsync.storage.snapshots.history import overruled
from aeorsync.storage.snapshots.snapshots import bytes_not_here, lacking
from aeorsync.wire.conflicts import Kept


def unless_changed(call: Call) -> Callable[[Draft], object]:
    """Return what refuses a change if the path is not what the headers of the request say."""
    path, headers = call.path, dict(call.request.scope["headers"])
    conditions = etag_headers.conditions(call.node, path, headers)
    if conditions == NO_CONDITIONS:
        return lambda _: None
    return lambda draft: check(draft, path, conditions)


async def bring_back(
    call: Call, path: TreePath, version_id: str
) -> Json[RestoredPathReply] | None:
    """Restore a version of a path; None if no version with this id is kept there."""
    node, access = call.node, call.caller.access
    if not access.may(path, Op.READ):
        return None
    version = await bridge.run(_find, node, path, version_id)
    if version is None:
        return None
    if version.kind == Kind.FILE:
        await have_here(node, lambda: [version.content])

    require = unless_changed(call)

    def operation(draft: Draft) -> list[Kept] | None:
        require(draft)
        replaced = restore.bring_back(draft, path, version, access)
        return None if replaced is None else kept_now(draft, path, replaced)

    return await call.commit(
        lambda by: node.repository.commit(operation, by),
        lambda kept: answer(
            RestoredPathReply(
                restored=True,
                path=path,
                auto_snapshot=None,
                size=version.content.size,
                changed=int(kept is not None),
                from_version=version_id,
                kept=kept or [],
            )
        ),
    )


async def have_here(node: Node, find: Callable[[], Iterable[Content]]) -> None:
    """Fetch what ``find`` returns in a thread; refuse if no reachable node has all of it."""
    if await bring_here(node, find):
        raise bytes_not_here()


async def bring_here(node: Node, find: Callable[[], Iterable[Content]]) -> list[Content]:
    """Fetch those files that are not here; return those that no reachable node has."""
    missing = await bridge.run(lambda: list(lacking(node.repository, find())))
    if missing:
        with suppress(UnavailableError):
            await node.member.past.bring(missing)
        missing = await bridge.run(lambda: list(lacking(node.repository, missing)))
    return missing


def _find(node: Node, path: TreePath, version_id: str) -> Version | None:
    with node.repository.view() as view:
        lost = (
            one.version
            for one in overruled(node.repository, view, path)
            if one.version.id == version_id
        )
        return find_past(view, path, version_id) or next(lost, None)
