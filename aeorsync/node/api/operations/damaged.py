"""``POST /sync/damaged``: lists the files whose content the node has lost, for clients to send.

A client need not poll. Pages of changes and replies to its reports carry a *token* while any file
is damaged, and the token changes with the list. Both cover only what the caller may read.

Old versions are not listed. Instead, a page can tell a client to ask about each copy that it is
about to give up (`needed_copies`).
"""

import asyncio
from bisect import bisect_right
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.core.auth.access import Access
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import TreePath, is_inside, parse, to_key
from aeorsync.node.api.operations.needed_copies import filter_needed
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.wire.damaged import DamagedReply, DamagedRequest
from aeorsync.wire.sync import DiffReply

_PATHS_PER_PAGE: Final = 1000
_MAX_RULE_SETS: Final = 32
_TOKEN_BYTES: Final = 8
_MAX_WAIT_S: Final = 2.0
"""Long enough to search a small tree, so that the first sync after a loss repairs it."""

routes = Routes()


class PageMarks(NamedTuple):
    """The fields of a `DiffReply` that concern damage."""

    damage: str | UnsetType = UNSET
    may_need_copies: bool = False

    def add_to(self, page: DiffReply) -> DiffReply:
        """Return the page with these fields."""
        return replace(page, damage=self.damage, may_need_copies=self.may_need_copies or UNSET)


@dataclass(frozen=True, slots=True)
class _ReadableDamage:
    """The damaged files that callers with the same rules may read."""

    of_files: object  # the result of `DamagedFiles.find` that they were selected from
    paths: list[TreePath]
    token: str


@dataclass(slots=True)
class _State:
    """The latest search, and the latest selection for each rule set. Used on the event loop."""

    search: asyncio.Task[None] | None = None
    wait_until_s: float = 0.0  # the loop time after which no request waits for that search
    by_digest: BoundedDict[bytes, _ReadableDamage] = field(
        default_factory=lambda: BoundedDict(_MAX_RULE_SETS)
    )


@routes.add("POST", "/sync/damaged", access=Audience.USER, request=DamagedRequest)
async def list_damaged_files(call: Call) -> Json[DamagedReply]:
    """List the files whose content the node has lost."""
    permissions.require_login(call)
    request, node = await call.body(DamagedRequest), call.node
    if request.held:
        needed = await blocking.run(
            filter_needed, node.repository, request.held, call.caller.access
        )
        return json_response(DamagedReply([], needed=needed))
    folder = parse(request.path)
    await _search(node)
    readable = await _select_for_caller(call)
    paths = [] if readable is None else readable.paths
    following = islice(paths, bisect_right(paths, request.after), None)
    page = list(islice((path for path in following if is_inside(path, folder)), _PATHS_PER_PAGE))
    damaged = await blocking.run(
        node.feature_state(DamagedFiles).filter_still_damaged, node.repository, page
    )
    return json_response(DamagedReply(damaged, page[-1] if len(page) == _PATHS_PER_PAGE else None))


async def damage_token(call: Call) -> str | UnsetType:
    """Return the token for a caller, unless none of its files is damaged."""
    await _search_briefly(call.node)
    readable = await _select_for_caller(call)
    return readable.token if readable is not None and readable.paths else UNSET


async def page_marks(call: Call) -> PageMarks:
    """Return what a page of changes tells a caller about damage.

    A caller with rules must always ask about its copies, or it would learn of hidden damage.
    """
    token = await damage_token(call)  # whose search can rule out damage
    return PageMarks(token, not call.caller.access.is_unrestricted or _may_be_damaged(call.node))


def _may_be_damaged(node: Node) -> bool:
    return node.feature_state(DamagedFiles).may_exist(node.repository, node.wall.monotonic())


async def _search(node: Node) -> None:
    if _may_be_damaged(node):
        find = node.feature_state(DamagedFiles).find
        await blocking.run(find, node.repository, node.wall.monotonic())


async def _search_briefly(node: Node) -> None:
    """Update the known damage. A search that takes long continues in the background."""
    if not _may_be_damaged(node):
        return
    state = node.feature_state(_State)
    if state.search is None or state.search.done():
        state.search = asyncio.create_task(_search(node))
        state.wait_until_s = loop_time() + _MAX_WAIT_S
    if (left_s := state.wait_until_s - loop_time()) > 0:
        await asyncio.wait([state.search], timeout=left_s)


async def _select_for_caller(call: Call) -> _ReadableDamage | None:
    files, access = call.node.feature_state(DamagedFiles).known, call.caller.access
    if not files:
        return None
    selections = call.node.feature_state(_State).by_digest
    readable = selections.get(access.digest)
    if readable is None or readable.of_files is not files:
        readable = await blocking.run(_select_readable, files, access)
        selections[access.digest] = readable
    return readable


def _select_readable(files: dict[str, set[bytes]], access: Access) -> _ReadableDamage:
    paths = [
        path
        for path in map(TreePath, files)
        if not is_system_key(to_key(path)) and access.may_read(path)
    ]
    digest = content_hash("\0".join(paths).encode())
    return _ReadableDamage(files, paths, digest[:_TOKEN_BYTES].hex())
