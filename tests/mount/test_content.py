"""Reading online-only files from a real node, in an ordinary and in a private folder."""

import asyncio
import errno
import inspect
import itertools
import os
import random
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync import AsyncClient
from aeorsync.client.calls.uploads import ChunkUploader
from aeorsync.client.private.folder import AsyncPrivateFolder
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import parse
from aeorsync.device.mount import content, fetching
from aeorsync.device.mount.cache import BLOCK_SIZE, BlockCache
from aeorsync.device.mount.content import ContentReader, FileReader, RemoteFile
from aeorsync.errors import UnavailableError
from aeorsync.system import files
from aeorsync.wire.limits import KIB, MIB
from tests.support.loopback.relay import Relay
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.private.folders import PrivateFolderSetup
from tests.support.timing.loops import until

_NUMBERS = itertools.count()
plain_only = pytest.mark.parametrize("server", ["plain"], indirect=True)


class Server:
    """A folder on a node, behind a relay."""

    def __init__(self, node: NodeProcess, relay: Relay, base: Path, *, is_private: bool) -> None:
        self.node, self.relay, self.directory = node, relay, base / "cache"
        self.root = f"/folder-{next(_NUMBERS)}"
        self.key = PrivateFolderSetup(node, self.root, base).key if is_private else None

    @asynccontextmanager
    async def connect(self, url: str) -> AsyncIterator[AsyncClient]:
        async with AsyncClient(url, self.node.key) as client:
            yield AsyncPrivateFolder(client, parse(self.root), self.key) if self.key else client

    async def put(self, size: int, name: str = "file") -> tuple[RemoteFile, bytes]:
        path, data = f"{self.root}/{name}", random.Random(next(_NUMBERS)).randbytes(size)
        async with self.connect(self.node.url) as client:
            await client.put(path, data)
            version = (await client.stat(path)).version
        return RemoteFile(path, version, content_hash(data), size), data

    @asynccontextmanager
    async def reading(self, limit: int = 100 * MIB) -> AsyncIterator[ContentReader]:
        async with self.connect(self.relay.url) as client:

            async def connect():
                return client

            self.cache = BlockCache(self.directory, limit)
            reader = ContentReader(connect, self.cache)
            try:
                yield reader
            finally:
                await reader.close()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("content") / "data") as process:
        yield process


@pytest.fixture(params=["plain", "private"])
def server(request: pytest.FixtureRequest, node: NodeProcess, tmp_path: Path) -> Iterator[Server]:
    with Relay(node.port) as relay:
        yield Server(node, relay, tmp_path, is_private=request.param == "private")


async def read(reader: FileReader, offset: int, size: int) -> bytes:
    result = reader.read(offset, size)
    return bytes(await result if inspect.isawaitable(result) else result)


async def read_all(reader: FileReader, step: int = 100_000) -> bytes:
    return b"".join([await read(reader, at, step) for at in range(0, reader.file.size, step)])


async def copy(contents: ContentReader, file: RemoteFile, target: Path) -> bytes:
    with target.open("w+b") as output:
        await contents.copy_to(file, output.fileno())
        output.seek(0)
        return output.read()


def raises_eio():
    return pytest.raises(OSError, check=lambda error: error.errno == errno.EIO)


async def settle(contents: ContentReader) -> None:
    await until(lambda: not contents._shared.tasks)


@pytest.mark.parametrize("size", [0, 1, BLOCK_SIZE, 5 * MIB + 1])
async def test_a_file_that_was_read_once_is_read_without_the_server(server: Server, size: int):
    file, data = await server.put(size)
    async with server.reading() as contents:
        assert contents.is_cached(file) == (size == 0)
        assert await read_all(contents.open(file)) == data
    server.relay.cut()
    async with server.reading() as contents:
        assert contents.is_cached(file)
        reader = contents.open(file)
        assert reader.read(0, size + 9) == data
        assert reader.read(size, 9) == b""


@pytest.mark.parametrize("limit", [0, 300 * KIB, 100 * MIB])
async def test_concurrent_and_cancelled_reads_return_the_right_bytes(server: Server, limit: int):
    file, data = await server.put(6 * MIB + 17)

    async def wander(contents: ContentReader, seed: int) -> None:
        rng, at, reader = random.Random(seed), 0, contents.open(file)
        for _ in range(40):
            at = rng.randrange(file.size) if rng.random() < 0.2 else at
            size = rng.randrange(1, 300_000)
            task = asyncio.create_task(read(reader, at, size))
            if rng.random() < 0.2:
                await asyncio.sleep(rng.random() / 500)
                task.cancel()
            else:
                assert await task == data[at : at + size]
            at += size
        reader.close()

    async with server.reading(limit) as contents:
        for first in (0, 3):
            await asyncio.gather(*(wander(contents, seed) for seed in range(first, first + 3)))
        await settle(contents)
        assert not contents._shared.buffered
        assert not contents._shared.contents
        assert server.cache.size <= limit


@plain_only
async def test_a_small_read_from_the_middle_fetches_little(server: Server):
    file, data = await server.put(8 * MIB)
    async with server.reading() as contents:
        reader, start = contents.open(file), 4 * MIB - 32 * KIB
        for at, size in ((start, 64 * KIB), (start + 64 * KIB, 128 * KIB)):
            assert await read(reader, at, size) == data[at : at + size]
        await settle(contents)
    assert server.relay.bytes_returned < 500_000


async def test_reading_the_beginning_of_a_file_fetches_little(server: Server):
    file, data = await server.put(8 * MIB)
    async with server.reading() as contents:
        assert await read(contents.open(file), 0, 100) == data[:100]
    assert server.relay.bytes_returned < 2 * MIB


@plain_only
@pytest.mark.parametrize("limit", [0, MIB])
async def test_sequential_readers_fetch_each_block_once_in_few_requests(
    server: Server, limit: int
):
    file, data = await server.put(20 * MIB)
    server.relay.captured = bytearray()
    async with server.reading(limit) as contents:
        readers = [contents.open(file) for _ in range(3)]
        assert await asyncio.gather(*map(read_all, readers)) == [data] * 3
    assert server.relay.bytes_returned < 1.02 * file.size
    assert server.relay.captured.count(b"GET /files") < 40


@plain_only
async def test_closing_a_file_stops_its_read_ahead(server: Server):
    file, _ = await server.put(8 * MIB)
    async with server.reading() as contents:
        reader = contents.open(file)
        await read(reader, 0, MIB)
        server.relay.stall()
        reader.read(MIB - 1, 1)
        assert contents._shared.tasks
        reader.close()
        server.relay.restore()
        await settle(contents)
    assert server.relay.bytes_returned < 1.1 * MIB


@plain_only
async def test_read_ahead_does_not_block_a_small_read(
    server: Server, monkeypatch: pytest.MonkeyPatch
):
    large = [(await server.put(MIB, f"large-{number}"))[0] for number in range(10)]
    small, data = await server.put(1000)
    read_blocks = fetching.Fetcher._read_blocks

    async def stall_read_ahead(fetcher, download, file, numbers, *rest):
        if numbers.start:
            await asyncio.Event().wait()
        await read_blocks(fetcher, download, file, numbers, *rest)

    monkeypatch.setattr(fetching, "SILENCE_S", 1000)
    monkeypatch.setattr(fetching.Fetcher, "_read_blocks", stall_read_ahead)
    async with server.reading() as contents:
        for file in large:
            reader = contents.open(file)
            await read(reader, 0, 2 * BLOCK_SIZE)
            await read(reader, 2 * BLOCK_SIZE - 1, 1)
        assert contents._shared.read_ahead_slots.locked()
        assert await read_all(contents.open(small)) == data


@plain_only
async def test_many_open_files_use_bounded_memory_and_connections(
    server: Server, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(content, "MAX_BUFFERED_BLOCKS", 16)
    stored = [await server.put(600 * KIB, f"file-{number}") for number in range(30)]
    async with server.reading(0) as contents:
        found = await asyncio.gather(*(read_all(contents.open(file)) for file, _ in stored))
        assert found == [data for _, data in stored]
        assert len(contents._shared.buffered) <= 16
        assert len(server.relay._open) // 2 <= 12


@pytest.mark.parametrize("new_size", [9, 5 * MIB])
async def test_an_open_file_keeps_its_version(server: Server, new_size: int):
    file, data = await server.put(5 * MIB)
    await server.put(new_size)
    async with server.reading() as contents:
        assert await read_all(contents.open(file)) == data


@pytest.mark.parametrize("is_renamed", [False, True])
async def test_a_file_stays_readable_after_someone_deletes_or_renames_it(
    server: Server, *, is_renamed: bool
):
    file, data = await server.put(300 * KIB)
    async with server.reading() as contents, server.connect(server.node.url) as client:
        await (client.move(file.path, file.path + "2") if is_renamed else client.delete(file.path))
        assert await read_all(contents.open(file)) == data


@plain_only
async def test_a_version_that_the_server_has_dropped_is_an_io_error(server: Server):
    file, _ = await server.put(5 * MIB)
    async with server.reading() as contents:
        reader = contents.open(file)
        await read(reader, 0, 1)
        server.node.post("/system/purges", path=file.path)
        with raises_eio():
            await read_all(reader)

    def is_purged():  # until then, the purge also removes the chunks of later tests' uploads
        purges = server.node.request_json("GET", "/system/purges")["items"]
        return all(node["done"] for purge in purges for node in purge["nodes"])

    wait_until(is_purged)


async def test_an_upload_whose_chunks_a_purge_has_removed_sends_them_again(
    server: Server, monkeypatch: pytest.MonkeyPatch
):
    async def lose_chunks(_, batcher):
        monkeypatch.undo()
        while batcher.batch():
            pass

    monkeypatch.setattr(ChunkUploader, "send", lose_chunks)
    file, data = await server.put(5 * MIB)
    async with server.reading() as contents:
        assert await read_all(contents.open(file)) == data


async def test_a_file_is_read_from_a_snapshot(server: Server):
    file, data = await server.put(300 * KIB)
    async with AsyncClient(server.node.url, server.node.key) as client:
        await client.snapshot(server.root[1:])
    await server.put(9)
    async with server.reading() as contents:
        past = replace(file, version="", snapshot=server.root[1:])
        assert await read_all(contents.open(past)) == data


async def test_a_reader_follows_a_rename(server: Server):
    file, data = await server.put(5 * MIB)
    async with server.reading() as contents, server.connect(server.node.url) as client:
        reader = contents.open(file)
        await read(reader, 0, 1)
        await client.move(file.path, path := file.path + "-renamed")
        reader.file = replace(file, path=path, version=(await client.stat(path)).version)
        assert await read_all(reader) == data


async def test_missing_or_other_content_is_an_error_and_is_not_cached(server: Server):
    file, _ = await server.put(1000)
    async with server.reading() as contents:
        for change in ({"path": file.path + "x"}, {"content": bytes(32)}, {"size": 999}):
            with raises_eio():
                await read(contents.open(replace(file, **change)), 0, 10)
        assert server.cache.size == 0


async def test_a_client_that_cannot_connect_is_an_io_error(tmp_path: Path):
    async def connect():
        raise UnavailableError("offline")

    contents = ContentReader(connect, BlockCache(tmp_path, MIB))
    with raises_eio():
        await read(contents.open(RemoteFile("/file", "1", bytes(32), 9)), 0, 9)
    await contents.close()


async def test_a_silent_server_fails_reads_until_it_responds_again(
    server: Server, monkeypatch: pytest.MonkeyPatch
):
    file, data = await server.put(1000)
    async with server.reading() as contents:
        reader = contents.open(file)
        server.relay.stall()
        with monkeypatch.context() as patch:
            patch.setattr(fetching, "SILENCE_S", 0.3)
            patch.setattr(fetching, "FAIL_AT_ONCE_S", 1000)
            with raises_eio():
                await read(reader, 0, 10)
        server.relay.restore()
        with raises_eio():  # the kernel's repetition must not wait again
            await read(reader, 0, 10)
        contents._shared.fetcher._fails_until = 0
        assert await read_all(reader) == data


async def test_a_slow_line_does_not_fail_a_read(server: Server):
    file, data = await server.put(100_000)
    server.relay.rate = file.size / (fetching.SILENCE_S + 2)
    async with server.reading() as contents:
        assert await read_all(contents.open(file)) == data


@plain_only
async def test_closing_the_reader_fails_waiting_reads(server: Server):
    file, _ = await server.put(1000)
    server.relay.stall()
    async with server.reading() as contents:
        waiting = contents.open(file).read(0, 10)
    with raises_eio():
        await waiting


@plain_only
@pytest.mark.parametrize("order", [(0, 1, 2, 3), (0, 1, 3)])
async def test_wrong_content_fails_before_the_last_bytes(server: Server, order: tuple[int, ...]):
    file, data = await server.put(4 * BLOCK_SIZE)
    async with server.reading() as contents:
        server.cache.put(file.content, 0, bytes(BLOCK_SIZE))
        reader = contents.open(file)
        with raises_eio():
            for number in order:
                await read(reader, number * BLOCK_SIZE, BLOCK_SIZE)
        with raises_eio():
            await read(reader, 3 * BLOCK_SIZE, BLOCK_SIZE)
        assert server.cache.size == 0
        assert await read_all(contents.open(file)) == data


@plain_only
async def test_a_deleted_cache_is_fetched_again(server: Server):
    file, data = await server.put(MIB)
    async with server.reading() as contents:
        for _ in range(2):
            reader = contents.open(file)
            assert await read_all(reader) == data
            reader.close()
            shutil.rmtree(server.directory)
            assert not contents.is_cached(file)


async def test_a_copy_uses_the_cache_without_adding_to_it(server: Server, tmp_path: Path):
    file, data = await server.put(5 * MIB + 3)
    async with server.reading() as contents:
        await read(contents.open(file), MIB, 3 * MIB)
        size, before = server.cache.size, server.relay.bytes_returned
        assert await copy(contents, file, tmp_path / "copy") == data
        assert server.cache.size == size
        assert server.key or server.relay.bytes_returned - before < 2.1 * MIB


async def test_a_copy_replaces_wrong_cached_blocks(server: Server, tmp_path: Path):
    file, data = await server.put(MIB)
    async with server.reading() as contents:
        server.cache.put(file.content, 2, bytes(BLOCK_SIZE))
        assert await copy(contents, file, tmp_path / "copy") == data
        assert server.cache.size == 0


async def test_a_copy_reports_a_full_disk(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    def write_at(*_: object) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    file, _ = await server.put(MIB)
    monkeypatch.setattr(files, "write_at", write_at)
    async with server.reading() as contents:
        with pytest.raises(OSError, check=lambda error: error.errno == errno.ENOSPC):
            await copy(contents, file, tmp_path / "copy")
