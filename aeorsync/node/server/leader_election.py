"""Elects the leader that runs the background work when several processes form one node.

Every process repeatedly tries to acquire the leader's lease (`storage.shared.processes`). The
leader runs the peer connections, tasks and schedule. The other processes forward to it the
requests that only it can handle. A leader that loses the lease, or fails to start its work,
restarts within its process. While the database is unavailable the leader continues, because no
other process can acquire the lease and the leader cannot change anything.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from aeorsync.errors import AeorError
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.shared.processes import HEARTBEAT_S, CommitListener
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import wait_for_event
from aeorsync.runtime.log import get_logger

_POLL_S: Final = 1.0
_MIN_LEASE_CHECK_PAUSE_S: Final = 0.5

log = get_logger(__name__)


class LeaderElection:
    """Competes for the lease, and starts the leader's work once this process has it."""

    def __init__(
        self,
        node: Node,
        store: SharedStore,
        url: str,
        work: Callable[[], Awaitable[None]],
        restart: Callable[[], None],
    ) -> None:
        """`check_lease` starts the election. Other processes reach this one at ``url``."""
        self._node = node
        self._store = store
        self._url = url
        self._start_leader_work = work
        self._restart = restart
        self._is_leader = False
        self._commit_listener: CommitListener | None = None
        self._lock = asyncio.Lock()

    async def check_lease(self) -> None:
        """Determine the leader, and start the work if this process is the leader."""
        async with self._lock:
            try:
                if self._commit_listener is None:
                    self._commit_listener = await blocking.run(self._store.open_commit_listener)
                address = await blocking.run(self._store.send_heartbeat, self._url)
            except AeorError as error:
                log.warning("the shared store does not respond", reason=error.message)
                return
            self._node.leader.address = address
            if self._store.has_lost_commits:
                log.warning("the database lost its last commits; this process is restarting")
                self._restart()
            elif address is None and not self._is_leader:
                self._is_leader = True
                log.info("this process is the leader")
                lease_renewal = asyncio.create_task(self._renew_lease_periodically())
                try:
                    await self._start_leader_work()
                except Exception:
                    self._restart()  # otherwise it would keep the lease with partial work
                    raise
                finally:
                    lease_renewal.cancel()
                    await asyncio.wait([lease_renewal])
            elif address is not None and self._is_leader:
                log.warning("another process has become the leader", url=address)
                self._restart()

    async def _renew_lease_periodically(self) -> None:
        """Renew the lease while the work is starting, which may wait for peers."""
        while True:
            await asyncio.sleep(HEARTBEAT_S)
            with suppress(AeorError):
                await blocking.run(self._store.send_heartbeat, self._url)

    async def run(self) -> None:
        """Check the lease periodically, and sooner if the leader does not respond."""
        leader_unresponsive = self._node.leader.is_unresponsive
        while True:
            await wait_for_event(leader_unresponsive, HEARTBEAT_S)
            leader_unresponsive.clear()
            await self.check_lease()
            await asyncio.sleep(_MIN_LEASE_CHECK_PAUSE_S)

    async def follow_other_processes(self) -> None:
        """Follow the commits of other processes as they happen.

        Event streams and peer connections need this. Each request catches up by itself.
        """
        while True:
            if self._commit_listener is not None:
                with suppress(AeorError):
                    await self._follow_commits(self._commit_listener)
            await asyncio.sleep(_POLL_S)
            await self.check_lease()

    async def _follow_commits(self, listener: CommitListener) -> None:
        """Follow the notifications until the connection is lost."""
        loop, notified = asyncio.get_running_loop(), asyncio.Event()

        def take() -> None:
            if listener.consume_notifications():
                notified.set()
            if not listener.is_open:
                loop.remove_reader(listener.fileno())

        loop.add_reader(listener.fileno(), take)
        try:
            while listener.is_open:
                await wait_for_event(notified, _POLL_S)
                notified.clear()
                await self._node.leader.catch_up()
        finally:
            self._commit_listener = None
            loop.remove_reader(listener.fileno())
            listener.close()
