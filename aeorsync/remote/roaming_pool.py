"""A connection pool that reaches a cluster at any of its addresses (`remote.node_selection`).

Requests are written for the named URL, and sent over connections to the selected address. None is
sent on a connection before the cluster's CA has verified it.

    a new connection is needed          the addresses are raced, the one in use first
    this machine's address has changed  all connections are dropped, as after sleep
    the address in use is not local     the node's local ones are tried every `_LOCAL_RETRY_S`
    the node responds with 401          the other nodes are asked before that is believed

Two rules make a change of node safe. A pool for ``one`` node never sends a request to a second
one, so a sync pass or a command cannot combine the views of a current and a lagging node. And no
pool repeats a write on another node, which may not know that the first one has applied it.
"""

import asyncio
import errno
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import httpx

from aeorsync.core.addresses import is_local_address
from aeorsync.errors import BadRequestError, NodeChangedError
from aeorsync.remote.address_cache import Roaming
from aeorsync.remote.authority_file import AuthorityFile
from aeorsync.remote.http1 import Http1Connection, Origin
from aeorsync.remote.node_selection import NodeSelector, node_of
from aeorsync.remote.pool import RECEIVERS_EXTENSION, ConnectionPool, origin_of
from aeorsync.remote.proxies import proxy_for
from aeorsync.runtime.concurrency.task_group import loop_time

_CHECK_INTERVAL_S: Final = 1.0
_LOCAL_RETRY_S: Final = 300.0


class RoamingPool(ConnectionPool):
    """The connections to one node of a cluster at a time, bound to one event loop."""

    def __init__(
        self,
        url: str,
        authority: AuthorityFile,
        size: int,
        keep_s: float,
        *,
        roaming: Roaming,
        get_token: Callable[[], str] | None,
    ) -> None:
        """Create the pool without connecting."""
        super().__init__(authority, size, keep_s)
        self.selector = NodeSelector(url, authority, roaming, self._dial, get_token)
        self._named_url = url
        self._may_move = roaming.nodes == "any"
        self._moved_to: str | None = None
        self._race: asyncio.Task[None] | None = None
        self._unclaimed: Http1Connection | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._local_retry_at = 0.0
        self._local_search: asyncio.Task[None] | None = None

    async def recheck_node(self) -> None:
        """Refresh the addresses, and leave the node if another one is more suitable.

        Raises:
            NodeChangedError: That is the case, but this pool must stay on one node.
        """
        while self._race is not None:
            await asyncio.wait([self._race])
        with suppress(OSError):
            await self._run_race(recheck=True)
        self._discard_unclaimed()

    async def finds_other_node(self) -> bool:
        """After a 401, return whether another node is now in use. See `recheck_node`."""
        if not self.selector.has_other_nodes:
            return False
        node_id = self.selector.node_id
        await self.recheck_node()
        return self.selector.node_id != node_id

    async def aclose(self) -> None:
        """Close all connections."""
        tasks = [task for task in (self._race, self._local_search) if task is not None]
        for task in tasks:
            task.cancel()
        if self._timer is not None:
            self._timer.cancel()
        self._discard_unclaimed()
        await super().aclose()
        if tasks:
            await asyncio.wait(tasks)

    # The hooks of `ConnectionPool`

    def _prepare(self, line: Http1Connection, request: httpx.Request) -> None:
        self._raise_if_moved()
        receivers: set[int] | None = request.extensions.get(RECEIVERS_EXTENSION)
        if receivers is not None:
            if receivers - {node_of(line)}:
                raise NodeChangedError(
                    "the node stopped responding during a write, which may have been applied. "
                    f"It was not repeated at {line.url}; check the result before you retry"
                )
            receivers.add(node_of(line))
        if line.url != self._named_url:
            request.headers["Host"] = httpx.URL(line.url).netloc.decode("ascii")
        if self._timer is None:
            self._schedule_check()

    def _is_cluster_trust(self, trust: ssl.SSLContext) -> bool:
        return trust in self._trusts

    def _acquire_idle(self, origin: Origin) -> Http1Connection | None:
        self._raise_if_moved()
        while line := super()._acquire_idle(origin):
            if self._is_selected(line) and not _has_lost_source_address(line.wire):
                return line
            line.abort()
        return None

    async def _probe(self, url: httpx.URL) -> Http1Connection:
        try:
            return await super()._probe(url)
        except NodeChangedError as error:
            raise httpx.ConnectError(error.message) from error

    async def _connect_direct_or_proxy(self, origin: Origin) -> Http1Connection:
        """Return the winner of a race. Concurrent callers share it, and then use its address."""
        while True:
            await self._run_race(recheck=False)
            line, self._unclaimed = self._unclaimed, None
            if line is None or not line.is_open:
                line = await self._dial(self.selector.url)
            if self._is_selected(line):
                line.origin = origin
                return line
            line.abort()

    # Racing

    async def _run_race(self, *, recheck: bool) -> None:
        """Wait for a race. It outlives a caller that times out, so the next caller benefits."""
        self._raise_if_moved()
        if self._race is None:
            self._race = asyncio.create_task(self._select(recheck=recheck))
            self._race.add_done_callback(lambda task: task.cancelled() or task.exception())
        race = self._race
        await asyncio.wait([race])
        if race.cancelled():
            raise OSError(None, "the connection was closed locally")
        race.result()
        self._raise_if_moved()

    async def _select(self, *, recheck: bool) -> None:
        selector = self.selector
        node_id, url = selector.node_id, selector.url
        try:
            line = await selector.select(recheck=recheck, is_alive_since=self._has_received_since)
        except ssl.SSLCertVerificationError:
            raise
        except ssl.SSLError:
            # The error is dropped, because its usual advice to use http:// would be wrong.
            line = None
        finally:
            self._race = None
        if line is None:
            raise OSError(None, "another server responds there, perhaps a network's login page")
        self._discard_unclaimed()
        self._unclaimed = line
        if node_id is None or selector.url != url:
            self._local_retry_at = loop_time() + _LOCAL_RETRY_S
        if node_id not in {None, selector.node_id} and not self._may_move:
            self._moved_to = selector.url
            self._discard_unclaimed()
            self._drop_connections("the client is moving to another node")

    async def _dial(self, url: str) -> Http1Connection:
        try:
            line = await self._connect_fastest(origin_of(httpx.URL(url)), proxy_for(url))
        except (httpx.InvalidURL, httpx.UnsupportedProtocol, ValueError, BadRequestError) as error:
            raise OSError(None, f"the address cannot be used: {error}") from error
        if line.serial is None:
            line.abort()
            raise OSError(None, "the address does not use TLS")
        line.url = url
        return line

    def _is_selected(self, line: Http1Connection) -> bool:
        return (node_of(line), line.url) == (self.selector.node_id, self.selector.url)

    def _has_received_since(self, since: float) -> bool:
        own = (line for line in self._busy if node_of(line) == self.selector.node_id)
        return any(line.last_received_at > since for line in own)

    def _raise_if_moved(self) -> None:
        if self._moved_to is not None:
            raise NodeChangedError(
                "the node in use is no longer available. Try again to continue with the node at "
                f"{self._moved_to}"
            )

    def _discard_unclaimed(self) -> None:
        if self._unclaimed is not None:
            self._unclaimed.abort()
            self._unclaimed = None

    def _drop_connections(self, reason: str) -> None:
        self._replace_idle_connections(None)
        for line in list(self._busy):
            line.fail(httpx.ReadError(reason))

    # Following the network

    def _schedule_check(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(_CHECK_INTERVAL_S, self._check_network)

    def _check_network(self) -> None:
        self._timer = None
        for line in list(self._busy):
            if _has_lost_source_address(line.wire):
                line.fail(httpx.ReadError("this machine's network address has changed"))
        now = loop_time()
        if now >= self._local_retry_at and not is_local_address(self.selector.url):
            self._local_retry_at = now + _LOCAL_RETRY_S
            self._local_search = asyncio.create_task(self.selector.return_to_local_address())
        if self._busy:
            self._schedule_check()


def _has_lost_source_address(wire: socket.socket) -> bool:
    """Whether this machine has lost the address that a connection uses. This sends nothing."""
    try:
        host, _, *scope = wire.getsockname()
        with socket.socket(wire.family, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0, *scope))
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False
