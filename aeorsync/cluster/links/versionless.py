"""Peers that tell states without versions, as the rest of the cluster sees them.

Nodes of aeorsync tell versions, and all that replicates between them rests on these. A versionless
peer tells only what is there now. `server` gives `Member` an adapter that speaks with such peers,
and makes versions of what their clients change.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from aeorsync.cluster.feed import ReaderFilter
from aeorsync.cluster.links.link import Link
from aeorsync.cluster.peers.scope import WriteRights
from aeorsync.remote.peer import Remote
from aeorsync.wire.sync import DiffReply


class Session(Protocol):
    """A connection to one node, in the protocol of that node."""

    async def unsettled(self) -> str | None:
        """Check the peer's id, clock and health; return why data may not flow, or None."""

    async def exchange(self) -> None:
        """Exchange files; raise ClockOffError when data may no longer flow."""


@dataclass(frozen=True, slots=True)
class StatesRequest:
    """The request of a versionless peer for what changed here."""

    since: str | None  # what it got in place of a root with the last answer, in hex; None to begin
    root: str  # its own root
    host: str  # the IP address that the request came from
    reader_filter: ReaderFilter


class VersionlessPeers(Protocol):
    """Exchanges files with versionless peers. Belongs to one event loop."""

    async def connect(self, link: Link, remote: Remote) -> Session:
        """Find out who answers at the address of a link, and begin a session.

        It sets `Link.versionless`, which holds until the connection ends. AeorError if nobody
        answers with whom files can be exchanged.
        """

    async def tell(
        self, links: Mapping[int, Link], rights: WriteRights, request: StatesRequest
    ) -> DiffReply | StatesRequest:
        """Return the answer to a request.

        If no link leads to the peer, return the request instead, limited to what the peer is
        given: it is answered like that of any client.
        """

    async def doubt(self) -> None:
        """Record that a peer did not get all chunks that it requested."""

    async def forget(self, link: int) -> None:
        """Remove all that is stored for the link with this id; durable on return."""
