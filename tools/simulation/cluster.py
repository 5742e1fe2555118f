"""An in-process cluster on a fake clock, whose nodes write, lag, restart, join and leave.

Every node runs the real code to pull (`cluster.pull.cycle`), to respond to pulls
(`api.sync.diff`) and to remove tombstones. A separate record keeps every version that was ever
written and everything that each node has ever stored.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, cast

from aeorsync.core.globs import Filter
from aeorsync.core.merge import join, visible_versions
from aeorsync.core.paths import parse, to_key
from aeorsync.core.replication.cursors import parse_cursor
from aeorsync.core.versions import Dot, Entry, Version, covers, decode_entry
from aeorsync.node.api.sync import diff
from aeorsync.node.cluster.feed import ReaderFilter
from aeorsync.node.cluster.members.tombstones import TombstoneCollector
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.node.cluster.pull.cycle import PeerContext, run_cycle
from aeorsync.node.cluster.pull.plan import make_plan
from aeorsync.node.storage.changes.operations import delete
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.records.members import ACKS, MEMBERS, Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.remote.peer import ChunkReceiver, DiffPage, PeerClient
from aeorsync.wire.brief import ROOT_PREFIX_DIGITS, StateDigest
from aeorsync.wire.compression import Encoding
from aeorsync.wire.deltas import DeltaBases
from aeorsync.wire.framing import Chunk, Codec, Decoder, Kind, encode, parse_chunk
from aeorsync.wire.sync import pack
from tests.api.diff_readers import read_frames
from tests.support.storage.memory_store import MemoryStore
from tests.support.storage.repositories import put
from tests.support.timing.clock import FakeClock

RETENTION_S = 1000
PATHS = ("/a", "/b", "/c")
PARTS = (*PATHS, ACKS, MEMBERS)


class Wire:
    """A replacement for `PeerClient` that calls another node without a network."""

    def __init__(self, server: Repository) -> None:
        self.address = "http://peer"
        self.encoding = Encoding.ZSTD
        self._server = server

    async def fetch_changes(
        self,
        cursor: str | None,
        paths: Sequence[str] | None,
        asker: int | None,
        excludes: Sequence[str] | None = None,
        *,
        knowledge: bool | StateDigest = False,
        held: tuple[bytes, bytes] | None = None,
    ) -> DiffPage:
        wanted = Filter.parse(paths, excludes)
        sieve = ReaderFilter(
            wanted, shows_system=True, reader_id=asker or 0, includes_tombstones=True
        )
        place = None if cursor is None else parse_cursor(cursor)
        roots = None if held is None else (held[0].hex(), held[1].hex())
        wishes = diff.DiffOptions(wants_knowledge=bool(knowledge))
        if roots is not None and place is None:
            wishes = diff.DiffOptions(roots, bool(knowledge))
        elif roots is not None:
            wishes = diff.DiffOptions(
                wants_knowledge=bool(knowledge), inline_root_prefix=roots[0][:ROOT_PREFIX_DIGITS]
            )
        frames = Decoder().feed(diff._framed_page(self._server, place, sieve, wishes)[0])
        along = [frame for frame in frames if frame.kind is Kind.CHUNK]
        told = [encode(*frame) for frame in frames if frame.kind is not Kind.CHUNK]
        header, items, end = read_frames(b"".join(told))
        chunks = [parse_chunk(frame.payload) for frame in along]
        return DiffPage(header, [pack(items)] if items else [], end, chunks)

    async def fetch_chunks(
        self,
        ids: Sequence[bytes],
        receive: ChunkReceiver,
        manner: None = None,
        bases: DeltaBases | None = None,
        on_bytes: object = None,
    ) -> set[bytes]:
        del on_bytes
        del manner, bases
        held = self._server.stored_chunks(list(ids))
        await receive([Chunk(c.id, Codec(c.codec), c.size, bytes(c.data)) for c in held])
        return set(ids) - {chunk.id for chunk in held}


@dataclass
class Sim:
    """One simulated node.

    Attributes:
        id: Its node id.
        held: The join of all entries that the node ever stored.
        terms: The filters or start time of all its peer connections. See `Cluster.narrow`.
        is_quiet: Whether no entries are on their way to it.
    """

    id: int
    clock: FakeClock
    held: dict[bytes, Entry] = field(default_factory=dict)
    fresh: set[int] = field(default_factory=set)
    terms: dict[str, Any] = field(default_factory=dict)
    is_quiet: bool = True

    def __post_init__(self) -> None:
        self.store = MemoryStore(first_head(self.id))
        self.open()

    def open(self) -> None:
        self.repository = Repository(self.store, self.clock)
        self.members = Members(self.repository)
        self.graves = TombstoneCollector(
            self.repository, self.clock, RETENTION_S, lambda: self.is_quiet
        )
        # After a start each peer is asked for everything once, as a link does.
        self.fresh = set()

    def entries(self) -> dict[bytes, Entry]:
        with self.repository.view() as view:
            pairs = [*view.walk(), *view.tombstones()]
        return {key: decode_entry(data) for key, data in pairs if not is_system_key(key)}

    def live(self) -> dict[bytes, Version]:
        sights = {key: visible_versions(entry) for key, entry in self.entries().items()}
        return {key: sight.winner for key, sight in sights.items() if sight.is_live}

    def removed(self) -> set[int]:
        return {m.node_id for m in self.members.all().values() if m.is_removed}


class Cluster:
    """All simulated nodes, and the complete record that they are checked against."""

    def __init__(self, size: int) -> None:
        self.clock = FakeClock()
        self.nodes: list[Sim] = []
        self.written: dict[Dot, tuple[bytes, Version]] = {}
        self.forgotten: dict[bytes, list[Entry]] = {}
        for _ in range(size):
            self.add()

    def add(self) -> Sim:
        node = Sim(len(self.nodes) + 1, self.clock)
        self.nodes.append(node)
        return node

    def close(self) -> None:
        for node in self.nodes:
            node.repository.close()

    # What may happen

    def write(self, node: Sim, path: str, number: int) -> None:
        put(node.repository, path, b"%d" % number)
        self.note()

    def delete(self, node: Sim, path: str) -> None:
        if to_key(parse(path)) in node.live():
            node.repository.commit(lambda draft: delete(draft, parse(path))).result(timeout=30)
            self.note()

    def restart(self, node: Sim) -> None:
        node.repository.close()
        node.open()

    def narrow(self, node: Sim, **terms: Any) -> None:
        """From now on the node takes only a part of what others have; without terms, all again."""
        node.terms = terms
        for other in self.nodes:
            if other is not node:
                PeerConnectionStore(node.repository).save(_link(node, other))

    def remove(self, node: Sim, other: Sim) -> None:
        if node is not other and other.id in node.members.all():
            node.members.remove(other.id)

    async def join(self, node: Sim, new: Sim) -> None:
        node.members.add_missing((node.id, new.id))
        await self.cycle(new, node)

    def tend(self, node: Sim) -> None:
        before = node.entries()
        node.graves.collect()
        for key in before.keys() - node.entries().keys():
            self.forgotten.setdefault(key, []).append(before[key])

    def _meet(self, asker: Sim, server: Sim) -> bool:
        """Write each other down, as both do before anything is told; False when one refuses."""
        pair = {asker.id, server.id}
        if asker is server or pair & (asker.removed() | server.removed()):
            return False
        for side in (asker, server):
            if not side.members.all().keys() >= pair:
                side.members.add_missing(sorted(pair))
        return True

    async def cycle(self, asker: Sim, server: Sim) -> None:
        """A whole cycle."""
        if not self._meet(asker, server):
            return
        await run_cycle(self._context(asker, server))
        asker.fresh.add(server.id)
        self.note()

    async def part(self, asker: Sim, server: Sim, path: str) -> None:
        """A cycle that broke off, or a filtered link: one path, or one folder, gets through."""
        if not self._meet(asker, server):
            return
        key = to_key(parse(path, allow_system=True))
        items = [item for item in _stored(server) if (item[0] + b"\0").startswith(key + b"\0")]
        plan = make_plan(asker.repository, [pack(items)])
        for item in plan.new_entries:
            names = [c.refs[:32] for c in item.contents if c.refs]
            asker.repository.receive_chunks(server.repository.stored_chunks(names))
        news = [(item.key, item.entry) for item in plan.new_entries]
        asker.repository.merge_peer_entries(news, server.id).result(timeout=30)
        self.note()

    def _context(self, asker: Sim, server: Sim) -> PeerContext:
        return PeerContext(
            asker.repository,
            cast("PeerClient", Wire(server.repository)),
            _link(asker, server),
            asker.id if server.id in asker.fresh else None,
            server.repository.database_id,
            self.clock.now_ms(),
            wants_knowledge=True,
        )

    # What is true

    def note(self) -> None:
        """Remember what everybody holds."""
        for node in self.nodes:
            for key, entry in node.entries().items():
                node.held[key] = join(node.held.get(key), entry)
                for version in entry.versions:
                    self.written[version.dot] = (key, version)

    def overclaims(self) -> list[tuple[int, Dot]]:
        """Dots that a node claims to know, and never held nor anything that replaced them."""
        found = []
        for node in self.nodes:
            known = node.repository.known_versions()
            for dot, (key, _) in self.written.items():
                if known.get(dot[0], 0) >= dot[1]:
                    seen = [node.held[key]] if key in node.held else []
                    seen += self.forgotten.get(key, [])
                    if not any(covers(entry.context, dot) for entry in seen):
                        found.append((node.id, dot))
        return found

    def staying(self) -> list[Sim]:
        """Nodes that nobody removed."""
        gone = set().union(*(node.removed() for node in self.nodes))
        return [node for node in self.nodes if node.id not in gone]

    async def settle(self) -> None:
        """Let all that stay pull from all that stay until all know all."""
        for _ in range(3):
            for asker in self.staying():
                for server in self.staying():
                    await self.cycle(asker, server)

    def expected(self) -> dict[bytes, Version]:
        """What has to be live, going by all that the staying nodes have ever held."""
        whole: dict[bytes, Entry] = {}
        for node in self.staying():
            for key, entry in node.held.items():
                whole[key] = join(whole.get(key), entry)
        sights = {key: visible_versions(entry) for key, entry in whole.items()}
        return {key: sight.winner for key, sight in sights.items() if sight.is_live}


def _link(asker: Sim, server: Sim) -> PeerConnectionRecord:
    return PeerConnectionRecord(
        id=server.id, address="http://peer", node_id=server.id, **asker.terms
    )


def _stored(node: Sim) -> list[tuple[bytes, bytes]]:
    with node.repository.view() as view:
        return [*view.walk(system=True), *view.tombstones(system=True)]
