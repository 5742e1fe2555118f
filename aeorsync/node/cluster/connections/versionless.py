"""The interface to versionless peers, which report file states without versions.

Replication between aeorsync nodes is based on versions. A versionless peer reports only its
current state. `server` gives `Member` an adapter that communicates with such peers and creates
versions for the changes that their clients make.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Protocol

from aeorsync.core.paths import TreePath
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.feed import ReaderFilter
from aeorsync.node.cluster.peers.scope import WriteRights
from aeorsync.remote.peer import PeerClient
from aeorsync.wire.sync import DiffReply


class PeerSession(Protocol):
    """A connection to one node, in the protocol of that node."""

    async def check_sync_blocker(self) -> str | None:
        """Check the peer's id, clock and health; return why data may not flow, or None."""

    async def exchange_files(self) -> None:
        """Exchange files; raise ClockOffError when data may no longer flow."""


@dataclass(frozen=True, slots=True)
class VersionlessPullRequest:
    """A versionless peer's request for this node's changes."""

    since: str | None  # the hex token sent as the root in the last response; None at first
    root: str  # its own root
    host: str  # the IP address that the request came from
    reader_filter: ReaderFilter


class VersionlessPeers(Protocol):
    """Exchanges files with versionless peers. Belongs to one event loop."""

    async def connect(self, connection: PeerConnection, remote: PeerClient) -> PeerSession:
        """Identify the node at the address of a peer connection, and start a session.

        Sets `PeerConnection.versionless` until the connection ends. Raises AeorError if no
        compatible node responds.
        """

    async def respond_to_pull(
        self,
        connections: Mapping[int, PeerConnection],
        rights: WriteRights,
        request: VersionlessPullRequest,
    ) -> DiffReply | VersionlessPullRequest:
        """Return the response to a request.

        If there is no connection to the peer, return the request instead, restricted to the paths
        that the peer may receive. It is then handled like any client's request.
        """

    async def record_missing_chunks(self) -> None:
        """Record that a peer did not get all chunks that it requested."""

    async def omitted_files(self, connection: int) -> list[TreePath]:
        """Return the current files that are too large for the peer of this peer connection."""

    async def delete_peer_state(self, connection: int) -> None:
        """Remove all that is stored for the peer connection with this id; durable on return."""
