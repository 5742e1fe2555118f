"""The UDP messages that map a router's port: PCP (RFC 6887), NAT-PMP (RFC 6886) and SSDP.

Responses are untrusted. Each parser raises `BadRequestError` for a datagram that is malformed or
that does not belong to the request.
"""

import re
import struct
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from aeorsync.errors import BadRequestError

NONCE_SIZE: Final = 12
SUCCESS: Final = 0
UNSUPPORTED_VERSION: Final = 1
"""The result code, in both PCP and NAT-PMP, of a router that speaks only the other protocol."""
SSDP_GROUP: Final = ("239.255.255.250", 1900)
NO_ADDRESS: Final = IPv4Address(0)

_NAT_PMP, _PCP = 0, 2  # the version, which is the first byte of each message
_RESPONSE_BIT: Final = 0x80
_PCP_MAP: Final = 1
_NAT_PMP_ADDRESS, _NAT_PMP_MAP_TCP = 0, 2
_TCP: Final = 6
_MAX_PCP_SIZE: Final = 1100
_MAX_SSDP_SIZE: Final = 4096
_MAX_PORT: Final = 65535
# version, opcode, reserved (the high byte of the result in NAT-PMP), result
_RESULT: Final = struct.Struct("!BBxB")
# version, opcode, lifetime, client address; nonce, protocol, both ports, external address
_PCP_REQUEST: Final = struct.Struct("!BB2xI16s12sB3xHH16s")
# lifetime; nonce, protocol, both ports, external address
_PCP_RESPONSE: Final = struct.Struct("!4xI16x12sB3xHH16s")
_NAT_PMP_REQUEST: Final = struct.Struct("!BB2xHHI")  # version, opcode, both ports, lifetime
_NAT_PMP_RESPONSE: Final = struct.Struct("!8xHHI")  # both ports, lifetime
_NAT_PMP_ADDRESS_RESPONSE: Final = struct.Struct("!8x4s")
_HTTP_URL: Final = re.compile(r"http://([0-9.]{7,15})(?::([0-9]{1,5}))?(/[!-~]{0,1000})?")

NAT_PMP_ADDRESS_REQUEST: Final = bytes((_NAT_PMP, _NAT_PMP_ADDRESS))


@dataclass(frozen=True, slots=True)
class RouterResponse:
    """A PCP or NAT-PMP response. Fields that the message lacks are zero."""

    result: int
    external_address: IPv4Address = NO_ADDRESS
    external_port: int = 0
    lifetime_s: int = 0


def encode_pcp_request(
    nonce: bytes, client: IPv4Address, internal_port: int, external_port: int, lifetime_s: int
) -> bytes:
    """Return a PCP request for a TCP mapping. A lifetime of zero removes the mapping."""
    header = (_PCP, _PCP_MAP, lifetime_s, _as_ipv6(client))
    return _PCP_REQUEST.pack(
        *header, nonce, _TCP, internal_port, external_port, _as_ipv6(NO_ADDRESS)
    )


def parse_pcp_response(data: bytes, nonce: bytes, internal_port: int) -> RouterResponse:
    """Parse the response to `encode_pcp_request`."""
    result = _parse_result(data, _PCP, _PCP_MAP)
    if result != SUCCESS and len(data) < _PCP_RESPONSE.size:
        return RouterResponse(result)
    _require_size(data, _PCP_RESPONSE)
    lifetime_s, echoed, protocol, port, external_port, address = _PCP_RESPONSE.unpack_from(data)
    if echoed != nonce or (result == SUCCESS and (protocol, port) != (_TCP, internal_port)):
        raise BadRequestError("the response is for another mapping")
    external_address = IPv6Address(address).ipv4_mapped or NO_ADDRESS
    return RouterResponse(result, external_address, external_port, lifetime_s)


def encode_nat_pmp_request(internal_port: int, external_port: int, lifetime_s: int) -> bytes:
    """Return a NAT-PMP request for a TCP mapping. A lifetime of zero removes the mapping."""
    return _NAT_PMP_REQUEST.pack(
        _NAT_PMP, _NAT_PMP_MAP_TCP, internal_port, external_port, lifetime_s
    )


def parse_nat_pmp_response(data: bytes, internal_port: int) -> RouterResponse:
    """Parse the response to `encode_nat_pmp_request`."""
    if (result := _parse_result(data, _NAT_PMP, _NAT_PMP_MAP_TCP)) != SUCCESS:
        return RouterResponse(result)
    _require_size(data, _NAT_PMP_RESPONSE)
    port, external_port, lifetime_s = _NAT_PMP_RESPONSE.unpack_from(data)
    if port != internal_port:
        raise BadRequestError("the response is for another mapping")
    return RouterResponse(result, external_port=external_port, lifetime_s=lifetime_s)


def parse_nat_pmp_address(data: bytes) -> RouterResponse:
    """Parse the response to `NAT_PMP_ADDRESS_REQUEST`."""
    if (result := _parse_result(data, _NAT_PMP, _NAT_PMP_ADDRESS)) != SUCCESS:
        return RouterResponse(result)
    _require_size(data, _NAT_PMP_ADDRESS_RESPONSE)
    return RouterResponse(result, IPv4Address(*_NAT_PMP_ADDRESS_RESPONSE.unpack_from(data)))


def encode_ssdp_search(version: int) -> bytes:
    """Return a search for routers with a version of UPnP's Internet Gateway Device."""
    return (
        "M-SEARCH * HTTP/1.1\r\n"
        f"HOST: {SSDP_GROUP[0]}:{SSDP_GROUP[1]}\r\n"
        'MAN: "ssdp:discover"\r\n'
        "MX: 1\r\n"
        f"ST: urn:schemas-upnp-org:device:InternetGatewayDevice:{version}\r\n\r\n"
    ).encode()


def parse_ssdp_response(data: bytes, gateway: IPv4Address) -> str:
    """Return the URL of the router's UPnP description, which must be on ``gateway``."""
    if len(data) > _MAX_SSDP_SIZE or not data.startswith((b"HTTP/1.1 200", b"HTTP/1.0 200")):
        raise BadRequestError("the datagram is not an SSDP response")
    fields = (line.partition(":") for line in data.decode("latin-1").split("\n")[1:])
    headers = {name.strip().lower(): value.strip() for name, _, value in fields}
    if ":InternetGatewayDevice:" not in headers.get("st", ""):
        raise BadRequestError("the device is not a router")
    location = headers.get("location", "")
    if not is_url_on_host(location, gateway):
        raise BadRequestError("the location is not an http URL on the default gateway")
    return location


def is_url_on_host(url: str, host: IPv4Address) -> bool:
    """Whether ``url`` is a plain HTTP URL whose host is exactly this address."""
    match = _HTTP_URL.fullmatch(url)
    return match is not None and match[1] == str(host) and 0 < int(match[2] or 80) <= _MAX_PORT


def _parse_result(data: bytes, version: int, opcode: int) -> int:
    """Return the result code from the header that PCP and NAT-PMP have in common."""
    _require_size(data, _RESULT)
    found_version, found_opcode, result = _RESULT.unpack_from(data)
    if result != UNSUPPORTED_VERSION and (
        found_version != version or found_opcode != _RESPONSE_BIT | opcode
    ):
        raise BadRequestError("the datagram is not a response to the request")
    return int(result)


def _require_size(data: bytes, layout: struct.Struct) -> None:
    if not layout.size <= len(data) <= _MAX_PCP_SIZE:
        raise BadRequestError(f"the response has an invalid length of {len(data)} bytes")


def _as_ipv6(address: IPv4Address) -> bytes:
    return bytes(10) + b"\xff\xff" + address.packed
