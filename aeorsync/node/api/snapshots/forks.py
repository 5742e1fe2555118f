"""`/versions/forks`: creates, promotes and abandons forks of the tree.

Changes in a fork are not visible in the tree until the fork is promoted. Requests with ``?fork=``
read and write in a fork (`api.request.revision`), under the same rules as in the tree. Only root
may create, promote or abandon forks.
"""

from functools import partial

import msgspec

from aeorsync.core.paths import ROOT
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.request.positions import FeedPositions
from aeorsync.node.api.snapshots.snapshots import commit_snapshot_operation
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Routes,
    json_response,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.snapshots.snapshots import Fork
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import ListReply, RequestBody
from aeorsync.wire.responses import PromoteResult

routes = Routes()


class ForkRequest(RequestBody):
    """A request to create a fork.

    Attributes:
        name: Name of the fork.
        base: Name or id of the snapshot to start from. None for the current tree.
    """

    name: str
    base: str | None = None


class ForkReply(msgspec.Struct, frozen=True):
    """A fork.

    Attributes:
        name: Name of the fork.
        root_hash: Root hash of the tree that it started from.
        created_at: When the fork was created.
        id: Permanent id of the fork.
        base: Name of the snapshot that it started from. None if it started from the current tree.
        node_id: The node that created it.
        available: Whether it can be read and written on this node.
    """

    name: str
    root_hash: str
    created_at: int
    id: str
    base: str | None
    node_id: int
    available: bool


class ForksReply(ListReply, frozen=True):
    """All forks, oldest first."""

    items: list[ForkReply]


class PromotedReply(PromoteResult, frozen=True):
    """The result of promoting a fork: its changes are applied and the fork is removed.

    Attributes:
        promoted: Always true.
    """

    promoted: bool  # is sent first: the inherited fields are keyword-only


class AbandonedReply(msgspec.Struct, frozen=True):
    """The result of abandoning a fork, which discards its changes."""

    abandoned: bool
    name: str


@routes.add(
    "POST",
    "/versions/forks",
    request=ForkRequest,
    status=201,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def create_fork(call: Call) -> Json[ForkReply]:
    """Create a fork of the current tree or of a snapshot."""
    request = await call.body(ForkRequest)
    name = snapshots.check_name(request.name)

    def operation(repository: Repository, draft: Draft) -> ForkReply:
        fork = snapshots.make_fork(repository, draft, name, request.base or "")
        return _fork_reply(call.node, fork, permissions.feed_positions_for(call))

    return await commit_snapshot_operation(call, operation, lambda made: json_response(made, 201))


@routes.add("GET", "/versions/forks", access=Audience.USER, parameters=PAGING_PARAMETERS)
async def list_forks(call: Call) -> Json[ForksReply]:
    """List the forks, oldest first. The list is empty for a key that cannot read the root."""
    permissions.require_login(call)
    found = []
    if call.caller.access.may_know_exists(ROOT):
        found = await blocking.run(
            _list_fork_replies, call.node, permissions.feed_positions_for(call)
        )
    return list_response(call, ForksReply(found), lambda one: one.id)


@routes.add(
    "POST",
    "/versions/forks/{name}/promote",
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def promote_fork(call: Call) -> Json[PromotedReply]:
    """Apply a fork's changes to the tree, and remove the fork."""

    def operation(repository: Repository, draft: Draft) -> PromotedReply:
        text = call.request.path_params["name"]
        fork, before, promoted = snapshots.promote_fork(repository, draft, text)
        return PromotedReply(
            promoted=True,
            name=fork.name,
            changed=promoted.paths,
            conflicts=promoted.conflicts,
            auto_snapshot=None if before is None else before.name,
            private=[*promoted.private],
        )

    return await commit_snapshot_operation(call, operation, json_response)


@routes.add(
    "DELETE",
    "/versions/forks/{name}",
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def abandon_fork(call: Call) -> Json[AbandonedReply]:
    """Delete a fork and discard its changes."""
    return await commit_snapshot_operation(
        call,
        partial(snapshots.abandon_fork, text=call.request.path_params["name"]),
        lambda fork: json_response(AbandonedReply(abandoned=True, name=fork.name)),
    )


def _list_fork_replies(node: Node, positions: FeedPositions) -> list[ForkReply]:
    return [_fork_reply(node, fork, positions) for fork in snapshots.forks(node.repository)]


def _fork_reply(node: Node, fork: Fork, positions: FeedPositions) -> ForkReply:
    return ForkReply(
        name=fork.name,
        root_hash=positions.mask_root(fork.root),
        created_at=fork.created_at,
        id=fork.id,
        base=fork.base or None,
        node_id=fork.node,
        available=node.repository.has_trees(fork.trees),
    )
