"""Simulates small clusters whose nodes store, borrow and drop files with limited copies.

Each node has the real `cluster.placement` code and a garbage collector. The schedule also controls
interleaving: a step of any node can run at each *moment* in another node's work. Examples are the
time between a confirmation request and its response, and between two steps of a sweep.

No content may be lost. When a node is destroyed, is restored from a backup or has a damaged disk,
all content that any tree refers to must still exist on the other nodes. This applies only to one
failure at a time, after placement has completed, and in folders that require two copies.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import permutations
from types import SimpleNamespace
from typing import Any, Final, cast
from unittest.mock import patch

import msgspec

from aeorsync.core.chunks import manifest
from aeorsync.core.chunks.manifest import ReferenceListBuilder
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import from_key, parse, to_key
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.replication.topology import Topology
from aeorsync.core.times import DAY_MS
from aeorsync.core.tree import merkle
from aeorsync.core.versions import Content, Dot, Entry, Kind, Version, decode_entry, references
from aeorsync.errors import AeorError, CorruptError, ReadOnlyError, UnavailableError
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.cluster.placement import history_fetcher
from aeorsync.node.cluster.placement.confirmations import StorageConfirmations
from aeorsync.node.cluster.placement.departure import Departure
from aeorsync.node.cluster.placement.history_handover import fetch_requested_versions
from aeorsync.node.cluster.placement.rebalancer import Rebalancer
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.node.cluster.snapshot_trees import SnapshotTreeFetcher
from aeorsync.node.storage.changes.operations import last_deleted_version, undelete
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.content.files import (
    ChunkSource,
    FileReader,
    LostChunkError,
    NonQuarantiningSource,
)
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.maintenance.scrub import scrub
from aeorsync.node.storage.records.node_metadata import NodeMetadata, NodeMetadataStore
from aeorsync.node.storage.records.placement import Placement
from aeorsync.node.storage.snapshots.snapshots import retained_trees
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import PLAIN, is_intact
from aeorsync.node.storage.tree.snapshot_records import history_owner_key
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.remote.peer import ChunkReceiver, PeerClient
from aeorsync.runtime.progress import ignore_progress
from aeorsync.wire.deltas import DeltaBases
from aeorsync.wire.holdings import HoldingReply, HoldingRequest
from tests.support.timing.virtual_loop import Loop
from tools.simulation.acts import commit, step
from tools.simulation.departing import DEPARTING, end_leaving, make_leaving
from tools.simulation.disk import CrashedError
from tools.simulation.history import BrokenError, require
from tools.simulation.nodes import Claims, Clock, Node
from tools.simulation.small import Schedule, Small, Step, StepRun
from tools.simulation.steps import STEPS
from tools.simulation.wire import Wire

FOLDER: Final = parse("/d")
ZONES: Final = ("attic", "cellar")
REPLACE_S: Final = 600.0
_ROUNDS: Final = 12
PLACED: dict[str, StepRun] = dict(DEPARTING)


@dataclass(slots=True)
class PlacedNode(Node):
    """A node with the placement components needed to store only some files."""

    cluster: Placed | None = None
    fullness: dict[int, bool] = field(default_factory=dict)  # what the nodes have reported to it
    placement: Placement = field(init=False)
    holdings: StorageConfirmations = field(init=False)
    keeper: Rebalancer = field(init=False)
    leaving: Departure = field(init=False)
    source: ContentFetcher = field(init=False)
    collector: GarbageCollector = field(init=False)

    def open(self) -> None:
        """Begin to live."""
        Node.open(self)
        repository = self.repository
        self.placement = repository.placement
        self.holdings = StorageConfirmations(repository, self.links, self.clock)
        self.source = ContentFetcher(repository, self.ways)
        past = history_fetcher.HistoryFetcher(repository, self.source, self.source, lambda: True)
        self.keeper = Rebalancer(
            self.holdings, self.source, REPLACE_S, lambda: self.fullness, past
        )
        self.leaving = make_leaving(self)
        self.collector = GarbageCollector(repository, self.clock)

    def write(
        self,
        operation: Callable[[Draft], object],
        seen: Claims | None = None,
        removed: Collection[bytes] = (),
    ) -> Callable[[Draft], object]:
        """See `Node`; a node that is leaving takes nothing from clients."""
        if refusal := self.placement.roles.write_rejection_reason():
            raise ReadOnlyError(refusal)
        return Node.write(self, operation, seen, removed)

    def begin(self) -> None:
        """Say where it stands, as a new node does."""
        facts = NodeMetadata(f"{self.id}", zone=ZONES[self.id % 2], topology=Topology.MESH)
        NodeMetadataStore(self.repository, facts).publish()

    def links(self) -> dict[int, PeerConnection]:
        """The links to the other nodes, as they are now."""
        return {} if self.cluster is None else self.cluster.links(self)

    def ways(self) -> list[PeerClient]:
        """The ways to the nodes that this one reaches."""
        return [link.remote for link in self.links().values() if link.remote is not None]

    def holds(self, content: Content) -> bool:
        """Whether all bytes of a file are on this disk, and right."""
        return _is_whole(content, NonQuarantiningSource(self.disk))


class Together:
    """The combined chunks of several nodes' disks, as seen by a reader that borrows them."""

    def __init__(self, nodes: Iterable[PlacedNode]) -> None:
        self._disks = [node.disk for node in nodes]

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        found = (chunk for disk in self._disks for chunk in disk.peek(ids) if is_intact(chunk))
        sound = {chunk.id: chunk for chunk in found}
        return [sound[name] for name in ids if name in sound]

    def quarantine(self, ids: Collection[bytes]) -> None:
        """Nothing is read for good."""


def _is_whole(content: Content, source: ChunkSource) -> bool:
    try:
        FileReader(source).check_content(content)
    except CorruptError:
        return False
    return True


class PlacedWire(Wire):
    """A connection between two nodes that also supports the placement requests."""

    def __init__(self, run: Placed, asker: PlacedNode, server: PlacedNode, fault: Any) -> None:
        super().__init__(asker.disk, server.repository, server.offers, PushPolicy(), fault)
        self.address = f"http://{server.id}"
        self.connection = self
        self._run = run
        self._from, self._to = asker, server

    async def fetch_chunks(
        self,
        ids: Sequence[bytes],
        receive: ChunkReceiver,
        manner: Any = None,
        bases: DeltaBases | None = None,
        on_bytes: object = None,
    ) -> set[bytes]:
        del on_bytes
        if manner is None and self._to.placement.is_limited:
            await self._to.source.fetch_chunks(ids)
        return await super().fetch_chunks(ids, receive, None, bases)

    async def call(self, method: str, path: str, body: bytes, *, deadline_s: float) -> bytes:
        del deadline_s
        assert method == "POST"
        assert path in {"/sync/holding", "/sync/fetch-past"}
        request = msgspec.json.decode(body, type=HoldingRequest)

        async def answer() -> bytes:
            if path == "/sync/fetch-past":
                fetched = await fetch_requested_versions(
                    self._to.repository, self._to.source, request.files
                )
                return msgspec.json.encode(fetched)
            whole = self._to.holdings.complete_trees(request.trees)
            reply = await self._to.holdings.confirm_stored_files(request.files)
            return msgspec.json.encode(HoldingReply(reply.held, whole, reply.lost, reply.cuts))

        self._run.moment()
        if not self._run.can_talk(self._from, self._to):
            raise UnavailableError("out of reach")
        reply = await self._push(answer)
        self._run.moment()
        return reply

    async def close(self) -> None:
        """Nothing is open."""


class Placed(Small):
    """One run of a cluster with limited copies.

    Attributes:
        apart: Pairs of nodes that cannot reach each other.
        missed: The peers that each node considers to have been offline for a long time.
        burned: Nodes that were destroyed with their disks.
        settled: Files that have had two copies since placement completed.
        later: Steps to run during the current step, each with the number of moments until it runs.
        steps: The available steps, by name.
    """

    def __init__(self, schedule: Schedule) -> None:
        self.apart: set[frozenset[int]] = set()
        self.missed: set[tuple[int, int]] = set()
        self.burned: set[int] = set()
        self.settled: set[Content] = set()
        self.later: list[tuple[int, Step]] = []
        self.steps: dict[str, StepRun] = {}
        self._contents: dict[tuple[bytes, bool], frozenset[Content]] = {}
        super().__init__(schedule)

    def add(self) -> PlacedNode:
        node = PlacedNode(len(self.nodes) + 1, Clock(self.world), self.history, cluster=self)
        self.nodes.append(node)
        node.begin()
        return node

    @classmethod
    @contextmanager
    def scaled(cls) -> Iterator[None]:
        """Two chunks make a manifest, three entries a tree node, and nobody pauses."""
        with (
            patch.multiple(history_fetcher, SCAN_PAUSE_S=0.0, RETRY_S=0.0),
            patch.object(manifest, "MAX_INLINE_REFS", 1),
            patch.object(merkle, "_BOUNDARY", (1 << 32) // 3),
        ):
            yield

    @classmethod
    def founder(cls) -> type[Small]:
        return cls

    def _begin_like(self, other: Small) -> None:
        super()._begin_like(other)
        for node in self.nodes:
            cast("PlacedNode", node).cluster = self

    def placed(self, at: int) -> PlacedNode:
        """A node by its number."""
        return cast("PlacedNode", self.node(at))

    def up(self) -> list[PlacedNode]:
        """The nodes that are there, in the order of their ids."""
        return [cast("PlacedNode", node) for node in self.staying()]

    def staying(self) -> list[Node]:
        return [node for node in super().staying() if node.id not in self.burned]

    # Between nodes

    def can_talk(self, a: Node, b: Node) -> bool:
        """Whether two nodes reach each other."""
        there = self.staying()
        return a in there and b in there and frozenset((a.id, b.id)) not in self.apart

    def links(self, node: PlacedNode) -> dict[int, PeerConnection]:
        """What a node has to the others."""
        found: dict[int, PeerConnection] = {}
        for other in self.up():
            if other is node:
                continue
            talks = self.can_talk(node, other)
            is_missed = (node.id, other.id) in self.missed
            link = SimpleNamespace(
                record=SimpleNamespace(node_id=other.id, peer_id=other.id, address="there"),
                remote=PlacedWire(self, node, other, None) if talks else None,
                is_active=talks,
                versionless=None,
                presence=SimpleNamespace(
                    state=Presence.FAILED if is_missed else Presence.ACTIVE,
                    silence_s=2 * REPLACE_S if is_missed else 0.0,
                ),
            )
            found[other.id] = cast("PeerConnection", link)
        return found

    def wire(self, asker: Node, server: Node, fault: tuple[str, int] | None) -> Wire:
        return PlacedWire(self, cast("PlacedNode", asker), cast("PlacedNode", server), fault)

    def meet(self, asker: Node, server: Node) -> bool:
        return self.can_talk(asker, server) and super().meet(asker, server)

    # What happens meanwhile

    def moment(self) -> None:
        """Let happen what is to happen at this moment, in the middle of something."""
        if not self.later or any(node.repository._writer._worker._is_busy for node in self.nodes):
            return
        (left, (name, *arguments)), *others = self.later
        if left:
            self.later[0] = (left - 1, (name, *arguments))
            return
        self.later = others
        with suppress(AeorError, CrashedError):
            self.aside(self.steps[name](self, *arguments))

    def aside(self, work: Coroutine[Any, Any, object]) -> None:
        """Do something to its end in the middle of something else."""
        outer, loop = asyncio._get_running_loop(), Loop()
        task = asyncio.tasks._swap_current_task(outer, None)  # a thread has one current task
        asyncio._set_running_loop(None)
        try:
            loop.run_until_complete(work)
        finally:
            loop.close()
            asyncio._set_running_loop(outer)
            asyncio.tasks._swap_current_task(outer, task)

    # The run

    async def run(self, steps: dict[str, StepRun]) -> None:
        self.steps = {**steps, **PLACED}
        await super().run(self.steps)
        self.check_places()

    async def perform(self, steps: dict[str, StepRun], step: Step) -> None:
        await super().perform(steps, step)
        self.later.clear()
        self.look()

    def needed(self, without: PlacedNode | None = None) -> set[Content]:
        """All files that nobody has replaced, deleted ones included, and those of snapshots."""
        nodes = [node for node in self.up() if node is not without]
        held = set[Dot]().union(*(node.past.held for node in nodes))
        found: set[Content] = set()
        for key, dots in self.history.maximal(held).items():
            if not is_system_key(key):
                versions = (self.history.known[dot].version for dot in dots)
                found |= self._files(versions)
        if self.snapshots or self.forks:
            for node in nodes:
                for kept in retained_trees(node.repository):
                    found |= self._contents_of(node, kept.root)
        return found

    def _files(self, versions: Iterable[Version]) -> frozenset[Content]:
        return frozenset(
            version.content
            for version in versions
            if version.kind == Kind.FILE and version.content.size
            if not (version.deleted and self.has_forgotten)
        )

    def _contents_of(self, node: PlacedNode, root: bytes) -> frozenset[Content]:
        place = root, self.has_forgotten
        if place not in self._contents:
            try:
                pairs = [*merkle.scan(root, node._read, b"", None)]
            except CorruptError:
                return frozenset()  # the tree of a snapshot that has not arrived yet
            entries = (decode_entry(data) for key, data in pairs if not is_system_key(key))
            self._contents[place] = self._files(v for entry in entries for v in entry.versions)
        return self._contents[place]

    def take_in(self, node: Node, data: bytes) -> Content:
        """Store a file; every second one has two chunks, and so a manifest."""
        if data[-1] % 2:
            return super().take_in(node, data)
        pieces: dict[bytes, bytes] = {}
        found = ReferenceListBuilder(pieces.__setitem__)
        for part in (data[:4], data[4:]):
            pieces[chunk_id(part)] = part
            found.add(chunk_id(part), len(part))
        depth, refs = found.finish()
        require(depth, "it has no manifest")
        node.repository.receive_chunks(
            [StoredChunk(x, PLAIN, len(y), y) for x, y in pieces.items()]
        )
        return Content(content_hash(data), len(data), depth, refs)

    def read(self, node: Node, content: Content) -> bytes | None:
        source = cast("PlacedNode", node).source
        for _ in range(3):
            try:
                return super().read(node, content)
            except LostChunkError as error:
                self.aside(source.fetch_chunks(error.chunks))
        return super().read(node, content)

    def gone(self) -> set[Content]:
        """Files that are needed and that nobody has."""
        nodes = self.up()
        alone = {one for one in self.needed() if not any(node.holds(one) for node in nodes)}
        return {one for one in alone if not _is_whole(one, Together(nodes))}

    def look(self) -> None:
        """Nothing is lost."""
        gone = self.gone()
        require(not gone, f"nobody has {self._named(gone)}")

    def _named(self, contents: Collection[Content]) -> list[str]:
        return sorted(str(self.history.contents.get(one.hash)) for one in contents)

    def may_break(self, node: PlacedNode, *, keeps_tree: bool = False) -> bool:
        """Whether a disk may break now: not if something was just written there and nowhere else.

        Once everything has found its place, one may break without a loss. What was replaced at
        this node alone is needed again if its tree goes, too.
        """
        others = [other for other in self.up() if other is not node]
        rest = Together(others)
        needed = self.needed() if keeps_tree else self.needed() | self.needed(without=node)
        alone = {one for one in needed if not _is_whole(one, rest)}
        safe = alone & self.settled
        require(not safe, f"only node {node.id} has {self._named(safe)}")
        if not alone:
            self.settled.clear()
        return not alone and node in self.up() and len(others) > 1

    # Rest

    async def quiet(self) -> None:
        """Let all nodes do what they have to, until nothing moves any more."""
        self.apart.clear()
        self.missed.clear()
        for node in self.nodes:
            node.clock.mend()
        stamps = (known.version.stamp for known in self.history.known.values())
        self.world.now = max(self.world.now, max(stamps, default=0) >> 16) + 7
        sayer = self.up()[0]
        for node_id in self.burned - sayer.removed():
            sayer.members.remove(node_id)
        await self.gather()
        for _ in range(_ROUNDS):
            before = self._moved()
            await self.round()
            works = [await self.tend(node) for node in self.up()]
            if before == self._moved() and all(works):
                return
        problems = [node.keeper.moves.problem for node in self.up()]
        raise BrokenError(f"they never come to rest: {works}, {problems}")

    async def tend(self, node: PlacedNode) -> bool:
        """A node fetches what it should have; return whether it has that now."""
        damaged = scrub(node.repository, ignore_progress, lambda: None).damaged_chunks
        lost = {*damaged, *node.repository.lost_chunks.list_to_fetch(100)}
        await node.source.fetch_chunks(lost)
        node.repository.lost_chunks.list_to_fetch(1)  # it forgets those that are here again
        trees = SnapshotTreeFetcher(node.repository, node.source)
        is_whole = await trees.fetch_incomplete_trees() or len(self.up()) < len(self.nodes)
        return await node.keeper.rebalance() and is_whole

    async def heal(self) -> None:
        await self.quiet()
        await end_leaving(self)
        self.world.now += GRACE_MS + 1000
        for _ in range(3):
            for node in self.up():
                await self.collect(node)
                self.look()
        await self.quiet()

    async def collect(self, node: PlacedNode, *, deleted: bool = False) -> None:
        """A node throws garbage away, and what others keep for it."""

        worker = node.repository._writer._worker  # another process may look after the node soon

        def meanwhile() -> None:
            if not worker._is_busy:
                self.moment()
            if node.disk.is_dead:
                raise CrashedError(node.disk)

        released = await node.holdings.find_releasable_files()
        meanwhile()
        node.collector.run(deleted=deleted, droppable=released, check=meanwhile)

    def check_places(self) -> None:
        """Every file is where it belongs, and nowhere else."""
        nodes = self.up()
        for node in nodes:
            keys = node.entries()
            files = [
                (key, version.content)
                for key, entry in keys.items()
                if not is_system_key(key)
                for version in entry.versions
                if version.kind == Kind.FILE and version.content.size and not version.deleted
            ]
            wanted = {content for key, content in files if node.placement.is_placed_here(key)}
            for key, content in files:
                share, holders = (
                    node.placement.group_of(key),
                    node.placement.holders(from_key(key)),
                )
                copies = 1 if share is None else share.copies or 1
                if content in wanted:
                    require(node.holds(content), f"node {node.id} lacks what is at {key!r}")
                elif holders and len(holders) < min(copies, len(nodes)):
                    require(share and share.zones, f"{key!r} belongs on {holders} only")
                elif len(holders or nodes) >= copies and content not in self._others(keys):
                    require(not node.holds(content), f"node {node.id} still has {key!r}")

        if not self.has_forgotten:
            self._check_past(nodes)

    def _check_past(self, nodes: list[PlacedNode]) -> None:
        """Old versions and deleted files are where the files belong, if anybody still has them."""
        for node in nodes:
            with node.repository.view() as view:
                past = [*view.tombstones(system=True)]
            for key, data in past:
                if is_system_key(history_owner_key(key)) or not node.placement.is_placed_here(key):
                    continue
                for content in self._files(decode_entry(data).versions):
                    if any(other.holds(content) for other in nodes):
                        require(node.holds(content), f"node {node.id} lacks the past at {key!r}")

    def _others(self, entries: dict[bytes, Entry]) -> set[Content]:
        """Files that need not go yet, since a deleted file, a snapshot or a fork has them, too."""
        versions = (version for entry in entries.values() for version in entry.versions)
        deleted = {version.content for version in versions if version.deleted}
        return self.needed() if self.snapshots or self.forks else deleted


@step("say copies", PLACED)
async def _say(run: Placed, at: int, copies: int | str | None, zones: list[str] | None) -> None:
    """Somebody says how many nodes keep the files of the folder, and where."""
    said = {"copies": copies, "zones": None if zones is None else tuple(zones)}
    run.settled.clear()
    run.placed(at).repository.policies.update(FOLDER, said).result(timeout=0)


@step("say no more", PLACED)
async def _unsay(run: Placed, at: int) -> None:
    """All nodes keep all files again."""
    run.placed(at).repository.policies.remove(FOLDER).result(timeout=0)


@step("collect", PLACED)
async def _collect(run: Placed, at: int, deleted: bool, later: list[Any]) -> None:  # noqa: FBT001
    """A node drops what others keep, while other things happen."""
    node = run.placed(at)
    run.has_forgotten |= deleted
    run.later += [(left, what) for left, what in later]
    if node in run.up():
        await run.collect(node, deleted=deleted)


@step("dying", PLACED)
async def _dying(run: Placed, at: int, operations: int, done: bool, inner: Step) -> None:  # noqa: FBT001
    """A node dies while it does something."""
    run.node(at).disk.set_fuse(operations, dies_after=done)
    name, *arguments = inner
    await run.steps[name](run, *arguments)


@step("keep", PLACED)
async def _keep(run: Placed, at: int) -> None:
    """A node fetches what belongs on it."""
    if run.placed(at) in run.up():
        await run.placed(at).keeper.rebalance()


@step("cut", PLACED)
async def _cut(run: Placed, a: int, b: int) -> None:
    """Two nodes cannot reach each other any more."""
    run.apart.add(frozenset((run.node(a).id, run.node(b).id)))


@step("mend", PLACED)
async def _mend(run: Placed) -> None:
    """All nodes reach each other again."""
    run.apart.clear()
    run.missed.clear()


@step("miss", PLACED)
async def _miss(run: Placed, at: int, other: int) -> None:
    """A node takes another one to be away for long, or does so no more."""
    run.missed ^= {(run.node(at).id, run.node(other).id)}


@step("sleep", PLACED)
async def _sleep(run: Placed) -> None:
    """A day passes in which all nodes could talk."""
    await run.quiet()
    run.world.now += GRACE_MS + 1000


@step("weeks", PLACED)
async def _weeks(run: Placed, rounds: int) -> None:
    """Months pass, in which only the nodes that reach each other talk, and all clean up."""
    for _ in range(rounds):
        run.world.now += 20 * DAY_MS
        for at in range(len(run.nodes)):
            if run.node(at) in run.up():
                await STEPS["tend"](run, at)
        for asker, server in permutations(run.up(), 2):
            if run.can_talk(asker, server):
                await run.cycle(asker, server)
        for at in range(len(run.nodes)):
            if run.node(at) in run.up():
                await STEPS["thin"](run, at)
                await run.collect(run.placed(at))
        run.look()


@step("isolate", PLACED)
async def _isolate(run: Placed, at: int) -> None:
    """A node reaches no other one."""
    run.apart |= {frozenset((run.node(at).id, other.id)) for other in run.nodes}


@step("settle", PLACED)
async def _settle(run: Placed) -> None:
    """Everything finds its place; from then on one disk may break."""
    await run.quiet()
    nodes = run.up()
    files = [
        (nodes[0].placement.holders(from_key(key)), version.content)
        for key, entry in nodes[0].entries().items()
        for version in entry.versions
        if version.kind == Kind.FILE and version.content.size and not version.deleted
        if not is_system_key(key)
    ]
    run.settled = {content for holders, content in files if len(holders or nodes) > 1}
    for content in run.settled & run.needed():
        require(sum(node.holds(content) for node in nodes) > 1, "a file has not found its places")


@step("burn", PLACED)
async def _burn(run: Placed, at: int) -> None:
    """A node is destroyed."""
    if run.may_break(run.placed(at)):
        run.burned.add(run.node(at).id)


@step("remove", PLACED)
async def _remove(run: Placed, at: int, other: int) -> None:
    """A node is removed from the cluster, and its disk with it."""
    node, gone = run.placed(at), run.placed(other)
    if node is not gone and node in run.up() and run.may_break(gone):
        await STEPS["remove"](run, at, other)


@step("rot", PLACED)
async def _rot(run: Placed, at: int, which: int) -> None:
    """A chunk changes on a disk."""
    disk = run.placed(at).disk
    files = sorted({name for one in run.needed() for name, _ in references(one.refs)})
    name = files[which % len(files)] if files else b""
    if name in disk._chunks and run.may_break(run.placed(at), keeps_tree=True):
        size = disk._chunks[name].size
        disk._chunks[name] = StoredChunk(name, PLAIN, size, bytes(size))


@step("put back", PLACED)
async def _put_back(run: Placed, at: int) -> None:
    """A node is put back to an older copy of its disk."""
    node = run.placed(at)
    if node.saved and run.may_break(node):
        node.put_back()


@step("undelete", PLACED)
async def _undelete(run: Placed, at: int, path: str) -> None:
    """Somebody brings back what was deleted last, as the API does it."""
    node = run.placed(at)
    entry = node.entry(to_key(parse(path)))
    if entry is None or not visible_versions(entry).winner.deleted:
        return
    content = last_deleted_version(entry).content
    await SnapshotTreeFetcher(node.repository, node.source).fetch_contents([content])
    if not node.repository.chunks_to_fetch([content])[0]:
        commit(node, lambda draft: undelete(draft, parse(path)))
