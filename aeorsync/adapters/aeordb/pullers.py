"""Identifies the AeorDB node that pulls from this node, since it does not send its id.

An AeorDB node overwrites its own files with whatever it receives. So this node first pulls from
it: a file that was changed there is then stored here as a version, and cannot be lost. For that,
this node must know which link leads to the AeorDB node:

    the request has                                       then it is
    ---------------                                       ----------
    a token that this node gave out                       the peer that got the token
    a root that a peer has, too, when this node pulls     that peer
    neither, and comes from the address of a peer that    unknown; it gets no changes for now
    may be an AeorDB node
    neither, and comes from another address               a stranger; it gets everything that the
                                                          filters of all links that may lead to it
                                                          let pass

A peer from which this node cannot pull gets no changes either. It asks again after 30 seconds.
"""

import asyncio
import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from aeorsync.adapters.aeordb.book import AeordbPeerBook
from aeorsync.adapters.aeordb.health import AeordbPeer
from aeorsync.adapters.aeordb.states import parse_token
from aeorsync.cluster.links.link import Link
from aeorsync.cluster.links.versionless import StatesRequest
from aeorsync.cluster.peers.records import LinkBook, LinkRecord
from aeorsync.cluster.peers.scope import PeerScope, WriteRights, scope_of_all
from aeorsync.errors import AeorError
from aeorsync.runtime import bridge
from aeorsync.runtime.log import get_logger

LOOK_S: Final = 10.0
"""Longest time a peer waits for its answer while this node pulls from it."""
LOOK_AGAIN_S: Final = 2.0
"""Seconds after an answer with changes until this node checks whether the peer took them."""
_log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class AeordbPuller:
    """The AeorDB node that sent a request."""

    link: Link | None  # the link to it; None for a stranger
    is_ready: bool  # whether it may get changes now
    given: PeerScope  # the paths of which it may get changes

    def look_again(self) -> None:
        """Pull from the node in `LOOK_AGAIN_S`, to see whether it took the changes it was sent."""
        if self.link is not None:
            asyncio.get_running_loop().call_later(LOOK_AGAIN_S, self.link.wake)


@dataclass(frozen=True, slots=True)
class AeordbPullers:
    """Identifies the AeorDB nodes that pull from this node. Belongs to one event loop."""

    links: Mapping[int, Link]
    rights: WriteRights
    book: AeordbPeerBook
    links_book: LinkBook

    async def find(self, request: StatesRequest) -> AeordbPuller:
        """Identify the AeorDB node that sent a request, and pull from it if there is a link."""
        links, since = list(self.links.values()), request.since
        token = None if since is None else parse_token(since)
        known = None if token is None else self.links.get(token.link)
        if token is not None and known is not None:
            # The node saves a token once it has processed the answer that carried it, so it has
            # all changes of that answer.
            await bridge.run(self.book.ack, token.link, token.turn)
            return await self._puller(known)
        connected = [link for link in links if isinstance(link.versionless, AeordbPeer)]
        are_seen = await asyncio.gather(*map(_look, connected))
        for link, is_seen in zip(connected, are_seen, strict=True):
            peer = link.versionless
            if is_seen and isinstance(peer, AeordbPeer) and peer.root == request.root:
                # A known peer without a token begins anew: it may have lost its data.
                peer.is_first = True
                await bridge.run(self.book.ack, link.record.id, 0)
                return await self._puller(link)
        records = [link.record for link in links]
        records = await bridge.run(_may_be, records, self.book, self.links_book)
        given = self._given(records)
        if await bridge.run(_lives_at, request.host, records):
            _log.info("peer is not told anything until it is known which it is", host=request.host)
            return AeordbPuller(None, is_ready=False, given=given)
        return AeordbPuller(None, is_ready=True, given=given)

    async def _puller(self, link: Link) -> AeordbPuller:
        return AeordbPuller(link, await _look(link), self._given([link.record]))

    def _given(self, links: Sequence[LinkRecord]) -> PeerScope:
        return self.rights.given(scope_of_all(links))


async def _look(link: Link) -> bool:
    """Pull from a peer; return whether it may get changes now."""
    if not link.record.pushes:
        return False
    if not link.record.pulls:
        return link.is_active  # the link is set to push only, so its files are not wanted here
    if link.versionless is None or not link.is_active:
        return False
    try:
        async with asyncio.timeout(LOOK_S):
            await link.pulled()
    except (TimeoutError, AeorError):
        return False
    return True


def _may_be(
    records: Sequence[LinkRecord], book: AeordbPeerBook, links_book: LinkBook
) -> list[LinkRecord]:
    """Return the links whose peer may be an AeorDB node. Blocking.

    A peer with a recorded cursor has spoken aeorsync's protocol, and so is none.
    """
    return [
        record
        for record in records
        if book.followed(record.id) is not None or links_book.cursor(record) is None
    ]


def _lives_at(host: str, records: Sequence[LinkRecord]) -> bool:
    """Return whether the host name of any link resolves to an IP address. Blocking."""
    for record in records:
        name = urlsplit(record.address).hostname or ""
        try:
            found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
        except OSError:
            continue
        if host in {address[4][0] for address in found}:
            return True
    return False
