"""``POST /sync/damaged``: lists the files whose content the node has lost, for clients to send.

A client need not poll. Pages of changes and replies to its reports carry a *token* while any file
or old version is damaged, and the token changes with the list of files. While there is a token, a
client also asks about each copy that it is about to give up. All of this covers only what the
caller may read.
"""

from bisect import bisect_right
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import islice
from typing import Final

from msgspec import UNSET, UnsetType

from aeorsync.core.auth.access import Access
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import TreePath, is_inside, parse, to_key
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.damaged_versions import (
    DamagedVersion,
    DamagedVersions,
    filter_visible,
)
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.storage.maintenance.scrub import read_whole_file
from aeorsync.node.storage.repository import Repository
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
    of_versions: object  # and that of `DamagedVersions.find`
    paths: list[TreePath]
    token: str | UnsetType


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
    if request.held:
        versions = await node.feature_state(DamagedVersions).find(node)
        needed = await blocking.run(
            _find_needed, node.repository, versions, set(request.held), call.caller.access
        )
        return json_response(DamagedReply([], needed=needed))
    folder = parse(request.path)
    readable = await _find_readable_damage(node, call.caller.access)
    paths = [] if readable is None else readable.paths
    following = islice(paths, bisect_right(paths, request.after), None)
    page = list(islice((path for path in following if is_inside(path, folder)), _PATHS_PER_PAGE))
    damaged = await blocking.run(
        node.feature_state(DamagedFiles).filter_still_damaged, node.repository, page
    )
    return json_response(DamagedReply(damaged, page[-1] if len(page) == _PATHS_PER_PAGE else None))


def _find_needed(
    repository: Repository, versions: list[DamagedVersion], held: set[str], access: Access
) -> list[str]:
    """Return the held versions that are damaged. Reading them reveals all that they lack."""

    def held_names(one: DamagedVersion) -> set[str]:
        return held & {one.version.id, one.version.content.hash.hex()}

    needed: set[str] = set()
    is_complete = cache(partial(read_whole_file, repository))
    for one in filter_visible(repository, filter(held_names, versions), access):
        if not is_complete(one.version.content):
            needed |= held_names(one)
    return sorted(needed)


async def damage_token(call: Call) -> str | UnsetType:
    """Return the token for a caller, unless none of the versions that it may read is damaged."""
    readable = await _find_readable_damage(call.node, call.caller.access)
    return UNSET if readable is None else readable.token


async def _find_readable_damage(node: Node, access: Access) -> _ReadableDamage | None:
    damage, now_s = node.feature_state(DamagedFiles), node.wall.monotonic()
    if not damage.may_exist(node.repository, now_s):
        return None
    files = await blocking.run(damage.find, node.repository, now_s)
    if not damage.may_exist(node.repository, now_s):  # which that search has established
        return None
    versions = await node.feature_state(DamagedVersions).find(node)
    selections = node.feature_state(_Selections).by_digest
    readable = selections.get(access.digest)
    if readable is None or readable.of_files is not files or readable.of_versions is not versions:
        readable = await blocking.run(_select_readable, node.repository, files, versions, access)
        selections[access.digest] = readable
    return readable


def _select_readable(
    repository: Repository,
    files: dict[str, set[bytes]],
    versions: list[DamagedVersion],
    access: Access,
) -> _ReadableDamage:
    paths = [
        path
        for path in map(TreePath, files)
        if not is_system_key(to_key(path)) and access.may_read(path)
    ]
    token = content_hash("\0".join(paths).encode())[:_TOKEN_BYTES].hex()
    has_damage = paths or any(filter_visible(repository, versions, access))
    return _ReadableDamage(files, versions, paths, token if has_damage else UNSET)
