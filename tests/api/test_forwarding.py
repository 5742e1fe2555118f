"""Two processes that are one node: through either, a client gets what the caretaker answers."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

import httpx
import pytest

from aeorsync.api.forwarding import _signed
from aeorsync.api.web.cors import Cors
from aeorsync.core.auth.codes import Code
from aeorsync.remote.invitations import take
from aeorsync.wire.invitations import Guest
from tests.api.conftest import running
from tests.api.streams import Served, served, until

pytestmark = pytest.mark.parametrize("kept_in", ["shared"], indirect=True)

LINKED = {"X-Read": "local"}
"""Sends any read to the caretaker."""


@dataclass
class Pair:
    """Both processes, each behind a socket."""

    caretaker: Served
    other: Served

    def client(self, **headers: str) -> httpx.AsyncClient:
        """Root, who calls the process that is not the caretaker."""
        fields = {"Authorization": f"Bearer {self.other.here.token}", **headers}
        return httpx.AsyncClient(base_url=self.other.url, headers=fields, timeout=60)


@asynccontextmanager
async def pair(folder: Path) -> AsyncIterator[Pair]:
    async with running(folder) as first, served(first) as caretaker, running(folder) as second:
        second.node.caretaker.address = caretaker.url
        second.app._cors = first.app._cors = Cors(frozenset({"https://page.example"}))
        try:
            async with served(second) as other:
                yield Pair(caretaker, other)
        finally:
            await second.node.forwarder.close()


def talk(folder: Path, conversation: Callable[[Pair], Awaitable[None]]) -> None:
    async def whole() -> None:
        async with pair(folder) as both:
            await conversation(both)

    asyncio.run(whole())


def test_files_and_errors_come_through_as_they_are(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        data = bytes(range(256)) * 8192

        async def pieces() -> AsyncIterator[bytes]:
            for at in range(0, len(data), 100_000):
                yield data[at : at + 100_000]

        async with both.client(**LINKED) as client:
            put = await client.put("/files/a%25b.bin", content=pieces())
            assert put.status_code == 201, put.text
            got = await client.get("/files/a%25b.bin")
            assert got.content == data
            part = await client.get("/files/a%25b.bin", headers={"Range": "bytes=256-511"})
            assert (part.status_code, part.content) == (206, data[256:512])
            assert part.headers["content-range"] == f"bytes 256-511/{len(data)}"
            head = await client.head("/files/a%25b.bin")
            assert (head.status_code, head.content) == (200, b"")
            assert head.headers["content-length"] == str(len(data))
            same = {"If-None-Match": got.headers["etag"]}
            assert (await client.get("/files/a%25b.bin", headers=same)).status_code == 304
            missing = await client.get("/files/none")
            assert (missing.status_code, missing.json()["code"]) == (404, "NOT_FOUND")

    talk(tmp_path, conversation)


def test_an_answer_has_each_field_once(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        fields = {"Origin": "https://page.example", "X-Request-Id": "mine", **LINKED}
        async with both.client(**fields) as client:
            for bearer in (client.headers["authorization"], "Bearer no"):
                got = await client.get("/sync/conflicts", headers={"Authorization": bearer})
                names = [name.lower() for name, _ in got.headers.raw]
                assert got.headers["x-request-id"] == "mine"
                assert got.headers["access-control-allow-origin"] == "https://page.example"
                repeated = {name for name in names if names.count(name) > 1}
                assert repeated <= {b"www-authenticate"}
                direct = await client.get(
                    f"{both.caretaker.url}/sync/conflicts", headers={"Authorization": bearer}
                )
                assert sorted(names) == sorted(name.lower() for name, _ in direct.headers.raw)

    talk(tmp_path, conversation)


def test_paths_arrive_as_they_were_sent(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        for path in ("a/../b", "a/./b", "a%2Fb", "%3F", "a//b", "ä", "a?limit=ä", "%ff", "x/.."):
            answers = []
            for one in (both.caretaker, both.other):
                port = int(one.url.rpartition(":")[2])
                reader, writer = await asyncio.open_connection("127.0.0.1", port)
                lines = [
                    f"GET /sync/conflicts/{path} HTTP/1.1",
                    "Host: node",
                    f"Authorization: Bearer {both.other.here.token}",
                    "Connection: close",
                ]
                writer.write("\r\n".join([*lines, "", ""]).encode())
                head, _, body = (await reader.read()).partition(b"\r\n\r\n")
                answers.append((head[:12], body[-60:]))
                writer.close()
            assert answers[0] == answers[1], path

    talk(tmp_path, conversation)


def test_an_event_stream_comes_through_and_ends_with_its_client(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        bus = both.caretaker.here.node.bus
        async with both.client() as client:
            async with both.other.listen("/system/events") as stream:
                assert (await stream.event()).kind == "server_ready"
                assert bus.listeners == 1
                put = await client.put("/files/a.txt", content=b"a")
                assert put.status_code == 201
                await both.caretaker.here.node.caretaker.catch_up()  # `Caretaking` does so at once
                assert (await stream.of("entries_created")).data["payload"]["entries"]
            async with both.other.listen("/query", None, {"type": "file"}) as stream:
                assert (await stream.event()).data["payload"]["path"] == "/a.txt"
            await until(lambda: not bus.listeners)

    talk(tmp_path, conversation)


def test_the_caretaker_learns_where_a_request_came_from(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        there, here = both.caretaker.here.node, both.other.here
        door = httpx.ASGITransport(here.app, client=("192.0.2.7", 1))
        bearer = {"Authorization": f"Bearer {here.token}"}
        async with httpx.AsyncClient(transport=door, base_url="https://files.example") as client:
            got = await client.get("/sync/conflicts", headers=bearer)
            assert got.status_code == 200, got.text
            assert there.called == {"files.example"}
            wrong = await client.post("/console/session", json={"link": "no"})
            assert wrong.status_code == 401
            assert list(there.limits.address_logins._times) == ["192.0.2.7"]
            made = await client.post("/console/links", headers=bearer)
            assert made.json()["url"].startswith("https://files.example/console/")

    talk(tmp_path, conversation)


def test_a_code_works_at_each_process(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        async with both.client() as client:
            made = await client.post("/invitations", json={"path": "/notes"})
            code = Code.parse(made.json()["code"])
            got = await take(both.other.url, code, Guest("laptop"))
            told = await client.get(f"{both.caretaker.url}/invitations/{code.number}")
            assert (got.label, told.json()["state"]) == ("laptop", "used")

    talk(tmp_path, conversation)


def test_nobody_else_can_say_where_a_request_came_from(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        there = both.caretaker.here.node
        real = _signed(there, "https", "192.0.2.7")
        for value in (real.replace(b".7", b".8"), b"https 192.0.2.8", b"", b"1"):
            async with both.client(**{"X-AeorSync-Forwarded": value.decode()}) as client:
                for one in (both.caretaker, both.other):
                    wrong = await client.post(f"{one.url}/console/session", json={"link": "no"})
                    assert wrong.status_code == 401
        assert list(there.limits.address_logins._times) == ["127.0.0.1"]

    talk(tmp_path, conversation)


def test_a_caretaker_that_is_gone_is_said_clearly(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        async with both.client() as client:
            both.other.here.node.caretaker.address = "http://127.0.0.1:1"
            gone = await client.get("/sync/conflicts")
            assert (gone.status_code, gone.json()["code"]) == (503, "SERVICE_UNAVAILABLE")
            assert (await client.put("/files/a.txt", content=b"a")).status_code == 201
            # A page would never ask again after a refusal.
            stream = await client.get("/system/events")
            assert (stream.status_code, stream.content) == (200, b":\n\n")
            # Each takes the other for the caretaker, as for a moment when that changes.
            both.other.here.node.caretaker.address = both.caretaker.url
            both.caretaker.here.node.caretaker.address = both.other.url
            changing = await client.get("/sync/conflicts")
            assert changing.status_code == 503
            assert "another process begins" in changing.json()["error"]
            stream = await client.get("/system/events")
            assert (stream.status_code, stream.content) == (200, b":\n\n")

    talk(tmp_path, conversation)


def test_only_the_caretaker_answers_what_needs_links(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        count = both.caretaker.here.node.counters
        async with both.client() as client:
            for path, is_forwarded in {
                "/files/": False,
                "/metrics": False,
                "/console/session": False,
                "/sync/health": True,
                "/sync/history": True,
                "/sync/status": True,
                "/files/deleted": True,
                "/files/?consistency=quorum": True,
            }.items():
                before = sum(count.requests.values())
                await client.get(path)
                assert (sum(count.requests.values()) > before) is is_forwarded, path

    talk(tmp_path, conversation)


def test_a_lost_chunk_is_read_where_peers_can_be_asked(tmp_path: Path) -> None:
    async def conversation(both: Pair) -> None:
        there = both.caretaker.here.node
        data = bytes(range(256)) * 100
        async with both.client() as client:
            assert (await client.put("/files/a.bin", content=data)).status_code == 201
            await there.caretaker.catch_up()
            store = there.repository.store
            names = [row.id for row in store.chunk_rows(b"", 1000)]
            kept = store.chunks(names)
            store.quarantine(names)
            lost = await client.get("/files/a.bin")
            assert (lost.status_code, lost.json()["code"]) == (500, "CORRUPT")

            async def bring(*_: object) -> bool:
                store.put_chunks(kept)
                return True

            with patch.object(there.member.source, "bring", bring):
                assert (await client.get("/files/a.bin")).content == data

    talk(tmp_path, conversation)
