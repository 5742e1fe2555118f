"""Tests for the typed peer client and its validation of responses."""

import asyncio
import gzip
import tracemalloc
from collections.abc import Callable
from typing import Any
from unittest.mock import ANY

import httpx
import msgspec
import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import BadRequestError, UnauthorizedError, UnavailableError
from aeorsync.remote import peer as calls
from aeorsync.remote.connection import Connection
from aeorsync.remote.peer import DiffPage, PeerClient
from aeorsync.runtime.concurrency.throttle import Throttle
from aeorsync.wire import limits
from aeorsync.wire.compression import Encoding
from aeorsync.wire.deltas import Delta
from aeorsync.wire.framing import Chunk, Codec, Kind, encode, encode_chunk
from aeorsync.wire.peers import ClockReadings, Heartbeat, HelloEvent, JoinRequest, RootChangedEvent
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE, DiffEnd, DiffHeader, pack
from tests.support.cluster.peer import Body, encode_event, stream_pieces
from tests.support.timing.loops import run

pytestmark = pytest.mark.usefixtures("virtual_time")
HEADER = encode(Kind.HEADER, pack(DiffHeader(5, 6, "00", "1")))
ENTRIES = encode(Kind.ENTRIES, pack([(b"a", b"b")]))
END = encode(Kind.END, pack(DiffEnd("c", more=False, root_hash="00")))
EMPTY_HEADER, EMPTY_END = encode(Kind.HEADER, pack({})), encode(Kind.END, pack({}))


class Peer:
    """A peer that always returns the same response."""

    def __init__(self, *pieces: bytes, status: int = 200, encoding: str | None = None) -> None:
        def answer(request: httpx.Request) -> httpx.Response:
            self.last = request
            fields = {"Content-Encoding": encoding} if encoding else {}
            return httpx.Response(status, headers=fields, stream=Body(stream_pieces(pieces)))

        self.remote = PeerClient(
            Connection("http://peer", lambda: "t", httpx.MockTransport(answer))
        )

    @property
    def last_request(self) -> object:
        """The body of the last request."""
        return msgspec.json.decode(self.last.content)

    def page(self) -> DiffPage:
        """Request a diff page."""
        return run(self.remote.fetch_changes(None, None, None))


def chunk_frame(data: bytes) -> bytes:
    return encode_chunk(chunk_id(data), Codec.RAW, len(data), data)


@pytest.mark.parametrize("size", [1, 7, 1000])
def test_a_page_is_read_however_it_is_cut(size: int) -> None:
    whole = HEADER + ENTRIES + ENTRIES + END
    peer = Peer(*(whole[at : at + size] for at in range(0, len(whole), size)))
    page = peer.page()
    assert (page.header.node_id, page.header.database) == (5, 6)
    assert page.parts == [pack([(b"a", b"b")])] * 2
    assert page.end == DiffEnd("c", more=False, root_hash="00")


def test_a_diff_request_carries_the_cursor_and_the_node_id() -> None:
    peer = Peer(HEADER, END)
    run(peer.remote.fetch_changes("mark", ["/a/**"], 9))
    assert peer.last_request == {"cursor": "mark", "paths": ["/a/**"], "node_id": 9}
    fields = [peer.last.headers[name] for name in ("Accept", "X-AeorSync-Node", "Authorization")]
    assert fields == [FRAMES_TYPE, "9", "Bearer t"]
    peer.page()
    assert (peer.last_request, peer.last.headers.get("X-AeorSync-Node")) == ({}, None)


BROKEN = {
    "nothing": b"",
    "header only": HEADER,
    "no end": HEADER + ENTRIES,
    "no header": END,
    "entries first": ENTRIES + END,
    "cut": HEADER + ENTRIES[:-1],
    "after the end": HEADER + END + ENTRIES,
    "broken header": encode(Kind.HEADER, b"\xc1") + END,
    "broken end": HEADER + encode(Kind.END, b"\x91\xa1c"),
    "unknown frame": b"\x09\x00\x00\x00\x00",
    "huge frame": b"\x02\xff\xff\xff\xff",
    "something else": b"<html>",
}


@pytest.mark.parametrize("answer", BROKEN.values(), ids=BROKEN)
def test_a_page_that_breaks_the_protocol_is_refused(answer: bytes) -> None:
    with pytest.raises(BadRequestError):
        Peer(answer).page()


@pytest.mark.parametrize("frame", [ENTRIES, encode(Kind.ENTRIES, b"")], ids=["full", "empty"])
def test_a_page_of_too_many_frames_is_cut_off(
    monkeypatch: pytest.MonkeyPatch, frame: bytes
) -> None:
    monkeypatch.setattr(calls, "MAX_PAGE_BYTES", 10_000)
    with pytest.raises(BadRequestError, match="page over 10000 bytes"):
        Peer(HEADER, frame * (10_000 // limits.FRAME_MEMORY_OVERHEAD + 1), END).page()


def test_a_peer_may_abort_a_response_with_a_reason() -> None:
    failure = encode(Kind.ERROR, pack({"error": "the disk is gone", "code": "X"}))
    with pytest.raises(UnavailableError, match="aborted the response: the disk is gone"):
        Peer(HEADER, ENTRIES, failure).page()
    with pytest.raises(UnavailableError, match="no reason"):
        Peer(HEADER, encode(Kind.ERROR, b"\xc1")).page()


def fetch(peer: Peer, *ids: bytes) -> tuple[list[list[Chunk | Delta]], set[bytes]]:
    taken: list[list[Chunk | Delta]] = []

    async def take(chunks: list[Chunk | Delta]) -> None:
        taken.append(chunks)

    return taken, run(peer.remote.fetch_chunks(ids, take))


def test_chunks_are_handed_over_a_few_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(calls, "MIN_BATCH_BYTES", 100)
    bodies = [bytes([i]) * 60 for i in range(5)]
    peer = Peer(EMPTY_HEADER, *map(chunk_frame, bodies), EMPTY_END)
    taken, missing = fetch(peer, *map(chunk_id, bodies))
    assert [len(chunks) for chunks in taken] == [2, 2, 1]
    assert [chunk.stored for chunks in taken for chunk in chunks] == bodies
    assert missing == set()
    assert peer.last.content == b"".join(map(chunk_id, bodies))
    assert peer.last.headers["Content-Type"] == IDS_TYPE


def test_chunks_that_the_peer_omits_are_reported_as_missing() -> None:
    here, gone, forgotten = (chunk_id(data) for data in (b"here", b"gone", b"forgotten"))
    frames = (EMPTY_HEADER, chunk_frame(b"here"), encode(Kind.MISSING, gone), EMPTY_END)
    _, missing = fetch(Peer(*frames), here, gone, forgotten)
    assert missing == {gone, forgotten}


@pytest.mark.parametrize(
    "frames",
    [
        (EMPTY_HEADER, chunk_frame(b"other"), EMPTY_END),
        (EMPTY_HEADER, chunk_frame(b"asked"), chunk_frame(b"asked"), EMPTY_END),
        (EMPTY_HEADER, encode(Kind.CHUNK, b"short"), EMPTY_END),
        (EMPTY_HEADER, chunk_frame(b"asked")),
        (EMPTY_HEADER, chunk_frame(b"asked")[:-1]),
    ],
    ids=["not asked for", "twice", "torn", "no end", "cut"],
)
def test_chunks_that_break_the_protocol_are_refused(frames: tuple[bytes, ...]) -> None:
    with pytest.raises(BadRequestError):
        fetch(Peer(*frames), chunk_id(b"asked"))


async def test_events_are_yielded_in_order_and_unknown_events_are_skipped() -> None:
    told = {"hello": HelloEvent(5, 6, "00", 7, "1"), "root": RootChangedEvent("01", 8)}
    told["heartbeat"] = Heartbeat(ClockReadings(1, 2, 5))
    peer, due = (
        Peer(
            encode_event("weather", {"sun": True}),
            *map(encode_event, told, told.values(), strict=True),
        ),
        [],
    )
    events = peer.remote.stream_events(9, 1, due.append)
    assert [await anext(events) for _ in told] == list(told.values())
    with pytest.raises(UnavailableError, match="ended its event stream"):
        await anext(events)
    assert set(due) == {15}  # older nodes promise no more than heartbeats
    assert peer.last.url.query == b"node_id=9"


@pytest.mark.parametrize(
    "ask",
    [
        lambda remote: remote.probe_clock(5),
        lambda remote: remote.log_in("aeor_k_x"),
        lambda remote: remote.join(JoinRequest("http://me")),
    ],
    ids=["clock", "token", "join"],
)
@pytest.mark.parametrize("answer", [b"", b"[]", b'{"t0":"x"}', b"\xff", b"[" * 5000])
def test_malformed_response_is_rejected(
    ask: Callable[[PeerClient], object], answer: bytes
) -> None:
    with pytest.raises(BadRequestError):
        run(ask(Peer(answer).remote))  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("ask", "question", "answer", "result"),
    [
        (
            lambda remote: remote.log_in("k"),
            {"api_key": "k"},
            {"token": "t", "expires_in": 5},
            "t",
        ),
        (lambda remote: remote.wake(9), {"node_id": 9}, {"accepted": True}, ANY),
        (
            lambda remote: remote.leave(9, 5, 9.0),
            {"node_id": 9, "told": 5},
            {"removed": True},
            True,
        ),
    ],
    ids=["token", "wake", "leave"],
)
def test_small_call_sends_its_body_and_returns_the_result_or_raises(
    ask: Callable[[PeerClient], Any], question: object, answer: object, result: object
) -> None:
    peer = Peer(msgspec.json.encode(answer))
    assert (run(ask(peer.remote)), peer.last_request) == (result, question)
    with pytest.raises(UnauthorizedError):
        run(ask(Peer(b'{"error":"no"}', status=401).remote))


# Compression


def gzip_peer(*pieces: bytes) -> Peer:
    """Return a peer that is asked for gzip and declares its response as gzip."""
    peer = Peer(*pieces, encoding="gzip")
    peer.remote.encoding = Encoding.GZIP
    return peer


def test_a_compressed_page_is_read_as_if_it_were_not() -> None:
    peer = gzip_peer(gzip.compress(HEADER + ENTRIES + END))
    assert peer.page().parts == [pack([(b"a", b"b")])]
    assert peer.last.headers["Accept-Encoding"] == "gzip"


@pytest.mark.parametrize("encoding", ["gzip", "br", pytest.param("x" * 9000, id="long")])
def test_unrequested_content_encoding_is_rejected(encoding: str) -> None:
    with pytest.raises(BadRequestError, match="was not requested"):
        Peer(gzip.compress(HEADER + END), encoding=encoding).page()


@pytest.mark.parametrize("body", [b"plain", gzip.compress(HEADER + END)[:-3]], ids=["none", "cut"])
def test_a_broken_compression_is_refused(body: bytes) -> None:
    with pytest.raises(BadRequestError):
        gzip_peer(body).page()


def test_a_decompression_bomb_uses_no_more_memory_than_a_page(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(calls, "MAX_PAGE_BYTES", 1_000_000)
    peer = gzip_peer(gzip.compress(HEADER + encode(Kind.ENTRIES, bytes(500_000)) * 60, 1))
    tracemalloc.start()
    try:
        with pytest.raises(BadRequestError, match="page over"):
            peer.page()
        assert tracemalloc.get_traced_memory()[1] < 20_000_000
    finally:
        tracemalloc.stop()


def test_the_throttle_counts_bytes_as_transferred() -> None:
    paid: list[int] = []

    class Till(Throttle):
        async def wait_for_bandwidth(
            self, size: int, timer: asyncio.Timeout | None = None
        ) -> None:
            assert timer is not None
            paid.append(size)

    body = gzip.compress(EMPTY_HEADER + chunk_frame(bytes(100_000)) + EMPTY_END)
    peer = gzip_peer(body[:40], body[40:])
    peer.remote.throttle = Till()
    fetch(peer, chunk_id(bytes(100_000)))
    assert paid == [40, len(body) - 40]
