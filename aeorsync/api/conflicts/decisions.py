"""What may be decided about a path in conflict, as operations of the writer thread.

A caller that may update a path may resolve its conflict, and may undo that.
"""

from collections.abc import Callable
from typing import TypeAlias

import msgspec

from aeorsync.api.conflicts.given_up import kept_now, noting
from aeorsync.api.request import permissions
from aeorsync.api.web.endpoint import Call
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Kind, Version
from aeorsync.errors import NotFoundError
from aeorsync.runtime import bridge
from aeorsync.storage.changes.resolve import Copy, give_up, keep_both, no_conflict, resolve, undo
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.given_up import Settlement, find_settlement
from aeorsync.storage.snapshots.snapshots import check_here
from aeorsync.wire.conflicts import BesideCopy, Kept


class Decided(msgspec.Struct, frozen=True):
    """What a decision did."""

    version: Version  # what readers see from now on
    kept: list[Kept]  # what was given up, and how each comes back
    copies: list[BesideCopy] = []  # the versions that are beside the path now
    resolved: bool = True  # whether the path is not in conflict any more


Decision: TypeAlias = Callable[[Draft], Decided]


def picking(
    call: Call, path: TreePath, pick: str | None = None, name: str | None = None
) -> Decision:
    """Return the decision for a version, by default the winner.

    The others are given up; with a ``name``, which may be empty, they are saved beside the path.
    """
    access = call.caller.access

    def pick_one(draft: Draft) -> tuple[Version, list[Copy]]:
        if not access.may(path, Op.UPDATE):
            raise no_conflict(path)
        _require_asked(call, draft, path)
        if name is not None:
            return keep_both(draft, path, name, pick, access)
        return resolve(draft, path, pick or "winner", access), []

    def decide(draft: Draft) -> Decided:
        (version, copies), kept = noting(draft, path, pick_one, access)
        return Decided(version, kept, _told(copies))

    return decide


def giving_up(call: Call, path: TreePath, version_id: str) -> Decision:
    """Return the decision against one version that readers do not see."""

    def decide(draft: Draft) -> Decided:
        _require_asked(call, draft, path)
        version, kept = noting(
            draft, path, lambda draft: give_up(draft, path, version_id), call.caller.access
        )
        sight = draft.live(path)
        return Decided(version, kept, resolved=sight is None or not sight.losers)

    return decide


async def undoing(call: Call, path: TreePath, version_id: str) -> Decision:
    """Return the decision to bring back the conflict that a version resolved.

    This node may never have had the bytes of its versions; then it asks its peers.
    """
    node, access = call.node, call.caller.access
    unknown = NotFoundError(f"{path} has no conflict that version {version_id:.40} settled")
    permissions.require(call, path, Op.UPDATE, unknown.message)

    def find() -> Settlement | None:
        with node.repository.view() as view:
            return find_settlement(view, path, version_id)

    known = await bridge.run(find)
    if known is None:
        raise unknown
    files = [side for side in known.sides if side.kind == Kind.FILE and not side.deleted]
    contents = [file.content for file in files]
    await node.member.past.bring(contents)
    await bridge.run(check_here, node.repository, contents)

    def decide(draft: Draft) -> Decided:
        if not access.may(path, Op.UPDATE):
            raise unknown
        entry = draft.entry(to_key(path))
        version, copies = undo(draft, path, version_id, known, access)
        # What resolved the conflict is given up, unless it is one of the versions that are back.
        resolving = None if entry is None else entry.version(version_id)
        gone = [] if resolving is None or not access.may(path, Op.READ) else [resolving]
        return Decided(version, kept_now(draft, path, gone), _told(copies), resolved=False)

    return decide


def _require_asked(call: Call, draft: Draft, path: TreePath) -> None:
    """Refuse to decide where a policy says that nobody has to.

    A file and a folder of one name are a conflict all the same.
    """
    if not call.node.repository.policies.at(path).asks and not draft.has_inside(to_key(path)):
        raise no_conflict(path)


def _told(copies: list[Copy]) -> list[BesideCopy]:
    return [BesideCopy(copy.path, copy.version.id) for copy in copies]
