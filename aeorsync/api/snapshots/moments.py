"""Restores a path, and all below it, to what it was at a moment; no snapshot is needed.

Whoever may write to all paths in question may do it.
"""

from collections.abc import Sequence
from typing import Final

import msgspec

from aeorsync.api.request import permissions
from aeorsync.api.request.paging import key_of
from aeorsync.api.snapshots.bring_back import bring_here, unless_changed
from aeorsync.api.snapshots.replies import MomentReply
from aeorsync.api.web.endpoint import Call, Json, answer
from aeorsync.core import hlc
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Kind
from aeorsync.errors import BadRequestError
from aeorsync.runtime import bridge
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.snapshots.moment import (
    Then,
    differences,
    restore_moment,
    snapshots_around,
)
from aeorsync.storage.snapshots.snapshots import bytes_not_here
from aeorsync.storage.tree.snapshot_records import Snapshot
from aeorsync.wire.answers import MomentChange

_MOST: Final = 1000
"""Paths that an answer lists."""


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

    def look() -> tuple[list[Snapshot], list[Then]]:
        around = snapshots_around(node.repository, when_ms)
        with node.repository.view() as view:
            return around, differences(view, path, when_ms, access, around)

    around, found = await bridge.run(look)
    if is_dry:
        rest = [one for one in found if to_key(one.path) > key_of(after)] if after else found
        return _reply(path, when_ms, found, rest, before=None)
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
        return _reply(path, when_ms, all_of_it, all_of_it, before)

    ready = await bridge.run(node.repository.run_apart, operation, call.intent)
    return await call.commit(
        lambda by: node.repository.commit(ready, by, alone=True),
        lambda done: reply(*done),
    )


def _reply(
    path: TreePath, when_ms: int, found: Sequence[Then], rest: Sequence[Then], before: int | None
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
