"""Reading metadata and file contents, including over failing connections."""

import asyncio
import re
from contextlib import nullcontext

import httpx
import pytest
from blake3 import blake3

from aeorsync.client import AsyncClient, Client
from aeorsync.core.etags import make_etag
from aeorsync.errors import (
    BadRequestError,
    CorruptError,
    NotFoundError,
    PreconditionError,
    UnavailableError,
)
from aeorsync.remote.connection import Connection
from aeorsync.wire.headers import format_etag
from tests.remote.servers import Server, listening
from tests.support.cluster.peer import Body
from tests.support.library.clients import client_of
from tests.support.nodes.processes import NodeProcess
from tests.support.seeded import seeded_bytes
from tests.support.timing.loops import run


async def all_of(client: AsyncClient, path: str = "/a", **part: int) -> bytes:
    async with client, client.open(path, **part) as download:
        return b"".join([piece async for piece in download])


def test_stat_returns_the_metadata_of_a_path(
    client: Client, http: httpx.Client, folder: str
) -> None:
    fields = {"X-AeorSync-Mtime": "1700000000000.000001", "X-AeorSync-Mode": "755"}
    http.put(f"/files{folder}/a%20b", content=b"hello", headers=fields).raise_for_status()
    http.put(f"/links{folder}/l", json={"target": "a b"}).raise_for_status()
    http.put(f"/links{folder}/lost", json={"target": "nothing"}).raise_for_status()
    assert not client.exists(f"{folder}/nothing")
    assert client.exists(f"{folder}/a b")
    assert client.exists(f"{folder}/lost")
    with pytest.raises(NotFoundError, match="nothing") as caught:
        client.stat(f"{folder}/nothing")
    assert caught.value.path == f"{folder}/nothing"
    with pytest.raises(NotFoundError):
        client.stat(f"{folder}/lost", follow=True)
    file, link = client.stat(f"{folder}/a b"), client.stat(f"{folder}/l")
    followed, directory = client.stat(f"{folder}/l", follow=True), client.stat(folder)
    assert (file.kind, file.name, file.size, file.executable) == ("file", "a b", 5, True)
    assert (file.mtime_ns, file.mtime) == (1_700_000_000_000_000_001, 1_700_000_000_000)
    assert file.etag
    assert file.version
    assert (link.kind, link.target) == ("symlink", "a b")
    assert (followed.kind, followed.size) == ("file", 5)
    assert (directory.kind, directory.is_folder) == ("directory", True)


def test_a_file_and_any_part_of_it_can_be_read(
    node: NodeProcess, http: httpx.Client, folder: str
) -> None:
    body = seeded_bytes(2_000_000)
    http.put(f"/files{folder}/a", content=body)
    http.put(f"/files{folder}/empty", content=b"")

    def read(name: str = "a", **part: int) -> bytes:
        return run(all_of(client_of(node), f"{folder}/{name}", **part))

    assert read() == read(stop=10**9) == body
    assert read(start=5) == body[5:]
    assert read(start=5, stop=1_500_000) == body[5:1_500_000]
    assert read(stop=0) == read("empty") == b""
    with pytest.raises(BadRequestError):
        read(start=9, stop=8)
    with pytest.raises(NotFoundError, match="nope"):
        read("nope")
    with pytest.raises(BadRequestError, match="is a directory"):
        read("")


def test_read_with_a_stale_if_match_is_rejected(client: Client, folder: str) -> None:
    old = client.put(f"{folder}/a", b"old").etag
    client.put(f"{folder}/a", b"new")
    with pytest.raises(PreconditionError):
        client.open(f"{folder}/a", if_match=old)


class Breaking:
    """A fake server whose connections fail after a given number of bytes."""

    def __init__(self, body: bytes, after: int, *, etag: str = '"e"', sent: bytes = b"") -> None:
        self.body, self.after, self.etag = body, after, etag
        self.sent = sent or body
        self.asked: list[tuple[str | None, str | None]] = []

    async def __call__(self, request: httpx.Request) -> httpx.Response:
        wanted = request.headers.get("Range")
        self.asked.append((wanted, request.headers.get("If-Match")))
        if request.headers.get("If-Match") not in {None, self.etag}:
            return httpx.Response(412, stream=Body(self._pieces(b"")))
        found = re.match(r"bytes=(\d+)-(\d*)", wanted or "bytes=0-")
        assert found
        start = int(found[1])
        fields = {
            "X-AeorDB-Type": "file",
            "X-AeorDB-Size": str(len(self.body)),
            "X-AeorSync-Content-Hash": blake3(self.body).hexdigest(),
            "ETag": self.etag,
        }
        piece = self.sent[start : start + self.after]
        stream = Body(self._pieces(piece))
        return httpx.Response(206 if wanted else 200, headers=fields, stream=stream)

    async def _pieces(self, piece: bytes):  # type: ignore[no-untyped-def]
        if piece:
            yield piece
        raise httpx.ReadError("the connection broke")


def broken_client(server: Breaking) -> AsyncClient:
    way = Connection("http://peer", None, httpx.MockTransport(server))
    return AsyncClient("", connection=way)


@pytest.fixture(autouse=True)
def _no_rest(monkeypatch: pytest.MonkeyPatch) -> None:
    async def rest(*_: object) -> None:
        pass

    monkeypatch.setattr(AsyncClient, "sleep_backoff", rest)


def test_interrupted_download_resumes_with_range_and_if_match() -> None:
    body = bytes(range(256)) * 10
    server = Breaking(body, after=700)
    assert run(all_of(broken_client(server))) == body
    assert server.asked == [
        (None, None),
        ("bytes=700-2559", '"e"'),
        ("bytes=1400-2559", '"e"'),
        ("bytes=2100-2559", '"e"'),
    ]


def test_resumed_download_fails_if_the_file_has_changed() -> None:
    class Changing(Breaking):
        async def __call__(self, request: httpx.Request) -> httpx.Response:
            if self.asked:
                self.etag = '"other"'
            return await super().__call__(request)

    with pytest.raises(PreconditionError):
        run(all_of(broken_client(Changing(b"x" * 5_000, after=1_000))))


@pytest.mark.parametrize(("counter", "is_same_version"), [(1, True), (2, False)])
def test_a_download_resumes_after_a_key_rotation_unless_the_file_has_changed(
    counter: int, *, is_same_version: bool
) -> None:
    before = format_etag(make_etag(b"a" * 32, "/a", ((7, 1),)))
    after = format_etag(make_etag(b"b" * 32, "/a", ((7, counter),)))

    class Rotating(Breaking):
        async def __call__(self, request: httpx.Request) -> httpx.Response:
            if self.asked:
                self.etag = after
            return await super().__call__(request)

    body = bytes(range(256)) * 10
    with nullcontext() if is_same_version else pytest.raises(PreconditionError):
        assert run(all_of(broken_client(Rotating(body, after=700, etag=before)))) == body


def test_content_that_does_not_match_its_hash_is_an_error() -> None:
    server = Breaking(b"right", after=100, sent=b"wrong")
    with pytest.raises(CorruptError, match="/a"):
        run(all_of(broken_client(server)))


def test_a_download_without_progress_eventually_fails() -> None:
    server = Breaking(b"x" * 10, after=0)
    with pytest.raises(UnavailableError):
        run(all_of(broken_client(server)))
    assert 10 < len(server.asked) < 50


HEAD = b"HTTP/1.1 200 OK\r\nX-AeorDB-Type: file\r\nX-AeorDB-Size: 6\r\nContent-Length: 6\r\n\r\n"


async def test_a_range_is_correct_if_a_proxy_sends_the_whole_file() -> None:
    async with listening(Server(HEAD + b"abcdef")) as port:
        assert await all_of(AsyncClient(f"http://127.0.0.1:{port}"), start=2, stop=5) == b"cde"


async def test_cancelled_read_consumes_no_bytes() -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = await reader.readuntil(b"\r\n\r\n")
        if request.startswith(b"GET /system/health"):
            writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 19\r\n\r\n")
            writer.write(b'{"version":"0.6.0"}')
        elif b"Range" in request:
            writer.write(b"HTTP/1.1 206 Part\r\nContent-Length: 3\r\n\r\ndef")
        else:
            writer.write(HEAD + b"abc")
        await reader.read()

    async with (
        listening(serve) as port,
        AsyncClient(f"http://127.0.0.1:{port}") as client,
        client.open("/a") as download,
    ):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(download.read(6), 0.1)
        assert await download.read(6) == b"abcdef"
