"""The HTTP/1.1 transport below httpx, which opens, reuses and limits connections.

httpx's own transport passes a body through a dozen layers of Python, 64 KiB at a time. That costs
more than receiving, hashing and storing the body together. This transport passes all received
data, up to `READ_BUFFER_SIZE` bytes, through one layer (`remote.http1`).

This module also resolves names. uvloop drops the scope of link-local addresses
(``fe80::1%eth0``), which makes them unusable. Multicast DNS, which needs no setup, often returns
only such addresses.
"""

import asyncio
import socket
import ssl
import threading
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from typing import Final
from urllib.parse import unquote
from weakref import WeakSet

import httpx

from aeorsync.core.addresses import SCHEME_PORTS
from aeorsync.remote.address_race import HEAD_START_S, close_late_connection
from aeorsync.remote.authority_file import AuthorityFile
from aeorsync.remote.http1 import Http1Connection, Origin
from aeorsync.remote.liveness import LivenessCheck, LivenessTimeouts
from aeorsync.remote.proxies import Proxy
from aeorsync.remote.trust import (
    UNKNOWN_CA_CODES,
    UNKNOWN_ROOT_CODE,
    MemberTrust,
    trust_any_certificate,
)
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.system import network
from aeorsync.wire.limits import MIB

READ_BUFFER_SIZE: Final = MIB
"""Maximum bytes read from a connection at a time."""
_RETRY_ADDRESSES_S: Final = 2.0
"""Time after which all addresses are tried again, in addition to attempts that still run."""
_REPORTS_PATH: Final = b"/devices/reports"
"""Reports have their own connection and test it regularly, so it needs no TCP probes."""
RECEIVERS_EXTENSION: Final = "aeorsync.receivers"
"""The request extension that holds `Request.receivers` for a write."""
STREAM_EXTENSION: Final = "aeorsync stream"
"""The request extension that makes a response count toward `MAX_STREAMS`."""
MAX_STREAMS: Final = 256
"""Maximum concurrent long-lived responses, such as event streams, separate from `size`."""
_DIRECT_TIMEOUT_S: Final = 3.0
"""Timeout for a direct connection before a proxy is tried."""
_PROXY_ERROR_STATUS: Final = 500
"""The lowest status with which a proxy reports an unreachable server."""

SocketAddress = tuple[str, int] | tuple[str, int, int, int] | tuple[int, bytes]
"""A socket address as used by the `socket` module."""
_LINK_LOCAL: Final = "fe80:"


class _ThreadBuffer(threading.local):
    """The read buffer that all connections of a thread share."""

    def __init__(self) -> None:
        self.buffer = memoryview(bytearray(READ_BUFFER_SIZE))


_thread_buffer: Final = _ThreadBuffer()


class ConnectionPool(httpx.AsyncBaseTransport):
    """The connections of one `Connection`, bound to one event loop."""

    def __init__(
        self,
        trust: ssl.SSLContext | MemberTrust | AuthorityFile | None,
        size: int,
        keep_s: float,
        times: LivenessTimeouts = LivenessTimeouts(),  # noqa: B008  # never changes
        clock: WallClock | None = None,
        proxy: Proxy | None = None,
    ) -> None:
        """Create the pool without connecting. Without ``trust``, it can only use plain HTTP."""
        # Maximum concurrent exchanges and idle connections. Streams do not count.
        self.size = size
        self.keep_s = keep_s  # seconds after which an idle connection is not used again
        self._members: MemberTrust | None = None
        self._authority: AuthorityFile | None = None
        self._verified: WeakSet[Http1Connection] = WeakSet()  # by the current CA of `_authority`
        self._trusts: list[ssl.SSLContext] = []
        if isinstance(trust, MemberTrust):
            self._members = trust
            self._trusts += [trust.members, trust.others]
        elif isinstance(trust, AuthorityFile):
            self._authority = trust
            self._trusts.append(trust.context)
        elif trust is not None:
            self._trusts.append(trust)
        self._proxy = proxy
        self._free = asyncio.Semaphore(size)
        self._free_streams = asyncio.Semaphore(MAX_STREAMS)
        self._idle: list[Http1Connection] = []
        self._busy: set[Http1Connection] = set()
        self._times = times
        self._liveness = LivenessCheck(self._probe, self._replace_idle_connections, times, clock)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request; see `httpx.AsyncBaseTransport`."""
        limits: dict[str, float | None] = request.extensions.get("timeout", {})
        semaphore = self._free_streams if request.extensions.get(STREAM_EXTENSION) else self._free
        try:
            async with asyncio.timeout(limits.get("pool")):
                await semaphore.acquire()
        except TimeoutError as error:
            raise httpx.PoolTimeout("all connections are in use") from error
        line: Http1Connection | None = None
        try:
            connect_s = (
                self._times.reused_s if self._liveness.is_unresponsive else limits.get("connect")
            )
            origin = origin_of(request.url)
            line = self._acquire_idle(origin) or await self._connect(origin, connect_s)
            self._busy.add(line)
            if self._members is not None and line.serial is not None:
                self._members.check_not_revoked(line.serial)
            self._prepare(line, request)
            if request.url.raw_path == _REPORTS_PATH:
                with suppress(OSError):  # the connection was reset, which the request notices
                    line.wire.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
            self._liveness.begin_exchange(line, request)
            await line.send_request(request, limits.get("read"), limits.get("write"))
            self._liveness.check_response(line)
        except BaseException:
            self._release(line, semaphore)
            raise
        body = _ResponseBody(self, line, semaphore, limits.get("read"))
        return httpx.Response(line.status, headers=line.fields, stream=body)

    async def aclose(self) -> None:
        """Close all connections."""
        self._liveness.close()
        for line in (*self._idle, *self._busy):
            line.fail(httpx.ReadError("the connection was closed locally"))
        self._idle.clear()
        await asyncio.sleep(0)  # the event loop closes them in its next iteration

    def release_connection(self, line: Http1Connection, semaphore: asyncio.Semaphore) -> None:
        """Release a connection whose response was read or is no longer wanted."""
        if line in self._busy:
            self._release(line, semaphore)

    def _prepare(self, line: Http1Connection, request: httpx.Request) -> None:
        """Let a subclass adapt or refuse a request that is about to be sent on a connection."""

    def _release(self, line: Http1Connection | None, semaphore: asyncio.Semaphore) -> None:
        semaphore.release()
        if line is None:
            return
        self._busy.discard(line)
        self._liveness.end_exchange(line)
        if line.is_reusable and len(self._idle) < self.size:
            line.idle_since = loop_time()
            line.is_used = True
            self._idle.append(line)
        else:
            line.abort()

    def _acquire_idle(self, origin: Origin) -> Http1Connection | None:
        """Return the idle connection that was used last; None if none is usable."""
        self._liveness.drop_connections_after_sleep()
        oldest = loop_time() - self.keep_s
        while self._idle:
            line = self._idle.pop()
            if line.origin == origin and line.idle_since >= oldest and line.is_reusable:
                return line
            line.abort()
        return None

    def _replace_idle_connections(self, new_connection: Http1Connection | None) -> None:
        """Close all idle connections, and keep this one instead."""
        for line in self._idle:
            line.abort()
        self._idle.clear()
        if new_connection is not None and new_connection.is_reusable:
            new_connection.idle_since = loop_time()
            self._idle.append(new_connection)

    async def _probe(self, url: httpx.URL) -> Http1Connection:
        """Send a probe over a new connection, and return the connection once it responds."""
        line = await self._connect(origin_of(url), None)
        try:
            await line.send_request(
                httpx.Request("OPTIONS", url.copy_with(raw_path=b"/")), None, None
            )
            async for _ in line.iter_body(None):
                pass
            if line.proxy is not None and line.status >= _PROXY_ERROR_STATUS:
                raise httpx.ReadError(f"{line.proxy} cannot reach the server")  # noqa: TRY301
        except BaseException:
            line.abort()
            raise
        return line

    async def _connect(self, origin: Origin, seconds: float | None) -> Http1Connection:
        try:
            async with asyncio.timeout(seconds):
                return await self._connect_direct_or_proxy(origin)
        except TimeoutError as error:
            raise httpx.ConnectTimeout("the connection attempt timed out") from error
        except OSError as error:  # TLS included
            raise httpx.ConnectError(_describe_connect_error(error)) from error

    async def _connect_direct_or_proxy(self, origin: Origin) -> Http1Connection:
        if self._proxy is not None and self._proxy.is_fallback:
            try:
                async with asyncio.timeout(_DIRECT_TIMEOUT_S):
                    return await self._connect_fastest(origin, None)
            except OSError:
                pass
        return await self._connect_fastest(origin, self._proxy)

    async def _connect_fastest(self, origin: Origin, proxy: Proxy | None) -> Http1Connection:
        """Connect to whichever address of a host or proxy responds first."""
        host, port = origin[1:] if proxy is None else (proxy.host, proxy.port)
        addresses = await resolve_host(host, port)
        waiting = addresses[:]
        trying: set[asyncio.Task[Http1Connection]] = set()
        failure: BaseException = OSError(f"{host} has no address")
        try:
            while waiting or trying:
                if waiting:
                    trying.add(asyncio.create_task(self._open(origin, waiting.pop(0), proxy)))
                done, trying = await asyncio.wait(
                    trying,
                    timeout=HEAD_START_S if waiting else _RETRY_ADDRESSES_S,
                    return_when=asyncio.FIRST_COMPLETED,
                )
                if not (waiting or done):
                    # The network may have changed since, and earlier attempts may be lost.
                    waiting = addresses[:]
                for task in done:
                    error = task.exception()
                    if error is None:
                        trying |= done - {task}
                        return task.result()
                    # A TLS error is more informative than another address being unreachable.
                    if not isinstance(failure, ssl.SSLError):
                        failure = error
        finally:
            for task in trying:
                task.add_done_callback(close_late_connection)
                task.cancel()
        raise failure

    async def _open(
        self,
        origin: Origin,
        address: tuple[socket.AddressFamily, SocketAddress],
        proxy: Proxy | None,
    ) -> Http1Connection:
        """Connect to one address. For TLS, use the first context that trusts the server."""
        if origin[0] != "https":
            return await self._open_with_context(None, origin, address, proxy)
        if self._authority is not None:
            return await self._open_following_rotation(self._authority, origin, address, proxy)
        failure: OSError = OSError("no certificate authority is trusted")
        for trust in self._trusts[:]:
            try:
                line = await self._open_with_context(trust, origin, address, proxy)
            except ssl.SSLCertVerificationError as error:
                # An unknown CA in one context says nothing about the other context.
                if getattr(failure, "verify_code", None) in {None, *UNKNOWN_CA_CODES}:
                    failure = error
            else:
                # Try the context that worked first next time.
                self._trusts.remove(trust)
                self._trusts.insert(0, trust)
                return line
        raise failure

    async def _open_following_rotation(
        self,
        authority: AuthorityFile,
        origin: Origin,
        address: tuple[socket.AddressFamily, SocketAddress],
        proxy: Proxy | None,
    ) -> Http1Connection:
        """Connect to a node of a cluster, and start again if its CA is replaced meanwhile."""
        connect = partial(self._open_with_context, origin=origin, address=address, proxy=proxy)
        while True:
            trust = self._refresh_trust(authority)
            try:
                line = await connect(trust)
            except ssl.SSLCertVerificationError as error:
                failure = error
            else:
                if self._refresh_trust(authority) is trust:
                    self._verified.add(line)
                    return line
                line.abort()
                continue
            if failure.verify_code == UNKNOWN_ROOT_CODE:
                from aeorsync.remote import ca_succession  # noqa: PLC0415  # slow to load

                connect_unverified = partial(connect, trust_any_certificate())
                await ca_succession.follow_rotation(authority, connect_unverified)
            if self._refresh_trust(authority) is trust:
                raise failure

    def _refresh_trust(self, authority: AuthorityFile) -> ssl.SSLContext:
        """Return the current CA's context, and close the connections that an old CA verified."""
        authority.reload()
        if authority.context not in self._trusts:
            self._trusts = [authority.context]
            for line in list(self._verified):
                line.fail(httpx.ReadError("the cluster has replaced its certificate authority"))
            self._verified.clear()
        return authority.context

    async def _open_with_context(
        self,
        trust: ssl.SSLContext | None,
        origin: Origin,
        address: tuple[socket.AddressFamily, SocketAddress],
        proxy: Proxy | None,
    ) -> Http1Connection:
        _, host, port = origin
        if trust is not None:
            trust.set_alpn_protocols(["http/1.1"])
        buffer, loop = _thread_buffer.buffer, asyncio.get_running_loop()
        sock = await network.connect(*address)
        try:
            if proxy is not None and (trust is not None or not proxy.forwards_plain_requests):
                await proxy.open_tunnel(sock, host, port)
                proxy = None
        except BaseException:
            sock.close()
            raise
        line = Http1Connection(origin, buffer, sock, proxy)
        try:
            transport, _ = await loop.create_connection(
                lambda: line,
                sock=sock,
                ssl=trust,
                server_hostname=None if trust is None else host.partition("%")[0],
            )
        except BaseException:
            _give_up_socket(sock, line)
            raise
        if transport.is_closing():
            _give_up_socket(sock, line)
        if trust is not None and self._is_cluster_trust(trust):
            line.serial = int(transport.get_extra_info("peercert")["serialNumber"], 16)
        return line

    def _is_cluster_trust(self, trust: ssl.SSLContext) -> bool:
        """Whether a context verifies certificates whose serials identify nodes."""
        return self._members is not None and trust is self._members.members


class _ResponseBody(httpx.AsyncByteStream):
    """The body of a response. Closing it returns the connection to the pool."""

    def __init__(
        self,
        pool: ConnectionPool,
        line: Http1Connection,
        semaphore: asyncio.Semaphore,
        read_s: float | None,
    ) -> None:
        self._pool = pool
        self._line = line
        self._semaphore = semaphore
        self._read_s = read_s

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self._line.iter_body(self._read_s)

    async def aclose(self) -> None:
        self._pool.release_connection(self._line, self._semaphore)


def origin_of(url: httpx.URL) -> Origin:
    """Return the scheme, host and port of a URL."""
    if url.scheme not in SCHEME_PORTS:
        raise httpx.UnsupportedProtocol(f"unsupported URL scheme {url.scheme}")
    port = url.port or SCHEME_PORTS[url.scheme]
    return url.scheme, unquote(url.raw_host.decode("ascii")), port


def _give_up_socket(sock: socket.socket, line: Http1Connection) -> None:
    """Release a socket whose connection has ended while the event loop was taking it over.

    uvloop closes the descriptor itself, and may not tell the socket object. The garbage collector
    would then close whichever file has that descriptor next.

    asyncio keeps polling the descriptor until a TLS shutdown has finished, unless it is aborted.
    """
    if isinstance(asyncio.get_running_loop(), asyncio.BaseEventLoop):
        line.abort()
        sock.close()
    else:
        sock.detach()


def _describe_connect_error(error: OSError) -> str:
    """Return why no connection was made, without the error number."""
    if isinstance(error, ConnectionRefusedError):
        return "no server is listening (connection refused)"
    return error.strerror or str(error)


async def resolve_host(host: str, port: int) -> list[tuple[socket.AddressFamily, SocketAddress]]:
    """Return the addresses of a host, best first; OSError if it has none."""
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    if any(_has_lost_scope(socket_address) for *_, socket_address in found):
        again = partial(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM)
        found = await loop.run_in_executor(None, again)
    return [(family, socket_address) for family, _, _, _, socket_address in found]


def _has_lost_scope(socket_address: SocketAddress) -> bool:
    return str(socket_address[0]).startswith(_LINK_LOCAL) and not socket_address[-1]
