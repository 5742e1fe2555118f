"""Restores a folder with everything that was deleted together with it.

Each file is checked first. If no node has all bytes of a file, the answer lists it as missing, and
the others are restored. What was made in the folder since stays as it is.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from aeorsync.api.bodies.sending import with_recovery
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import Call, Json, answer
from aeorsync.api.web.replies import RestoredReply
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.paths import ROOT, TreePath, to_key
from aeorsync.core.versions import Content, Kind
from aeorsync.errors import ConflictError, CorruptError, UnavailableError
from aeorsync.runtime import bridge
from aeorsync.storage.changes import operations
from aeorsync.storage.changes.operations import Deleted, deleted_with
from aeorsync.storage.commit.draft import Draft
from aeorsync.wire.limits import MAX_PAGE


async def restore_folder(call: Call, path: TreePath) -> Json[RestoredReply]:
    """Restore what was deleted last at a path, and everything below it that went with it."""
    node, access = call.node, call.caller.access
    found, is_there = await bridge.run(_find, node, path, access)
    wanted = [one for one in found if access.may(one[0], Op.CREATE)]
    if not wanted:
        raise _in_the_way(path) if is_there else operations.nothing_deleted(path)
    contents = {version.content for _, version in wanted if version.kind == Kind.FILE}
    with suppress(UnavailableError):
        await node.member.past.bring(list(contents))
    sound = {content for content in contents if await _is_sound(node, content)}
    missing: list[str] = []
    back: list[Deleted] = []
    for at, version in wanted:
        if version.kind == Kind.FILE and version.content not in sound:
            missing.append(at)
        else:
            back.append((at, version))

    def reply(result: tuple[list[str], list[str]]) -> Json[RestoredReply]:
        done, taken = result
        return answer(
            RestoredReply(
                restored=True,
                path=path,
                changed=len(done),
                paths=done[:MAX_PAGE],
                missing=missing,
                taken=taken,
            )
        )

    operation = partial(_bring_all_back, deleted=back, access=access)
    return await call.commit(lambda by: node.repository.commit(operation, by), reply)


def _find(node: Node, path: TreePath, access: Access) -> tuple[list[Deleted], bool]:
    """Return what was deleted together, and whether a folder is there that the caller may see."""
    with node.repository.view() as view:
        sight = view.sight(path)
        if path == ROOT or (sight is not None and sight.winner.kind != Kind.DIRECTORY):
            raise _in_the_way(path)
        return deleted_with(view, path), sight is not None and access.may_enter(path)


def _in_the_way(path: TreePath) -> ConflictError:
    return ConflictError(f"{path} exists; rename or delete it first")


async def _is_sound(node: Node, content: Content) -> bool:
    """Whether this node has, or could fetch, all bytes of a file, and they match its hash."""
    try:
        await with_recovery(node, node.repository.check_content, content)
    except CorruptError:
        return False
    return True


def _bring_all_back(
    draft: Draft, deleted: Iterable[Deleted], access: Access
) -> tuple[list[str], list[str]]:
    """Restore deleted paths; returns those that are back, and those that something prevents."""
    done: list[str] = []
    taken: list[str] = []
    for one in deleted:
        is_back = _bring_back(draft, one, access)
        if is_back or access.may_know(one[0]):
            (done if is_back else taken).append(one[0])
    if taken and not done:
        raise _in_the_way(TreePath(taken[0]))
    return done, taken


def _bring_back(draft: Draft, deleted: Deleted, access: Access) -> bool:
    path, version = deleted
    entry = draft.entry(to_key(path))
    if entry is None or draft.live(path) is not None or operations.last_of(entry) != version:
        return False  # another client changed it meanwhile
    with suppress(ConflictError):  # a file is where it had its folder, or the other way round
        operations.restore(draft, path, access)
        return True
    return False
