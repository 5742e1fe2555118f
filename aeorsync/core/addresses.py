"""Parses node addresses: base URLs, and DNS services whose SRV records list hosts."""

from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from typing import Final
from urllib.parse import urlsplit

import msgspec

from aeorsync.core.regexes import lazy_regex
from aeorsync.errors import BadRequestError

SCHEME_PORTS: Final = {"http": 80, "https": 443}
DEFAULT_PORT: Final = 6830
"""The default port of a node."""
DEFAULT_PUBLIC_PORT: Final = 6843
DEFAULT_ACME_DIRECTORY: Final = "https://acme-v02.api.letsencrypt.org/directory"
_MAX_ADDRESS: Final = 2048
_WEBSOCKET_SCHEMES: Final = {"ws": "http", "wss": "https"}
"""Maps WebSocket schemes, which other servers use in node addresses, to HTTP schemes."""


_SERVICE_PATTERN: Final = lazy_regex(
    r"(?P<name>_[A-Za-z0-9-]{1,62}\._(?:tcp|udp)(?:\.[A-Za-z0-9_-]{1,63})+)\.?"
    r"(?:@(?P<server>[0-9.]{7,15}|\[[0-9A-Fa-f:.]{2,45}\])(?::(?P<port>[0-9]{1,5}))?)?"
)
_MAX_NAME: Final = 253
_HOST_NAME: Final = lazy_regex(r"(?:[a-z0-9_-]{1,63}\.)*[a-z0-9_-]{1,63}\.?")


def parse_address(text: str) -> str:
    """Parse a base URL. The result has a lowercase host and no trailing slash."""
    if not text or len(text) > _MAX_ADDRESS or not text.isprintable() or " " in text:
        raise BadRequestError(
            f"a peer's address must be a URL of at most {_MAX_ADDRESS} characters"
        )
    try:
        parts = urlsplit(text)
        host, port = parts.hostname, parts.port
    except ValueError as error:
        raise BadRequestError(f"a peer's address is malformed: {error}") from error
    if parts.scheme not in {"http", "https"} or not host:
        raise BadRequestError("a peer's address must be http://host:port or https://host:port")
    if parts.path.strip("/") or parts.query or parts.fragment or "@" in parts.netloc:
        raise BadRequestError("a peer's address must contain only a scheme, a host and a port")
    return format_url(parts.scheme, host, port)


def expand_address(text: str, scheme: str = "http") -> str:
    """Expand a user-supplied host, host and port, or URL to a full URL.

    Examples are ``192.168.1.2``, ``nas:6830`` and ``wss://nas:6830``. The result is not validated.
    ``scheme`` is added if the text has no scheme.
    """
    before, mark, rest = text.partition("://")
    if mark:
        return f"{_WEBSOCKET_SCHEMES.get(before, before)}://{rest}"
    try:
        has_port = urlsplit(f"//{text[:_MAX_ADDRESS]}").port is not None
    except ValueError:
        has_port = True  # validation rejects the URL later
    return f"{scheme}://{text}" if has_port else f"{scheme}://{text}:{DEFAULT_PORT}"


def expand_user_address(text: str) -> str:
    """Return the base URL for a host, host and port, or URL. The default scheme is ``https``."""
    with suppress(ValueError):
        text = f"[{IPv6Address(text)}]"
    try:
        return parse_address(expand_address(text, "https"))
    except BadRequestError as error:
        raise BadRequestError(
            f"{text!r:.100} is not an address; expected HOST, HOST:PORT or https://HOST:PORT"
        ) from error


def parse_added_address(text: str) -> str:
    """Parse an address that is to be published to devices; see `expand_user_address`."""
    url = expand_user_address(text)
    parts = urlsplit(url)
    if parts.scheme != "https":
        raise BadRequestError(
            f"{url:.100} is not encrypted, and devices use only https:// addresses; the node must "
            "run with --tls auto"
        )
    if parts.port == 0 or not _is_connectable_host(parts.hostname or ""):
        raise BadRequestError(f"{url:.100} is not an address that a device can connect to")
    return url


def _is_connectable_host(host: str) -> bool:
    """Whether a host is an ASCII DNS name, or an IP address that needs no interface name."""
    try:
        ip = ip_address(host)
    except ValueError:
        is_numeric = host.rstrip(".").rpartition(".")[2].isdigit()  # a mistyped IP address
        return len(host) <= _MAX_NAME and not is_numeric and bool(_HOST_NAME.fullmatch(host))
    return not (ip.is_unspecified or ip.is_multicast or ip.is_link_local or "%" in host)


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach ``host``; False if that is not certain."""
    if host == "localhost":
        return True
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return False


def is_loopback_url(url: str) -> bool:
    """Whether a URL leads to this machine."""
    return is_loopback(urlsplit(url).hostname or "")


def is_local_address(address: str) -> bool:
    """Whether a base URL has a private IP address, or a name that only a local network knows."""
    host = (urlsplit(address).hostname or "").rstrip(".")
    try:
        return ip_address(host).is_private
    except ValueError:
        return "." not in host or host.endswith((".local", ".lan", ".home.arpa", ".internal"))


def shorten_address(address: str) -> str:
    """Return the short form of a base URL: the host, plus the port if not the default.

    `expand_address` accepts the short form. The recipient has to detect whether the node uses
    HTTPS. A URL without a port, such as that of a proxy, is returned unchanged.
    """
    parts = urlsplit(address)
    if parts.port is None:
        return address
    port = None if parts.port == DEFAULT_PORT else parts.port
    return format_url("", parts.hostname or "", port).removeprefix("://")


def replace_host(address: str, host: str) -> str:
    """Return ``address`` with its host replaced by ``host``."""
    parts = urlsplit(address)
    return format_url(parts.scheme, host, parts.port)


def with_https(address: str) -> str:
    """Return ``address`` with ``https`` in place of ``http``."""
    parts = urlsplit(address)
    return format_url("https", parts.hostname or "", parts.port)


def is_tls_downgrade(address: str, than: str) -> bool:
    """Whether ``address`` is unencrypted while ``than`` is encrypted."""
    return than.startswith("https:") and not address.startswith("https:")


def format_url(scheme: str, host: str, port: int | None) -> str:
    """Return a base URL, with an IPv6 address in brackets."""
    shown = f"[{host}]" if ":" in host else host
    return f"{scheme}://{shown}" + (f":{port}" if port is not None else "")


class SrvService(msgspec.Struct, frozen=True):
    """A DNS service to look up."""

    name: str  # name of its SRV records
    # IP address of the name server to query, or None for the system's name servers.
    server: str | None = None
    port: int = 53


def parse_service(text: str) -> SrvService:
    """Parse a service such as ``_aeorsync._tcp.example.org`` or ``…@10.0.0.2:8600``."""
    match = _SERVICE_PATTERN.fullmatch(text)
    port = int(match["port"] or 53) if match else 0
    if not match or len(match["name"]) > _MAX_NAME or not 0 < port < 1 << 16:
        raise BadRequestError("is not a service like _aeorsync._tcp.example.org")
    return SrvService(match["name"], match["server"] and match["server"].strip("[]"), port)
