"""The source types that `put` accepts."""

import asyncio
import io
import os
import re
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import anyio
import pytest

from aeorsync.client import AsyncClient, Client
from tests.support.library.clients import client_of
from tests.support.nodes.processes import NodeProcess
from tests.support.seeded import seeded_bytes
from tests.support.timing.loops import run

LONG = [seeded_bytes(400_000) for _ in range(3)]
"""Content that is too large for a single request."""


async def slowly(pieces: list[bytes]) -> AsyncIterator[bytes]:
    for piece in pieces:
        await asyncio.sleep(0)
        yield piece


@pytest.mark.parametrize("pieces", [[], [b"a", b"", b"b"], LONG], ids=["none", "short", "long"])
def test_every_source_is_stored_as_it_is(
    client: Client, folder: str, tmp_path: Path, pieces: list[bytes]
) -> None:
    body, file = b"".join(pieces), tmp_path / "a"
    file.write_bytes(body)
    with file.open("rb") as opened:
        sources = [
            *(body, bytearray(body), memoryview(body), pieces, iter(pieces), slowly(pieces)),
            *(file, str(file), opened, io.BytesIO(body), (piece for piece in pieces)),
        ]
        for number, source in enumerate(sources):
            assert client.put(f"{folder}/{number}", source).size == len(body), number
            assert client.read(f"{folder}/{number}") == body, number


def test_a_file_on_the_server_is_a_source_too(client: Client, folder: str) -> None:
    client.put(f"{folder}/a", LONG)
    with client.open(f"{folder}/a") as file:
        client.put(f"{folder}/b", file)
    assert client.read(f"{folder}/b") == b"".join(LONG)


def test_async_client_uploads_from_async_sources(node: NodeProcess, tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(b"".join(LONG))

    async def main() -> None:
        async with client_of(node) as client:
            await client.put("/awaited/pieces", slowly(LONG))
            async with await anyio.open_file(tmp_path / "a", "rb") as file:
                await client.put("/awaited/file", file)  # type: ignore[arg-type]
            async with client.open("/awaited/file") as there:
                await client.put("/awaited/again", there)
            for name in ("pieces", "file", "again"):
                assert await client.read(f"/awaited/{name}") == b"".join(LONG)

    run(main())


async def test_waiting_for_a_slow_or_silent_source_can_be_cancelled(node: NodeProcess) -> None:
    async def never() -> AsyncIterator[bytes]:
        yield b"a"
        await asyncio.Event().wait()

    def dripping() -> Iterator[bytes]:
        for _ in drops:
            time.sleep(0.05)
            yield b"a"

    drops = iter(range(100))
    async with client_of(node) as client:
        for source in (never(), dripping()):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.put("/never", source), 0.3)
        assert not await client.exists("/never")
    assert next(drops, None)


class Waiting(io.RawIOBase):
    """A non-blocking file that returns one byte and then has no data available."""

    def __init__(self) -> None:
        super().__init__()
        self._coming = [b"a"]

    def read(self, _size: int = -1, /) -> bytes | None:
        return self._coming.pop() if self._coming else None


@pytest.mark.parametrize(
    ("source", "text"),
    [
        (io.StringIO("text"), "binary mode"),
        (["text"], "yields text"),
        ([1, 2], "yields int, not bytes"),
        ([b"a", None, b"b"], "yields NoneType, not bytes"),
        (Waiting(), "yields NoneType, not bytes"),
        ({"a": 1}, "yields text"),
        (5, "not int"),
        (None, "not NoneType"),
    ],
    ids=["text file", "texts", "numbers", "gap", "empty pipe", "object", "number", "nothing"],
)
def test_a_source_that_is_not_bytes_is_rejected_with_its_type(
    client: Client, source: object, text: str
) -> None:
    with pytest.raises(TypeError, match=re.escape(text)):
        client.put("/wrong", source)  # type: ignore[arg-type]
    assert not client.exists("/wrong")


def test_string_source_is_treated_as_a_file_name(client: Client) -> None:
    with pytest.raises(FileNotFoundError) as caught:
        client.put("/wrong", "text")
    assert "text.encode()" in caught.value.__notes__[0]


async def test_a_put_from_a_silent_pipe_can_be_cancelled(node: NodeProcess) -> None:
    out, into = os.pipe()
    with os.fdopen(out, "rb") as pipe, os.fdopen(into, "wb", 0) as feed:
        feed.write(b"a beginning")
        async with AsyncClient(node.url, node.key) as client:
            putting = asyncio.create_task(client.put("/silent", pipe))
            await asyncio.sleep(0.3)
            putting.cancel()
            await asyncio.wait([putting], timeout=5)
            has_ended = putting.cancelled()
            feed.close()
            assert has_ended
            assert not await client.exists("/silent")
