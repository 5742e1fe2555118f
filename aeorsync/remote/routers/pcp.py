"""Maps a port with the Port Control Protocol (RFC 6887)."""

import contextlib
from functools import partial
from typing import Final

from aeorsync.remote.routers import nat_pmp
from aeorsync.remote.routers.base import (
    LEASE_S,
    Gateway,
    Mapping,
    MappingError,
    MappingRefusedError,
    MappingRequest,
    NoRouterError,
    is_public,
    not_public_error,
)
from aeorsync.wire import router_messages as messages
from aeorsync.wire.router_messages import RouterResponse

_NETWORK_FAILURE: Final = 7
_NO_RESOURCES: Final = 8
_RESULT_NAMES: Final = {
    2: "not authorized",
    7: "network failure",
    8: "out of resources",
    10: "quota exceeded",
    12: "another NAT is in between",
}


async def add_mapping(gateway: Gateway, request: MappingRequest) -> Mapping:
    """Create or renew a mapping, if the router's external address is public.

    PCP reveals the external address only with a mapping, so NAT-PMP is asked for it first. If the
    router speaks only PCP, a mapping on an address that is not public is removed again.
    """
    with contextlib.suppress(NoRouterError):
        external = await nat_pmp.request_external_address(gateway)
        if external.result == messages.SUCCESS and not is_public(external.external_address):
            raise not_public_error(external.external_address)
    response = await _request_mapping(gateway, request, request.external_port, LEASE_S)
    if response.result == _NETWORK_FAILURE:
        raise not_public_error()
    if response.result != messages.SUCCESS:
        raise _refusal(response)
    if not is_public(response.external_address):
        with contextlib.suppress(MappingError):
            await remove_mapping(gateway, request)
        raise not_public_error(response.external_address)
    if not (response.external_port and response.lifetime_s):
        raise MappingRefusedError("The router granted no port (PCP).")
    return Mapping(response.external_address, response.external_port, response.lifetime_s)


async def remove_mapping(gateway: Gateway, request: MappingRequest) -> None:
    """Remove a mapping if it exists."""
    response = await _request_mapping(gateway, request, external_port=0, lifetime_s=0)
    # miniupnpd reports a mapping that does not exist as a lack of resources.
    if response.result not in {messages.SUCCESS, _NO_RESOURCES}:
        raise _refusal(response)


async def _request_mapping(
    gateway: Gateway, request: MappingRequest, external_port: int, lifetime_s: int
) -> RouterResponse:
    nonce, port = request.nonce, request.internal_port
    return await nat_pmp.send_request(
        gateway,
        messages.encode_pcp_request(
            nonce, request.internal_address, port, external_port, lifetime_s
        ),
        partial(messages.parse_pcp_response, nonce=nonce, internal_port=port),
    )


def _refusal(response: RouterResponse) -> MappingRefusedError:
    name = _RESULT_NAMES.get(response.result, f"error {response.result}")
    return MappingRefusedError(f"The router refused the request (PCP: {name}).")
