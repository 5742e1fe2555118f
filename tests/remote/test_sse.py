import time
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.errors import BadRequestError
from aeorsync.remote.sse import EventDecoder, ServerEvent

STREAM = (
    b": welcome\n"
    b"event: hello\r\ndata: {}\r\n\r\n"
    b"data:one\rdata: two\r\r"
    b"id: 7\nretry: 5\nevent: nothing\n\n"
    b"event: root\ndata: 1\n\n"
)
EVENTS = [
    ServerEvent("hello", b"{}"),
    ServerEvent("message", b"one\ntwo"),
    ServerEvent("root", b"1"),
]


@settings(max_examples=40)
@given(st.lists(st.integers(1, len(STREAM)), max_size=20))
def test_events_are_the_same_however_the_bytes_are_cut(cuts: list[int]) -> None:
    decoder = EventDecoder()
    marks = sorted({0, len(STREAM), *cuts})
    pieces = [STREAM[a:b] for a, b in pairwise(marks)]
    assert [event for piece in pieces for event in decoder.feed(piece)] == EVENTS


@settings(max_examples=40)
@given(st.binary(max_size=300), st.integers(1, 50))
def test_arbitrary_bytes_yield_events_or_a_bad_request_error(data: bytes, limit: int) -> None:
    decoder = EventDecoder(limit)
    try:
        events = decoder.feed(data)
    except BadRequestError:
        return
    assert all(len(event.data) <= limit for event in events)


@pytest.mark.parametrize(
    "stream",
    [b"data: " + b"x" * 100, b"data: 12345\n" * 20, b"x" * 100 + b"\n"],
    ids=["endless line", "endless event", "long unknown line"],
)
@pytest.mark.parametrize("step", [7, 1000])
def test_oversized_lines_and_events_are_rejected(stream: bytes, step: int) -> None:
    decoder = EventDecoder(limit=50)

    def feed() -> None:
        for at in range(0, len(stream), step):
            decoder.feed(stream[at : at + step])

    with pytest.raises(BadRequestError, match="too long"):
        feed()


def test_long_line_fed_byte_by_byte_takes_linear_time() -> None:
    decoder = EventDecoder()
    began = time.thread_time()
    for _ in range(200_000):
        decoder.feed(b"x")
    assert time.thread_time() - began < 2
    assert decoder.feed(b"\rdata: 1\r\r\n") == [ServerEvent("message", b"1")]


@pytest.mark.parametrize("cut", range(5))
def test_only_a_leading_byte_order_mark_is_skipped_also_if_it_is_split(cut: int) -> None:
    stream, decoder = b"\xef\xbb\xbfdata: 1\n\n\xef\xbb\xbfdata: 2\n\n", EventDecoder()
    events = decoder.feed(stream[:cut]) + decoder.feed(stream[cut:])
    assert events == [ServerEvent("message", b"1")]
