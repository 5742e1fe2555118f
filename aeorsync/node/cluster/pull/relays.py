"""Fetches the parts of a large download that other peers have received from the same writer.

Before it requests chunks from its peer, a download asks which of them another node is already
receiving (`cluster.pull.referrals`). That node is their *relay*. It delays its response until it
has received some of them. Meanwhile the download continues with chunks that only its peer has.

Relays must not make a download much slower. When the peer has nothing of its own left to send, it
replaces relays like any other slow source (`cluster.pull.sources`):

    the relay                                       result
    ---------                                       ------
    has no active connection to this node, or one   its chunks come from the peer
    with a filter or a bandwidth limit
    fails, or loses a claim for being too slow      its chunks come from the peer for the rest of
                                                    the download
    was far slower than the peer a moment ago       its chunks come from the peer
    has a backlog of more than `MAX_BACKLOG_S`,     the peer sends batches of it too
    and is clearly slower than the peer
    lacks some chunks                               those come from the peer

In the worst case the peer sends everything, as it would without relays.
"""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from math import ceil, inf
from typing import Final

from aeorsync.errors import AeorError, DiskFullError
from aeorsync.node.cluster.pull.downloads import Download
from aeorsync.node.cluster.pull.sources import SMALL_BATCH_BYTES, ChunkSource, Claim, MeasuredSpeed
from aeorsync.node.cluster.pull.transfer import (
    BATCH_BYTES,
    BATCH_TARGET_S,
    MAX_BATCHES_IN_FLIGHT,
    BatchRequest,
    ChunkTransfer,
    new_source,
)
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.concurrency.task_group import loop_time, task_group
from aeorsync.runtime.log import get_logger
from aeorsync.wire.limits import MIB
from aeorsync.wire.sync import MAX_CHUNK_WAIT_S

FIRST_BATCH_BYTES: Final = MIB
"""Size of the first batch from the peer, which measures its speed."""
CHUNKS_PER_QUERY: Final = 512
"""Number of chunks whose sources are requested at a time."""
MAX_RELAY_REQUESTS: Final = 32
"""Number of relays that one download uses at a time, each with one request."""
MAX_BACKLOG_S: Final = 1.5
"""If a relay needs longer than this for its backlog, a faster peer sends a part of it."""
_MIN_SPEED_ADVANTAGE: Final = 1.5
"""The peer must be this many times as fast for that. On equal lines, it would gain no time."""
SLOW_RELAY_MEMORY_S: Final = 15.0
"""Time for which later downloads avoid a slow relay. It is short at first, because a healthy node
can hesitate, and doubles each time that the relay is slow again."""
MAX_SLOW_RELAY_MEMORY_S: Final = 3600.0
_SLOW_RELAY_FACTOR: Final = 4
"""A relay is avoided if it needed more than this many times as long as the peer needs."""

_log = get_logger(__name__)


@dataclass(slots=True, eq=False)
class _Relay:
    """One other peer, and the chunks that are still to be requested from it."""

    node_id: int
    remote: PeerClient
    source: ChunkSource
    backlog: deque[bytes] = field(default_factory=deque)
    is_dropped: bool = False
    was_helped: bool = False  # whether the peer has sent a part of its backlog


class RelayedTransfer(ChunkTransfer):
    """Requests the chunks of one download from its peer and from relays."""

    def __init__(
        self,
        download: Download,
        remote: PeerClient,
        request: BatchRequest,
        relays: Mapping[int, PeerClient],
    ) -> None:
        """``relays`` are the other peers to which this node may be referred, by node id."""
        super().__init__(download, remote, request)
        self._relays = {
            node_id: _Relay(node_id, relay, new_source(relay, BATCH_BYTES, BATCH_BYTES))
            for node_id, relay in relays.items()
        }
        # Take at most an equal share per query from the peer, so that every node can relay some.
        part_bytes = max(SMALL_BATCH_BYTES, download.missing_bytes // (len(relays) + 1))
        self._part_chunks = ceil(part_bytes / download.chunk_bytes)
        self._unassigned = download.queue  # the chunks for which the peer has named no source yet
        download.queue = deque()  # from now on, only the chunks that are to come from the peer
        self._is_querying = False  # whether a query for sources is in flight
        self._was_referred = False  # whether any chunk was assigned to a relay
        # The time in which the peer has been sending. Concurrent requests count once.
        self._peer_busy_s = 0.0
        self._peer_busy_counted_at = 0.0

    def choose_batch_sizes(self) -> ChunkSource:
        """See `ChunkTransfer.choose_batch_sizes`. The queries for sources limit later batches."""
        return new_source(self.remote, FIRST_BATCH_BYTES, BATCH_BYTES)

    async def run(self) -> None:
        """See `ChunkTransfer.run`."""
        count = min(MAX_RELAY_REQUESTS, len(self._relays))
        await task_group(super().run(), *(self._fetch_from_relays() for _ in range(count)))

    @property
    def _knows_all_sources(self) -> bool:
        """Whether the peer has named a source for every chunk."""
        return not self._unassigned and not self._is_querying

    # The peer

    async def request_claim(self, claim: Claim, remote: PeerClient) -> None:
        """See `ChunkTransfer.request_claim`. Also measures how long the peer is sending."""
        is_from_peer = claim.source is self.source
        if is_from_peer and self.source.open_claims == 1:
            self._peer_busy_counted_at = loop_time()
        await super().request_claim(claim, remote)
        if is_from_peer:
            self._peer_busy_s += loop_time() - self._peer_busy_counted_at
            self._peer_busy_counted_at = loop_time()

    async def find_more_work(self) -> Claim | None:
        """See `ChunkTransfer.find_more_work`."""
        if self._knows_all_sources:
            claim = self._claim_from_longest_backlog()
            if claim is not None:
                return claim
            return await super().find_more_work()
        if self._may_query_sources():
            await self._query_sources()
        else:
            await self.download.downloads.wait_for_change()
        return None

    def _claim_from_longest_backlog(self) -> Claim | None:
        """Let the idle peer help the relay that is furthest behind, if the peer is faster."""
        if self.source.open_claims:
            return None
        slow_relays = filter(self._needs_help, self._relays.values())
        relay = max(slow_relays, key=self._backlog_s, default=None)
        if relay is None:
            return None
        claim = self.download.claim_from(relay.backlog, self.source)
        if claim is not None and not relay.was_helped:
            relay.was_helped = True
            _log.info(
                "the peer sends a part of a slow relay's chunks",
                peer=self.remote.address,
                relay=relay.remote.address,
                backlog_s=round(self._backlog_s(relay), 1),
            )
        return claim

    def _needs_help(self, relay: _Relay) -> bool:
        """Return whether a relay's backlog is long, and the peer would send it far sooner.

        The peer's speed was measured while other receivers shared its line. They will share it
        again, because they wait for the same relays.
        """
        peer_s = 0.0  # a peer that has sent nothing gets one batch, which shows its speed
        if self.source.is_measured:
            peer_s = self._backlog_bytes(relay) * self._peer_busy_s / self.source.total_bytes
        return self._backlog_s(relay) > max(MAX_BACKLOG_S, _MIN_SPEED_ADVANTAGE * peer_s)

    def _backlog_s(self, relay: _Relay) -> float:
        """Return how long a relay will need for its backlog; 0 until its speed is known."""
        if not relay.source.is_measured:
            return 0.0
        return relay.source.seconds_for(self._backlog_bytes(relay))

    def _backlog_bytes(self, relay: _Relay) -> int:
        return ceil(len(relay.backlog) * self.download.chunk_bytes)

    def _may_query_sources(self) -> bool:
        """Return whether to ask the peer for the sources of more chunks now."""
        if self._is_querying:
            return False
        if not self.source.open_claims:
            return True
        # Several receivers keep the peer's line busy with one request each. A sole receiver needs
        # several requests in flight.
        return self.source.is_measured and not self._was_referred

    async def _query_sources(self) -> None:
        """Ask the peer where to fetch the next chunks, and queue each for its source."""
        names = self.download.pop_unclaimed(self._unassigned, inf, CHUNKS_PER_QUERY)
        part_chunks = self._part_chunks
        if self.source.open_claims:
            part_chunks = ceil(part_chunks / MAX_BATCHES_IN_FLIGHT)
        max_own = min(self.download.batch_chunks(self.source), part_chunks)
        usable = [relay.node_id for relay in self._relays.values() if self._is_usable(relay)]
        self._is_querying = True
        try:
            node_ids = await self.remote.find_sources(names, max_own, usable) if names else []
        except AeorError:
            # Referrals are only advice. A lasting failure recurs in the next request.
            self.download.queue.extend([*names, *self._unassigned])
            self._unassigned.clear()
        else:
            for name, node_id in zip(names, node_ids, strict=False):
                self._queue_for_source(name, node_id)
            # The response ends once it has assigned `max_own` chunks to the peer itself.
            remaining_names = names[len(node_ids) :]
            self._unassigned.extendleft(reversed(remaining_names))
        finally:
            self._is_querying = False
            self.download.downloads.notify()

    def _is_usable(self, relay: _Relay) -> bool:
        return not (relay.is_dropped or self._was_recently_slow(relay))

    def _queue_for_source(self, name: bytes, node_id: int) -> None:
        relay = self._relays.get(node_id)
        if relay is None or relay.is_dropped:
            self.download.queue.append(name)
        else:
            relay.backlog.append(name)
            self._was_referred = True

    # The relays

    async def _fetch_from_relays(self) -> None:
        while self.download.missing:
            due_relays = [relay for relay in self._relays.values() if self._is_due(relay)]
            if due_relays:
                furthest_behind = max(due_relays, key=lambda relay: len(relay.backlog))
                await self._fetch_batch(furthest_behind)
            else:
                await self.download.downloads.wait_for_change()

    def _is_due(self, relay: _Relay) -> bool:
        """Return whether to request a relay's backlog now.

        A request fills a slow relay's uplink, which delays the chunks that it is still receiving.
        So if the peer is fast, relays are left alone until it has sent each of them its part.
        """
        if relay.source.open_claims or not relay.backlog:
            return False
        if self._knows_all_sources:
            return True
        backlog_bytes = self._backlog_bytes(relay)
        is_peer_slow = self.source.seconds_for(backlog_bytes) > BATCH_TARGET_S
        return is_peer_slow or backlog_bytes >= BATCH_BYTES

    async def _fetch_batch(self, relay: _Relay) -> None:
        """Fetch the next batch from a relay. What does not arrive returns to the peer's queue."""
        if self.download.downloads.relays().get(relay.node_id) is not relay.remote:
            self._drop(relay, "its connection has changed")
            return
        if self._was_recently_slow(relay):
            self._drop(relay, "it was slow in an earlier download")
            return
        if not relay.source.is_measured:
            relay.source.batch_bytes = self.source.batch_bytes  # the best guess of a line's speed
        claim = self.download.claim_from(relay.backlog, relay.source)
        self.download.downloads.notify()  # the peer's idle requests have new claims to watch
        if claim is None:
            return
        try:
            await self.request_claim(claim, relay.remote)
            if not claim.is_taken_over and self._expects_more(claim):
                self.download.return_to(relay.backlog, claim)
        except DiskFullError:
            raise
        except AeorError as error:
            self._drop(relay, error.message)
        finally:
            self.download.downloads.release(claim)
        if claim.is_taken_over:
            self._drop(relay, "another source is faster")
            self._remember_slowness(relay, claim)
        elif claim.received_bytes >= FIRST_BATCH_BYTES and not relay.is_dropped:
            # The relay has sent a large batch in time, so it no longer counts as slow.
            self.download.downloads.slow_relays.pop(relay.node_id, None)

    def _expects_more(self, claim: Claim) -> bool:
        """Return whether a relay that has responded may still be receiving the other chunks."""
        has_sent_some = any(name not in self.download.missing for name in claim.names)
        return has_sent_some or claim.age_s >= MAX_CHUNK_WAIT_S

    def _remember_slowness(self, relay: _Relay, claim: Claim) -> None:
        if not claim.received_bytes:
            return  # it may only have waited for the chunks
        slow_relays = self.download.downloads.slow_relays
        before = slow_relays.get(relay.node_id)
        memory_s = SLOW_RELAY_MEMORY_S
        if before is not None:
            memory_s = min(2 * before.valid_for_s, MAX_SLOW_RELAY_MEMORY_S)
        seconds_per_byte = claim.sending_s / claim.received_bytes
        slow_relays[relay.node_id] = MeasuredSpeed(seconds_per_byte, loop_time(), memory_s)

    def _was_recently_slow(self, relay: _Relay) -> bool:
        """Return whether a relay was far slower than the peer is now.

        Trying it again would fill its uplink, which delays its own download too.
        """
        speed = self.download.downloads.slow_relays.get(relay.node_id)
        if speed is None or loop_time() > speed.measured_at + speed.valid_for_s:
            return False
        relay_s = speed.seconds_per_byte * FIRST_BATCH_BYTES
        return relay_s > _SLOW_RELAY_FACTOR * self.source.seconds_for(FIRST_BATCH_BYTES)

    def _drop(self, relay: _Relay, reason: str) -> None:
        _log.info("relay not used for this download", peer=relay.remote.address, why=reason)
        relay.is_dropped = True
        self.download.queue.extend(relay.backlog)
        relay.backlog.clear()
        self.download.downloads.notify()
