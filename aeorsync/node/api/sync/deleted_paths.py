"""``POST /sync/trash``: tells a client without a ledger which of its files were deleted.

The client looks up the paths that exist only locally. The response also says which deletions this
node may not know. A client can ask whether versions can be restored, too. This node fetches
missing data from its peers before it confirms that.

A caller learns only what the history of a path that it may read would show, and, as from
``/sync/seen``, that a file was moved, but never where to (`moved_files`).
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import takewhile
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.chunks.manifest import check_references
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, to_key
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.core.versions import Content, Version
from aeorsync.errors import (
    BadRequestError,
    CorruptError,
    NotFoundError,
    TooLargeError,
    UnavailableError,
)
from aeorsync.node.api.cluster.members import require_may_sync
from aeorsync.node.api.past_versions import READING, find_unreadable_contents
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.sync.moved_files import MovedFiles
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Revisions, Routes, json_response
from aeorsync.node.cluster.peers.lag import may_lack_changes
from aeorsync.node.storage.commit.replaced_versions import find_past_version
from aeorsync.node.storage.records.purges import read_purges
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.history import is_version_hidden, readable_past
from aeorsync.node.storage.tree import move_records
from aeorsync.node.storage.tree.move_records import winning_version
from aeorsync.node.storage.tree.private_folders import enclosing_private_root
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.trash import (
    MAX_PATHS,
    DeletedPath,
    DeletedVersion,
    TrashReply,
    TrashRequest,
)

_VERSIONS_PER_PATH: Final = 100
_VERSIONS_PER_RESPONSE: Final = 2_000
_PRIVATE_HEADER_BYTES: Final = 8 * limits.KIB
"""Bytes read from a file in a private folder: enough for the header of the longest path."""

routes = Routes()


class _DeletedPathVersions(NamedTuple):
    item: DeletedPath
    versions: list[Version]


@routes.add(
    "POST",
    "/sync/trash",
    access=Audience.SYNC,
    request=TrashRequest,
    revisions=Revisions.CURRENT,
    parameters=(READING,),
)
async def check_deleted_paths(call: Call) -> Json[TrashReply]:
    """Check which paths were deleted, and which of their versions can be restored."""
    permissions.require_login(call)
    request = await call.body(TrashRequest, limits.MAX_BLOBS_JSON)
    if request.paths or request.versions:  # commands that only read send an empty request
        await require_may_sync(call)
    if len(request.paths) + len(request.versions) > MAX_PATHS:
        raise TooLargeError(f"a request may list at most {MAX_PATHS} paths")
    repository, access = call.node.repository, call.caller.access
    # Read these first, because a sync may end during the lookup.
    is_joining, is_lagging = call.node.member.is_joining, _is_lagging(call.node)
    expired_ms = repository.now_ms() - call.node.accounts.tombstone_retention_ms
    found, remaining = await blocking.run(
        _find_deleted_paths, repository, request.paths, access, expired_ms
    )
    wanted = await blocking.run(_find_versions, repository, request.versions, access)
    sealed = [one for each in found for one in each.versions[:1] if one.media_type == SEALED_TYPE]
    await _fetch_missing_contents(call.node, sealed)
    with suppress(CorruptError):  # damage that this finds is then missing content
        await find_unreadable_contents(
            call, (one.content for one in wanted.values() if one.is_file)
        )
    reply = await blocking.run(_trash_reply, repository, found, wanted, remaining)
    if restorable := {path: wanted[path] for path in reply.restorable}:
        reply.moved.extend(await blocking.run(_moved_paths, call.node, call.caller, restorable))
    if request.paths:
        reply = replace(reply, is_lagging=is_lagging, forgotten_before=expired_ms)
    return json_response(replace(reply, is_joining=is_joining))


def _is_lagging(node: Node) -> bool:
    sources = (peer for peer in node.member.connections.all.values() if peer.record.pulls)
    return any(may_lack_changes(peer.peer_state(), node.repository.now_ms()) for peer in sources)


class _DeletedPathFinder:
    """Finds deleted paths in one view, also under the earlier names of their directories."""

    def __init__(
        self, repository: Repository, view: View, access: rules.Access, expired_ms: int
    ) -> None:
        """``expired_ms`` is the time before which tombstones may have been dropped."""
        self._expired_ms = expired_ms
        self._view = view
        self._access = access
        purges = read_purges(repository, view)
        self._purged = {one.path for one in purges if one.current is None}
        self._history_purged = {one.path for one in purges}
        # By directory: its earlier paths, each with the time of the move away from it.
        self._earlier_path_cache: dict[TreePath, dict[TreePath, int]] = {ROOT: {}}
        self._has_tombstones: dict[TreePath, bool] = {}

    def find(self, text: str) -> _DeletedPathVersions | None:
        """Return the retained versions of a path.

        None if it is hidden, or not deleted or purged.
        """
        path = _readable_path(text, self._access)
        if path is None or path == ROOT:
            return None
        # The record of a purge outlasts its tombstones.
        ancestors = (path, *paths.ancestors(path)) if self._history_purged else ()
        is_history_purged = not self._history_purged.isdisjoint(ancestors)
        root = enclosing_private_root(self._view, path) if is_history_purged else None
        if tombstone := next(self._tombstones(path), None):
            at, last = tombstone
            is_directory = last.is_folder and not last.is_purge
            kept = () if last.is_folder else readable_past(self._view, at, self._access)
            latest = sorted(kept, key=lambda one: one.until, reverse=True)[:_VERSIONS_PER_PATH]
            is_purged = last.is_purge or is_history_purged
            is_comparable = (is_directory or bool(latest)) and not is_purged
            item = DeletedPath(
                text,
                at,
                is_directory,
                is_purged,
                private_root=root,
                deleted_at=last.updated if is_comparable else None,
            )
            if self._view.live_entry(path) is None:
                return _DeletedPathVersions(item, [one.version for one in latest])
        if not is_history_purged:
            return None
        if self._purged.isdisjoint(ancestors) and self._view.live_entry(path) is None:
            return None
        item = DeletedPath(
            text, path, is_purged=True, private_root=root, deleted_at=self._expired_ms
        )
        return _DeletedPathVersions(item, [])

    def _tombstones(self, path: TreePath) -> Iterator[tuple[TreePath, Version]]:
        """Yield the deletions at a path, and at the paths that it would have had earlier."""
        directory = paths.parent(path)
        if last := self._tombstone_at(path):
            yield path, last
        for earlier, moved_ms in self._earlier_paths(directory).items():
            at = paths.join(earlier, paths.name(path))
            last = self._tombstone_at(at) if self._access.may_read(at) else None
            if last is not None and last.updated <= moved_ms:
                yield at, last

    def _tombstone_at(self, path: TreePath) -> Version | None:
        directory = paths.parent(path)
        if directory not in self._has_tombstones:
            # This spares a new directory one lookup for each of its files.
            self._has_tombstones[directory] = any(self._view.tombstones(directory))
        last = (
            winning_version(self._view, to_key(path)) if self._has_tombstones[directory] else None
        )
        if last is None or not last.deleted:
            return None
        return last if self._access.history_includes(path, last.updated, last.created) else None

    def _earlier_paths(self, directory: TreePath) -> dict[TreePath, int]:
        unknown, above = [], directory
        while above not in self._earlier_path_cache:
            unknown.append(above)
            above = paths.parent(above)
        for path in reversed(unknown):
            entry = self._view.entry_at(path)
            if entry is None:  # it may have been deleted before its parent was moved
                inherited = self._earlier_path_cache[paths.parent(path)].items()
                found = {paths.join(at, paths.name(path)): when for at, when in inherited}
            else:
                created = visible_versions(entry).winner.created
                moves = move_records.earlier_moves(self._view, path, created)
                known = takewhile(lambda move: self._access.may_read(move.source), moves)
                found = {move.source: move.when_ms for move in known}
            self._earlier_path_cache[path] = found
        return self._earlier_path_cache[directory]


def _readable_path(text: str, access: rules.Access) -> TreePath | None:
    """Return a path if the caller may read it. A disk may have names that no node accepts."""
    with suppress(BadRequestError, NotFoundError):
        path = paths.parse(text)
        return path if access.may_read(path) else None
    return None


def _find_deleted_paths(
    repository: Repository, texts: Sequence[str], access: rules.Access, expired_ms: int
) -> tuple[list[_DeletedPathVersions], list[str]]:
    """Return the deleted paths among the given ones, and the paths that did not fit."""
    found: list[_DeletedPathVersions] = []
    count = 0
    with repository.view() as view:
        finder = _DeletedPathFinder(repository, view, access, expired_ms)
        for number, text in enumerate(texts):
            if count >= _VERSIONS_PER_RESPONSE:
                return found, list(texts[number:])
            if one := finder.find(text):
                found.append(one)
                count += len(one.versions)
    return found, []


def _find_versions(
    repository: Repository, versions: Mapping[str, str], access: rules.Access
) -> dict[str, Version]:
    with repository.view() as view:
        return {
            text: version
            for text, version_id in versions.items()
            if (path := _readable_path(text, access))
            and (version := find_past_version(view, path, version_id))
            and not is_version_hidden(repository, path, version_id, access)
        }


async def _fetch_missing_contents(node: Node, versions: Sequence[Version]) -> None:
    """Fetch from peers the bytes that this node lacks, as a restore would."""
    contents = list({one.content for one in versions if one.is_file})
    if contents:
        with suppress(UnavailableError, CorruptError):
            await node.member.snapshot_trees.fetch_contents(contents)


def _trash_reply(
    repository: Repository,
    found: Sequence[_DeletedPathVersions],
    wanted: Mapping[str, Version],
    remaining: list[str],
) -> TrashReply:
    for item, versions in found:
        item.versions.extend(_describe_version(repository, one) for one in versions)
    restorable = [path for path, one in wanted.items() if _is_restorable(repository, one)]
    return TrashReply([one.item for one in found], restorable, remaining)


def _moved_paths(node: Node, caller: Caller, versions: Mapping[str, Version]) -> list[str]:
    moved_files = MovedFiles(node, caller)
    with node.repository.view() as view:
        return [
            text
            for text, version in versions.items()
            if moved_files.includes(view, paths.parse(text), version)
        ]


def _describe_version(repository: Repository, version: Version) -> DeletedVersion:
    if version.is_symlink:
        return DeletedVersion(version.id, target=version.target)
    seal = _first_bytes(repository, version.content) if version.media_type == SEALED_TYPE else b""
    return DeletedVersion(version.id, version.content.hash.hex(), seal=seal)


def _first_bytes(repository: Repository, content: Content) -> bytes:
    """Return the start of a file, within its first chunk, or empty bytes if that is missing."""
    with suppress(CorruptError):
        first = next((size for _, size in check_references(content.refs)), 0)
        return b"".join(repository.read(content, 0, min(first, _PRIVATE_HEADER_BYTES)))
    return b""


def _is_restorable(repository: Repository, version: Version) -> bool:
    with suppress(CorruptError):
        return not version.is_file or not repository.touch_file_chunks([version.content])[0]
    return False
