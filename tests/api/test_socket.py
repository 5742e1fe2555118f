"""Tests that need a real connection: streaming, truncated bodies, aborted responses."""

import resource
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from unittest.mock import patch

import httpx
import pytest
from blake3 import blake3

from aeorsync.node.server import http1
from aeorsync.node.server.http1 import BoundedProtocol
from aeorsync.wire.limits import MIB
from tests.api.streams import NO_TRUST, ServedNode, serve_node
from tests.support.api.nodes import NodeClient
from tests.support.api.sockets import connect, read_response
from tests.support.seeded import seeded_bytes


@pytest.fixture
def there(call: NodeClient) -> Iterator[ServedNode]:
    """A node that speaks HTTP as the real one does."""
    context = serve_node(call.here, http=BoundedProtocol, ws="none")
    yield call.run(context.__aenter__())
    call.run(context.__aexit__(None, None, None))


def head(there: ServedNode, request: str, *fields: str) -> bytes:
    lines = [f"{request} HTTP/1.1", "Host: node", f"Authorization: Bearer {there.here.token}"]
    return "\r\n".join([*lines, *fields, "", ""]).encode()


@pytest.mark.usefixtures("in_folder")
async def test_a_large_file_streams_in_and_out_in_bounded_memory(there: ServedNode) -> None:
    block, count, whole, back = seeded_bytes(MIB), 160, blake3(), blake3()

    async def blocks() -> AsyncIterator[bytes]:
        for at in range(count):
            piece = at.to_bytes(8) + block[8:]
            whole.update(piece)
            yield piece

    bearer = {"Authorization": f"Bearer {there.here.token}"}
    async with httpx.AsyncClient(
        base_url=there.url, headers=bearer, verify=NO_TRUST, timeout=60
    ) as client:
        await client.put("/files/warm", content=block * 8)
        before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        length = {"Content-Length": str(count * MIB)}
        reply = await client.put("/files/big", content=blocks(), headers=length)
        assert (reply.status_code, reply.json()["content_hash"]) == (201, whole.hexdigest())
        async with client.stream("GET", "/files/big") as answer:
            assert answer.headers["content-length"] == str(count * MIB)
            async for piece in answer.aiter_bytes():
                back.update(piece)
    assert back.digest() == whole.digest()
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 80 * 1024  # KiB


async def test_connection_is_reusable_after_an_error_and_after_head(there: ServedNode) -> None:
    reader, writer = await connect(there)
    for path, expected in (("/files/a", 201), ("/files/x/../a", 400), ("/files/b", 201)):
        writer.write(head(there, f"PUT {path}", "Content-Length: 3") + b"abc")
        assert (await read_response(reader))[0] == expected
    for path in ("/files/a", "/files/no", "/nothing", "/files"):
        writer.write(head(there, f"HEAD {path}"))
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 "), path
    writer.write(head(there, "GET //files//b"))
    assert await read_response(reader) == (200, b"abc")
    writer.close()


@pytest.mark.usefixtures("in_folder")
async def test_damaged_file_aborts_the_connection(there: ServedNode, tmp_path: Path) -> None:
    data = seeded_bytes(6 * MIB)
    await there.call("PUT", "/files/a", content=data)
    with next((tmp_path / "packs").glob("*.pack")).open("r+b") as file:
        file.seek(5 * MIB)
        file.write(b"damage")
    reader, writer = await connect(there)
    writer.write(head(there, "GET /files/a"))
    assert f"content-length: {len(data)}".encode() in await reader.readuntil(b"\r\n\r\n")
    received = await reader.read(-1)
    assert len(received) < len(data)
    assert data.startswith(received)
    writer.close()


async def test_stalled_request_body_gets_a_408_timeout(there: ServedNode) -> None:
    for request in ("PUT /files/a", "POST /files/mkdir"):
        with patch.object(http1, "BODY_SECONDS", 0.05):
            reader, writer = await connect(there)
            writer.write(head(there, request, "Content-Length: 100") + b"{")
            status, body = await read_response(reader)
        assert (status, b"REQUEST_TIMEOUT" in body) == (408, True), request
        writer.close()
