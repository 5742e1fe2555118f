"""`/system/purges`: removes a path for good, with its past, and tells which nodes have done so."""

from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from aeorsync.api.request.paging import BY_NAME, listed
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import ID, Call, Json, Routes, json_response
from aeorsync.api.web.replies import ListReply
from aeorsync.cluster.peers.scope import PeerScope
from aeorsync.core import paths
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.tree import merkle
from aeorsync.errors import (
    BadRequestError,
    NotFoundError,
    PreconditionError,
    TooLargeError,
    UnavailableError,
)
from aeorsync.runtime import bridge, randomness
from aeorsync.storage.records.purges import (
    Purge,
    changed_since,
    mark_of,
    purge_and_record,
    read_purges,
)
from aeorsync.storage.snapshots.earlier_paths import earlier_paths
from aeorsync.storage.snapshots.purge import MAX_COPIES, Survey, survey
from aeorsync.wire.conflicts import Author

SILENT_MS: Final = 60_000
"""After this time, a node that can be reached has said something, unless it is older."""

routes = Routes()


class PurgeRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What to purge.

    Attributes:
        path: A file, a symlink, or a folder with all that is in it.
        dry_run: Only tell what it would concern.
        seen: ``seen`` of such an answer: if there is more by now, nothing is removed.
        old_versions: Remove only old versions and deleted files; what is there now stays.
    """

    path: str
    dry_run: bool = False
    seen: str | None = None
    old_versions: bool = False


class UnpurgedPath(msgspec.Struct, frozen=True):
    """A path that something had before it was moved, and whose versions stay.

    Attributes:
        path: With its leading slash.
        is_in_use: Whether something is there now, which a purge of this path would remove too.
    """

    path: TreePath
    is_in_use: bool


class PurgedReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a purge concerns.

    Attributes:
        id: Names it in `GET /system/purges`; null for a dry run.
        path: What is purged.
        files: Files and symlinks, deleted ones included.
        contents: Different contents that they have or had.
        snapshots: Names of the snapshots and forks that have any of them.
        copies: Other paths with one of these contents, which stay; the first 100.
        seen: Stands for all that was found.
        earlier_paths: Paths from before a move that still hold versions; the first 100. Absent
            if there are none.
        conflicts: With ``old_versions``, files that have several current contents, all of which
            stay; the first 100. Absent if there are none.
    """

    id: str | None
    path: str
    files: int
    contents: int
    snapshots: list[str]
    copies: list[TreePath]
    seen: str
    earlier_paths: list[UnpurgedPath] = []
    conflicts: list[TreePath] = []


class PurgingNode(msgspec.Struct, frozen=True):
    """How far a node is with a purge.

    Attributes:
        node_id: The node.
        name: What it calls itself; null when unknown.
        done: Whether it has nothing of it any more.
        left: What it still has to do, or waits for; null if it has said nothing.
        is_linked: Whether the node that answers can reach it now.
        is_older: Whether it can be reached, and has said nothing for a minute: its version does
            not know such purges, and keeps the past of the path and its bytes for a while.
    """

    node_id: int
    name: str | None
    done: bool
    left: str | None
    is_linked: bool
    is_older: bool


class PurgeState(msgspec.Struct, frozen=True, omit_defaults=True):
    """Something that was purged.

    Attributes:
        id: Names it for ever.
        path: What was purged.
        purged_at: When, in milliseconds since the Unix epoch.
        author: Who did it; null when unknown.
        entries: How many files and folders are there now: written since, or elsewhere before that
            node knew of the purge.
        nodes: The members of the cluster, but for those that filters of links keep from it.
        old_versions: Whether only old versions were purged. Absent if everything was.
    """

    id: str
    path: str
    purged_at: int
    author: Author | None
    entries: int
    nodes: list[PurgingNode]
    old_versions: bool = False


class PurgesReply(ListReply, frozen=True):
    """What was purged, the latest first."""

    items: list[PurgeState]


@routes.add(
    "POST",
    "/system/purges",
    request=PurgeRequest,
    errors=(NotFoundError, PreconditionError, TooLargeError, UnavailableError),
    parameters=(ID,),
)
async def purge(call: Call) -> Json[PurgedReply]:
    """Remove a file or folder, its past and their hashes, also from snapshots, on all nodes.

    Nobody can bring it back. Answers when this node has removed what everybody sees; the rest
    follows on each node.
    """
    request = await call.body(PurgeRequest)
    path = paths.parse(request.path)
    if path == paths.ROOT:
        raise BadRequestError("path must name a file or folder; the root cannot be purged")
    repository = call.node.repository
    found = await bridge.run(survey, repository, path, old_versions=request.old_versions)
    earlier = await bridge.run(_unpurged, call.node, path)
    if request.dry_run:
        return json_response(_purged(path, found, earlier, None))
    if request.seen not in {None, mark_of(found.seen)}:
        raise changed_since(path)
    name = randomness.token_hex(8)
    operation = partial(
        purge_and_record,
        repository,
        purge_id=name,
        path=path,
        seen=found.seen,
        is_exact=request.seen is not None,
        in_snapshots=found.in_snapshots,
    )
    return await call.commit(
        lambda by: repository.commit(operation, by, alone=True),
        lambda _: json_response(_purged(path, found, earlier, name)),
    )


@routes.add("GET", "/system/purges", parameters=BY_NAME)
async def list_purges(call: Call) -> Json[PurgesReply]:
    """List what was purged, and which nodes have not done it yet."""
    node = call.node
    members = await node.member.roster.present()
    filtered = (await node.member.guarantees.voters()).filtered
    reply = await bridge.run(_states, node, members | {node.member.node_id}, filtered)
    return listed(call, reply, lambda one: one.id)


def _unpurged(node: Node, path: TreePath) -> list[UnpurgedPath]:
    with node.repository.view() as view:
        return [
            UnpurgedPath(one, is_in_use=view.sight(one) is not None or view.is_folder(one))
            for one in earlier_paths(view, path)[:MAX_COPIES]
        ]


def _purged(
    path: TreePath, found: Survey, earlier: list[UnpurgedPath], name: str | None
) -> PurgedReply:
    return PurgedReply(
        id=name,
        path=path,
        files=found.files,
        contents=found.contents,
        snapshots=found.snapshots,
        copies=found.copies,
        seen=mark_of(found.seen),
        earlier_paths=earlier,
        conflicts=found.conflicts,
    )


def _states(
    node: Node, members: Collection[int], filtered: Mapping[int, Sequence[PeerScope]]
) -> PurgesReply:
    linked = {peer.node_id for peer in node.member.peers() if peer.state == "active"}
    linked.add(node.member.node_id)
    items = []
    with node.repository.view() as view:
        for one in read_purges(node.repository, view):
            key, read = to_key(one.path), view.cache.read
            told = [
                at
                for at in sorted(members)
                if all(scope.access.may_enter(one.path) for scope in filtered.get(at, ()))
            ]
            first, last = (merkle.rank(view.head.root, read, end) for end in (key, key + b"\x01"))
            items.append(
                PurgeState(
                    id=one.id,
                    path=one.path,
                    purged_at=one.written.updated,
                    author=node.files.authors.of(one.written),
                    entries=last - first,
                    nodes=[_node(node, one, at, at in linked) for at in told],
                    old_versions=one.current is not None,
                )
            )
    return PurgesReply(items)


def _node(node: Node, one: Purge, node_id: int, is_linked: bool) -> PurgingNode:  # noqa: FBT001
    left = one.left.get(node_id)
    is_silent = left is None and node.wall.now_ms() - one.written.updated > SILENT_MS
    return PurgingNode(
        node_id=node_id,
        name=node.member.names().get(node_id),
        done=left == "",
        left=left,
        is_linked=is_linked,
        is_older=is_linked and is_silent,
    )
