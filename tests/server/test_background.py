"""Tests for the URL at which the processes of one node reach each other."""

import pytest

from aeorsync.config.settings import Exit, load
from aeorsync.errors import StartupError
from aeorsync.node.server.background import process_url

SHARED = {
    "store": "shared",
    "postgres": "host=db.example",
    "s3": "https://s3.example/bucket",
    "auth": "file:///identity",
}
KEYS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}


def url(seen_at: str | None, **flags: str) -> str:
    return process_url(load({**SHARED, **flags}, KEYS), 6830, seen_at)


def test_process_url_is_localhost_on_a_single_machine() -> None:
    for seen_at in (None, "127.0.0.1", "::1"):
        assert url(seen_at) == "http://localhost:6830"
        assert url(seen_at, host="127.0.0.1") == "http://127.0.0.1:6830"


def test_process_url_is_the_address_seen_by_a_remote_database() -> None:
    assert url("192.0.2.7") == "http://192.0.2.7:6830"
    assert url("2001:db8::7", host="::") == "http://[2001:db8::7]:6830"
    # The advertised URL is the load balancer, which could route a request to any process.
    assert url("192.0.2.7", advertise_url="https://files.example") == "http://192.0.2.7:6830"


def test_explicit_host_or_own_url_takes_precedence() -> None:
    assert url("192.0.2.7", host="10.0.0.7") == "http://10.0.0.7:6830"
    assert url("192.0.2.7", own_url="http://a.example:1") == "http://a.example:1"


def test_a_process_that_the_others_cannot_reach_does_not_start() -> None:
    with pytest.raises(StartupError, match="--own-url") as refused:
        url("192.0.2.7", host="127.0.0.1")
    assert refused.value.exit_code == Exit.CONFIG
