"""What a node is not given, it gets by no call that nodes make."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, cast

import httpx
import msgspec

from aeorsync.cluster.feed import contents_of
from aeorsync.cluster.links.context import LinkContext
from aeorsync.cluster.links.link import Link
from aeorsync.cluster.links.registry import LinkRegistry
from aeorsync.cluster.members.roster import Roster
from aeorsync.cluster.peers.records import LinkRecord
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import SYSTEM, parse
from aeorsync.core.versions import decode_entry
from aeorsync.storage.changes.operations import delete
from aeorsync.storage.chunk_access import chunks_of
from aeorsync.storage.repository import Repository
from aeorsync.wire import framing
from aeorsync.wire.framing import Kind
from aeorsync.wire.headers import FROM_HEADER
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from tests.api.conftest import NoMember, Running, running
from tests.api.readers import read_frames
from tests.support.clock import FakeClock
from tests.support.loops import run
from tests.support.repositories import open_repository, put
from tests.support.versionless import versionless_peers

EDGE, OTHER = 42, 43
LARGE = random.Random(1).randbytes(8_000_000)


class Linked(NoMember):
    """A member with one link, to the edge."""

    def __init__(self, repository: Repository) -> None:
        self.roster = Roster(repository)
        nobody = cast("Any", None)
        site = LinkContext(repository, self.node_id, FakeClock(), nobody, 60, random.random)
        self.links = LinkRegistry(site, self.roster, list, versionless_peers(repository))
        self.link = Link(site, LinkRecord(id=1, address="http://edge", node_id=EDGE), nobody)
        self.links.all[1] = self.link

    def change(self, *sync_paths: str) -> None:
        self.link.record = msgspec.structs.replace(self.link.record, sync_paths=sync_paths or None)


class Asker:
    """A node that asks another one for changes."""

    def __init__(self, here: Running, client: httpx.AsyncClient, node_id: int) -> None:
        self.here = here
        self.repository = here.node.repository
        self.client = client
        self.fields = {FROM_HEADER: str(node_id), "Accept": FRAMES_TYPE}
        self.cursor: str | None = None

    async def news(self) -> set[bytes]:
        """The keys of files in folders that it is told of since it last asked."""
        body = {"cursor": self.cursor, "knowledge": True}
        reply = await self.client.post("/sync/diff", json=body, headers=self.fields)
        self.header, items, self.end = read_frames(reply.content)
        self.cursor = self.end.cursor
        self.keys = {key for key, _ in items}
        return {key for key, _ in items if b"\0" in key and not key.startswith(b".aeordb-")}

    async def chunks(self, *names: bytes) -> set[bytes]:
        """Which of some chunks it gets."""
        fields = {**self.fields, "Content-Type": IDS_TYPE}
        body = b"".join(names)
        reply = await self.client.post("/sync/chunks", content=body, headers=fields)
        frames = framing.Decoder().feed(reply.content)
        return {framing.parse_chunk(x.payload).id for x in frames if x.kind is Kind.CHUNK}


@asynccontextmanager
async def asked(folder: Path) -> AsyncIterator[tuple[Linked, Asker, Asker]]:
    """A node that leaves something out for the edge, the edge, and another node."""
    repository = open_repository(folder)
    member = Linked(repository)
    async with (
        running(folder, member=member, repository=repository) as here,
        here.peer() as client,
    ):
        yield member, Asker(here, client, EDGE), Asker(here, client, OTHER)


def test_the_edge_is_told_of_its_part_alone_and_others_of_all(tmp_path: Path) -> None:
    async def main() -> None:
        async with asked(tmp_path) as (member, edge, other):
            member.change("/public/**")
            for path in ("/public/a", "/private/a", "/private/gone"):
                put(edge.repository, path, b"1")
            gone = parse("/private/gone")
            edge.repository.commit(lambda draft: delete(draft, gone)).result(30)
            assert await edge.news() == {b"public\0a"}
            assert edge.header.sync_paths == ("/public/**",)
            assert edge.end.knowledge is None
            assert await other.news() == {b"public\0a", b"private\0a", b"private\0gone"}
            assert other.header.sync_paths is None
            put(edge.repository, "/private/b", b"1")
            assert await edge.news() == set()

    run(main())


def test_whoever_is_given_more_than_before_is_told_all_of_it(tmp_path: Path) -> None:
    async def main() -> None:
        async with asked(tmp_path) as (member, edge, _):
            for path in ("/a/1", "/b/1"):
                put(edge.repository, path, b"1")
            assert await edge.news() == {b"a\x001", b"b\x001"}
            member.change("/a/**")
            for path in ("/a/2", "/b/2"):
                put(edge.repository, path, b"1")
            # Who had all needs no listing to go on with a part.
            assert await edge.news() == {b"a\x002"}
            member.change("/a/**", "/b/**")
            assert b"b\x002" in await edge.news()
            assert await edge.news() == set()
            member.change()
            assert b"b\x002" in await edge.news()

    run(main())


def test_the_name_of_a_chunk_opens_nothing_that_is_not_given(tmp_path: Path) -> None:
    async def main() -> None:
        async with asked(tmp_path) as (member, edge, other):
            member.change("/public/**")
            put(edge.repository, "/public/a", b"public")
            put(edge.repository, "/private/a", b"private")
            public, private = chunk_id(b"public"), chunk_id(b"private")
            assert await edge.chunks(public, private) == {public}
            assert await other.chunks(public, private) == {public, private}
            # What it was told of a moment ago it may fetch, though it has been replaced since.
            put(edge.repository, "/public/b", b"short-lived")
            await edge.news()
            put(edge.repository, "/public/b", b"2")
            assert await edge.chunks(chunk_id(b"short-lived"))

    run(main())


def test_a_node_gets_all_that_its_part_is_made_of(tmp_path: Path) -> None:
    async def main() -> None:
        async with asked(tmp_path) as (member, edge, _):
            member.change("/public/**")
            repository = edge.repository
            async with edge.here.client() as client:
                await client.put("/files/public/large", content=LARGE)
            with repository.view() as view:
                large = decode_entry(view.live_data(b"public\0large") or b"").versions[0].content
                system = [data for _, data in view.walk(SYSTEM, system=True)]
            assert large.depth
            # Of a file also the lists of its chunks; of keys, users and members all.
            names = {*chunks_of(repository, large)}
            for content in contents_of(
                [v for data in system for v in decode_entry(data).versions]
            ):
                names |= {*chunks_of(repository, content)}
            assert await edge.chunks(*names) == names

    run(main())


def test_the_edge_gets_no_tree_nodes(tmp_path: Path) -> None:
    async def main() -> None:
        async with asked(tmp_path) as (member, edge, other):
            member.change("/public/**")
            for asker, status in ((edge, 404), (other, 200)):
                fields = {**asker.fields, "Content-Type": IDS_TYPE}
                reply = await asker.client.post("/sync/nodes", content=b"", headers=fields)
                assert reply.status_code == status

    run(main())


def test_snapshots_and_forks_stay_where_everything_is(tmp_path: Path) -> None:
    async def main() -> None:
        async with asked(tmp_path) as (member, edge, other):
            member.change("/public/**")
            async with edge.here.client() as client:
                await client.put("/files/public/a", content=b"1")
                for kind in ("snapshots", "forks"):
                    made = await client.post(f"/versions/{kind}", json={"name": kind})
                    assert made.status_code in {200, 201}, made.text
                await client.put("/files/public/a?fork=forks", content=b"2")
            kept = {b".aeordb-system\0snapshots", b".aeordb-system\0forks"}
            for asker, sees in ((edge, False), (other, True)):
                await asker.news()
                told = {key.rpartition(b"\0")[0] for key in asker.keys}
                assert bool(kept & told) is sees

    run(main())
