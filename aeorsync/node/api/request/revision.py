"""Selects the revision of the tree for a request: current, past, or a fork.

    ?snapshot=NAME or ID     the tree of a snapshot; read-only
    ?version=ROOT            the tree with this root hash; read-only. The hash is the root of a
                             snapshot, of a fork's base, or of the current tree.
    ?fork=NAME or ID         a fork; readable and writable

The handler receives a call whose `Node.tree` is that revision, so one handler serves all
revisions. A fork has its own ETags. An ETag from outside a fork is not a valid base for a write in
the fork.
"""

import re
from dataclasses import replace

import msgspec
from blake3 import blake3

from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.positions import FeedPositions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Endpoint, Revisions
from aeorsync.node.api.web.query import Query
from aeorsync.node.storage.access.denied_past import in_past_tree
from aeorsync.node.storage.snapshots.revisions import ForkRevision, PastRevision
from aeorsync.node.storage.snapshots.snapshots import (
    Fork,
    Snapshot,
    find_record,
    forks,
    not_replicated_error,
    retained_roots,
    snapshots,
)
from aeorsync.runtime import blocking

VERSION_ID = re.compile(r"[0-9a-f]{1,16}-[0-9a-f]{1,16}\Z")
_ROOT_HASH_PATTERN = re.compile(r"(?:[0-9a-fA-F]{2})+\Z")
_HASH_DIGITS = 64
_REVISION_PARAMETER = re.compile(rb"(?:\A|&)(?:snapshot|version|fork)=")
_FORK_KEY_CONTEXT = "aeorsync 2026 seal of a fork v1"


async def with_revision(call: Call, endpoint: Endpoint) -> Call:
    """Return the call with its tree set to the requested revision."""
    raw: bytes = call.request.scope["query_string"]
    if endpoint.revisions is Revisions.UNUSED or not _REVISION_PARAMETER.search(raw):
        return call
    query = Query(raw)
    fork, snapshot, root = query.text("fork"), query.text("snapshot"), _requested_root(query)
    _check_revision_supported(endpoint.revisions, query, root)
    if fork:
        found = await blocking.run(find_fork, call.node, fork)
        call = await _limited_to_history(call, found.trees[0])
        return msgspec.structs.replace(call, node=node_in_fork(call.node, found))
    return await with_past_revision(call, snapshot, root) if snapshot or root else call


async def with_past_revision(call: Call, snapshot: str | None, root: str | None = None) -> Call:
    """Return the call with its tree set to that of a snapshot, or else of a root hash."""
    trees = await blocking.run(
        _find_past_trees, call.node, snapshot, root, permissions.feed_positions_for(call)
    )
    call = await _limited_to_history(call, trees[0])
    past = PastRevision(call.node.repository, trees)
    return msgspec.structs.replace(call, node=replace(call.node, tree=past))


async def _limited_to_history(call: Call, root: bytes) -> Call:
    """Return the call without access to the parts of a past tree that its history omits."""
    access, repository = call.caller.access, call.node.repository
    if access.is_unrestricted or root == repository.head.root:
        return call

    def find_time() -> int:
        saved = (one.created_at for one in snapshots(repository) if one.trees[0] == root)
        return max(saved, default=0)

    when_ms = await blocking.run(find_time)
    caller = replace(call.caller, access=in_past_tree(repository, access, root, when_ms))
    return msgspec.structs.replace(call, caller=caller)


def _check_revision_supported(served: Revisions, query: Query, root: str | None) -> None:
    """Reject a revision that the endpoint does not serve, rather than ignoring it."""
    is_fork, is_past = bool(query.text("fork")), bool(query.text("snapshot") or root)
    if is_fork and served is Revisions.CURRENT:
        raise BadRequestError("this operation is not supported in a fork; nothing was changed")
    if served is not Revisions.ALL and (
        is_past or (served is Revisions.FORKS and query.text("version"))
    ):
        raise BadRequestError(
            "this operation is not supported in a past revision; nothing was changed"
        )
    if is_fork and is_past:
        raise BadRequestError("request a fork or a past revision, not both")
    if root and query.text("snapshot"):
        raise BadRequestError("request a snapshot or a version of the tree, not both")


def node_in_fork(node: Node, fork: Fork) -> Node:
    """Return a copy of the node whose tree is the fork."""
    seal = blake3(
        node.seal_secret + fork.id.encode(), derive_key_context=_FORK_KEY_CONTEXT
    ).digest()
    return replace(node, tree=ForkRevision(node.repository, fork), seal_secret=seal)


def find_fork(node: Node, text: str) -> Fork:
    """Return the fork with this id or name, if this node has its whole tree. Blocking."""
    fork = find_record(forks(node.repository), text, "fork")
    if not node.repository.has_trees(fork.trees):
        raise not_replicated_error(f"the base of the fork {text}")
    return fork


def find_snapshot(node: Node, text: str) -> Snapshot:
    """Return the snapshot with this id, name or root, if this node has its tree. Blocking."""
    snapshot = find_record(snapshots(node.repository), text, "snapshot")
    if not node.repository.has_trees(snapshot.trees):
        raise not_replicated_error(f"the snapshot {text}")
    return snapshot


def find_root(
    node: Node, text: str, positions: FeedPositions | None = None
) -> tuple[bytes, bytes]:
    """Return the entry and tombstone root hashes of a tree that this node stores. Blocking.

    The tombstone root is `EMPTY_ROOT` if only the entries were retained.

    ``text`` is the root as the caller received it: encrypted by ``positions``, or plain if that is
    None.
    """
    root = bytes.fromhex(text) if len(text) == _HASH_DIGITS else b""
    if positions is not None and not positions.access.is_unrestricted:
        root = _unmask_root(node, text.lower(), positions)
    view = node.repository.view()
    if root == view.head.root:
        # Retain the view, because the tree may change before it is read.
        node.files.paging_views.put(view)
        return view.head.root, view.head.tombstone_root
    view.close()
    for snapshot in snapshots(node.repository):
        if snapshot.trees[0] == root:
            return find_snapshot(node, snapshot.id).trees
    if root not in retained_roots(node.repository):
        raise NotFoundError("there is no such version")
    if not node.repository.has_trees((root, EMPTY_ROOT)):
        raise not_replicated_error("this version")
    return root, EMPTY_ROOT


def _unmask_root(node: Node, text: str, positions: FeedPositions) -> bytes:
    """Return the root that the caller knows as ``text``, or empty bytes if there is none.

    See `FeedPositions.mask_root`.
    """
    kept = [
        *(one.trees[0] for one in snapshots(node.repository)),
        *retained_roots(node.repository),
    ]
    for root in (node.repository.head.root, *kept):
        if positions.mask_root(root.hex()) == text:
            return root
    return b""


def is_root_hash(text: str) -> bool:
    """Whether a string has the form of a root hash."""
    return _ROOT_HASH_PATTERN.match(text) is not None


def _requested_root(query: Query) -> str | None:
    """Return the root hash in ``?version=``, or None if it is absent or a file version id."""
    text = query.text("version")
    if not text or VERSION_ID.match(text):
        return None
    if not is_root_hash(text):
        raise BadRequestError("version must be the id of a version, or a hash")
    return text


def _find_past_trees(
    node: Node, snapshot: str | None, root: str | None, positions: FeedPositions
) -> tuple[bytes, bytes]:
    return (
        find_snapshot(node, snapshot).trees if snapshot else find_root(node, root or "", positions)
    )
