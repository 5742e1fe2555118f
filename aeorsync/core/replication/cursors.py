"""Defines the cursor of a peer or client that reads changes: ``/sync/diff`` tokens.

A reader without a cursor gets a full listing. The cursor contains the position of the feed at the
start of the listing. After the listing the reader follows the feed from that position, so it
misses no change that was made meanwhile.

    phase       position
    -----       --------
    FEED        in the feed, after ``seq``
    LIVE        in the listing of live entries, past ``key``; the listing began at ``seq``
    TOMBSTONES  in the listing of tombstones, past ``key``; the listing began at ``seq``

A cursor has two encodings:

    text         between nodes: base64url(msgpack [epoch, seq, phase, key])     no padding
                 followed by . and a mark if it was issued under a filter
    hex token    in JSON, in place of a root: hex("aeorsync page 1" NUL, epoch u64, seq u64,
                 phase u8, key), big-endian; 66 digits or more, a root has 64

A token is not secret and grants nothing. The results depend on the reader's own access. An invalid
token parses as None, and the reader must start over. A reader whose token has a different epoch
must also start over.
"""

import re
import struct
from enum import IntEnum
from typing import Annotated

import msgspec

from aeorsync.core.encoders import encode_msgpack, from_base64url, to_base64url
from aeorsync.core.paths import MAX_PATH
from aeorsync.errors import DECODE_ERRORS

_TAG = b"aeorsync page 1\0"
_HEX_HEADER = struct.Struct(">16sQQB")
_MAX_TEXT_LENGTH = 2 * MAX_PATH
_BASE64_PATTERN = re.compile(r"[A-Za-z0-9_-]+\Z")
_HEX = re.compile(r"(?:[0-9a-f]{2})+\Z")


class Phase(IntEnum):
    """Whether the reader is in the feed or in a listing; the numbers are those on the wire."""

    FEED = 0
    LIVE = 1
    TOMBSTONES = 2


_U64 = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
_Key = Annotated[bytes, msgspec.Meta(max_length=MAX_PATH)]


class Cursor(msgspec.Struct, frozen=True, array_like=True):
    """The position of a reader."""

    epoch: _U64  # run of the database that issued `seq` (`Repository.epoch`)
    seq: _U64  # a row of its feed
    phase: Phase = Phase.FEED
    key: _Key = b""  # last tree key that was listed; empty in the feed, and where a listing begins


_decoder = msgspec.msgpack.Decoder(Cursor)


def format_cursor(cursor: Cursor, mark: str = "") -> str:
    """Format a cursor for exchange between nodes. ``mark`` identifies the reader's filter."""
    text = to_base64url(encode_msgpack(cursor))
    return f"{text}.{mark}" if mark else text


def parse_cursor(text: str, mark: str = "") -> Cursor | None:
    """Parse the output of `format_cursor`. Return None for any other text.

    A cursor with a different mark also yields None, because its filter hid changes that the reader
    now needs. A cursor without a mark is valid under every filter.
    """
    plain, _, theirs = text.partition(".")
    if len(plain) > _MAX_TEXT_LENGTH or len(plain) % 4 == 1 or not _BASE64_PATTERN.match(plain):
        return None
    raw = from_base64url(plain)
    try:
        cursor = _decoder.decode(raw)
    except DECODE_ERRORS:
        return None
    is_ours = theirs in {"", mark} and format_cursor(cursor, theirs) == text
    return cursor if is_ours else None


def cursor_mark(text: str) -> str:
    """Return the mark in the output of `format_cursor`."""
    return text.partition(".")[2]


def epoch_and_mark(text: str) -> tuple[int, str] | None:
    """Return the epoch and the mark in the output of `format_cursor`; None for any other text."""
    mark = cursor_mark(text)
    cursor = parse_cursor(text, mark)
    return None if cursor is None else (cursor.epoch, mark)


def format_hex(cursor: Cursor) -> str:
    """Return the hex token, which stands in place of a root in JSON."""
    fixed = _HEX_HEADER.pack(_TAG, cursor.epoch, cursor.seq, cursor.phase)
    return (fixed + cursor.key).hex()


def parse_hex(text: str) -> Cursor | None:
    """Return the cursor that `format_hex` printed; None for any other text, also for a root."""
    if len(text) > _MAX_TEXT_LENGTH + 2 * _HEX_HEADER.size or not _HEX.match(text):
        return None
    raw = bytes.fromhex(text)
    if len(raw) < _HEX_HEADER.size:
        return None
    tag, epoch, seq, phase = _HEX_HEADER.unpack_from(raw)
    key = raw[_HEX_HEADER.size :]
    is_ours = tag == _TAG and max(epoch, seq) < 1 << 63 and phase <= max(Phase)
    return Cursor(epoch, seq, Phase(phase), key) if is_ours else None
