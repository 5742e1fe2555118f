"""Long bodies of known length, which come past the parser."""

import asyncio
import random
from unittest.mock import patch

import pytest
from starlette.types import Receive, Scope, Send

from aeorsync.api.state.caller_limits import Budget
from aeorsync.runtime.long_body import EXTENSION
from aeorsync.runtime.long_body import GATHERED as MOST
from aeorsync.server import http1
from aeorsync.server.http1 import LONG_BODY
from tests.server.site import GET, Site, statuses, talk

HEAD = b"PUT /long HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n"


@pytest.mark.parametrize(
    "size", [LONG_BODY - 1, LONG_BODY, LONG_BODY + 1, MOST + LONG_BODY, 5 * MOST + 7]
)
@pytest.mark.parametrize("step", [100_000, 700_001, 10 * MOST])
def test_it_arrives_whole_and_the_next_request_is_read(size: int, step: int) -> None:
    body = random.Random(size).randbytes(size)
    sent = HEAD % size + body + GET % 2 + HEAD % size + body + GET % 4

    async def conversation(site: Site) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", site.port)
        for at in range(0, len(sent), step):
            writer.write(sent[at : at + step])
            await writer.drain()
        answer = b""
        while len(statuses(answer)) < 4:
            answer += await asyncio.wait_for(reader.read(65536), 30)
        writer.close()
        assert site.seen == [("/long", body), ("/2", b""), ("/long", body), ("/4", b"")]

    talk(conversation)


class Listener:
    """An application that notes how the parts of a body come."""

    def __init__(self) -> None:
        self.parts: list[bytes | None] = []
        self.heard = asyncio.Condition()

    async def __call__(self, _scope: Scope, receive: Receive, _send: Send) -> None:
        while self.parts[-1:] != [None]:
            message = await receive()
            async with self.heard:
                self.parts.append(message.get("body"))
                self.heard.notify_all()


def test_what_a_slow_client_sent_does_not_wait_for_a_full_buffer() -> None:
    listener = Listener()

    async def conversation(site: Site) -> None:
        _, writer = await asyncio.open_connection("127.0.0.1", site.port)
        writer.write(HEAD % MOST)
        for drop in (b"a", b"b"):
            writer.write(drop)
            async with listener.heard:
                await asyncio.wait_for(
                    listener.heard.wait_for(lambda drop=drop: drop in listener.parts), 30
                )
        writer.close()

    with patch.object(http1, "HELD_SECONDS", 0.05):
        talk(conversation, app=listener)


def test_what_came_before_a_client_left_is_not_lost() -> None:
    listener = Listener()

    async def conversation(site: Site) -> None:
        _, writer = await asyncio.open_connection("127.0.0.1", site.port)
        writer.write(HEAD % MOST + b"a" * 1000)
        await writer.drain()
        writer.close()
        async with listener.heard:
            await asyncio.wait_for(listener.heard.wait_for(lambda: None in listener.parts), 30)
        assert b"".join(filter(None, listener.parts)) == b"a" * 1000

    talk(conversation, app=listener)


def test_who_drips_is_heard_and_who_goes_silent_is_let_go() -> None:
    async def conversation(site: Site) -> None:
        drops = [b"a"] * 60  # 20 ms apart: longer than the time that a silence may take
        assert statuses(await site.say(HEAD % LONG_BODY, *drops, b"a" * (LONG_BODY - 60))) == [200]
        assert site.seen.pop() == ("/long", b"a" * LONG_BODY)
        assert statuses(await site.say(HEAD % LONG_BODY, b"a")) == [499]

    with patch.multiple(http1, BODY_SECONDS=0.5):
        talk(conversation)


class Reader:
    """An application that lends its memory to the body that it reads."""

    def __init__(self, memory: int) -> None:
        self.budget = Budget(memory)
        self.sizes: list[int] = []
        self.held: list[int] = []
        self.is_done = asyncio.Event()
        self.news = asyncio.Event()

    async def has_read(self, size: int) -> None:
        while sum(self.sizes) < size:
            self.news.clear()
            await self.news.wait()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with self.budget.share() as share, scope["extensions"][EXTENSION](share):
            while True:
                message = await receive()
                self.sizes.append(len(message.get("body", b"")))
                self.held.append(self.budget.held(b""))
                self.news.set()
                if not message.get("more_body"):
                    break
            self.is_done.set()
            await send({"type": "http.response.start", "status": 200})
            await send({"type": "http.response.body"})


@pytest.mark.parametrize(
    ("memory", "lent", "piece"), [(100 * MOST, http1.BUFFER_COST, MOST), (MOST, 0, MOST // 2)]
)
def test_large_pieces_are_for_requests_that_have_memory_for_them(
    memory: int, lent: int, piece: int
) -> None:
    reader = Reader(memory)

    async def conversation(site: Site) -> None:
        answer = await site.say(HEAD % (8 * MOST) + b"a" * (8 * MOST))
        assert statuses(answer) == [200]
        await reader.is_done.wait()

    talk(conversation, app=reader)
    assert sum(reader.sizes) == 8 * MOST
    assert max(reader.held) == lent
    assert max(reader.sizes) <= piece
    assert reader.budget.held(b"") == 0


def test_who_takes_long_or_leaves_gives_the_memory_back() -> None:
    reader = Reader(100 * MOST)

    async def conversation(site: Site) -> None:
        _, writer = await asyncio.open_connection("127.0.0.1", site.port)
        writer.write(HEAD % (8 * MOST) + b"a" * (4 * MOST) + b"b")
        await reader.has_read(4 * MOST + 1)
        assert http1.BUFFER_COST in reader.held
        assert reader.budget.held(b"") == 0
        writer.write(b"a" * (2 * MOST))
        await reader.has_read(6 * MOST + 1)
        writer.close()
        await reader.is_done.wait()

    with patch.object(http1, "HELD_SECONDS", 0.05):
        talk(conversation, app=reader)
    assert reader.budget.held(b"") == 0
