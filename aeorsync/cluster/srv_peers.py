"""Links this node to the nodes that SRV records name.

A record that comes up is used at the next look. One that goes removes nothing: its node may still
be a member, and only a person removes members. If a look fails, all stays as it was, and the
status says why. Nothing that is found is written into a file of settings.
"""

import asyncio
from contextlib import suppress
from typing import Final

import msgspec

from aeorsync.cluster.member import Member
from aeorsync.core.addresses import Service, parse_address
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger

FIRST_S: Final = 5.0
"""Pause after a failed look, until one succeeds for the first time."""
_log = get_logger(__name__)


class SrvState(msgspec.Struct, frozen=True):
    """What is known of nodes by SRV records.

    Attributes:
        name: Name of the records.
        addresses: Base URLs that the records named when they were last read.
        silent: Those at which no node of this cluster answered then.
        read_at: When that was, in milliseconds since the Unix epoch; None if it never succeeded.
        error: Why the last look failed; None if it did not.
    """

    name: str
    addresses: tuple[str, ...] = ()
    silent: tuple[str, ...] = ()
    read_at: int | None = None
    error: str | None = None


class SrvPeers:
    """Looks for nodes by SRV records. Belongs to one event loop."""

    def __init__(
        self,
        member: Member,
        service: Service | None,
        wall: WallClock,
        interval_s: float,
        scheme: str,
    ) -> None:
        """With an ``interval_s`` of 0 it looks only once; ``scheme`` is ``http`` or ``https``."""
        # None where no records name nodes.
        self.state: SrvState | None = None if service is None else SrvState(service.name)
        self._member = member
        self._service = service
        self._wall = wall
        self._interval_s = interval_s
        self._scheme = scheme

    async def run(self) -> None:
        """Look at every interval."""
        while self._service is not None and self.state is not None:
            self.state = state = await self._look(self._service, self.state)
            if state.read_at is None:
                await asyncio.sleep(min(FIRST_S, self._interval_s or FIRST_S))
            elif self._interval_s:
                await asyncio.sleep(self._interval_s)
            else:
                return

    async def _look(self, service: Service, before: SrvState) -> SrvState:
        """Read the records, and link to the nodes that have no link yet."""
        from aeorsync.remote.srv import hosts_of  # noqa: PLC0415  # its library loads for long

        try:
            hosts = await hosts_of(service)
        except AeorError as error:
            if before.error is None:
                _log.warning("SRV records not read; all stays as it was", why=error.message)
            return msgspec.structs.replace(before, error=error.message)
        addresses = []
        for host, port in hosts:
            with suppress(BadRequestError):
                addresses.append(parse_address(f"{self._scheme}://{host}:{port}"))
        answered = await asyncio.gather(*map(self._link, addresses))
        silent = (one for one, node_id in zip(addresses, answered, strict=True) if not node_id)
        return SrvState(service.name, tuple(addresses), tuple(silent), self._wall.now_ms())

    async def _link(self, address: str) -> int | None:
        """Link to the node at an address, unless it has a link or is not to have one.

        Returns the id of the node; None if none answers.
        """
        member = self._member
        node_id = await member.identify(address)
        if node_id in {None, member.node_id}:
            return node_id
        member.links.discovery.hear(node_id, address)
        if member.links.known(node_id) is None and await member.roster.linkable([node_id]):
            try:
                await member.add_peer(address, node_id=node_id)
            except AeorError as error:
                _log.info("peer of an SRV record not added", peer=address, why=error.message)
        return node_id
