"""Chunks are sent directly from the pack files of the store."""

import asyncio
import os
from collections.abc import Collection, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest
import uvloop
from starlette.types import Receive, Scope, Send

from aeorsync.core.hashing import chunk_id
from aeorsync.node.api.sync import chunks
from aeorsync.node.server.response import ResponseSender
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import compress_chunk, unpack
from aeorsync.runtime import blocking
from aeorsync.wire.framing import Chunk, Decoder, Kind, parse_chunk
from aeorsync.wire.limits import KIB, MIB
from tests.server.site import GET, serving
from tests.storage.stores import lose_chunks
from tests.support.seeded import seeded_bytes
from tests.support.storage.cloned_chunks import clone_contents
from tests.support.storage.repositories import open_repository

pytestmark = pytest.mark.usefixtures("in_folder")

PLAIN = [seeded_bytes(100 * KIB + number) for number in range(70)]
PLAIN += [b"%d" % number * 20_000 for number in range(10)]
NAMES = [chunk_id(plain) for plain in PLAIN]


class ChunkServer:
    """An app that always sends the same chunks. Peers have the chunks in ``elsewhere``."""

    def __init__(self, repository: Repository, elsewhere: Collection[bytes] = ()) -> None:
        self.repository = repository
        self.member = SimpleNamespace(
            content_fetcher=SimpleNamespace(fetch_chunks=self._fetch_from_peers)
        )
        self.elsewhere = elsewhere

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        node: Any = self
        answer = await blocking.run(chunks.stored_chunks_response, node, NAMES)
        assert answer is not None
        await answer(scope, receive, send)

    async def _fetch_from_peers(self, names: Collection[bytes], *_: object) -> bool:
        found = [plain for plain in self.elsewhere if chunk_id(plain) in names]
        self.repository.store.put_chunks(
            [compress_chunk(chunk_id(plain), plain) for plain in found]
        )
        return bool(found)


@pytest.fixture
def repository(tmp_path: Path) -> Iterator[Repository]:
    made = open_repository(tmp_path / "r")
    made.store.put_chunks(
        [compress_chunk(name, plain) for name, plain in zip(NAMES, PLAIN, strict=True)]
    )
    made.flush()
    yield made
    made.close()


def fetch_verified_chunks(giver: ChunkServer, pause: float = 0) -> list[bytes]:
    """Return the verified plain bytes of each chunk. The response may be aborted."""
    found: list[Chunk] = []
    decoder = Decoder()

    async def ask() -> None:
        async with serving(giver) as site:
            reader, writer = await site.connect(GET % 1, limit=64 * KIB)
            head = await reader.readuntil(b"\r\n\r\n")
            left = int(head.lower().partition(b"content-length: ")[2].partition(b"\r")[0])
            while left and (piece := await reader.read(min(left, MIB))):
                left -= len(piece)
                frames = decoder.feed(piece)
                found.extend(parse_chunk(f.payload) for f in frames if f.kind is Kind.CHUNK)
                await asyncio.sleep(pause)
            if not left:
                decoder.finish()
            writer.close()

    uvloop.run(ask())
    return [bytes(unpack(StoredChunk(*chunk))) for chunk in found]


@pytest.mark.parametrize("pause", [0, 0.002], ids=["fast", "slow"])
def test_chunks_are_returned_in_the_requested_order(repository: Repository, pause: float) -> None:
    assert fetch_verified_chunks(ChunkServer(repository), pause) == PLAIN


def test_chunks_are_sent_even_if_no_thread_can_write_to_the_socket(repository: Repository) -> None:
    with patch.object(ResponseSender, "_may_write_from_thread", return_value=False):
        assert fetch_verified_chunks(ChunkServer(repository)) == PLAIN


def test_failed_sendfile_falls_back_to_reading_the_chunk(repository: Repository) -> None:
    send, calls = os.sendfile, 0

    def faulty(out: int, file: int, at: int, size: int) -> int:
        nonlocal calls
        calls += 1
        if calls % 3 == 0:
            return 0  # the pack was cut: a compaction moved the chunk
        if calls % 3 == 1:
            raise OSError(5, "a bad sector")
        return send(out, file, at, min(size, 1000))

    with patch.object(os, "sendfile", faulty):
        assert fetch_verified_chunks(ChunkServer(repository)) == PLAIN
    assert calls > len(PLAIN)


@pytest.mark.parametrize("is_known", [True, False])
def test_chunk_lost_while_sending_comes_from_a_peer_or_aborts_the_response(
    repository: Repository, *, is_known: bool
) -> None:
    giver = ChunkServer(repository, [PLAIN[50]] if is_known else ())
    ranges = repository.store.ranges

    def late(names: Collection[bytes]) -> object:
        found = ranges(names)
        lose_chunks(repository.store, [NAMES[50]])
        return found

    with (
        patch.object(repository.store, "ranges", late),
        patch.object(ResponseSender, "_may_write_from_thread", return_value=False),
    ):
        found = fetch_verified_chunks(giver)
    assert found == PLAIN[: len(PLAIN) if is_known else min(len(found), 50)]
    assert (NAMES[50] in repository.missing_chunks(NAMES)) is not is_known


def test_chunk_that_a_plain_clone_replaces_while_sending_still_arrives(
    repository: Repository,
) -> None:
    ranges = repository.store.ranges

    def late(names: Collection[bytes]) -> object:
        found = ranges(names)
        clone_contents(repository, PLAIN[-1])
        return found

    with (
        patch.object(repository.store, "ranges", late),
        patch.object(ResponseSender, "_may_write_from_thread", return_value=False),
    ):
        assert fetch_verified_chunks(ChunkServer(repository)) == PLAIN


def test_direct_sending_is_declined_if_a_chunk_is_in_no_pack_file(repository: Repository) -> None:
    node: Any = ChunkServer(repository)
    assert chunks.stored_chunks_response(node, [*NAMES, b"x" * 32]) is None
