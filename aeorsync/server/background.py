"""Begins what a node does by itself: links, tasks, timetable."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, cast

from aeorsync.api.operations.jobs import announce_placement, open_board, runner
from aeorsync.api.state.node import Node
from aeorsync.cluster.members.upkeep import purge_regularly
from aeorsync.cluster.srv_peers import SrvPeers
from aeorsync.config.settings import Exit, Settings
from aeorsync.config.values import is_loopback
from aeorsync.errors import StartupError
from aeorsync.runtime import bridge
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.runtime.concurrency.supervisor import Supervisor
from aeorsync.search import database
from aeorsync.search.search import Search
from aeorsync.server.first_links import carry_out_join
from aeorsync.server.housekeeping import keeping_time
from aeorsync.server.key_watch import watching_keys
from aeorsync.server.open_data import Data
from aeorsync.storage.commit.writer import Committed
from aeorsync.storage.data_folder import DataFolder
from aeorsync.storage.maintenance.purging import Purging

if TYPE_CHECKING:
    from aeorsync.storage.shared.store import SharedStore

_ANY: Final = {"0.0.0.0", "::"}  # noqa: S104


@dataclass(frozen=True, slots=True)
class Background:
    """The work of a node that no request asks for."""

    node: Node
    data: Data
    settings: Settings
    srv: SrvPeers
    supervisor: Supervisor

    async def begin(self, port: int, restart: Callable[[], None]) -> None:
        """Begin the work; where several processes are the node, one of them does it.

        ``restart`` makes the node restart within its process.
        """
        self.supervisor.start("keys", watching_keys(self.node))
        if self.settings.shared is None:
            await self._work()
            return
        from aeorsync.server.caretaking import Caretaking  # noqa: PLC0415  # needs psycopg

        store = cast("SharedStore", self.node.repository.store)
        url = process_url(self.settings, port, await bridge.run(store.own_address))
        caretaking = Caretaking(self.node, store, url, self._work, restart)
        await caretaking.look()
        self.supervisor.start("caretaker", caretaking.run)
        self.supervisor.start("news", caretaking.hear)

    async def _work(self) -> None:
        node, supervisor = self.node, self.supervisor
        await node.member.start()
        await carry_out_join(DataFolder(self.settings.data), node.member, self.data, node.bus)
        await node.member.add_peers(self.settings.peers)
        await open_board(node)
        node.member.keeper.tell = partial(announce_placement, node)
        supervisor.start("tasks", partial(node.tasks.serve, runner(node)))
        supervisor.start("timetable", keeping_time(node))
        supervisor.start("srv", self.srv.run)
        purging = await bridge.run(self._purging)
        supervisor.start("purges", partial(purge_regularly, node.repository, purging))
        if node.search is not None:
            supervisor.start("search", node.search.run)

    def _purging(self) -> Purging:
        """Return what does this node's part of purges. Blocking."""
        node, texts = self.node, self.settings.data / database.FILE_NAME
        forget_texts = partial(database.remove, texts)
        return Purging(node.repository, node.files.collector, node.wall, forget_texts)


def open_search(
    settings: Settings, data: Data, bus: Bus[Committed], wall: WallClock
) -> Search | None:
    """Return the search of a node; if it is switched off, remove the index and return None."""
    if settings.search:
        return Search(data.repository, bus, wall, settings.data)
    database.remove(settings.data / database.FILE_NAME)
    return None


def process_url(settings: Settings, port: int, seen_at: str | None) -> str:
    """Return where other processes of the same node reach this one.

    ``seen_at`` is the address from which it calls the database; None if that is on this machine.
    """
    place, host = settings.shared, settings.host
    if place is not None and place.own_url is not None:
        return place.own_url
    if seen_at is None or is_loopback(seen_at):
        seen_at = "localhost"
    elif is_loopback(host):
        text = f"processes on other machines cannot reach {host}: name a URL by --own-url"
        raise StartupError(text, Exit.CONFIG)
    host = seen_at if host in _ANY else host
    scheme = "https" if settings.has_tls else "http"
    return f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}"
