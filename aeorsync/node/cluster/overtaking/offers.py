"""Receives the offers that a peer sends ahead of its slow push (`cluster.overtaking.push`).

The receiver holds the waiting changes, because only it knows what they would replace. The offers
of one *attempt* are numbered. If one is lost or repeated, the sender must begin another attempt.
"""

from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from msgspec.structs import replace

from aeorsync.core.dicts import BoundedDict
from aeorsync.errors import StaleError
from aeorsync.node.cluster.overtaking.waiting import Batch, WaitingChanges, has_unlisted_files
from aeorsync.node.cluster.pull.lookup import ChunkLookup
from aeorsync.node.cluster.push_receiver import (
    Offer,
    PushPolicy,
    PushReceiver,
    begin_reply,
    plan_offer,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.push import OfferReply, OvertakingOffer, OvertakingResult

_MAX_REQUESTED_CHUNKS: Final = 256
"""The sender uploads for only a moment before its next offer."""


@dataclass(slots=True)
class _Attempt:
    """What one sender has offered ahead of one push."""

    id: int
    waiting: WaitingChanges
    number: int = 0  # of its last offer
    lookup: ChunkLookup = field(default_factory=ChunkLookup)


class OvertakingReceiver:
    """Holds the waiting changes of all peers that push. Belongs to one event loop."""

    def __init__(self, pushes: PushReceiver) -> None:
        self._pushes = pushes
        self._attempts = BoundedDict[int, _Attempt](limits.MAX_PUSHING_PEERS)  # by sender

    async def receive_offer(
        self, repository: Repository, offer: Offer, policy: PushPolicy
    ) -> OfferReply:
        """Receive any offer of a peer. What the reply reports as applied is durable."""
        sender, position = offer.header.node_id, offer.header.overtaking
        if position is None:
            if not offer.parts:  # the push has ended
                self._attempts.pop(sender, None)
            reply = await self._pushes.receive_offer(repository, offer, policy)
            return replace(reply, overtakes=True)  # 0.6.0 reads it
        reply = begin_reply(repository, offer.header, policy)
        if not (reply.takes and reply.known):
            return reply
        attempt = await self._continue_attempt(repository, sender, position)
        attempt.waiting.add(await plan_offer(repository, offer, policy))
        if position.has_more:
            return replace(reply, overtaking=OvertakingResult(attempt.waiting.takes_files))
        return await self._run_round(repository, offer, position, attempt, reply)

    async def _continue_attempt(
        self, repository: Repository, sender: int, position: OvertakingOffer
    ) -> _Attempt:
        attempt = self._attempts.get(sender)
        is_known = attempt is not None and attempt.id == position.attempt
        if attempt is None or not is_known:
            attempt = _Attempt(
                position.attempt, WaitingChanges(is_listing=position.listed_key is not None)
            )
        if position.number != attempt.number + 1:
            raise StaleError("an earlier offer is missing or was repeated; begin again")
        attempt.number = position.number
        if not is_known:
            self._attempts[sender] = attempt
            key = position.listed_key
            if key is not None and await blocking.run(has_unlisted_files, repository, key):
                attempt.waiting.give_up_files()
        return attempt

    async def _run_round(
        self,
        repository: Repository,
        offer: Offer,
        position: OvertakingOffer,
        attempt: _Attempt,
        reply: OfferReply,
    ) -> OfferReply:
        """Apply all that is ready, and request the chunks of the next batch."""
        waiting = attempt.waiting
        lacking = await self._find_lacking(repository, offer, attempt, waiting.unfetched_records())
        large = None
        while not lacking:
            selection = await blocking.run(waiting.select, repository)
            if items := [(item.key, item.entry) for item in selection.ready]:
                applied = await blocking.await_result(
                    repository.merge_peer_entries(items, offer.header.node_id)
                )
                waiting.record_applied(selection)
                reply = replace(
                    reply,
                    applied=reply.applied + applied.changed,
                    files=(reply.files or 0) + applied.files,
                    conflicts=reply.conflicts + applied.conflicts,
                )
            remaining_bytes, total_bytes = position.remaining_bytes, position.total_bytes
            large = waiting.large_batch(selection, remaining_bytes, total_bytes)
            batch = waiting.small_batch(selection, total_bytes) or large
            if batch is None:
                break
            lacking = await self._find_lacking(repository, offer, attempt, batch)
        self._pushes.expect_chunks(offer.header, lacking)
        result = OvertakingResult(waiting.takes_files, waiting.waiting_paths(), large is not None)
        return replace(reply, lacking=[name.hex() for name in lacking], overtaking=result)

    async def _find_lacking(
        self, repository: Repository, offer: Offer, attempt: _Attempt, batch: Batch
    ) -> list[bytes]:
        """Return some chunks that a batch lacks. If there are none, record it as fetched."""
        complete, wanted = await self._pushes.split_plan(
            repository, batch.plan, offer.missing, attempt.lookup
        )
        if not wanted:
            attempt.waiting.record_fetched(batch, complete.new_entries)
        return list(islice(wanted, _MAX_REQUESTED_CHUNKS))
