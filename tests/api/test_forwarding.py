"""Two processes form one node. Through either, a client gets the leader's response."""

import asyncio
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

import httpx
import pytest

from aeorsync.core.auth.codes import InvitationCode
from aeorsync.node.api.forwarding import _sign_origin
from aeorsync.node.api.web.cors import Cors
from aeorsync.remote.invitations import redeem_invitation
from aeorsync.wire.invitations import Invitee
from tests.api.streams import NO_TRUST, ServedNode, serve_node
from tests.storage.stores import lose_chunks
from tests.support.api.nodes import Start, client_of
from tests.support.timing.loops import until

pytestmark = pytest.mark.parametrize("kept_in", ["shared"], indirect=True)
LINKED = {"X-Read": "local"}
"""Headers that force any read to be forwarded to the leader."""


@dataclass
class Pair:
    """Both processes, each on a socket, and a root client of the non-leader."""

    caretaker: ServedNode
    other: ServedNode
    client: httpx.AsyncClient


@pytest.fixture
def both(there: ServedNode, start: Start) -> Iterator[Pair]:
    second, stack = start(), AsyncExitStack()
    second.here.node.leader.address = there.url
    second.here.app._cors = there.here.app._cors = Cors(frozenset({"https://page.example"}))
    stack.push_async_callback(second.here.node.forwarder.close)
    other = second.run(stack.enter_async_context(serve_node(second.here)))
    bearer = {"Authorization": f"Bearer {second.here.token}"}
    client = httpx.AsyncClient(base_url=other.url, headers=bearer, timeout=60, verify=NO_TRUST)
    stack.push_async_callback(client.aclose)
    yield Pair(there, other, client)
    second.run(stack.aclose())


async def test_files_and_errors_are_forwarded_unchanged(both: Pair) -> None:
    async def pieces() -> AsyncIterator[bytes]:
        for at in range(0, len(data), 100_000):
            yield data[at : at + 100_000]

    client, url, data = both.client, "/files/a%25b.bin", bytes(range(256)) * 8192
    client.headers.update(LINKED)
    assert (await client.put(url, content=pieces())).status_code == 201
    got = await client.get(url)
    assert got.content == data
    part = await client.get(url, headers={"Range": "bytes=256-511"})
    assert (part.status_code, part.content) == (206, data[256:512])
    assert part.headers["content-range"] == f"bytes 256-511/{len(data)}"
    head = await client.head(url)
    assert (head.status_code, head.headers["content-length"]) == (200, str(len(data)))
    again = await client.get(url, headers={"If-None-Match": got.headers["etag"]})
    assert again.status_code == 304
    missing = await client.get("/files/none")
    assert (missing.status_code, missing.json()["code"]) == (404, "NOT_FOUND")


async def test_paths_are_forwarded_verbatim_and_headers_are_not_duplicated(
    both: Pair,
) -> None:
    for path in ("a/../b", "a/./b", "a%2Fb", "%3F", "a//b", "ä", "a?limit=ä", "%ff", "x/.."):
        answers = []
        for one in (both.caretaker, both.other):
            reader, writer = await asyncio.open_connection("127.0.0.1", httpx.URL(one.url).port)
            fields = f"Host: node\r\nAuthorization: Bearer {one.here.token}\r\nConnection: close"
            writer.write(f"GET /sync/conflicts/{path} HTTP/1.1\r\n{fields}\r\n\r\n".encode())
            head, _, body = (await reader.read()).partition(b"\r\n\r\n")
            answers.append((head[:12], body[-60:]))
            writer.close()
        assert answers[0] == answers[1], path
    both.client.headers.update(
        {"Origin": "https://page.example", "X-Request-Id": "mine", **LINKED}
    )
    for bearer in ({}, {"Authorization": "Bearer no"}):
        got = await both.client.get("/sync/conflicts", headers=bearer)
        assert got.headers["x-request-id"] == "mine"
        assert got.headers["access-control-allow-origin"] == "https://page.example"
        fields = sorted(name for name, _ in got.headers.multi_items())
        assert {name for name in fields if fields.count(name) > 1} <= {"www-authenticate"}
        direct = await both.client.get(f"{both.caretaker.url}/sync/conflicts", headers=bearer)
        assert fields == sorted(name for name, _ in direct.headers.multi_items())


async def test_event_stream_is_forwarded_and_ends_with_its_client(both: Pair) -> None:
    node = both.caretaker.here.node
    async with both.other.listen("/system/events") as stream:
        assert ((await stream.event()).kind, node.bus.listener_count) == ("server_ready", 1)
        assert (await both.client.put("/files/a.txt", content=b"a")).status_code == 201
        await node.leader.catch_up()  # `LeaderElection` does so at once
        assert (await stream.next_of_kind("entries_created")).data["payload"]["entries"]
    async with both.other.listen("/query", None, {"type": "file"}) as stream:
        assert (await stream.event()).data["payload"]["path"] == "/a.txt"
    await until(lambda: not node.bus.listener_count)


async def test_leader_receives_the_client_address_and_rejects_a_forged_one(
    both: Pair,
) -> None:
    node, afar = both.caretaker.here.node, client_of(both.other.here.app, "192.0.2.7")
    afar.base_url = "https://files.example"
    bearer = {"Authorization": f"Bearer {both.other.here.token}"}
    assert (await afar.get("/sync/conflicts", headers=bearer)).status_code == 200
    assert node.seen_hosts == {"files.example"}
    made = await afar.post("/console/links", headers=bearer)
    assert made.json()["url"].startswith("https://files.example/console/")
    assert (await afar.post("/console/session", json={"link": "no"})).status_code == 401
    assert list(node.limits.address_logins._times) == ["192.0.2.7"]

    real = _sign_origin(node, "https", "192.0.2.7")
    for value in (real.replace(b".7", b".8"), b"https 192.0.2.8", b"", b"1"):
        both.client.headers["X-AeorSync-Forwarded"] = value.decode()
        for one in (both.caretaker, both.other):
            wrong = await both.client.post(f"{one.url}/console/session", json={"link": "no"})
            assert wrong.status_code == 401
    assert list(node.limits.address_logins._times) == ["192.0.2.7", "127.0.0.1"]


async def test_requests_that_need_peers_or_invitations_go_to_the_leader(both: Pair) -> None:
    requests = both.caretaker.here.node.counters.requests
    forwarded = ["/sync/health", "/sync/history", "/sync/status", "/files/deleted"]
    forwarded += ["/files/?consistency=quorum"]
    for path in ("/files/", "/metrics", "/console/session", *forwarded):
        before = sum(requests.values())
        await both.client.get(path)
        assert (sum(requests.values()) > before) is (path in forwarded), path
    made = await both.client.post("/invitations", json={"path": "/notes"})
    code = InvitationCode.parse(made.json()["code"])
    got = await redeem_invitation(both.other.url, code, Invitee("laptop"))
    told = await both.client.get(f"{both.caretaker.url}/invitations/{code.number}")
    assert (got.label, told.json()["state"]) == ("laptop", "used")


async def test_unreachable_leader_gives_a_clear_error(
    both: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refusal() -> Any:
        stream = await both.client.get("/system/events")
        # A browser would never reconnect after an error status.
        assert (stream.status_code, stream.content) == (200, b":\n\n")
        reply = await both.client.get("/sync/conflicts")
        assert (reply.status_code, reply.json()["code"]) == (503, "SERVICE_UNAVAILABLE")
        return reply.json()["error"]

    monkeypatch.setattr("aeorsync.node.api.forwarding._EMPTY_STREAM_S", 0)
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        both.other.here.node.leader.address = f"http://127.0.0.1:{deaf.getsockname()[1]}"
        await refusal()
        assert (await both.client.put("/files/a.txt", content=b"a")).status_code == 201
    # Each process considers the other the leader, as happens briefly during a handover.
    both.other.here.node.leader.address = both.caretaker.url
    both.caretaker.here.node.leader.address = both.other.url
    assert "becoming the leader" in await refusal()


async def test_read_of_a_lost_chunk_is_forwarded_to_the_leader_for_repair(both: Pair) -> None:
    node, data = both.caretaker.here.node, bytes(range(256)) * 100
    assert (await both.client.put("/files/a.bin", content=data)).status_code == 201
    await node.leader.catch_up()
    store = node.repository.store
    kept = store.chunks([row.id for row in store.chunk_rows(b"", 1000)])
    lose_chunks(store, [chunk.id for chunk in kept])
    lost = await both.client.get("/files/a.bin")
    assert (lost.status_code, lost.json()["code"]) == (500, "CORRUPT")

    async def bring(*_: object) -> bool:
        store.put_chunks(kept)
        return True

    with patch.object(node.member.content_fetcher, "fetch_chunks", bring):
        assert (await both.client.get("/files/a.bin")).content == data
