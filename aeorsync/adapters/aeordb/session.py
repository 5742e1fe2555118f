"""Runs one connection to an AeorDB node, from the first answer until it breaks.

An AeorDB node answers no clock probe, has no event stream, and wakes no peer. So this node asks
for its health instead, and pulls at every sync interval and whenever the AeorDB node pulls from
this node (`adapters.aeordb.pullers`).
"""

from functools import partial

from aeorsync.adapters.aeordb.batch import AeordbContext
from aeorsync.adapters.aeordb.book import AeordbPeerBook, refuse_shared
from aeorsync.adapters.aeordb.cycle import run_aeordb_cycle
from aeorsync.adapters.aeordb.health import AeordbPeer, greet
from aeorsync.cluster.links.link import Link
from aeorsync.cluster.links.session import ClockOffError
from aeorsync.cluster.links.status import ANSWER_S, SILENT_PULLS
from aeorsync.cluster.pull.cycle import Report
from aeorsync.core.replication.peer_state import LinkEvent
from aeorsync.remote.peer import Remote


class AeordbSession:
    """A connection to an AeorDB node. Belongs to one event loop."""

    def __init__(self, link: Link, peer: AeordbPeer, book: AeordbPeerBook) -> None:
        """Begin with a peer that has answered `greet`; ``book`` has what is stored about it."""
        self._link = link
        self._peer = peer
        self._book = book

    async def unsettled(self) -> str | None:
        """Ask for the peer's health; return why data may not flow, or None if it may."""
        reason = await self._peer.unsettled(self._link.context.wall)
        link = self._link
        link.status.clock = self._peer.clock
        link.presence.hear(max(ANSWER_S, SILENT_PULLS * link.context.sync_interval_s))
        return reason

    async def exchange(self) -> None:
        """Pull for as long as the peer is healthy.

        Raises:
            ClockOffError: The peer's clock is off, or the peer reports that it is unhealthy.
            AeorError: Anything else that ends the connection.
        """
        self._link.news.set()
        await self._link.pull(self._pull, self._judge)

    async def _judge(self) -> None:
        if not self._link.judge(await self.unsettled()):
            raise ClockOffError("its clock is off")

    async def _pull(self, _: str | None) -> Report:
        link, peer = self._link, self._peer
        site = link.context
        await self._judge()
        context = AeordbContext(
            site.repository,
            self._book,
            peer.remote,
            site.rights.taking(link.record),
            peer.node,
            site.wall.now_ms(),
            peer.is_first,
        )
        cycle = partial(run_aeordb_cycle, context)
        report = await site.stats.watch(link.record, "pull", cycle)
        peer.root, peer.is_first = report.root, False
        return report


async def open_aeordb_session(link: Link, remote: Remote, book: AeordbPeerBook) -> AeordbSession:
    """Find out which AeorDB node answers at the address of a link, and begin a session with it.

    Raises:
        AwayError: This node may not exchange anything yet; see `cluster.members.absence`.
        ConflictError: Another link leads to that node.
        DeniedError: This node has a shared store.
        UnavailableError: No AeorDB node answers.
    """
    if link.context.absence is not None:
        await link.context.absence.require_over()
    link.versionless = peer = await greet(remote)
    refuse_shared(link.context.repository.store)
    if peer.node_id is not None:
        await link.meet(peer.node_id)
    link.step(LinkEvent.CONNECTED, "looking how it is")
    return AeordbSession(link, peer, book)
