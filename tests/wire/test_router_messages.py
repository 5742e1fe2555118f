"""The parsers of router responses accept only what belongs to the request."""

from ipaddress import IPv4Address

import pytest

from aeorsync.errors import BadRequestError
from aeorsync.wire import router_messages as messages
from aeorsync.wire.router_messages import RouterResponse

GATEWAY = IPv4Address("192.168.1.1")
NONCE = bytes(range(12))
PCP = bytes.fromhex(
    f"02810000 00000e10 00000001 {'00' * 12} {NONCE.hex()} 06000000 1aae1aaf"
    f"{'00' * 10}ffff 0b000002"
)
NAT_PMP = bytes.fromhex("00820000 00000001 1aae1aaf 00000e10")


def ssdp(location: str, device: str = "InternetGatewayDevice") -> bytes:
    target = f"urn:schemas-upnp-org:device:{device}:1"
    return f"HTTP/1.1 200 OK\r\nst: {target}\r\nLOCATION:{location}\r\n\r\n".encode()


def test_a_pcp_response_has_the_address_port_and_lifetime() -> None:
    expected = RouterResponse(0, IPv4Address("11.0.0.2"), 6831, 3600)
    assert messages.parse_pcp_response(PCP, NONCE, 6830) == expected
    with_option = PCP + bytes.fromhex("80000000")
    assert messages.parse_pcp_response(with_option, NONCE, 6830) == expected


@pytest.mark.parametrize(
    "data",
    [
        PCP[:59],
        PCP + bytes(1100),
        PCP.replace(NONCE, bytes(12)),
        PCP.replace(b"\x02\x81", b"\x02\x01"),
        PCP.replace(b"\x1a\xae", b"\x00\x50"),
        PCP[:36] + b"\x11" + PCP[37:],
        NAT_PMP,
    ],
    ids=["short", "long", "nonce", "request", "port", "UDP", "version"],
)
def test_a_pcp_response_to_something_else_is_rejected(data) -> None:
    with pytest.raises(BadRequestError):
        messages.parse_pcp_response(data, NONCE, 6830)


def test_a_nat_pmp_response_must_be_for_the_requested_port() -> None:
    assert messages.parse_nat_pmp_response(NAT_PMP, 6830).external_port == 6831
    with pytest.raises(BadRequestError):
        messages.parse_nat_pmp_response(NAT_PMP, 80)


@pytest.mark.parametrize("location", ["http://192.168.1.1:5000/a.xml", "http://192.168.1.1/a?b"])
def test_an_ssdp_location_on_the_gateway_is_accepted(location) -> None:
    assert messages.parse_ssdp_response(ssdp(location), GATEWAY) == location


@pytest.mark.parametrize(
    "location",
    [
        "",
        "http://192.168.1.10/a.xml",
        "http://192.168.1.1.example.org/a.xml",
        "http://192.168.1.1@example.org/a.xml",
        "http://192.168.1.1:80@example.org/a.xml",
        "http://192.168.1.1:99999/a.xml",
        "https://192.168.1.1/a.xml",
        "http://192.168.1.1/a b",
    ],
)
def test_an_ssdp_location_anywhere_else_is_rejected(location) -> None:
    with pytest.raises(BadRequestError, match=r"location.*default gateway"):
        messages.parse_ssdp_response(ssdp(location), GATEWAY)


def test_another_upnp_device_on_the_gateway_is_not_taken_for_the_router() -> None:
    with pytest.raises(BadRequestError, match="not a router"):
        messages.parse_ssdp_response(ssdp("http://192.168.1.1/a.xml", "MediaServer"), GATEWAY)
