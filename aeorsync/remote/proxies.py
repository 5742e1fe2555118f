"""Reads proxies from the environment, as curl does, and connects through them.

    http_proxy                 for http://; in lower case only, since a web server sets HTTP_PROXY
                               to the ``Proxy`` field of any request
    https_proxy, HTTPS_PROXY   for https://
    all_proxy, ALL_PROXY       for both, if there is none of the above
    no_proxy, NO_PROXY         servers without a proxy: a host and its subdomains, an address, a
                               network (10.0.0.0/8), or * for all

This machine itself is never reached through a proxy: a proxy elsewhere could not do that, and
would see the key.

An ``http`` proxy forwards plain requests, and opens tunnels for TLS (CONNECT). A ``socks5`` proxy
opens tunnels for both.
"""

import asyncio
import os
import socket
from base64 import b64encode
from collections.abc import Mapping
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple
from urllib.parse import unquote, urlsplit

from aeorsync.errors import BadRequestError
from aeorsync.runtime.redact import redact
from aeorsync.wire.limits import MAX_HEAD

_DEFAULT_PORT: Final = 1080
_LOCAL_HOSTS: Final = ("localhost", "127.0.0.1", "::1")
_SCHEMES: Final = ("http", "socks5", "socks5h")
_SOCKS_VERSION: Final = 5
_SOCKS_ERRORS: Final = {
    2: "its rules do not allow the connection",
    3: "it cannot reach that network",
    4: "it cannot reach that host",
    5: "no server is listening (connection refused)",
}


class Proxy(NamedTuple):
    """One proxy."""

    kind: str  # ``http``, ``socks5`` (this machine resolves names) or ``socks5h`` (the proxy does)
    host: str
    port: int
    user: str  # empty for no login
    password: str
    variable: str  # the environment variable that names it
    is_fallback: bool = (
        False  # whether it is only used for servers that cannot be reached directly
    )

    def __str__(self) -> str:
        return f"the proxy {self.kind}://{self.host}:{self.port} of {self.variable}"

    @property
    def forwards_plain_requests(self) -> bool:
        """Whether it forwards plain requests; other proxies only open tunnels."""
        return self.kind == "http"

    @property
    def auth_headers(self) -> bytes:
        """The header lines with the login for an ``http`` proxy; empty without a login."""
        if not self.user:
            return b""
        token = b64encode(f"{self.user}:{self.password}".encode())
        return b"Proxy-Authorization: Basic " + token + b"\r\n"

    async def open_tunnel(self, sock: socket.socket, host: str, port: int) -> None:
        """Open a tunnel to a server, over a connection to the proxy; OSError if that fails."""
        if self.forwards_plain_requests:
            await self._http_connect(sock, host, port)
        else:
            await self._socks_authenticate(sock)
            await self._socks_connect(sock, host, port)

    async def _http_connect(self, sock: socket.socket, host: str, port: int) -> None:
        loop = asyncio.get_running_loop()
        to = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        head = f"CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n".encode("ascii")
        await loop.sock_sendall(sock, head + self.auth_headers + b"\r\n")
        response = b""
        while b"\r\n\r\n" not in response:
            # The server behind the proxy sends nothing before the client does, so no bytes can
            # follow the response.
            piece = await loop.sock_recv(sock, MAX_HEAD)
            response += piece
            if not piece or len(response) > MAX_HEAD:
                raise OSError(None, "its response is not that of an HTTP proxy")
        line = response.partition(b"\r\n")[0].decode("latin-1")
        if line.partition(" ")[2][:1] != "2":
            raise OSError(None, f"it responded with {redact(line.partition(' ')[2])}")

    async def _socks_authenticate(self, sock: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(sock, b"\x05\x02\x00\x02" if self.user else b"\x05\x01\x00")
        version, auth_method = await _read_exactly(sock, 2)
        if version != _SOCKS_VERSION or auth_method not in {0, 2}:
            raise OSError(None, "it requires a login, or is not a SOCKS5 proxy")
        if auth_method:
            user, password = self.user.encode()[:255], self.password.encode()[:255]
            login = b"\x01%c%b%c%b" % (len(user), user, len(password), password)
            await loop.sock_sendall(sock, login)
            if (await _read_exactly(sock, 2))[1]:
                raise OSError(None, "it rejected the login")

    async def _socks_connect(self, sock: socket.socket, host: str, port: int) -> None:
        loop = asyncio.get_running_loop()
        if self.kind == "socks5":
            host = str((await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM))[0][4][0])
        try:
            address = ip_address(host)
            destination = (b"\x01" if address.version == 4 else b"\x04") + address.packed  # noqa: PLR2004
        except ValueError:
            name = host.encode("ascii")[:255]
            destination = b"\x03%c%b" % (len(name), name)
        await loop.sock_sendall(sock, b"\x05\x01\x00" + destination + port.to_bytes(2, "big"))
        _, result, _, kind = await _read_exactly(sock, 4)
        if result:
            raise OSError(
                None,
                _SOCKS_ERRORS.get(result, f"it rejected the connection (SOCKS error {result})"),
            )
        size = {1: 4, 4: 16}.get(kind) or (await _read_exactly(sock, 1))[0]
        await _read_exactly(sock, size + 2)


def proxy_for(address: str, environment: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy for a server; None if it is reached directly.

    BadRequestError if a variable has a malformed address, or one of an unknown kind of proxy.
    """
    parts = urlsplit(address)
    scheme, host = parts.scheme.lower(), parts.hostname or ""
    if host in _LOCAL_HOSTS:
        return None
    names = [f"{scheme}_proxy", *([] if scheme == "http" else [f"{scheme}_proxy".upper()])]
    for name in (*names, "all_proxy", "ALL_PROXY"):
        if environment.get(name):
            no_proxy = environment.get("no_proxy") or environment.get("NO_PROXY") or ""
            return None if _matches_no_proxy(host, no_proxy) else _parse(name, environment[name])
    return None


def _parse(variable: str, text: str) -> Proxy:
    known = ", ".join(f"{kind}://" for kind in _SCHEMES)
    unsupported = BadRequestError(
        f"{variable} is not a supported proxy URL, which begins with one of {known}. To "
        "connect without a proxy, add the server to NO_PROXY"
    )
    try:
        parts = urlsplit(text if "://" in text else f"http://{text}")
        host, port = parts.hostname, parts.port
    except ValueError as error:
        raise unsupported from error
    if not host or parts.scheme not in _SCHEMES:
        raise unsupported
    user, password = unquote(parts.username or ""), unquote(parts.password or "")
    return Proxy(parts.scheme, host, port or _DEFAULT_PORT, user, password, variable)


def _matches_no_proxy(host: str, no_proxy: str) -> bool:
    """Return whether ``no_proxy`` matches a host."""
    host = host.lower().rstrip(".")
    try:
        address = ip_address(host)
    except ValueError:
        address = None
    for entry in no_proxy.lower().replace(",", " ").split():
        name = entry.strip(".")
        if entry == "*" or host == name or (address is None and host.endswith(f".{name}")):
            return True
        if address is not None and "/" in entry:
            try:
                if address in ip_network(entry, strict=False):
                    return True
            except ValueError:
                continue
    return False


async def _read_exactly(sock: socket.socket, size: int) -> bytes:
    """Read exactly ``size`` bytes."""
    data = b""
    while len(data) < size:
        piece = await asyncio.get_running_loop().sock_recv(sock, size - len(data))
        if not piece:
            raise OSError(None, "it closed the connection")
        data += piece
    return data
