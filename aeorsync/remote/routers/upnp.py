"""Maps a port with UPnP's Internet Gateway Device protocol (IGD), version 1 or 2."""

import contextlib
import importlib
from collections.abc import AsyncIterator
from functools import partial
from ipaddress import IPv4Address
from typing import TYPE_CHECKING, Final

from aeorsync.remote.routers.base import (
    LEASE_S,
    Gateway,
    Mapping,
    MappingRefusedError,
    MappingRequest,
    UpnpFaultError,
    exchange_datagrams,
    is_public,
    not_public_error,
)
from aeorsync.runtime import blocking
from aeorsync.wire.router_messages import NO_ADDRESS, encode_ssdp_search, parse_ssdp_response

if TYPE_CHECKING:
    from aeorsync.remote.routers.upnp_services import WanConnection

_ACTION_FAILED: Final = 501
_NO_SUCH_ENTRY: Final = 714
_CONFLICT: Final = 718
_LEASE_REFUSALS: Final = (725, 402)
"""Only permanent leases are supported. Some routers report that as "invalid arguments"."""
_MAX_OTHER_PORTS: Final = 7
_ORDINARY_PORTS: Final = range(1024, 65536 - _MAX_OTHER_PORTS)


async def add_mapping(gateway: Gateway, request: MappingRequest) -> Mapping:
    """Create or renew a mapping, if the router's external address is public."""
    async with _open_connections(gateway) as connections:
        connection, address = await _find_public_connection(connections)
        for port in _candidate_ports(request.external_port):
            try:
                return Mapping(address, port, await _add_entry(connection, request, port))
            except UpnpFaultError as error:
                if error.fault != _CONFLICT:
                    raise
            # Some routers report a renewal as a conflict. Another port would fill their table.
            with contextlib.suppress(UpnpFaultError):
                entry = await _read_own_entry(connection, request, port)
                if entry is not None:
                    return Mapping(
                        address, port, LEASE_S if entry.get("NewLeaseDuration") else None
                    )
    text = f"The router refused port {request.external_port} and several others (UPnP)."
    raise MappingRefusedError(text)


async def remove_mapping(gateway: Gateway, request: MappingRequest) -> None:
    """Remove a mapping if it exists, unless the port now leads to another machine."""
    port, refusals = request.external_port, []
    async with _open_connections(gateway) as connections:
        for connection in connections:
            try:
                if await _read_own_entry(connection, request, port) is not None:
                    await connection.call("DeletePortMapping", **_entry_key(port))
                    return
            except UpnpFaultError as error:
                if error.fault != _NO_SUCH_ENTRY:
                    refusals.append(error)
    if refusals:
        raise refusals[0]


@contextlib.asynccontextmanager
async def _open_connections(gateway: Gateway) -> AsyncIterator[list[WanConnection]]:
    """Find the gateway's UPnP server, and yield its connections to the internet."""
    searches = [encode_ssdp_search(version) for version in (1, 2)]
    unicast = [(search, (str(gateway.address), gateway.ssdp_port)) for search in searches]
    # Many routers respond only to multicast, and only after a delay.
    multicast = [(search, gateway.ssdp_group) for search in searches if gateway.ssdp_group]
    rounds = [unicast, *[unicast + multicast] * 3]
    location = await exchange_datagrams(
        gateway, rounds, partial(parse_ssdp_response, gateway=gateway.address)
    )
    # The UPnP library is large, so it is loaded only now, and outside the event loop.
    services = await blocking.run(importlib.import_module, f"{__package__}.upnp_services")
    async with services.open_connections(gateway, location) as connections:
        yield connections


async def _find_public_connection(
    connections: list[WanConnection],
) -> tuple[WanConnection, IPv4Address]:
    """Return the first connection that has a public address. Routers also list unused ones."""
    found = NO_ADDRESS
    refusals = []
    for connection in connections:
        try:
            response = await connection.call("GetExternalIPAddress")
        except UpnpFaultError as error:
            refusals.append(error)
            continue
        with contextlib.suppress(ValueError):
            address = IPv4Address(str(response.get("NewExternalIPAddress")).strip())
            if is_public(address):
                return connection, address
            found = max(found, address)
    # "Action failed" is how some routers say that they have no address.
    if len(refusals) == len(connections) and refusals[0].fault != _ACTION_FAILED:
        raise refusals[0]
    raise not_public_error(found)


def _candidate_ports(preferred: int) -> list[int]:
    """Return the external ports to try. They are not random, so that a retry finds its mapping."""
    first = preferred + 1 if preferred in _ORDINARY_PORTS else _ORDINARY_PORTS.start
    return [preferred, *range(first, first + _MAX_OTHER_PORTS)]


async def _add_entry(connection: WanConnection, request: MappingRequest, port: int) -> int | None:
    """Add an entry to the router's table. Return its lifetime, or None if it is permanent."""
    add = partial(
        connection.call,
        "AddPortMapping",
        **_entry_key(port),
        NewInternalPort=request.internal_port,
        NewInternalClient=str(request.internal_address),
        NewEnabled=True,
        NewPortMappingDescription="aeorsync",
    )
    try:
        await add(NewLeaseDuration=LEASE_S)
    except UpnpFaultError as error:
        if error.fault not in _LEASE_REFUSALS:
            raise
        await add(NewLeaseDuration=0)
        return None
    return LEASE_S


async def _read_own_entry(
    connection: WanConnection, request: MappingRequest, port: int
) -> dict[str, object] | None:
    """Return the router's entry for an external port, or None if it leads elsewhere."""
    entry = await connection.call("GetSpecificPortMappingEntry", **_entry_key(port))
    target = (str(entry.get("NewInternalClient")).strip(), entry.get("NewInternalPort"))
    return entry if target == (str(request.internal_address), request.internal_port) else None


def _entry_key(port: int) -> dict[str, object]:
    return {"NewRemoteHost": "", "NewExternalPort": port, "NewProtocol": "TCP"}
