"""Discovers peers through DNS SRV records and adds peer connections to them.

A new record is used at the next lookup. A record that disappears removes nothing: its node may
still be a member, and only a user removes members. If a lookup fails, nothing changes and the
status shows the error. Discovered peers are never written to a configuration file.
"""

import asyncio
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from aeorsync.core.addresses import SrvService, parse_address
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.node.cluster.member import Member
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.wire.peer_states import SrvState

FIRST_LOOKUP_RETRY_S: Final = 5.0
"""Pause after a failed lookup, until the first lookup succeeds."""
_log = get_logger(__name__)


class SrvPeerDiscovery:
    """Looks for nodes by SRV records. Belongs to one event loop."""

    def __init__(
        self,
        member: Member,
        service: SrvService | None,
        wall: WallClock,
        interval_s: float,
        scheme: str,
    ) -> None:
        """An ``interval_s`` of 0 means a single lookup; ``scheme`` is ``http`` or ``https``."""
        # None if SRV discovery is not configured.
        self.state: SrvState | None = None if service is None else SrvState(service.name)
        self._member = member
        self._service = service
        self._wall = wall
        self._interval_s = interval_s
        self._scheme = scheme

    async def run(self) -> None:
        """Look up the records at every interval."""
        while self._service is not None and self.state is not None:
            self.state = state = await self._discover(self._service, self.state)
            if state.read_at is None:
                await asyncio.sleep(
                    min(FIRST_LOOKUP_RETRY_S, self._interval_s or FIRST_LOOKUP_RETRY_S)
                )
            elif self._interval_s:
                await asyncio.sleep(self._interval_s)
            else:
                return

    async def _discover(self, service: SrvService, before: SrvState) -> SrvState:
        """Read the records, and connect to the nodes that have no peer connection yet."""
        from aeorsync.remote.srv import resolve_service  # noqa: PLC0415  # slow to import

        try:
            hosts = await resolve_service(service)
        except AeorError as error:
            if before.error is None:
                _log.warning("SRV lookup failed; the peers are unchanged", why=error.message)
            return replace(before, error=error.message)
        addresses = []
        for host, port in hosts:
            with suppress(BadRequestError):
                addresses.append(parse_address(f"{self._scheme}://{host}:{port}"))
        node_ids = await asyncio.gather(*map(self._add_peer_if_new, addresses))
        silent = (one for one, node_id in zip(addresses, node_ids, strict=True) if not node_id)
        return SrvState(service.name, tuple(addresses), tuple(silent), self._wall.now_ms())

    async def _add_peer_if_new(self, address: str) -> int | None:
        """Add a peer connection to the node at an address, unless one exists or is not allowed.

        Returns the id of the node; None if no node responds.
        """
        member = self._member
        if await member.is_lost_address(address):
            return None
        node_id = await member.fetch_node_id_at(address)
        if node_id in {None, member.node_id}:
            return node_id
        member.connections.discovery.remember_address(node_id, address)
        if member.connections.by_node_id(
            node_id
        ) is None and await member.roster.auto_connectable_ids([node_id]):
            try:
                await member.add_peer(address, node_id=node_id)
            except AeorError as error:
                _log.info(
                    "peer from an SRV record could not be added", peer=address, why=error.message
                )
        return node_id
