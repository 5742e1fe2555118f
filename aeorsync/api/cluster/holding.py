"""``POST /sync/holding``: tells another node which files this one keeps.

That node is about to drop its own copies (`cluster.placement.holdings`), or to leave the cluster.
Every file is read and checked first, so the answer may take a while.
"""

from aeorsync.api.web.endpoint import Call, Json, Routes, answer
from aeorsync.cluster.placement.holdings import MAX_ASKED
from aeorsync.errors import TooLargeError
from aeorsync.runtime import bridge
from aeorsync.wire import limits
from aeorsync.wire.holding import HoldingReply, HoldingRequest

routes = Routes()


@routes.add("POST", "/sync/holding", request=HoldingRequest)
async def holding(call: Call) -> Json[HoldingReply]:
    """Tell which files this node keeps, once it has read them."""
    request = await call.body(HoldingRequest, limits.MAX_BLOBS_JSON)
    if max(len(request.files), len(request.trees)) > MAX_ASKED:
        raise TooLargeError(f"one request asks about at most {MAX_ASKED} files, and as many trees")
    holdings = call.node.member.holdings
    whole = await bridge.run(holdings.whole, request.trees)
    reply = await holdings.confirm(request.files)
    return answer(HoldingReply(reply.held, whole, reply.lost))
