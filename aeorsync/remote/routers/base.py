"""The types that all port mapping protocols share, and the exchange of UDP messages."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Final, Protocol

from aeorsync.errors import AeorError, BadRequestError
from aeorsync.runtime.log import get_logger
from aeorsync.system import network
from aeorsync.wire.router_messages import NO_ADDRESS, SSDP_GROUP

Destination = tuple[str, int]

LEASE_S: Final = 3600

log = get_logger(__name__)


class MappingError(AeorError):
    """A router did not create or remove a mapping. The message is a full sentence."""


class NoRouterError(MappingError):
    """The gateway does not respond in this protocol."""


class MappingRefusedError(MappingError):
    """The router speaks the protocol, but did not do what was requested."""


class UpnpFaultError(MappingRefusedError):
    """The router responded to an action with a UPnP error code."""

    def __init__(self, fault: int | None) -> None:
        super().__init__(f"The router refused the request (UPnP error {fault or 'without code'}).")
        self.fault = fault


class NotPublicError(MappingError):
    """The router's external address cannot be reached from the internet."""


@dataclass(frozen=True, slots=True)
class Gateway:
    """The default gateway, and how to reach it."""

    address: IPv4Address
    local_address: IPv4Address  # the source address of all requests
    pcp_port: int = 5351  # also the port of NAT-PMP
    ssdp_port: int = SSDP_GROUP[1]
    ssdp_group: Destination | None = SSDP_GROUP  # None disables multicast
    first_timeout_s: float = 0.25  # doubles with each retransmission


@dataclass(frozen=True, slots=True)
class MappingRequest:
    """A TCP mapping to create or remove."""

    internal_address: IPv4Address
    internal_port: int
    external_port: int  # the router may assign another
    nonce: bytes  # proves to a PCP router who owns the mapping


@dataclass(frozen=True, slots=True)
class Mapping:
    """A mapping that a router has granted."""

    external_address: IPv4Address
    external_port: int
    lifetime_s: int | None  # None if it never expires


class MappingClient(Protocol):
    """The functions of a module that implements a protocol."""

    async def add_mapping(self, gateway: Gateway, request: MappingRequest) -> Mapping:
        """Create or renew a mapping."""

    async def remove_mapping(self, gateway: Gateway, request: MappingRequest) -> None:
        """Remove a mapping if it exists."""


def is_public(address: IPv4Address) -> bool:
    """Whether the internet can reach an address. Carrier-grade NAT addresses are not public."""
    return address.is_global and not address.is_multicast


def not_public_error(address: IPv4Address = NO_ADDRESS) -> NotPublicError:
    """Return the error for a router that has this external address, or none."""
    if address == NO_ADDRESS:
        return NotPublicError("The router reports no public address.")
    return NotPublicError(f"The router's external address {address} is not public.")


class _ResponseReceiver[T](asyncio.DatagramProtocol):
    """Waits for the gateway's first valid response. It logs only the first invalid one."""

    def __init__(self, gateway: IPv4Address, parse: Callable[[bytes], T]) -> None:
        # The result is None if the gateway cannot be reached, or its port is closed.
        self.response: asyncio.Future[T | None] = asyncio.get_running_loop().create_future()
        self._gateway = str(gateway)
        self._parse = parse
        self._has_logged = False

    def datagram_received(self, data: bytes, addr: tuple[str | object, int]) -> None:
        if self.response.done():
            return
        if addr[0] != self._gateway:
            self._log_ignored(addr[0], "the sender is not the default gateway")
            return
        try:
            self.response.set_result(self._parse(data))
        except BadRequestError as error:
            self._log_ignored(addr[0], error.message)

    def error_received(self, exc: Exception) -> None:  # noqa: ARG002  # asyncio's signature
        if not self.response.done():
            self.response.set_result(None)

    def _log_ignored(self, sender: object, reason: str) -> None:
        if not self._has_logged:
            self._has_logged = True
            log.info("router response ignored", sender=sender, reason=reason)


async def exchange_datagrams[T](
    gateway: Gateway,
    rounds: Sequence[Sequence[tuple[bytes, Destination]]],
    parse: Callable[[bytes], T],
) -> T:
    """Send one round of datagrams after another, until the gateway sends a valid response.

    Raises:
        NoRouterError: No valid response arrived.
    """
    receiver = _ResponseReceiver(gateway.address, parse)
    destinations = {destination for datagrams in rounds for _, destination in datagrams}
    # Only a connected socket learns that a port is closed, which saves waiting for a response.
    peer = destinations.pop() if len(destinations) == 1 else None
    try:
        # The source address also selects the interface for multicast.
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            lambda: receiver, local_addr=(str(gateway.local_address), 0), remote_addr=peer
        )
    except OSError as error:
        text = f"The router at {gateway.address} cannot be reached: {error.strerror}."
        raise NoRouterError(text) from error
    try:
        if peer is None:
            network.ignore_closed_ports(transport.get_extra_info("socket"))
        for number, datagrams in enumerate(rounds):
            for data, destination in datagrams:
                transport.sendto(data, None if peer else destination)
            await asyncio.wait([receiver.response], timeout=gateway.first_timeout_s * 2**number)
            if receiver.response.done():
                break
    finally:
        transport.abort()
    if not receiver.response.done() or (response := receiver.response.result()) is None:
        raise no_response_error(gateway)
    return response


def no_response_error(gateway: Gateway) -> NoRouterError:
    """Return the error for a gateway that does not speak a protocol."""
    return NoRouterError(
        f"The router at {gateway.address} does not respond to port mapping requests."
    )
