"""``POST /sync/damaged``: lists the files whose content the node has lost, for clients to send.

A client need not poll. Pages of changes and replies to its reports carry a *token* while any file
is damaged, and the token changes with the list. Both cover only what the caller may read.
"""

from bisect import bisect_right
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from msgspec import UNSET, UnsetType

from aeorsync.core.auth.access import Access
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import TreePath, is_inside, parse, to_key
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.wire.damaged import DamagedReply, DamagedRequest

_PATHS_PER_PAGE: Final = 1000
_MAX_RULE_SETS: Final = 32
_TOKEN_BYTES: Final = 8

routes = Routes()


@dataclass(frozen=True, slots=True)
class _ReadableDamage:
    """The damaged files that callers with the same rules may read."""

    of_files: object  # the result of `DamagedFiles.find` that they were selected from
    paths: list[TreePath]
    token: str


@dataclass(slots=True)
class _Selections:
    """The latest selection for each rule set. Used on the event loop."""

    by_digest: BoundedDict[bytes, _ReadableDamage] = field(
        default_factory=lambda: BoundedDict(_MAX_RULE_SETS)
    )


@routes.add("POST", "/sync/damaged", access=Audience.USER, request=DamagedRequest)
async def list_damaged_files(call: Call) -> Json[DamagedReply]:
    """List the files whose content the node has lost."""
    permissions.require_login(call)
    request, node = await call.body(DamagedRequest), call.node
    folder = parse(request.path)
    readable = await _find_readable_damage(node, call.caller.access)
    paths = [] if readable is None else readable.paths
    following = islice(paths, bisect_right(paths, request.after), None)
    page = list(islice((path for path in following if is_inside(path, folder)), _PATHS_PER_PAGE))
    damaged = await blocking.run(
        node.feature_state(DamagedFiles).filter_still_damaged, node.repository, page
    )
    return json_response(DamagedReply(damaged, page[-1] if len(page) == _PATHS_PER_PAGE else None))


async def damage_token(call: Call) -> str | UnsetType:
    """Return the token for a caller, unless none of its files is damaged."""
    readable = await _find_readable_damage(call.node, call.caller.access)
    return readable.token if readable is not None and readable.paths else UNSET


async def _find_readable_damage(node: Node, access: Access) -> _ReadableDamage | None:
    damage, now_s = node.feature_state(DamagedFiles), node.wall.monotonic()
    if not damage.may_exist(node.repository, now_s):
        return None
    files = await blocking.run(damage.find, node.repository, now_s)
    if not files:
        return None
    selections = node.feature_state(_Selections).by_digest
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
