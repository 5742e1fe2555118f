"""`/versions/forks`: creates forks of the tree, and applies their changes or drops them.

Changes in a fork are not visible in the tree until it is promoted. Requests with ``?fork=`` read
and write in a fork (`api.request.revision`), under the same rules as in the tree. Only root
creates and ends forks.
"""

from aeorsync.api.request import permissions
from aeorsync.api.request.paging import BY_NAME, listed
from aeorsync.api.request.positions import FeedPositions
from aeorsync.api.snapshots.replies import (
    AbandonedReply,
    ForkReply,
    ForkRequest,
    ForksReply,
    PromotedReply,
)
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import ID, Access, Call, Json, Routes, answer
from aeorsync.core.paths import ROOT
from aeorsync.errors import (
    ConflictError,
    NotFoundError,
)
from aeorsync.runtime import bridge
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.snapshots import snapshots
from aeorsync.storage.snapshots.forks import Promoted
from aeorsync.storage.snapshots.snapshots import Fork, Snapshot

routes = Routes()


@routes.add(
    "POST",
    "/versions/forks",
    request=ForkRequest,
    status=201,
    errors=(NotFoundError, ConflictError),
    parameters=(ID,),
)
async def make_fork(call: Call) -> Json[ForkReply]:
    """Begin a fork of the present tree, or of a snapshot's."""
    request = await call.body(ForkRequest)
    name = snapshots.check_name(request.name)
    repository = call.node.repository

    def operation(draft: Draft) -> ForkReply:
        fork = snapshots.make_fork(repository, draft, name, request.base or "")
        return _reply(call.node, fork, permissions.positions_of(call))

    return await call.commit(
        lambda by: snapshots.commit(repository, operation, by), lambda made: answer(made, 201)
    )


@routes.add("GET", "/versions/forks", access=Access.USER, parameters=BY_NAME)
async def list_forks(call: Call) -> Json[ForksReply]:
    """List the forks, oldest first; none for a key that may not read the root."""
    permissions.require_login(call)
    if not call.caller.access.may_know(ROOT):
        return listed(call, ForksReply([]), lambda one: one.id)
    reply = await bridge.run(_list, call.node, permissions.positions_of(call))
    return listed(call, reply, lambda one: one.id)


@routes.add(
    "POST",
    "/versions/forks/{name}/promote",
    errors=(NotFoundError, ConflictError),
    parameters=(ID,),
)
async def promote(call: Call) -> Json[PromotedReply]:
    """Apply what a fork changed to the tree, and end it."""
    text, repository = call.request.scope["path_params"]["name"], call.node.repository

    def make_reply(done: tuple[Fork, Snapshot | None, Promoted]) -> Json[PromotedReply]:
        fork, before, promoted = done
        return answer(
            PromotedReply(
                promoted=True,
                name=fork.name,
                changed=promoted.paths,
                conflicts=promoted.conflicts,
                auto_snapshot=None if before is None else before.name,
                private=[*promoted.private],
            )
        )

    return await call.commit(
        lambda by: snapshots.commit(
            repository, lambda draft: snapshots.promote_fork(repository, draft, text), by
        ),
        make_reply,
    )


@routes.add(
    "DELETE", "/versions/forks/{name}", errors=(NotFoundError, ConflictError), parameters=(ID,)
)
async def abandon(call: Call) -> Json[AbandonedReply]:
    """End a fork, and delete what it changed."""
    text, repository = call.request.scope["path_params"]["name"], call.node.repository
    return await call.commit(
        lambda by: snapshots.commit(
            repository, lambda draft: snapshots.abandon_fork(repository, draft, text), by
        ),
        lambda fork: answer(AbandonedReply(abandoned=True, name=fork.name)),
    )


def _list(node: Node, positions: FeedPositions) -> ForksReply:
    return ForksReply([_reply(node, fork, positions) for fork in snapshots.forks(node.repository)])


def _reply(node: Node, fork: Fork, positions: FeedPositions) -> ForkReply:
    return ForkReply(
        name=fork.name,
        root_hash=positions.root(fork.root),
        created_at=fork.created_at,
        id=fork.id,
        base=fork.base or None,
        node_id=fork.node,
        available=node.repository.has_trees(fork.trees),
    )
