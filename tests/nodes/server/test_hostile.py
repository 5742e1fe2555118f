"""A real node rejects malicious requests, changes nothing and keeps running."""

import asyncio
import contextlib
import random
import socket
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

import httpx
import pytest

from aeorsync.core.auth.tokens import ROOT, SigningKey, mint
from aeorsync.wire.limits import MAX_CHUNK_HASHES, MAX_CHUNKS_BODY, MIB
from aeorsync.wire.sync import IDS_TYPE
from tests.support.commands.processes import peer_token
from tests.support.loopback.raw_http import request_head, resident_bytes, send_raw
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, root_of, wait_until
from tests.support.seeded import seeded_uuid

CRLF = b"\r\n"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("hostile") / "a") as made:
        made.put("/f", b"0123456789")
        made.put("/d/x", b"x")
        yield made
        assert made.process.poll() is None
        assert "request failed" not in made.log


@pytest.fixture
def client(node: NodeProcess) -> Iterator[httpx.Client]:
    with node.client() as made:
        yield made


@pytest.fixture
def unchanged(node: NodeProcess) -> Iterator[None]:
    before = root_of(node)
    yield
    assert root_of(node) == before


def status_of(answer: bytes) -> int:
    assert answer.startswith(b"HTTP/1.1 "), answer[:80]
    return int(answer[9:12])


BAD_LINES = {
    "no version we know": b"GET / HTTP/3.7\r\n\r\n",
    "http 2 preface": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    "connect": b"CONNECT evil:80 HTTP/1.1\r\nHost: x\r\n\r\n",
    "no slash": b"GET files/f HTTP/1.1\r\nHost: x\r\n\r\n",
    "space in the path": b"GET /files/a b HTTP/1.1\r\nHost: x\r\n\r\n",
    "raw byte in the path": b"GET /files/\xff HTTP/1.1\r\nHost: x\r\n\r\n",
    "raw nul in the path": b"GET /files/\0 HTTP/1.1\r\nHost: x\r\n\r\n",
    "no method": b"G@T / HTTP/1.1\r\n\r\n",
    "nul in a field": b"GET / HTTP/1.1\r\nHost: x\r\nX: a\0b\r\n\r\n",
    "field without a name": b"GET / HTTP/1.1\r\nHost: x\r\n: v\r\n\r\n",
    "port out of range": b"GET http://a:9999999/files/f HTTP/1.1\r\nHost: x\r\n\r\n",
    "noise": bytes(range(256)) * 8,
    "tls": bytes.fromhex("160301010001"),
}


@pytest.mark.usefixtures("unchanged")
@pytest.mark.parametrize("name", BAD_LINES)
def test_malformed_request_is_rejected_immediately(node: NodeProcess, name: str) -> None:
    assert status_of(send_raw(node, BAD_LINES[name])) == 400


CHUNKED = "Transfer-Encoding: chunked"
BAD_FRAMING = {
    "length, then chunked": (["Content-Length: 5", CHUNKED], b"0\r\n\r\n"),
    "chunked, then length": ([CHUNKED, "Content-Length: 5"], b"0\r\n\r\n"),
    "length in hex": (["Content-Length: 0x3"], b"abc"),
    "empty length": (["Content-Length: "], b"abc"),
    "length of 77 bits": ([f"Content-Length: {1 << 77}"], b"abc"),
    "not quite chunked": (["Transfer-Encoding: xchunked"], b"3\r\nabc\r\n0\r\n\r\n"),
    "chunked, then not": (["Transfer-Encoding: chunked, identity"], b"3\r\nabc\r\n0\r\n\r\n"),
    "chunked twice": ([CHUNKED, "Transfer-Encoding: identity"], b"3\r\nabc\r\n0\r\n\r\n"),
    "negative chunk": ([CHUNKED], b"-1\r\nabc\r\n0\r\n\r\n"),
    "chunk of 68 bits": ([CHUNKED], b"fffffffffffffffff\r\nabc\r\n0\r\n\r\n"),
    "chunk longer than it says": ([CHUNKED], b"3\r\nabcd\r\n0\r\n\r\n"),
    "chunk ended by line feeds": ([CHUNKED], b"3\nabc\n0\n\n"),
}


@pytest.mark.usefixtures("unchanged")
@pytest.mark.parametrize("name", BAD_FRAMING)
def test_request_smuggling_through_bad_framing_is_rejected(node: NodeProcess, name: str) -> None:
    fields, body = BAD_FRAMING[name]
    hidden = request_head(node, "PUT /files/hidden", "Content-Length: 1") + b"1"
    assert (
        status_of(send_raw(node, request_head(node, "PUT /files/n", *fields) + body + hidden))
        == 400
    )
    for path in ("/files/n", "/files/hidden"):
        assert node.request("GET", path).status_code == 404


@pytest.mark.usefixtures("unchanged")
def test_a_refused_body_is_not_read_as_requests(node: NodeProcess, client: httpx.Client) -> None:
    hidden = request_head(node, "PUT /files/hidden", "Content-Length: 1") + b"1"
    length = f"Content-Length: {len(hidden)}"
    for request, expected in (("PUT /nothing", 404), ("PUT /files/a/../b", 400)):
        assert status_of(send_raw(node, request_head(node, request, length) + hidden)) == expected
    nobody = b"PUT /files/n HTTP/1.1\r\nHost: x\r\n" + length.encode() + CRLF + CRLF
    assert status_of(send_raw(node, nobody + hidden)) == 401
    assert client.get("/files/hidden").status_code == 404


def test_applied_write_is_not_reported_as_rejected(
    node: NodeProcess, client: httpx.Client
) -> None:
    answer = send_raw(
        node, request_head(node, "PUT /files/done", "Content-Length: 2") + b"ab" + b"GARBAGE\r\n"
    )
    await_idle(node)  # the write may complete after the response
    is_there = client.get("/files/done").status_code == 200
    assert is_there == (status_of(answer) == 201)


@pytest.mark.usefixtures("unchanged")
@pytest.mark.parametrize(("path", "expected"), [("a/../b", 400), ("\uff0eaeordb-system", 404)])
def test_bad_path_is_rejected_by_every_route_that_accepts_a_path(
    client: httpx.Client, path: str, expected: int
) -> None:
    end = quote(path).replace(".", "%2E")  # otherwise our own client would normalize it
    asked: list[tuple[str, str, object]] = [
        ("GET", f"/files/{end}", None),
        ("PUT", f"/files/{end}", None),
        ("DELETE", f"/files/{end}", None),
        ("PATCH", f"/files/{end}", {"to": "/n"}),
        ("PATCH", "/files/f", {"to": path}),
        ("PUT", f"/links/{end}", {"target": "n"}),
        ("POST", "/files/mkdir", {"path": path}),
        ("POST", "/files/restore", {"path": path}),
        ("POST", "/files/copy", {"paths": ["/f"], "destination": path}),
        ("GET", f"/sync/conflicts/{end}", None),
        ("POST", f"/sync/conflicts/{end}", {}),
        ("POST", f"/sync/resolve/{end}", {"pick": "winner"}),
        ("POST", f"/sync/dismiss/{end}", None),
        ("GET", f"/files/deleted?path={quote(path, safe='')}", None),
        ("GET", f"/system/events?path_prefix={quote(path, safe='')}", None),
    ]
    for method, url, body in asked:
        with client.stream(method, url, json=body) as answer:
            assert answer.status_code == expected, (method, url)
    answer = client.post("/files/copy", json={"paths": [path], "destination": "/n"})
    assert answer.json()["copied"] == []


DEEP = "[" * 100_000 + "]" * 100_000
BAD_JSON = [DEEP, f'{{"path":"/n","z":{DEEP}}}', "", '{"path":"/n"} x', '{"path":"\\ud800"}']


@pytest.mark.usefixtures("unchanged")
@pytest.mark.parametrize("body", BAD_JSON, ids=range(len(BAD_JSON)))
def test_json_made_to_break_parsers_is_refused(client: httpx.Client, body: str) -> None:
    for method, url, field in (
        ("POST", "/files/mkdir", "path"),
        ("POST", "/files/restore", "path"),
        ("POST", "/files/copy", "destination"),
        ("PATCH", "/files/f", "to"),
        ("PUT", "/links/n", "target"),
        ("POST", "/auth/token", "api_key"),
        ("POST", "/sync/resolve/f", "pick"),
        ("POST", "/sync/chunks", "hashes"),
    ):
        data = body.replace('"path"', f'"{field}"').encode()
        refusals = {400, 413, 422}
        if url == "/sync/resolve/f" and not data:
            refusals = {404}  # no body means the winner, and /f has no conflict
        assert client.request(method, url, content=data).status_code in refusals, url


@pytest.mark.usefixtures("unchanged")
def test_non_integer_numbers_are_rejected(client: httpx.Client) -> None:
    for url, field in (("clock", "t0"), ("diff", "node_id"), ("wake", "node_id")):
        for number in ("1.5", "true", "NaN", "9" * 5000):
            answer = client.post(f"/sync/{url}", content=f'{{"{field}": {number}}}')
            assert answer.status_code in {400, 422}, (url, number)


@pytest.mark.usefixtures("unchanged")
def test_forged_token_or_nearly_correct_key_is_rejected(
    node: NodeProcess, client: httpx.Client
) -> None:
    del client.headers["Authorization"]
    now, key = int(time.time()), str(node.key)
    foreign = mint(SigningKey(b"x" * 32), ROOT, issued=now, expires=now + 300)
    for token in (foreign, key[:-1], key.upper(), f"{key}0"):
        for request in ("GET /files/f", "PUT /files/n", "GET /sync/status", "POST /sync/diff"):
            assert status(node, token, request) == 401, (token, request)
        assert client.get(f"/files/f?token={token}").status_code == 401


def status(node: NodeProcess, token: str, request: str) -> int:
    return node.request(*request.split(), token, content=b"{}").status_code


@pytest.mark.usefixtures("unchanged")
def test_sync_token_grants_access_only_to_sync_routes(node: NodeProcess) -> None:
    peer, user = peer_token(node), peer_token(node, seeded_uuid())
    assert status(node, peer, "POST /sync/diff") == 200
    for request in ("GET /files/f", "PUT /files/n", "GET /system/events", "POST /sync/join"):
        assert status(node, peer, request) == 403, request
    for request in ("GET /files/f", "POST /sync/diff", "GET /sync/status", "POST /sync/chunks"):
        assert status(node, user, request) == 403, request


@pytest.mark.usefixtures("unchanged")
def test_a_made_up_etag_writes_nothing(client: httpx.Client) -> None:
    real = client.head("/files/f").headers["etag"]
    other = client.head("/files/d/x").headers["etag"]
    for tag in ('""', '"x"', f'{real[:-2]}!"', other, f'"{"A" * 9000}"'):
        answer = client.put("/files/f", content=b"n", headers={"If-Match": tag})
        assert answer.status_code == 412, tag
        if tag != '""':
            answer = client.put("/files/f", content=b"n", headers={"X-AeorSync-Base": tag})
            assert answer.status_code == 400, tag
    for junk in ("x", '"a" "b"', "W/*", '* , "x"', "", ",".join(['"a"'] * 65)):
        for name in ("If-Match", "If-None-Match", "X-AeorSync-Base"):
            answer = client.put("/files/f", content=b"n", headers={name: junk})
            assert answer.status_code == 400, (name, junk)


@pytest.mark.usefixtures("unchanged")
def test_oversized_chunk_request_is_rejected(node: NodeProcess, client: httpx.Client) -> None:
    many = MAX_CHUNK_HASHES + 1
    for kind, body in (
        ("application/json", b'{"hashes":[%b""]}' % (b'"",' * (many - 1))),
        (IDS_TYPE, b"i" * 32 * many),
    ):
        answer = client.post("/sync/chunks", content=body, headers={"Content-Type": kind})
        assert (answer.status_code, "at most" in answer.text) == (400, True), kind
        fields = (f"Content-Type: {kind}", f"Content-Length: {MAX_CHUNKS_BODY + 32}")
        too_long = request_head(node, "POST /sync/chunks", *fields, "Expect: 100-continue")
        assert status_of(send_raw(node, too_long)) == 413, kind


def test_move_and_copy_cannot_create_a_path_that_is_too_long(client: httpx.Client) -> None:
    tail = "/".join(["x" * 200] * 15)
    folder = "/" + "/".join(["y" * 200] * 15)
    assert client.put(f"/files/long/{tail}", content=b"1").status_code == 201
    assert client.patch("/files/long", json={"to": folder}).status_code == 400
    assert client.post("/files/mkdir", json={"path": folder}).status_code == 201
    answer = client.post("/files/copy", json={"paths": ["/long"], "destination": folder})
    assert answer.json()["copied"] == []
    listed = client.get("/files?depth=-1").json()["items"]
    assert max(len(item["path"]) for item in listed) <= 4096
    assert client.get(f"/files/long/{tail}").content == b"1"


def test_exactly_one_of_many_concurrent_conditional_writes_succeeds(node: NodeProcess) -> None:
    async def together(kind: str, **headers: str) -> Counter[int]:
        async with httpx.AsyncClient(base_url=node.url, timeout=30, verify=node.trust) as client:
            client.headers["Authorization"] = f"Bearer {node.key}"
            answers = await asyncio.gather(
                *(
                    client.put("/files/one", content=f"{kind}{at}".encode(), headers=headers)
                    for at in range(30)
                )
            )
        return Counter(answer.status_code for answer in answers)

    assert asyncio.run(together("create", **{"If-None-Match": "*"})) == {201: 1, 412: 29}
    tag = node.request("HEAD", "/files/one").headers["etag"]
    assert asyncio.run(together("change", **{"If-Match": tag})) == {201: 1, 412: 29}
    assert asyncio.run(together("write")) == {201: 30}
    assert node.request("GET", "/sync/conflicts/one").status_code == 404


def test_concurrent_moves_and_deletes_leave_a_consistent_tree(node: NodeProcess) -> None:
    chance = random.Random(1)
    paths = ["/s", "/s/a", "/s/b", "/s/a/x", "/s/b/x", "/s/q", "/s/q/z"]

    async def some(client: httpx.AsyncClient) -> set[int]:
        return {await one(client) for _ in range(6)}

    async def one(client: httpx.AsyncClient) -> int:
        path, other = chance.sample(paths, 2)
        method, url, body = chance.choice(
            [
                ("PUT", f"/files{path}", None),
                ("DELETE", f"/files{path}?recursive=true", None),
                ("PATCH", f"/files{path}", {"to": other}),
                ("POST", "/files/mkdir", {"path": path}),
                ("POST", "/files/copy", {"paths": [path], "destination": other}),
                ("POST", "/files/restore", {"path": path}),
            ]
        )
        return (await client.request(method, url, json=body)).status_code

    async def storm() -> set[int]:
        async with httpx.AsyncClient(base_url=node.url, timeout=30, verify=node.trust) as client:
            client.headers["Authorization"] = f"Bearer {node.key}"
            return set[int]().union(*await asyncio.gather(*(some(client) for _ in range(20))))

    assert asyncio.run(storm()) <= {200, 201, 400, 404, 409}
    items = node.get("/files?depth=-1")["items"]
    files = [item["path"] for item in items if item["path"].startswith("/s")]
    for path in files:
        assert node.request("GET", f"/files{path}").status_code == 200
        assert not any(other.startswith(f"{path}/") for other in files)


def test_clients_that_hold_connections_open_do_not_affect_others(
    node: NodeProcess, client: httpx.Client
) -> None:
    clinging = [
        request_head(node, "GET /system/events"),
        request_head(node, "GET /sync/events"),
    ] * 200
    clinging += [request_head(node, "PUT /files/n", "Content-Length: 9") + b"abc"] * 50
    clinging += [b"GET /files/f HTTP/1.1\r\nHost: x\r\n"] * 50
    used, before = sockets_of(node), resident_bytes(node)
    with contextlib.ExitStack() as stack:
        talks = []
        for data in clinging:
            talk = socket.create_connection(("127.0.0.1", node.port), 10)
            talks.append(stack.enter_context(talk))
            talk.sendall(data)
        for talk in talks[:400]:
            assert talk.recv(12) == b"HTTP/1.1 200"
        assert client.put("/files/clung", content=b"after").status_code == 201
        assert client.get("/files/clung").content == b"after"
        assert client.get("/files/n").status_code == 404
        assert resident_bytes(node) - before < 60 * MIB
    wait_until(lambda: len(sockets_of(node) - used) <= 1)  # the socket of `client`


def sockets_of(node: NodeProcess) -> set[str]:
    """Return the node's open sockets.

    Other descriptors are ignored, because each new thread opens the database and keeps it open.
    """
    targets = set()
    for descriptor in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # closed meanwhile
            targets.add(str(descriptor.readlink()))
    return {target for target in targets if target.startswith("socket:")}


def test_stalled_uploads_use_memory_only_for_the_bytes_received(
    node: NodeProcess, client: httpx.Client
) -> None:
    before = resident_bytes(node)
    with contextlib.ExitStack() as stack:
        for number in range(150):
            talk = socket.create_connection(("127.0.0.1", node.port), 10)
            stack.enter_context(talk)
            talk.sendall(
                request_head(node, f"PUT /files/b{number}", f"Content-Length: {9 * MIB}") + b"a"
            )
        assert client.get("/files/f").status_code == 200
        time.sleep(1)
        assert resident_bytes(node) - before < 60 * MIB


def test_endless_request_header_is_cut_off(node: NodeProcess) -> None:
    before = resident_bytes(node)
    assert flood(node, b"GET /system/health HTTP/1.1\r\nX: ", b"a" * 65536, 16 * MIB) < 16 * MIB
    assert resident_bytes(node) - before < 60 * MIB


def test_endless_pipelined_requests_wait_until_the_responses_are_read(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node:
        before = resident_bytes(node)
        sent = flood(node, b"", b"GET /files/f HTTP/1.1\r\nHost: x\r\n\r\n" * 2000, 32 * MIB)
        assert sent < 32 * MIB
        assert resident_bytes(node) - before < 60 * MIB


def flood(node: NodeProcess, start: bytes, more: bytes, most: int) -> int:
    """Send up to ``most`` bytes, and return how many the node accepted.

    Sending stops when the node closes the connection or blocks for a second.
    """
    with socket.create_connection(("127.0.0.1", node.port), 1) as talk:
        sent = talk.send(start) if start else 0
        with contextlib.suppress(OSError):
            while sent < most:
                sent += talk.send(more)
    return sent
