"""Makes some nodes behave like a release without overtaking.

Such a node never reads ahead of a cycle, and announces neither `overtakes` nor `ahead`. A real one
would reject the new fields, so it is a failure if a peer sends them.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from msgspec.structs import replace

from aeorsync.node.api.cluster import cycles
from aeorsync.node.cluster.acknowledgements.voters import PeerPositions
from aeorsync.node.cluster.overtaking.offers import OvertakingReceiver
from aeorsync.node.cluster.overtaking.start import Overtaking
from aeorsync.node.cluster.push_receiver import Offer
from aeorsync.wire.peers import CycleReportsReply, SyncAcknowledgement
from aeorsync.wire.push import OfferReply
from tools.simulation.history import BrokenError
from tools.simulation.live import here


@contextmanager
def use_old_nodes(node_ids: set[int], fail: Callable[[Exception], None]) -> Iterator[None]:
    """Make the nodes old whose ids are in a set, also if they are added later."""
    run, receive_offer = Overtaking.run, OvertakingReceiver.receive_offer
    record_acknowledgement = PeerPositions.record_acknowledgement

    def is_old() -> bool:
        place = here()
        return place is not None and place[0] in node_ids

    def run_cycle(self: Overtaking, cycle: Callable[[], Any], reader: Any) -> Awaitable[Any]:
        return cycle() if is_old() else run(self, cycle, reader)

    async def receive(
        self: OvertakingReceiver, store: Any, offer: Offer, policy: Any
    ) -> OfferReply:
        if is_old() and offer.header.overtaking is not None:
            fail(BrokenError("an old node was sent an overtaking offer"))
        reply = await receive_offer(self, store, offer, policy)
        return replace(reply, overtakes=False) if is_old() else reply

    def record(
        self: PeerPositions, node_id: int, run_id: int, taken: SyncAcknowledgement, mark: str
    ) -> None:
        if is_old() and taken.ahead is not None:
            fail(BrokenError("an old node was sent a position ahead of a cycle"))
        record_acknowledgement(self, node_id, run_id, taken, mark)

    def make_reply(*fields: Any, **named: Any) -> CycleReportsReply:
        reply = CycleReportsReply(*fields, **named)
        return replace(reply, ahead=False) if is_old() else reply

    with (
        patch.object(Overtaking, "run", run_cycle),
        patch.object(OvertakingReceiver, "receive_offer", receive),
        patch.object(PeerPositions, "record_acknowledgement", record),
        patch.object(cycles, "CycleReportsReply", make_reply),
    ):
        yield
