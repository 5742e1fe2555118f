"""``POST /sync/seen`` and ``/sync/deletions``: report the status of a client's versions.

    this node                                            status
    ---------                                            ------
    shows the version, alone or in a conflict            stands
    has the version that replaced or deleted it, or      past
      all nodes have dropped that tombstone
    shows a concurrent version, and no conflict with it  past
    has never seen the version                           in neither list

    has not seen everything that the client has, and     late as well: retry
      a peer may have more to send, or a filter
      excludes the path (`cluster.peers.lag`),
      or a peer has it that may not write there

A client that finds fewer files on this node than it expected calls this endpoint before it treats
them as deleted. A node that was restored from an older backup, or that is lagging, has never seen
the newer files. Before this node reports that, it pulls from its own peers.

The client proves with an ETag that it received a version, so it learns nothing about other
versions. A new signing key voids that proof. A version with `VOIDED_ETAG` is therefore compared
only with its path's entry. Paths that the client may not read are in none of these lists.
Paths on which it has no permission at all are reported as hidden, which means that they are
invisible rather than deleted.

For the mass-deletion guard of synced folders, the node also reports which deletions were confirmed
(`storage.commit.confirmations`) and when they were made, and accepts later confirmations. It
reports which deletions were moves too, but never where to (`moved_files`).
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from enum import Enum
from itertools import chain

from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.auth.access import Op
from aeorsync.core.etags import parse_version_id
from aeorsync.core.globs import Filter
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import to_key
from aeorsync.core.policies import DEFAULT_POLICY, PathPolicy
from aeorsync.core.replication.knowledge import Knowledge
from aeorsync.core.versions import Dot, Entry, Vector, Version, covers
from aeorsync.core.write_permissions import EVERYTHING
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    CorruptError,
    TooLargeError,
)
from aeorsync.node.api.cluster.members import require_may_sync
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.etag_headers import base_vector
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.sync.moved_files import MovedFiles
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
)
from aeorsync.node.cluster.feed import key_matches_filter
from aeorsync.node.cluster.peers.lag import pending_paths
from aeorsync.node.storage.commit.confirmations import ConfirmationReader, confirm_deletions
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.replaced_versions import find_past_version, past_versions
from aeorsync.node.storage.snapshots.history import discarded_versions, earlier_versions
from aeorsync.node.storage.tree.move_records import winning_version
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import time_limit
from aeorsync.wire import limits
from aeorsync.wire.sync import (
    VOIDED_ETAG,
    ClientVersion,
    DeletionsReply,
    DeletionsRequest,
    VersionStatusReply,
    VersionStatusRequest,
)

_PULL_TIMEOUT_S = 3.0
"""Longest time, in seconds, that a client waits while this node pulls from its peers."""

routes = Routes()


class VersionStatus(Enum):
    """The status of a client's version on this node."""

    STANDS = "stands"
    PAST = "past"
    UNSEEN = "unseen"
    AHEAD = "unseen, and made from all that is here"


@routes.add(
    "POST",
    "/sync/seen",
    access=Audience.SYNC,
    request=VersionStatusRequest,
    revisions=Revisions.CURRENT,
)
async def get_version_statuses(call: Call) -> Json[VersionStatusReply]:
    """Get the status of versions that a client holds."""
    permissions.require_login(call)
    await require_may_sync(call)
    request = await call.body(VersionStatusRequest, limits.MAX_BLOBS_JSON)
    if len(request.versions) + len(request.contents) > limits.MAX_PAGE:
        raise TooLargeError(f"a request may list at most {limits.MAX_PAGE} versions")
    access = call.caller.access
    node = call.node
    statuses = await blocking.run(_version_statuses, node, request.versions, access)
    if _paths_not_caught_up(request.versions, statuses) and node.member.peers():
        async with time_limit(_PULL_TIMEOUT_S):
            await node.member.trigger_sync()
        statuses = await blocking.run(_version_statuses, node, request.versions, access)
    behind = _paths_not_caught_up(request.versions, statuses)
    stands, past, _, ahead = (
        [path for path in statuses if statuses[path] is status] for status in VersionStatus
    )
    pending = pending_paths(behind, node.member.peers(), node.wall.now_ms(), ahead)
    if not call.is_from_node:  # nodes querying each other would loop forever
        left = {path: request.versions[path] for path in behind if path not in pending}
        pending += await _paths_withheld_by_peers(node, left)
    unknown = (path for path in request.versions if path not in statuses)
    hidden = [path for path in unknown if not _has_any_permission(access, path)]
    diverged = await blocking.run(_diverged_paths, node, (*stands, *past))
    older = await blocking.run(_superseded_paths, node, request.contents, access)
    ended = {path: request.versions[path] for path in past}
    confirmed, moved = (
        await blocking.run(_explain_deletions, node, ended, call.caller) if ended else ([], [])
    )
    if request.contents:
        moved += await blocking.run(_moved_contents, node, request.contents, call.caller)
    return json_response(
        VersionStatusReply(stands, past, pending, hidden, diverged, older, confirmed, moved)
    )


@routes.add(
    "POST",
    "/sync/deletions",
    access=Audience.USER,
    request=DeletionsRequest,
    parameters=(IDEMPOTENCY_KEY,),
    revisions=Revisions.CURRENT,
)
async def query_deletions(call: Call) -> Json[DeletionsReply]:
    """Get when versions were deleted, and optionally confirm the deletions."""
    permissions.require_login(call)
    request = await call.body(DeletionsRequest, limits.MAX_BLOBS_JSON)
    if len(request.versions) > limits.MAX_PAGE:
        raise TooLargeError(f"a request may list at most {limits.MAX_PAGE} versions")
    node, access = call.node, call.caller.access

    def find() -> tuple[DeletionsReply, dict[bytes, Entry | None]]:
        with node.repository.view() as view:
            found = list(_find_deletions(node, view, request.versions, access))
            allowed = (key for text, key, _ in found if access.may(paths.parse(text), Op.DELETE))
            entries = {key: view.entry(key) for key in allowed} if request.confirm else {}
        return DeletionsReply({text: deletion.updated for text, _, deletion in found}), entries

    reply, entries = await blocking.run(find)
    if not entries:
        return json_response(reply)

    def operation(draft: Draft) -> None:
        confirm_deletions(
            draft, [key for key, entry in entries.items() if draft.entry(key) == entry]
        )

    return await call.commit_to_tree(operation, lambda _: json_response(reply))


def _find_deletions(
    node: Node, view: View, versions: Mapping[str, ClientVersion], access: rules.Access
) -> Iterator[tuple[str, bytes, Version]]:
    """Yield the path, tree key and deletions of each version whose path is deleted now."""
    for text, held in versions.items():
        path = paths.parse(text)
        entry = view.entry_at(path) if access.may_read(path) else None
        if entry is None or visible_versions(entry).is_live:
            continue
        if (verified := _verify_held_version(node, path, held)) is not None:
            for version in entry.versions:
                if version.deleted and covers(version.vector, verified[0]):
                    yield text, to_key(path), version


def _explain_deletions(
    node: Node, versions: Mapping[str, ClientVersion], caller: Caller
) -> tuple[list[str], list[str]]:
    """Return the paths whose versions were deleted with a confirmation, and the moved ones."""
    access = caller.access
    moved_files = MovedFiles(node, caller)
    confirmed, moved = set[str](), set[str]()
    with node.repository.view() as view:
        records = ConfirmationReader(view)
        for text, key, deletion in _find_deletions(node, view, versions, access):
            if records.is_confirmed(key, deletion.dot):
                confirmed.add(text)
            path = paths.parse(text)
            # The last version before a move is no replaced one. Its tombstone has its content.
            held = find_past_version(view, path, versions[text].version) or deletion
            if moved_files.includes(view, path, held):
                moved.add(text)
    return sorted(confirmed), sorted(moved)


def _moved_contents(node: Node, contents: Mapping[str, str], caller: Caller) -> list[str]:
    """Return the paths from which a file of the given content was moved away unchanged."""
    access, moved_files, moved = caller.access, MovedFiles(node, caller), []
    with node.repository.view() as view:
        for text, content_hash in contents.items():
            path = paths.parse(text)
            last = winning_version(view, to_key(path)) if access.may_read(path) else None
            if last is None or not last.deleted or last.content.hash.hex() != content_hash:
                continue
            is_visible = access.history_includes(path, last.updated, last.created)
            if is_visible and moved_files.includes(view, path, last):
                moved.append(text)
    return moved


async def _paths_withheld_by_peers(node: Node, versions: Mapping[str, ClientVersion]) -> list[str]:
    """Return the paths whose state is on a peer that may not replicate it by any route."""
    found: set[str] = set()
    for remote in node.member.dial_restricted_peers() if versions else ():
        with suppress(AeorError):
            found.update((await remote.query_seen_versions(dict(versions))).diverged)
        await remote.close()
    return sorted(found & versions.keys())


def _diverged_paths(node: Node, some: Iterable[str]) -> list[str]:
    """Return the paths that were changed last on this node where it may not write."""
    rights = node.member.rights.writable_paths(node.member.node_id)
    if rights == EVERYTHING:
        return []
    writable, found = Filter.parse(*rights), []
    with node.repository.view() as view:
        for path in some:
            key = to_key(paths.parse(path))
            entry = None if key_matches_filter(writable, key) else view.entry(key)
            if entry is not None and visible_versions(entry).winner.node == view.head.node:
                found.append(path)
    return found


def _superseded_paths(node: Node, contents: Mapping[str, str], access: rules.Access) -> list[str]:
    """Return the paths at which the given content was replaced, deleted or discarded."""
    with node.repository.view() as view:
        return [
            text
            for text, name in contents.items()
            if access.may_read(path := paths.parse(text))
            and _is_retained(node, view, path, name, access)
        ]


def _is_retained(
    node: Node, view: View, path: paths.TreePath, name: str, access: rules.Access
) -> bool:
    """Whether this content is retained in a file's history, so a client may replace it.

    Content whose data is not retained may exist only on the client.
    """
    past = chain(
        discarded_versions(node.repository, view, path),
        past_versions(view, path),
        earlier_versions(view, path, access),
    )
    kept = (one.version.content for one in past)
    found = next((one for one in kept if name and one.hash.hex() == name), None)
    with suppress(CorruptError):
        return found is not None and not node.repository.chunks_to_fetch([found])[0]
    return False


def _has_any_permission(access: rules.Access, path: str) -> bool:
    """Whether a caller has any permission on a path. This reveals nothing about the entry."""
    return any(access.may(paths.parse(path), op) for op in Op)


def _paths_not_caught_up(
    versions: Mapping[str, ClientVersion], statuses: Mapping[str, VersionStatus]
) -> list[str]:
    """Return the paths where this node has not seen everything that the client has."""
    return [
        path
        for path, status in statuses.items()
        if status in {VersionStatus.UNSEEN, VersionStatus.AHEAD}
        or (status is VersionStatus.STANDS and versions[path].deleted)
    ]


def _version_statuses(
    node: Node, versions: Mapping[str, ClientVersion], access: rules.Access
) -> dict[str, VersionStatus]:
    # Read before the view is opened, so that the view contains everything that is known.
    known = node.repository.known_versions()
    with node.repository.view() as view:
        found = {}
        for text, held in versions.items():
            path = paths.parse(text)
            if not (held.version or held.etag) and access.may_read(path):
                found[text] = _folder_status(view.entry_at(path))
                continue
            dot = parse_version_id(held.version) if held.etag == VOIDED_ETAG else None
            if dot is not None and access.may_read(path):
                entry, policy = view.entry_at(path), node.repository.policies.at(path)
                found[text] = version_status(entry, dot, (dot,), {}, policy)
                continue
            verified = _verify_held_version(node, path, held) if access.may_read(path) else None
            if verified is not None:
                entry, policy = view.entry_at(path), node.repository.policies.at(path)
                found[text] = version_status(entry, *verified, known, policy)
    return found


def version_status(
    entry: Entry | None,
    dot: Dot,
    context: Vector,
    known: Knowledge,
    policy: PathPolicy = DEFAULT_POLICY,
) -> VersionStatus:
    """Return the status of a version.

    ``context`` holds the versions that it covers, including itself. ``known`` is this node's
    knowledge. A version stands only if readers see it under the ``policy`` of its path.
    """
    if entry is not None:
        visible = policy.apply_conflict_policy(visible_versions(entry))
        if any(version.dot == dot for version in visible.sides):
            return VersionStatus.STANDS
        # It was replaced, or a concurrent version is shown in its place.
        if covers(entry.context, dot):
            return VersionStatus.PAST
    if known.get(dot[0], 0) >= dot[1]:
        return VersionStatus.PAST
    is_ahead = entry is not None and all(covers(context, v.dot) for v in entry.versions)
    return VersionStatus.AHEAD if is_ahead else VersionStatus.UNSEEN


def _folder_status(entry: Entry | None) -> VersionStatus:
    """Return the status of a folder, for which clients hold no version."""
    if entry is None:
        return VersionStatus.UNSEEN
    return VersionStatus.PAST if visible_versions(entry).winner.deleted else VersionStatus.STANDS


def _verify_held_version(
    node: Node, path: paths.TreePath, held: ClientVersion
) -> tuple[Dot, Vector] | None:
    """Return the dot of a version and the versions that its ETag covers.

    None if the ETag was not made for this path, or does not cover the version.
    """
    dot = parse_version_id(held.version)
    try:
        vector = base_vector(node, path, held.etag)
    except BadRequestError:
        return None
    return (dot, vector) if dot is not None and dot in vector else None
