"""Chunk signatures and the deltas computed from them."""

import struct
from contextlib import suppress
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.chunks.signature import (
    apply_delta,
    check_signature,
    chunk_signature,
    encode_delta,
)
from aeorsync.errors import BadRequestError

OLD = Random(1).randbytes(120_000)
PARTS = chunk_signature(OLD)


@settings(max_examples=25)
@given(st.data())
def test_delta_reconstructs_a_chunk_after_any_edit(data: st.DataObject) -> None:
    plain = OLD
    for _ in range(data.draw(st.integers(0, 6))):
        at = data.draw(st.integers(0, len(plain)))
        gone = data.draw(st.integers(0, 5000))
        plain = plain[:at] + data.draw(st.binary(max_size=50)) + plain[at + gone :]
    steps = encode_delta(plain, [PARTS])
    assert apply_delta(steps, OLD, len(plain)) == plain
    assert len(steps) < 6 * 9000 + 100


@settings(max_examples=25)
@given(st.binary(max_size=10_000), st.lists(st.binary(max_size=3000), max_size=4))
def test_delta_round_trips_for_arbitrary_bytes(plain: bytes, old: list[bytes]) -> None:
    steps = encode_delta(plain, [chunk_signature(one) for one in old])
    assert apply_delta(steps, b"".join(old), len(plain)) == plain


def test_a_small_edit_takes_about_one_part() -> None:
    plain = OLD[:60_000] + b"12345678" + OLD[60_008:]
    assert len(encode_delta(plain, [PARTS])) < 5000
    assert len(encode_delta(b"!" + OLD, [PARTS])) < 5000
    assert encode_delta(OLD, [PARTS]) == struct.pack(">II", 0, len(OLD))


def test_parts_of_several_chunks_are_found_in_any_order() -> None:
    other = Random(2).randbytes(50_000)
    plain = other[-40_000:] + OLD[:40_000]
    steps = encode_delta(plain, [chunk_signature(OLD), chunk_signature(other)])
    assert len(steps) < 6000
    assert apply_delta(steps, OLD + other, len(plain)) == plain


def test_parts_take_a_hundredth_of_a_chunk_and_are_refused_if_cut_off() -> None:
    assert 0 < len(PARTS) < len(OLD) // 50
    assert len(PARTS) % 10 == 0
    assert chunk_signature(b"") == b""
    with pytest.raises(BadRequestError):
        check_signature(PARTS[:-1])


@pytest.mark.parametrize(
    "steps",
    [
        b"\0",
        struct.pack(">I", 0),
        struct.pack(">II", 0, 31),
        struct.pack(">II", 0, 33),
        struct.pack(">II", 1, 32),
        struct.pack(">II", 2**31 - 1, 2**32 - 1),
        struct.pack(">I", (1 << 31) | 32) + bytes(31),
        struct.pack(">I", (1 << 31) | 32) + bytes(33),
        struct.pack(">II", 0, 32) + struct.pack(">I", 1 << 31) + b"x",
        struct.pack(">II", 0, 32) * 1000,
    ],
)
def test_invalid_delta_is_rejected(steps: bytes) -> None:
    with pytest.raises(BadRequestError):
        apply_delta(steps, bytes(32), 32)


@given(st.binary(max_size=200), st.integers(0, 300))
def test_any_bytes_are_an_error_or_the_size_they_claim(steps: bytes, size: int) -> None:
    with suppress(BadRequestError):
        assert len(apply_delta(steps, OLD, size)) == size
