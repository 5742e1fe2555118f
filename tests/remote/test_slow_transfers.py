"""Tests that transfers outlast the usual timeout when an upload limit slows them."""

import asyncio

import httpx
import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import ResponseTimeoutError
from aeorsync.remote.connection import Connection
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.concurrency.upload_limit import UploadLimit
from aeorsync.wire.framing import Codec, Kind, encode, encode_chunk
from aeorsync.wire.push import OfferHeader
from aeorsync.wire.sync import pack
from tests.support.timing.loops import now, run

pytestmark = pytest.mark.usefixtures("virtual_time")

HOUR_S = 3600
DATA = bytes(200_000)
FRAME = encode_chunk(chunk_id(DATA), Codec.RAW, len(DATA), DATA)


def client_of(respond) -> PeerClient:
    return PeerClient(Connection("http://peer.test", None, httpx.MockTransport(respond)))


async def fetch_at(rate: int) -> float:
    """Fetch a chunk from a peer with an upload limit, and return the seconds that it took."""
    body = encode(Kind.HEADER, pack({})) + FRAME + encode(Kind.END, pack({}))
    remote = client_of(lambda _: httpx.Response(200, content=UploadLimit(rate).pace(body)))
    began = now()
    assert not await remote.fetch_chunks([chunk_id(DATA)], lambda _: asyncio.sleep(0))
    return now() - began


def test_response_that_arrives_steadily_may_take_over_ten_minutes() -> None:
    assert run(fetch_at(200), HOUR_S) == pytest.approx(1000, abs=5)


def test_response_that_barely_moves_still_times_out() -> None:
    with pytest.raises(ResponseTimeoutError):
        run(fetch_at(10), HOUR_S)


def test_push_obeys_the_limit_and_may_take_over_ten_minutes() -> None:
    def respond(request: httpx.Request) -> httpx.Response:
        assert FRAME in request.content
        assert request.headers["content-length"] == str(len(request.content))
        return httpx.Response(200, stream=httpx.ByteStream(b'{"stored":1,"refused":[]}'))

    async def push() -> float:
        remote, began = client_of(respond), now()
        remote.upload_limit = UploadLimit(200)
        await remote.push_chunks(OfferHeader(node_id=1, database=1), [FRAME])
        return now() - began

    assert run(push(), HOUR_S) == pytest.approx(1000, abs=5)
