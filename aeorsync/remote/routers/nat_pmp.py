"""Maps a port with NAT-PMP (RFC 6886), the predecessor of PCP."""

from collections.abc import Callable
from functools import partial
from typing import Final

from aeorsync.remote.routers.base import (
    LEASE_S,
    Gateway,
    Mapping,
    MappingRefusedError,
    MappingRequest,
    exchange_datagrams,
    is_public,
    no_response_error,
    not_public_error,
)
from aeorsync.wire import router_messages as messages
from aeorsync.wire.router_messages import RouterResponse

_TRANSMISSIONS: Final = 3
_NETWORK_FAILURE: Final = 3
_RESULT_NAMES: Final = {2: "not authorized", 3: "network failure", 4: "out of resources"}


async def add_mapping(gateway: Gateway, request: MappingRequest) -> Mapping:
    """Create or renew a mapping, if the router's external address is public."""
    external = await request_external_address(gateway)
    if external.result not in {messages.SUCCESS, _NETWORK_FAILURE}:
        raise _refusal(external)
    if not is_public(external.external_address):
        raise not_public_error(external.external_address)
    response = await _request_mapping(gateway, request, request.external_port, LEASE_S)
    if not (response.external_port and response.lifetime_s):
        raise MappingRefusedError("The router granted no port (NAT-PMP).")
    return Mapping(external.external_address, response.external_port, response.lifetime_s)


async def remove_mapping(gateway: Gateway, request: MappingRequest) -> None:
    """Remove a mapping if it exists."""
    await _request_mapping(gateway, request, external_port=0, lifetime_s=0)


async def request_external_address(gateway: Gateway) -> RouterResponse:
    """Ask the router for its external address."""
    return await send_request(
        gateway, messages.NAT_PMP_ADDRESS_REQUEST, messages.parse_nat_pmp_address
    )


async def send_request(
    gateway: Gateway, data: bytes, parse: Callable[[bytes], RouterResponse]
) -> RouterResponse:
    """Send a NAT-PMP or PCP request. Both use the same port and retransmissions.

    Raises:
        NoRouterError: The gateway does not speak the protocol of the request.
    """
    datagram = (data, (str(gateway.address), gateway.pcp_port))
    response = await exchange_datagrams(gateway, [[datagram]] * _TRANSMISSIONS, parse)
    if response.result == messages.UNSUPPORTED_VERSION:
        raise no_response_error(gateway)
    return response


async def _request_mapping(
    gateway: Gateway, request: MappingRequest, external_port: int, lifetime_s: int
) -> RouterResponse:
    response = await send_request(
        gateway,
        messages.encode_nat_pmp_request(request.internal_port, external_port, lifetime_s),
        partial(messages.parse_nat_pmp_response, internal_port=request.internal_port),
    )
    if response.result != messages.SUCCESS:
        raise _refusal(response)
    return response


def _refusal(response: RouterResponse) -> MappingRefusedError:
    name = _RESULT_NAMES.get(response.result, f"error {response.result}")
    return MappingRefusedError(f"The router refused the request (NAT-PMP: {name}).")
