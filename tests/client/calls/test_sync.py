"""The calls that folder sync is built on: diffs, chunks and commits."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from aeorsync.client import Client
from aeorsync.client.calls.sync import MIN_PACKED_CHUNKS
from aeorsync.core.hashing import chunk_id
from aeorsync.errors import BadRequestError, UnavailableError
from aeorsync.remote.connection import Connection
from aeorsync.remote.messages import Answer, Request
from aeorsync.wire.blobs import CommitFile, CommitRequest
from aeorsync.wire.framing import Chunk, Codec
from aeorsync.wire.limits import MAX_CHUNK
from tests.support.library.clients import client_of
from tests.support.nodes.processes import NodeProcess
from tests.support.seeded import seeded_bytes
from tests.support.timing.loops import run


def test_first_diff_is_full_and_later_diffs_are_incremental(client: Client, folder: str) -> None:
    client.put(f"{folder}/a", b"x")
    page = client.diff(None, [f"{folder}/**"])
    assert page.full
    assert [file.path for file in page.changes.files_added] == [f"{folder}/a"]
    client.put(f"{folder}/b", b"x")
    client.delete(f"{folder}/a")
    page = client.diff(page.root_hash, [f"{folder}/**"])
    assert not page.full
    assert [file.path for file in page.changes.files_added] == [f"{folder}/b"]
    assert [file.path for file in page.changes.files_deleted] == [f"{folder}/a"]


def test_chunks_are_deduplicated_and_missing_chunks_are_omitted(
    client: Client, folder: str
) -> None:
    body = seeded_bytes(60_000)
    client.put(f"{folder}/a", body)
    name, nobody = chunk_id(body), chunk_id(b"nobody has this")
    assert list(client.chunks([name, nobody, name])) == [Chunk(name, Codec.RAW, len(body), body)]
    assert list(client.chunks([])) == []


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[Request]:
    """The recorded requests of all clients."""
    requests: list[Request] = []
    whole = Connection.exchange

    def note(connection: Connection, request: Request) -> object:
        requests.append(request)
        return whole(connection, request)

    monkeypatch.setattr(Connection, "exchange", note)
    return requests


@pytest.mark.parametrize("packs", [True, False])
def test_large_files_are_checked_and_committed_with_packed_chunk_ids(
    node: NodeProcess, folder: str, sent: list[Request], *, packs: bool
) -> None:
    bodies = [seeded_bytes(1_100) for _ in range(MIN_PACKED_CHUNKS)]
    chunks = [Chunk(chunk_id(body), Codec.RAW, len(body), body) for body in bodies]
    ids = [chunk.id for chunk in chunks]
    path = f"{folder}/many"

    async def main() -> None:
        async with client_of(node) as client:
            await client.send_chunks(chunks)
            assert await client.check([*ids, chunk_id(b"no")]) == {chunk_id(b"no")}
            names = [name.hex() for name in ids]
            done = await client.commit(CommitRequest(files=[CommitFile(path=path, chunks=names)]))
            assert [one.path for one in done.files] == [path]
            page = await client.diff(None, [f"{folder}/**"], packed=packs)
            [told] = page.changes.files_added
            assert told.chunk_ids == (b"".join(ids) if packs else b"")
            assert told.chunk_hashes == ([] if packs else names)

    run(main())
    asked = [one.body for one in sent if one.path in {"/blobs/check", "/blobs/commit"}]
    size = sum(len(body) for body in asked if isinstance(body, bytes))
    assert size < 2.2 * 32 * MIN_PACKED_CHUNKS


@pytest.mark.parametrize("count", [1, 8, 40])
def test_large_chunk_uploads_are_streamed_without_copying(
    node: NodeProcess, sent: list[Request], count: int
) -> None:
    """A large body references the original buffers and declares its length in advance."""
    data = memoryview(seeded_bytes(count * MAX_CHUNK))
    views = [data[at : at + MAX_CHUNK] for at in range(0, len(data), MAX_CHUNK)]
    chunks = [Chunk(chunk_id(view), Codec.RAW, len(view), view) for view in views]

    async def pieces_of(request: Request) -> list[bytes | memoryview]:
        assert callable(request.body)
        return [piece async for piece in request.body()]

    async def main() -> None:
        async with client_of(node) as client:
            await client.send_chunks(chunks)
            assert await client.check([chunk.id for chunk in chunks]) == set()
            large = [one for one in sent if callable(one.body)]
            assert len(large) == (0 if count == 1 else 1 + count // 40)
            for request in large:
                pieces = await pieces_of(request)
                assert sum(map(len, pieces)) == int(request.headers["Content-Length"])
                held = [piece for piece in pieces if isinstance(piece, memoryview)]
                assert all(piece.obj is data.obj for piece in held)
                assert sum(map(len, held)) > 7 * MAX_CHUNK

    run(main())


def test_invalid_cursor_is_rejected_with_the_server_message(client: Client) -> None:
    with pytest.raises(BadRequestError) as caught:
        client.diff("no hex")
    assert caught.value.remote_message


def test_commit_with_a_lost_response_is_looked_up_and_not_repeated(
    node: NodeProcess, folder: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[str] = []
    exchange = Connection.exchange

    @asynccontextmanager
    async def lossy(way: Connection, request: Request) -> AsyncIterator[Answer]:
        asked.append(f"{request.method} {request.path}")
        async with exchange(way, request) as answer:
            if len(asked) == 2:
                raise UnavailableError("the wire is cut")
            yield answer

    monkeypatch.setattr(Connection, "exchange", lossy)
    body = seeded_bytes(1000)
    file = CommitFile(path=f"{folder}/a", chunks=[chunk_id(body).hex()])

    async def main() -> None:
        async with client_of(node) as client:
            await client.blob_config()
            chunk = Chunk(chunk_id(body), Codec.RAW, len(body), body)
            done = await client.commit(CommitRequest(files=[file], op="mine"), [chunk])
            assert [one.path for one in done.files] == [file.path]

    run(main())
    assert asked[1:] == ["POST /blobs/commit", "GET /blobs/commits/mine"]
