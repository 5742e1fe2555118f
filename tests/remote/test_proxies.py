"""Tests for proxy selection and for naming the proxy in errors."""

import asyncio

import pytest

from aeorsync.errors import AeorError, BadRequestError, UnavailableError
from aeorsync.remote.connection import Connection
from aeorsync.remote.proxies import proxy_for
from tests.support.loopback.forward_proxy import ForwardProxy
from tests.support.loopback.ports import free_port

HTTP, HTTPS = "http://nas.example:6830", "https://nas.example"


@pytest.mark.parametrize(
    ("address", "environment", "host"),
    [
        (HTTP, {}, None),
        (HTTP, {"http_proxy": "http://p:3128"}, "p"),
        (HTTP, {"http_proxy": "p:3128/"}, "p"),
        (HTTP, {"http_proxy": ""}, None),
        (HTTP, {"HTTP_PROXY": "http://p:3128"}, None),
        (HTTP, {"https_proxy": "http://p:3128"}, None),
        (HTTPS, {"https_proxy": "http://p", "HTTPS_PROXY": "http://q"}, "p"),
        (HTTPS, {"HTTPS_PROXY": "http://q"}, "q"),
        (HTTPS, {"http_proxy": "http://p"}, None),
        (HTTP, {"ALL_PROXY": "socks5h://s:1080"}, "s"),
        (HTTP, {"all_proxy": "socks5://s", "http_proxy": "http://p"}, "p"),
    ],
)
def test_proxy_variables_are_interpreted_as_in_curl(
    address: str, environment: dict[str, str], host: str | None
) -> None:
    proxy = proxy_for(address, environment)
    assert (None if proxy is None else proxy.host) == host


@pytest.mark.parametrize(
    ("host", "spared", "is_spared"),
    [
        ("nas.example", "nas.example", True),
        ("NAS.example", " other, .Example ", True),
        ("nas.example", "as.example", False),
        ("nas.example", "*", True),
        ("nas.example", "*.example", False),
        ("10.1.2.3", "10.0.0.0/8", True),
        ("10.1.2.3", "11.0.0.0/8,10.1.2.3", True),
        ("10.1.2.3", "2.3", False),
        ("[::1]", "localhost,::1", True),
        ("nas.example", "10.0.0.0/99", False),
    ],
)
def test_no_proxy_variable_exempts_matching_hosts(host: str, spared: str, is_spared: bool) -> None:  # noqa: FBT001
    for name in ("no_proxy", "NO_PROXY"):
        proxy = proxy_for(f"http://{host}:1", {"http_proxy": "http://p:1", name: spared})
        assert (proxy is None) == is_spared


@pytest.mark.parametrize("host", ["localhost", "LOCALHOST", "127.0.0.1", "[::1]"])
def test_localhost_bypasses_the_proxy(host: str) -> None:
    assert proxy_for(f"http://{host}:6830", {"http_proxy": "http://p", "all_proxy": "x"}) is None


@pytest.mark.parametrize("text", ["socks4://p", "https://p", "http://", "http://p:x"])
def test_an_unusable_proxy_is_reported_with_advice(text: str) -> None:
    with pytest.raises(BadRequestError, match=r"all_proxy.*NO_PROXY"):
        proxy_for(HTTP, {"all_proxy": text})


def test_errors_say_that_a_proxy_was_used(monkeypatch: pytest.MonkeyPatch) -> None:
    async def ask() -> None:
        connection = Connection(f"http://127.0.0.9:{free_port()}")
        try:
            await connection.call("GET", "/")
        finally:
            await connection.close()

    with ForwardProxy() as proxy:
        monkeypatch.setenv("http_proxy", proxy.address)
        named = f"through the proxy http://{proxy.address} of http_proxy"
        with pytest.raises(AeorError, match=f"{named} responded with 502"):
            asyncio.run(ask())
    monkeypatch.setenv("http_proxy", f"127.0.0.1:{free_port()}")
    with pytest.raises(UnavailableError, match="of http_proxy: no server is listening"):
        asyncio.run(ask())
