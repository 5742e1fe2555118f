"""Restores without a snapshot: one past version, or a path and all below it as it was at a moment.

A version may have been replaced, deleted, or given up in a conflict. Whoever may write to all
paths in question may make such a decision, and so may take it back. No snapshot is made before:
what is replaced is kept like a version that was given up.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec

from aeorsync.api.given_up import kept_now
from aeorsync.api.request import etag_headers, permissions
from aeorsync.api.request.paging import key_of
from aeorsync.api.snapshots.replies import MomentReply, RestoredPathReply
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import Call, Json, answer
from aeorsync.core import hlc
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Content, Kind, Version
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.runtime import bridge
from aeorsync.storage.changes.conditions import NO_CONDITIONS, check
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.past import find_past
from aeorsync.storage.snapshots import restore
from aeorsync.storage.snapshots.history import overruled
from aeorsync.storage.snapshots.moment import (
    Then,
    differences,
    restore_moment,
    snapshots_around,
    without_private,
)
from aeorsync.storage.snapshots.snapshots import bytes_not_here, lacking
from aeorsync.storage.tree.private_folders import private_root, refuse_restore
from aeorsync.storage.tree.snapshot_records import Snapshot
from aeorsync.wire.answers import MomentChange
from aeorsync.wire.conflicts import Kept

_MOST: Final = 1000
"""Paths that an answer lists."""


def unless_changed(call: Call) -> Callable[[Draft], object]:
    """Return what refuses a change if the path is not what the headers of the request say."""
    path, headers = call.path, call.headers()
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


async def restore_at(
    call: Call, path: TreePath, when_ms: int, *, is_dry: bool, after: str = ""
) -> Json[MomentReply]:
    """Restore a path to a moment, or with ``is_dry`` only tell what would change.

    It tells of what comes ``after`` a path. Nothing changes if the caller may not write to one of
    the paths.
    """
    node, access = call.node, call.caller.access
    # Versions have later times than the clock while that of a peer is ahead.
    if when_ms >= max(node.wall.now_ms(), hlc.wall_ms(node.repository.head.stamp)):
        raise BadRequestError("at must be a moment in the past, in ms; nothing was changed")
    if not access.may_enter(path):
        permissions.require(call, path, Op.READ)

    def look() -> tuple[list[Snapshot], list[Then], list[TreePath]]:
        around = snapshots_around(node.repository, when_ms)
        with node.repository.view() as view:
            found = differences(view, path, when_ms, access, around)
            if is_dry and (root := private_root(view, path)):
                return around, found, [root]  # its clients read the past this way
            refuse_restore(view, path)
            return around, *without_private(view, found)

    around, found, private = await bridge.run(look)
    tell = partial(_reply, path, when_ms, private)
    if is_dry:
        rest = [one for one in found if to_key(one.path) > key_of(after)] if after else found
        return tell(found, rest, None)
    require = unless_changed(call)
    files = [one.was.content for one in found if one.was and one.was.kind == Kind.FILE]
    absent = frozenset(await bring_here(node, lambda: files))
    if absent and absent.issuperset(files):
        raise bytes_not_here()
    stays = [one for one in found if not one.is_known or (one.was and one.was.content in absent)]
    unknown = [msgspec.structs.replace(one, is_known=False) for one in stays]

    def operation(draft: Draft) -> tuple[list[Then], int]:
        require(draft)
        before = draft.begin_ms() - 1
        return restore_moment(draft, path, when_ms, access, absent, around), before

    def reply(done: Sequence[Then], before: int) -> Json[MomentReply]:
        all_of_it = sorted([*done, *unknown], key=lambda one: to_key(one.path))
        return tell(all_of_it, all_of_it, before)

    ready = await bridge.run(node.repository.run_apart, operation, call.intent)
    return await call.commit(
        lambda by: node.repository.commit(ready, by, alone=True),
        lambda done: reply(*done),
    )


def _reply(
    path: TreePath,
    when_ms: int,
    private: Sequence[str],
    found: Sequence[Then],
    rest: Sequence[Then],
    before: int | None,
) -> Json[MomentReply]:
    """Tell what was found, and list the first of ``rest``."""
    page = rest[:_MOST]
    changed = sum(one.is_known for one in found)
    reply = MomentReply(
        restored=before is not None,
        path=path,
        at=when_ms,
        changed=changed,
        changes=[_change(one) for one in page if one.is_known],
        unknown=[one.path for one in page if not one.is_known],
        before=before,
        stays=len(found) - changed,
        next=page[-1].path if len(rest) > len(page) else None,
        private=[*private] or msgspec.UNSET,
    )
    return answer(reply)


def _change(then: Then) -> MomentChange:
    if then.was is None:
        return MomentChange(path=then.path, change="gone")
    return MomentChange(
        path=then.path,
        change="back" if then.now is None else "older",
        version=then.was.id,
        size=then.was.content.size,
        written_at=then.written,
        kind=Kind(then.was.kind).name.lower(),
        was_at=then.was_at,
    )
