"""Simulates complete nodes with real peer connections, streams and tokens on a faulty network.

All nodes share one event loop. Each node has its own context, which tells the loop which tasks
belong to it. A crashed node stops in the middle of its work, and its disk keeps only durable data.
The steps are those of `WHOLE` and those of small clusters (`steps`). Exchanges between nodes are
not steps, because the nodes start them automatically.
"""

import asyncio
import contextvars
from collections.abc import Callable, Coroutine
from contextlib import suppress
from itertools import permutations
from random import Random
from typing import Any, Final

import msgspec
from anyio._backends._asyncio import _task_states

from aeorsync.core.paths import parse
from aeorsync.core.replication.peer_state import ConnectionState
from aeorsync.core.replication.topology import Topology
from aeorsync.core.versions import Version
from aeorsync.errors import AeorError
from aeorsync.node.cluster.member import Member
from aeorsync.runtime import blocking
from aeorsync.wire.headers import COMPARE_ONLY_HEADER
from aeorsync.wire.peers import PeerSettings
from tests.support.timing.virtual_loop import Loop
from tools.simulation.acts import step
from tools.simulation.checking import check
from tools.simulation.disk import CrashedError
from tools.simulation.history import BrokenError
from tools.simulation.live import Live, NodeSettings, address
from tools.simulation.net import HERE, Network, Place, Weather
from tools.simulation.nodes import BEGIN_MS, Node, World
from tools.simulation.small import Schedule, Small, Step, StepRun

QUIET_S: Final = 45.0
HEALED_S: Final = 4 * 3600.0
_LOOK_S: Final = 15.0
_COMPARING: Final = ("/sync/diff", "/sync/nodes")
_DATA: Final = (*_COMPARING, "/sync/sources", "/sync/chunks", "/sync/offer", "/sync/offer/chunks")
_PLAIN: Final = PeerSettings(sync_paths=[], excludes=[], direction="both", enabled=True)
WHOLE: dict[str, StepRun] = {}


class LoopWorld(World):
    """A `World` whose time is the event loop's time."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._begin = BEGIN_MS

    @property
    def now(self) -> int:
        return self._begin + int(self._loop.time() * 1000)

    @now.setter
    def now(self, now: int) -> None:
        self._begin += now - self.now


class Whole(Small):
    """One run of a cluster of complete nodes.

    Attributes:
        network: The network between the nodes.
        settings: The settings with which nodes start.
        lives: The running instance of each node, or None while the node is down.
        said_of: Folders that have a policy.
        frozen: The IDs of frozen nodes, as after SIGSTOP.
        answered: The tree key and version of each acknowledged quorum write.
    """

    def __init__(self, schedule: Schedule, loop: Loop, chance: Random) -> None:
        self.loop = loop
        self.network = Network(loop, chance)
        self.network.watch = self._watch
        self._is_mesh = schedule.size in {"mesh", "rotation"}
        topology = Topology.JOINING if self._is_mesh else None
        self.settings = NodeSettings(schedule.retention_s, topology=topology)
        self.lives: dict[int, Live | None] = {}
        self._alive: set[Place] = set()
        self.frozen: set[int] = set()
        self._tasks: dict[Place | None, list[asyncio.Task[Any]]] = {}
        self._unanswered: dict[asyncio.Task[Any], Place] = {}
        loop.may_run = self._may_run
        loop.set_task_factory(self._make_task)
        super().__init__(schedule, LoopWorld(loop))
        self.links: dict[tuple[int, int], PeerSettings] = {}
        self.said_of: set[str] = set()
        self.answered: list[tuple[bytes, Version]] = []

    def _may_run(self, context: contextvars.Context) -> bool | None:
        place = context.get(HERE)
        if place is None:
            return True
        if place not in self._alive:
            return False
        return None if place[0] in self.frozen else True

    def thaw(self) -> None:
        """Let all that stand still go on."""
        self.frozen.clear()
        self.loop.go_on()

    def _make_task(
        self,
        loop: asyncio.AbstractEventLoop,
        work: Coroutine[Any, Any, Any],
        context: contextvars.Context | None = None,
        **options: Any,
    ) -> asyncio.Task[Any]:
        task = asyncio.Task(work, loop=loop, context=context, **options)
        place = HERE.get() if context is None else context.get(HERE)
        # Held, so that the tasks of the dead are not ended by somebody who cleans up.
        self._tasks.setdefault(place, []).append(task)
        return task

    def forget_finished_tasks(self) -> None:
        """Release the memory of the tasks that have ended."""
        for tasks in self._tasks.values():
            tasks[:] = [task for task in tasks if not task.done()]

    async def dispose(self) -> None:
        """Let go of everything that still runs."""
        ours = asyncio.current_task()
        self._alive.clear()
        for tasks in self._tasks.values():
            for task in tasks:
                if task is ours:
                    continue
                asyncio._unregister_task(task)  # or each later `all_tasks` visits it
                _task_states.pop(task, None)  # or anyio keeps the whole run in memory
                if task.done():
                    if not task.cancelled():
                        task.exception()
                    continue
                task._log_destroy_pending = False  # type: ignore[attr-defined]
                with suppress(RuntimeError, ValueError):
                    task.get_coro().close()

    # Lives

    def as_node(self, place: Place, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Do something as a certain life of a node."""
        context = contextvars.Context()
        context.run(HERE.set, place)
        return self.loop.create_task(work, context=context)

    def live(self, node: Node) -> Live | None:
        """The life of a node that is up."""
        return self.lives.get(node.id)

    def make_live(self, node: Node) -> Live:
        """Return the next running instance of a node."""
        return Live(node, self.network, self.settings)

    async def begin(self, node: Node) -> None:
        """Start a node whose disk is as it should be."""
        node.is_tending = True
        node.disk.died = lambda: self.kill(node)
        live = self.make_live(node)
        self.lives[node.id] = live
        self._alive.add(live.place)
        work = self.as_node(live.place, live.start())
        await asyncio.wait([work], timeout=60)
        if work.done() and not work.cancelled():
            error = work.exception()
            if error is not None and not isinstance(error, CrashedError):
                raise error

    def kill(self, node: Node) -> None:
        """A node dies in the middle of whatever it does."""
        live = self.lives.get(node.id)
        self.frozen.discard(node.id)
        self.loop.go_on()
        node.disk.die()
        if live is not None:
            self.lives[node.id] = None
            live.app = None
            self._alive.discard(live.place)
            self.network.sever(live.place)

    async def revive(self, node: Node) -> None:
        """Start a node that is down."""
        if self.lives.get(node.id) is None:
            self.restart(node)
            await self.begin(node)

    def restart(self, node: Node) -> None:
        """Open the disk again, as that life of the node."""
        context = contextvars.Context()
        context.run(HERE.set, (node.id, node.life + 1))
        self._alive.add((node.id, node.life + 1))
        context.run(node.restart)

    def _watch(self, asker: int, server: int, scope: dict[str, Any]) -> None:
        """No data moves over a link that is not active."""
        path, live = scope["path"], self.lives.get(asker)
        if path not in _DATA or live is None or live.member is None:
            return
        if path in _COMPARING and COMPARE_ONLY_HEADER.lower().encode() in dict(scope["headers"]):
            return  # who was away or alone for long looks before anything moves
        server_address = address(server)
        for connection in live.member.connections.all.values():
            if connection.record.address == server_address:
                peer = connection.peer_state()
                just_left = live.node.clock.now_ms() - peer.since < 1000
                if peer.state != ConnectionState.ACTIVE.value and not just_left:
                    self.history.broken = self.history.broken or BrokenError(
                        f"{path} from node {asker} to {server} over a link that is {peer.state}"
                    )

    # The run

    async def run(self, steps: dict[str, StepRun]) -> None:
        for node in self.nodes:
            self.restart(node)
            await self.begin(node)
        for act in self.schedule.steps:
            await self.perform({**steps, **WHOLE}, act)
        await self.heal()
        check(self)

    async def perform(self, steps: dict[str, StepRun], step: Step) -> None:
        name, *arguments = step
        # Who asks a dead node for more than a commit waits in vain.
        with suppress(AeorError, CrashedError, TimeoutError):
            await steps[name](self, *arguments)
        if self.history.broken is not None:
            raise self.history.broken
        for node in self.nodes:
            node.disk.fuse = -1 if name == "dying" else node.disk.fuse
            if node.disk.is_dead:
                self.kill(node)

    async def heal(self) -> None:
        """Mend everything, and wait until nothing moves any more."""
        self.network.weather = Weather()
        self.network.cuts.clear()
        self.network.lines.remove_limits()
        self.thaw()
        await self.await_unanswered()
        for node in self.nodes:
            node.clock.mend()
            node.disk.fuse = -1
            await self.revive(node)
        stamps = (known.version.stamp for known in self.history.known.values())
        ahead_ms = (max(stamps, default=0) >> 16) - self.world.now
        if ahead_ms > 0:
            # As if all had slept till then: nobody takes what was written in the future.
            self.world.now += ahead_ms
        await self.open_all()
        deadline = self.loop.time() + HEALED_S
        quiet_since = self.loop.time()
        before = self.moved()
        while self.loop.time() - quiet_since < QUIET_S or not self.is_settled():
            if self.loop.time() > deadline:
                check(self)
                is_apart = self._is_mesh and not self.is_linked()
                raise BrokenError(
                    f"they never {'find each other' if is_apart else 'come to rest'}"
                )
            await asyncio.sleep(_LOOK_S)
            await self.decide()
            if self.history.broken is not None:
                raise self.history.broken
            if before != self.moved():
                before, quiet_since = self.moved(), self.loop.time()

    async def open_all(self) -> None:
        """Let all nodes exchange everything again."""
        for a, b in self.links:
            await self.set_link(a, b, _PLAIN)
        sayer = self.staying()[0]
        for folder in sorted(self.said_of):
            # Who says what is said already says nothing, and an unseen change would hold.
            await self.say(sayer, folder, {"writers": (), "consistency": "eventual"})
        for node in self.nodes if self.said_of else ():
            await self.set_role(sayer, node, is_replica=None)

    async def decide(self) -> None:
        """Somebody decides, wherever a node was away for too long: what is deleted stays so."""
        for node in self.nodes:
            live = self.live(node)
            if live is not None and live.member and not live.member.absence.may_sync:
                await self.as_member(
                    node, lambda member: member.absence.apply_user_decision(deletes=True)
                )

    def moved(self) -> int:
        """How much has happened."""
        return sum(node.commits for node in self.nodes)

    def is_settled(self) -> bool:
        """Whether all have the same, but for tombstones that some have forgotten."""
        nodes = self.staying()
        held = [{v.dot for e in node.entries().values() for v in e.versions} for node in nodes]
        forgotten = self.history.forgotten
        has_all = all(one - other <= forgotten for one, other in permutations(held, 2))
        is_one = has_all and len({node.disk.head().root for node in nodes}) <= 1
        return is_one and (not self._is_mesh or self.is_linked())

    def is_linked(self) -> bool:
        """Whether each node that stays has an active link to each other one."""
        ids = {node.id for node in self.staying()}
        lives = [live for live in map(self.live, self.staying()) if live and live.member]
        return len(lives) == len(ids) and all(
            {peer.node_id for peer in live.member.peers() if peer.state == "active"}
            >= ids - {live.node.id}
            for live in lives
            if live.member
        )

    async def say(self, node: Node, folder: str, said: dict[str, object]) -> None:
        """Have a node say something of a folder."""
        self.said_of.add(folder)
        path = parse(folder)
        await self.as_member(
            node, lambda _: blocking.await_result(node.repository.policies.update(path, said))
        )

    async def set_role(self, node: Node, of: Node, *, is_replica: bool | None) -> None:
        """Have a node say of another one whether it only takes files."""
        self.said_of.add("/")
        said = {"replica_only": is_replica}
        await self.as_member(
            node, lambda member: blocking.await_result(member.roles.update(of.id, said))
        )

    # Links

    async def as_member(
        self, node: Node, call: Callable[[Member], Coroutine[Any, Any, object]]
    ) -> None:
        """Have a node do something about its links, for a while at most."""
        live = self.live(node)
        if live is not None:
            work = self.as_node(live.place, live.asked(call))
            await asyncio.wait([work], timeout=5)
            if node.id in self.frozen:
                self._unanswered[work] = live.place

    async def await_unanswered(self) -> None:
        """Let thawed nodes finish what they were asked, so that it cannot undo the healing."""
        for work, place in self._unanswered.items():
            if place in self._alive:
                await asyncio.wait([work], timeout=60)

    async def set_link(self, a: int, b: int, terms: PeerSettings) -> None:
        """Link one node to another, or change what is said of the link."""
        node, other = self.node(a), self.node(b)
        if node is not other:
            await self.as_member(
                node, lambda member: _linked(member, address(other.id), other.id, terms)
            )


async def _linked(member: Member, at: str, node_id: int, terms: PeerSettings) -> None:
    await member.add_peer(at, node_id=node_id)
    await member.change_peer(node_id, terms)


@step("pass", WHOLE)
async def _pass(_: Whole, seconds: float) -> None:
    """Time passes."""
    await asyncio.sleep(seconds)


@step("tie", WHOLE)
async def _tie(run: Whole, a: int, b: int) -> None:
    """One node is linked to another."""
    run.links[a, b] = PeerSettings()
    await run.set_link(a, b, PeerSettings())


@step("terms", WHOLE)
async def _terms(run: Whole, a: int, b: int, terms: dict[str, Any]) -> None:
    """A link is changed."""
    if (a, b) in run.links:
        await run.set_link(a, b, msgspec.convert(terms, PeerSettings))


@step("say", WHOLE)
async def _say(
    run: Whole, at: int, folder: str, conflicts: str, writers: list[int] | None
) -> None:
    """Somebody says what holds in a folder."""
    ids = None if writers is None else tuple(run.node(one).id for one in writers)
    await run.say(run.node(at), folder, {"conflicts": conflicts, "writers": ids})


@step("role", WHOLE)
async def _role(run: Whole, at: int, of: int, is_replica: bool) -> None:  # noqa: FBT001
    """Somebody says whether a node gives anything to others."""
    await run.set_role(run.node(at), run.node(of), is_replica=is_replica)


@step("untie", WHOLE)
async def _untie(run: Whole, a: int, b: int) -> None:
    """A link is removed; the other side is asked to do the same."""
    await run.as_member(run.node(a), lambda member: member.remove_peer(run.node(b).id))


@step("weather", WHOLE)
async def _weather(run: Whole, late_s: float, lost: float, twice: float, torn: float) -> None:
    """The network becomes better or worse."""
    run.network.weather = Weather(late_s, lost, twice, torn)


@step("line", WHOLE)
async def _line(run: Whole, at: int, kilobytes_per_s: int) -> None:
    """A node's line gets a limited speed."""
    run.network.lines.limit(run.node(at).id, kilobytes_per_s * 1000)


@step("cut", WHOLE)
async def _cut(run: Whole, a: int, b: int) -> None:
    """Nothing passes from one node to another any more; the other way is another matter."""
    if run.node(a) is not run.node(b):
        run.network.cuts.add((run.node(a).id, run.node(b).id))


@step("mend", WHOLE)
async def _mend(run: Whole) -> None:
    """All cuts are mended."""
    run.network.cuts.clear()


@step("crash", WHOLE)
async def _crash(run: Whole, at: int) -> None:
    """A node dies, and stays down."""
    run.kill(run.node(at))


@step("fuse", WHOLE)
async def _fuse(run: Whole, at: int, operations: int, done: bool) -> None:  # noqa: FBT001
    """A node will die at one of the next operations of its disk."""
    run.node(at).disk.set_fuse(operations, dies_after=done)


@step("start", WHOLE)
async def _start(run: Whole, at: int) -> None:
    """A node that is down is started."""
    await run.revive(run.node(at))


@step("put back", WHOLE)
async def _put_back(run: Whole, at: int) -> None:
    """A node is stopped, put back to an older copy and started."""
    node = run.node(at)
    if node.saved:
        run.kill(node)
        place = (node.id, node.life + 1)
        context = contextvars.Context()
        context.run(HERE.set, place)
        run._alive.add(place)
        context.run(node.put_back)
        await run.begin(node)


@step("ask", WHOLE)
async def _ask(run: Whole, at: int, what: str) -> None:
    """Somebody asks a node to work on its links at once."""
    calls: dict[str, Callable[[Member], Coroutine[Any, Any, object]]] = {
        "pull": lambda member: member.trigger_sync(),
        "push": lambda member: member.trigger_sync(is_push=True),
        "force": lambda member: member.trigger_sync(force_activate=True),
        "repair": lambda member: member.repair(),
    }
    await run.as_member(run.node(at), calls[what])


@step("stand still", WHOLE)
async def _stand_still(run: Whole, at: int) -> None:
    """A node stands still."""
    run.frozen.add(run.node(at).id)


@step("go on", WHOLE)
async def _go_on(run: Whole) -> None:
    """All nodes that stand still go on, as if nothing had been."""
    run.thaw()


@step("sees", WHOLE)
async def _sees(run: Whole, at: int, other: int, presence: str) -> None:
    """Nobody may be wrong about who is there."""
    live = run.live(run.node(at))
    peers = live.member.peers() if live is not None and live.member is not None else []
    for peer in peers:
        if peer.node_id == run.node(other).id and peer.presence.value != presence:
            text = f"node {at} takes node {other} for {peer.presence.value}, not {presence}"
            run.history.broken = run.history.broken or BrokenError(text)
