"""Has one process do what a node does by itself, where several processes are one node.

Every process asks for the lease of the caretaker again and again (`storage.shared.processes`). The
one that has it runs links, tasks and timetable; the others forward to it what only it can answer.
If it loses the lease, or fails to begin its work, it restarts within its process. While the
database is away it goes on: nobody else can have the lease, and it can change nothing.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from aeorsync.api.state.node import Node
from aeorsync.errors import AeorError
from aeorsync.runtime import bridge
from aeorsync.runtime.log import get_logger
from aeorsync.storage.shared.processes import BEAT_S, News
from aeorsync.storage.shared.store import SharedStore

_LOOK_S: Final = 1.0
_PAUSE_S: Final = 0.5

log = get_logger(__name__)


class Caretaking:
    """The work of the caretaker, which begins once this process has the lease."""

    def __init__(
        self,
        node: Node,
        store: SharedStore,
        url: str,
        work: Callable[[], Awaitable[None]],
        restart: Callable[[], None],
    ) -> None:
        """Prepare; `look` begins. Other processes reach this one at ``url``."""
        self._node = node
        self._store = store
        self._url = url
        self._work = work
        self._restart = restart
        self._is_working = False
        self._news: News | None = None
        self._turn = asyncio.Lock()

    async def look(self) -> None:
        """Find out which process is the caretaker, and begin the work if it is this one."""
        async with self._turn:
            try:
                if self._news is None:
                    self._news = await bridge.run(self._store.news)
                address = await bridge.run(self._store.beat, self._url)
            except AeorError as error:
                log.warning("the store does not answer", reason=error.message)
                return
            self._node.caretaker.address = address
            if self._store.has_lost:
                log.warning("the database lost its last commits; this process begins anew")
                self._restart()
            elif address is None and not self._is_working:
                self._is_working = True
                log.info("this process looks after the node")
                beating = asyncio.create_task(self._keep_lease())
                try:
                    await self._work()
                except Exception:
                    self._restart()  # or it would keep the lease, and do only a part of the work
                    raise
                finally:
                    beating.cancel()
                    await asyncio.wait([beating])
            elif address is not None and self._is_working:
                log.warning("another process looks after the node now", url=address)
                self._restart()

    async def _keep_lease(self) -> None:
        """Do so while the work begins, which may wait for peers; the next look tells the rest."""
        while True:
            await asyncio.sleep(BEAT_S)
            with suppress(AeorError):
                await bridge.run(self._store.beat, self._url)

    async def run(self) -> None:
        """Look again and again, and soon if the caretaker does not answer."""
        doubt = self._node.caretaker.is_doubted
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(BEAT_S):
                    await doubt.wait()
            doubt.clear()
            await self.look()
            await asyncio.sleep(_PAUSE_S)

    async def hear(self) -> None:
        """Take part in what other processes do, soon after they did it.

        Event streams and links need that; each request asks by itself.
        """
        while True:
            if self._news is not None:
                with suppress(AeorError):
                    await self._follow(self._news)
            await asyncio.sleep(_LOOK_S)
            await self.look()

    async def _follow(self, news: News) -> None:
        """Do so until the connection is lost."""
        loop, heard = asyncio.get_running_loop(), asyncio.Event()

        def take() -> None:
            if news.take():
                heard.set()
            if not news.is_open:
                loop.remove_reader(news.fileno())

        loop.add_reader(news.fileno(), take)
        try:
            while news.is_open:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_LOOK_S):
                        await heard.wait()
                heard.clear()
                await self._node.caretaker.catch_up()
        finally:
            self._news = None
            loop.remove_reader(news.fileno())
            news.close()
