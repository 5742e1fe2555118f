"""Normalization and conversion of node addresses."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.core.addresses import is_tls_downgrade, parse_address, replace_host
from aeorsync.errors import BadRequestError


@pytest.mark.parametrize(
    ("given", "address"),
    [
        ("http://nodeB:6830", "http://nodeb:6830"),
        ("http://nodeB:6830/", "http://nodeb:6830"),
        ("HTTPS://Node.example//", "https://node.example"),
        ("http://127.0.0.1:1", "http://127.0.0.1:1"),
        ("http://[::1]:6830/", "http://[::1]:6830"),
        ("http://host:0443", "http://host:443"),
    ],
)
def test_addresses_are_normalized(given: str, address: str) -> None:
    assert parse_address(given) == address
    assert parse_address(address) == address


@pytest.mark.parametrize(
    "text",
    [
        *("", "nodeB:6830", "ftp://nodeB", "http://", "http://:6830", "file:///etc/passwd"),
        *("http://host/path", "http://host?q=1", "http://host/#f", "http://user:secret@host"),
        *("http://host:99999", "http://host:x", "http://[::1"),
        *("http://ho st", "http://host\n", "http://host\x00", "http://" + "h" * 2048),
    ],
)
def test_invalid_base_url_is_rejected(text: str) -> None:
    with pytest.raises(BadRequestError):
        parse_address(text)


@given(st.text(max_size=100))
def test_any_text_is_an_address_or_refused(text: str) -> None:
    for candidate in (text, f"http://{text}"):
        try:
            address = parse_address(candidate)
        except BadRequestError:
            continue
        assert parse_address(address) == address


def test_replace_host_keeps_scheme_and_port() -> None:
    assert replace_host("http://localhost:6830", "10.0.0.7") == "http://10.0.0.7:6830"
    assert replace_host("https://127.0.0.1", "fd00::7") == "https://[fd00::7]"


def test_only_https_to_http_is_a_downgrade() -> None:
    plain, safe = "http://b:1", "https://b:1"
    assert is_tls_downgrade(plain, safe)
    assert not is_tls_downgrade(safe, plain)
    assert not is_tls_downgrade(plain, plain)
    assert not is_tls_downgrade(safe, safe)
