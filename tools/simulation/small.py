"""Simulates small clusters step by step. These runs are cheap enough to do in large numbers.

A schedule consists of the number of nodes and a list of steps. Each step is a name with arguments,
and `STEPS` has one function for each name. A step does nothing if it does not apply or if the node
rejects it. Any subset of a schedule is therefore valid, which allows shrinking.

After the last step, the clocks are corrected and all filters and faults are removed. All nodes
pull from each other until nothing changes. `check` then compares every node with the oracle.
"""

from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from random import Random
from typing import Any, Final, cast

import msgspec

from aeorsync.core.versions import Content, Vector, Version
from aeorsync.errors import AeorError
from aeorsync.node.cluster.connections.loops import repair_or_relist
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.pull.cycle import PeerContext, run_cycle
from aeorsync.node.cluster.push import run_push
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import randomness
from aeorsync.runtime.concurrency import threads
from tests.support.timing.crews import InlineCrew
from tests.support.timing.virtual_loop import Loop
from tools.simulation.checking import check
from tools.simulation.disk import CrashedError
from tools.simulation.history import History, Seen
from tools.simulation.nodes import EVERYTHING, RETENTION_S, Clock, Node, World
from tools.simulation.wire import Wire

Step = Sequence[Any]
MAX_NODES: Final = 4
AGE_MS: Final = RETENTION_S * 1000 + 1000
SHORT_RETENTION_S: Final = 300
"""A tombstone retention time that complete nodes can outlast within a run."""
_TICK_MS: Final = 7
_HEALING: Final = 8
Base = tuple[Vector, Seen]
"""What a client remembers of a path: the base it will state, and what it has really seen."""


class Schedule(msgspec.Struct, frozen=True):
    """The complete input of a simulation run.

    Attributes:
        seed: The random seed for the run.
        nodes: The initial number of nodes.
        steps: The steps, in order.
        size: The kind of simulation.
        is_founded: Whether the nodes already know each other.
        retention_s: The tombstone retention time of complete nodes.
        thresholds: Other values for constants of the product; see `thresholds`.
    """

    seed: int
    nodes: int
    steps: tuple[Step, ...]
    size: str = "small"
    is_founded: bool = True
    retention_s: int = SHORT_RETENTION_S
    thresholds: dict[str, int | float] = {}


class Small:
    """One run of a small cluster.

    Attributes:
        nodes: All nodes, including removed ones.
        bases: Each client's base for each path.
        snapshots: By snapshot ID, the node and instance that created the snapshot and the expected
            content of each live entry.
        forks: The initial content of each path in each fork.
        chunks: How many chunks were sent between nodes.
        thinned_at: When a node last thinned out past versions.
        has_forgotten: Whether deleted or replaced versions were purged.
        stowed: Files that a client has uploaded to a node instance but not yet committed there.
    """

    def __init__(self, schedule: Schedule, world: World | None = None) -> None:
        self.schedule = schedule
        self.world = world or World()
        self.history = History()
        self.nodes: list[Node] = []
        self.bases: dict[tuple[int, str], Base] = {}
        self.snapshots: dict[str, tuple[int, dict[bytes, bytes]]] = {}
        self.stowed: dict[tuple[int, int], tuple[int, Content]] = {}
        self.forks: dict[str, dict[bytes, Seen]] = {}
        self.chunks = 0
        self.thinned_at = 0
        self.has_forgotten = False
        if schedule.is_founded:
            self._begin_like(founded(schedule.nodes, self.founder()))
        else:
            for _ in range(schedule.nodes):
                self.add()

    @classmethod
    def scaled(cls) -> AbstractContextManager[object]:
        """Have everything be as small as such runs need it."""
        return nullcontext()

    @classmethod
    def founder(cls) -> type[Small]:
        """The kind of run in which such nodes meet first."""
        return Small

    def _begin_like(self, other: Small) -> None:
        """Begin with copies of the nodes of another run."""
        self.world.now = other.world.now
        self.history = other.history.copy()
        for node in other.nodes:
            self.nodes.append(node.copy(Clock(self.world), self.history))

    def add(self) -> Node:
        node = Node(len(self.nodes) + 1, Clock(self.world), self.history)
        self.nodes.append(node)
        return node

    def node(self, at: int) -> Node:
        return self.nodes[at % len(self.nodes)]

    def trace(self) -> str:
        """A hash of all that was committed so far."""
        return self.history.trace.hexdigest()

    async def run(self, steps: dict[str, StepRun]) -> None:
        """The steps, healing, checking.

        Raises:
            BrokenError: A promise is broken.
        """
        for step in self.schedule.steps:
            await self.perform(steps, step)
        await self.heal()
        check(self)

    async def perform(self, steps: dict[str, StepRun], step: Step) -> None:
        """One step, and the restart of whoever died in it."""
        self.world.now += _TICK_MS
        name, *arguments = step
        with suppress(AeorError, CrashedError):
            await steps[name](self, *arguments)
        self.history.claims.clear()
        if self.history.broken is not None:
            raise self.history.broken
        for node in self.nodes:
            node.disk.fuse = -1
            if node.disk.is_dead:
                node.restart()

    # Two nodes

    def meet(self, asker: Node, server: Node) -> bool:
        """Write each other down, as both do before anything is told; False when one refuses."""
        pair = {asker.id, server.id}
        if asker is server or pair & (asker.removed() | server.removed()):
            return False
        for side in (asker, server):
            if not side.roster().keys() >= pair:
                side.members.add_missing(sorted(pair))
        return True

    async def cycle(self, asker: Node, server: Node, fault: tuple[str, int] | None = None) -> None:
        """``asker`` pulls everything from ``server``."""
        if not self.meet(asker, server):
            return
        tie = (server.id, server.life)
        has_followed = tie in asker.followed
        wire = self.wire(asker, server, fault)
        context = self.context(asker, server, wire, tells_echo=not has_followed)
        try:
            report = await run_cycle(context)
        finally:
            self.chunks += wire.chunks_sent
        if not report.is_partial:
            asker.followed.add(tie)

    async def push(self, node: Node, to: Node, fault: tuple[str, int] | None = None) -> None:
        """``node`` offers everything to ``to``."""
        if not self.meet(node, to):
            return
        tie = (to.id, to.life)
        wire = self.wire(node, to, fault)
        context = self.context(node, to, wire, tells_echo=tie not in node.pushed)
        try:
            report = await run_push(context)
        finally:
            self.chunks += wire.chunks_sent
        if not report.is_partial:
            node.pushed.add(tie)

    async def repair(
        self, asker: Node, server: Node, fault: tuple[str, int] | None = None
    ) -> None:
        """``asker`` compares trees with ``server``, and takes what differs."""
        if self.meet(asker, server):
            wire = self.wire(asker, server, fault)
            context = self.context(asker, server, wire, tells_echo=True)
            await repair_or_relist(context, is_gentle=False, asks_peer=False)

    def wire(self, asker: Node, server: Node, fault: tuple[str, int] | None) -> Wire:
        """The way from one node to another."""
        paths, excludes = server.filters.get(asker.id, EVERYTHING)
        stance = PushPolicy(sync_paths=paths, excludes=excludes)
        return Wire(asker.disk, server.repository, server.offers, stance, fault)

    def context(self, asker: Node, server: Node, wire: Wire, *, tells_echo: bool) -> PeerContext:
        """The two sides of a cycle."""
        paths, excludes = asker.filters.get(server.id, EVERYTHING)
        record = PeerConnectionRecord(
            id=server.id,
            address=wire.address,
            node_id=server.id,
            sync_paths=paths,
            excludes=excludes,
        )
        return PeerContext(
            asker.repository,
            cast("PeerClient", wire),
            record,
            None if tells_echo else asker.id,
            server.repository.database_id,
            asker.clock.now_ms(),
            wants_knowledge=True,
        )

    # Clients

    def remember(self, client: int, path: str, version: Version) -> None:
        """A client has seen one version, and all that its writer had."""
        vector = dict(version.vector)
        vector[version.incarnation] = max(vector.get(version.incarnation, 0), version.n)
        context = tuple(sorted(vector.items()))
        self.bases[client, path] = (context, self.history.closure((version.dot,)))

    def base(self, client: int, path: str) -> Base:
        """What a client remembers of a path; one that never looked has seen nothing."""
        return self.bases.get((client, path), ((), frozenset()))

    # The end

    def staying(self) -> list[Node]:
        """Nodes that nobody removed."""
        gone: set[int] = set().union(*(node.removed() for node in self.nodes))
        return [node for node in self.nodes if node.id not in gone]

    def take_in(self, node: Node, data: bytes) -> Content:
        """Store what a client sends."""
        return node.repository.store_bytes(data)

    def read(self, node: Node, content: Content) -> bytes | None:
        """What a client reads on a node; None for what may be lost."""
        return b"".join(node.repository.read(content))

    async def round(self) -> None:
        """Everybody pulls from everybody."""
        staying = self.staying()
        for asker in staying:
            for server in staying:
                if asker is not server:
                    await self.cycle(asker, server)

    async def gather(self) -> None:
        """One pulls from everybody, then everybody from that one."""
        first, *others = self.staying()
        for other in others:
            await self.cycle(first, other)
        for other in others:
            await self.cycle(other, first)

    def _moved(self) -> tuple[int, int]:
        return sum(node.commits for node in self.nodes), self.chunks

    async def heal(self) -> None:
        """Mend everything, and wait until nothing moves any more, however often they talk."""
        for node in self.nodes:
            node.clock.mend()
            node.filters.clear()
        stamps = (known.version.stamp for known in self.history.known.values())
        latest = max(stamps, default=0) >> 16
        self.world.now = max(self.world.now, latest) + _TICK_MS
        await self.gather()
        for _ in range(_HEALING):
            before = self._moved()
            await self.round()
            if before == self._moved():
                return
        raise AssertionError(f"still moving after {_HEALING} rounds")


StepRun = Callable[..., Coroutine[Any, Any, None]]
_founded: dict[tuple[int, type[Small]], Small] = {}


@contextmanager
def inline_workers(seed: int | str) -> Iterator[Loop]:
    """Yield an event loop, with seeded randomness and with blocking work done immediately."""
    loop = Loop()
    try:
        with randomness.use_random_source(Random(seed)), threads.use_worker_pool(InlineCrew()):
            yield loop
    finally:
        loop.close()


def founded(size: int, kind: type[Small]) -> Small:
    """A cluster of which all nodes have met, and nothing else has happened; made only once."""
    if (size, kind) not in _founded:
        with kind.scaled(), inline_workers(f"founded {size}") as loop:
            run = kind(Schedule(0, size, (), is_founded=False))
            loop.run_until_complete(run.heal())
        _founded[size, kind] = run
    return _founded[size, kind]
