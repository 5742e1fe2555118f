"""The shortcut for small files cannot be told apart from the general path."""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch
from urllib.parse import quote

import httpx
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from aeorsync.node.api.direct_reads import DirectRead
from aeorsync.node.api.files import downloads
from aeorsync.node.api.files.downloads import SMALL_FILE_BYTES
from aeorsync.node.server.direct_reads import NodeProtocol
from tests.api.streams import NO_TRUST, ServedNode, serve_node
from tests.support.api.nodes import NodeClient, run_node_with_client
from tests.support.api.sockets import connect, read_response

GENERAL = {"X-Unknown": "forces the general path"}
FILES = {
    "a/text.txt": b"text",
    "a/empty": b"",
    "a/ü %?#.html": b"<p>",
    "a/largest": b"x" * SMALL_FILE_BYTES,
    "a/too-large": b"x" * (SMALL_FILE_BYTES + 1),
    "b/secret.md": b"# secret",
    "b/deleted": b"gone",
}
LINKS = {
    "a/link": "text.txt",
    "a/out": "/b/secret.md",
    "a/loop": "pool",
    "a/pool": "loop",
    "a/dangling": "none",
}
OTHER_PATHS = ["a", "none", "deleted", "share-links", ".aeordb-system/x", "a/../b/secret.md"]


@pytest.fixture(scope="module")
def call(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeClient]:
    with (
        asyncio.Runner() as runner,
        run_node_with_client(runner, tmp_path_factory.mktemp("node")) as call,
    ):
        for path, data in FILES.items():
            assert call("PUT", f"/files/{quote(path)}", content=data).is_success
        for path, target in LINKS.items():
            assert call("PUT", f"/links/{path}", json={"target": target}).is_success
        assert call("DELETE", "/files/b/deleted").is_success
        yield call


@pytest.fixture(scope="module")
def there(call: NodeClient) -> Iterator[ServedNode]:
    context = serve_node(call.here, http=NodeProtocol, ws="none")
    yield call.run(context.__aenter__())
    call.run(context.__aexit__(None, None, None))


@pytest.fixture(scope="module")
def bearers(call: NodeClient) -> list[str]:
    root, record = call.here.make_key()
    limited = call.here.key(("/a/**", "-r--l---"))
    return [
        root,
        call.here.mint(key_id=record.key_id),
        limited,
        call.here.key(("/a/**", "c-------")),
    ]


@contextmanager
def count_direct_responses():
    with patch.object(DirectRead, "record_metrics", autospec=True) as recorded:
        yield recorded


def get(call: NodeClient, there: ServedNode, path: str, bearer: str, **headers: str):
    async def request():
        async with httpx.AsyncClient(verify=NO_TRUST, timeout=60, trust_env=False) as client:
            fields = {"Authorization": f"Bearer {bearer}", **headers}
            target = {"target": f"/files/{path}".encode()}
            return await client.get(there.url, headers=fields, extensions=target)

    response = call.run(request())
    varying = {b"date", b"x-request-id"}
    fields = [(name, name in varying or text) for name, text in response.headers.raw]
    return response.status_code, fields, response.content


@settings(max_examples=150, suppress_health_check=[HealthCheck.too_slow])
@given(
    path=st.sampled_from([*FILES, *LINKS, *OTHER_PATHS]).map(quote),
    before=st.sampled_from(["", "", "", "/", "./", "%2F", "%ff"]),
    after=st.sampled_from(["", "", "", "/", "%2F", "%00", "?nofollow=true"]),
    bearer=st.integers(0, 3),
    headers=st.sampled_from([{}, {}, {}, {"Accept": "text/html"}, {"Range": "bytes=1-2"}]),
)
def test_both_paths_give_the_same_response(
    call, there, bearers, path, before, after, bearer, headers
):
    request = call, there, before + path + after, bearers[bearer]
    assert get(*request, **headers, **GENERAL) == get(*request, **headers)


@pytest.mark.parametrize("bearer", range(3))
def test_a_known_caller_reads_small_files_directly(call, there, bearers, bearer):
    for path in ("a/text.txt", "a/empty", "a/largest", "a/link", quote("a/ü %?#.html")):
        with count_direct_responses() as direct:
            general = get(call, there, path, bearers[bearer], **GENERAL)
            assert (general[0], direct.call_count) == (200, 0)
            assert (get(call, there, path, bearers[bearer]), direct.call_count) == (general, 1)


@pytest.mark.parametrize("end", ["key revoked", "key expired", "token expired"])
def test_direct_reads_stop_as_soon_as_a_credential_ends(call, there, end):
    soon = {"expires_at": call.here.node.wall.now_ms() + 60_000} if end == "key expired" else {}
    key, record = call.here.make_key(**soon)
    bearer = call.here.mint(key_id=record.key_id, life=60) if end == "token expired" else key
    with count_direct_responses() as direct:
        assert [get(call, there, "a/text.txt", bearer)[0] for _ in range(2)] == [200, 200]
        if end == "key revoked":
            call.here.make_key(key_id=record.key_id, key_hash=record.key_hash, is_revoked=True)
        else:
            call.here.wait(200_000)
        assert (get(call, there, "a/text.txt", bearer)[0], direct.call_count) == (401, 1)


def request_bytes(path: str, bearer: str) -> bytes:
    return (
        f"GET /files/{path} HTTP/1.1\r\nHost: n\r\nAuthorization: Bearer {bearer}\r\n\r\n".encode()
    )


def test_pipelined_responses_keep_their_order_on_a_half_closed_connection(call, there, bearers):
    paths = ["a/text.txt", "a/too-large", "a/empty", "a/largest", "a/text.txt"]

    async def exchange():
        reader, writer = await connect(there)
        writer.write(b"".join(request_bytes(path, bearers[0]) for path in paths))
        writer.write_eof()
        responses = [await read_response(reader) for _ in paths]
        rest = await reader.read()
        writer.close()
        return responses, rest

    with patch("aeorsync.node.server.half_close.PROBE_SECONDS", 600):
        assert call.run(exchange()) == ([(200, FILES[path]) for path in paths], b"")


def test_a_stalled_direct_read_holds_up_no_other_request(call, there, bearers):
    get(call, there, "a/text.txt", bearers[0])
    release, read = threading.Event(), downloads.read_small_file

    def stall_one(node, path, access):
        if path == "/a/empty":
            release.wait()
        return read(node, path, access)

    async def exchange():
        stalled, other = await connect(there), await connect(there)
        stalled[1].write(request_bytes("a/empty", bearers[0]))
        other[1].write(request_bytes("a/text.txt", bearers[0]))
        try:
            first = await asyncio.wait_for(read_response(other[0]), 30)
        finally:
            release.set()
        second = await read_response(stalled[0])
        stalled[1].close()
        other[1].close()
        return first, second

    with patch.object(downloads, "read_small_file", stall_one), count_direct_responses() as direct:
        assert (call.run(exchange()), direct.call_count) == (((200, b"text"), (200, b"")), 2)
