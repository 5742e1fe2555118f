"""Tests for SRV lookups against a real name server: ordering and error messages."""

import pytest

from aeorsync.core.addresses import SrvService, parse_service
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.remote.srv import resolve_service
from tests.support.loopback.name_server import NameServer
from tests.support.timing.loops import run


def test_hosts_come_by_priority_then_weight_and_none_for_a_service_that_is_not_offered() -> None:
    with NameServer("20 0 3 c.example.", "10 5 2 b.example.", "10 9 1 a.example.") as server:
        service = parse_service(server.service)
        hosts = [("a.example", 1), ("b.example", 2), ("c.example", 3)]
        assert run(resolve_service(service)) == hosts
        server.records = ["0 0 0 ."]
        assert run(resolve_service(service)) == []


def test_a_server_that_fails_or_knows_no_such_name_is_an_error_with_a_reason() -> None:
    with NameServer() as server:
        service = parse_service(server.service)
        with pytest.raises(UnavailableError, match="does not exist"):
            run(resolve_service(service))
        server.fails = True
        with pytest.raises(UnavailableError, match="SERVFAIL"):
            run(resolve_service(service))


@pytest.mark.parametrize(
    ("text", "service"),
    [
        ("_a._tcp.b.c.", SrvService("_a._tcp.b.c")),
        ("_a._udp.b@10.0.0.2:8600", SrvService("_a._udp.b", "10.0.0.2", 8600)),
        ("_a._tcp.b@[::1]", SrvService("_a._tcp.b", "::1")),
    ],
)
def test_srv_service_name_is_parsed(text: str, service: SrvService) -> None:
    assert parse_service(text) == service


@pytest.mark.parametrize(
    "text", ["example.org", "_a._tcp", "_a._tcp.b@host", "_a._tcp.b@10.0.0.2:0", "_a._tcp.b c"]
)
def test_invalid_srv_service_name_is_rejected(text: str) -> None:
    with pytest.raises(BadRequestError):
        parse_service(text)
