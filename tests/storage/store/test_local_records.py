"""Tests for the encodings of local records, which released data folders contain."""

import msgspec
import pytest

from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.node.storage.store.base import Head
from aeorsync.node.storage.store.local_records import (
    DECIMAL,
    FLAG,
    RAW,
    TEXT,
    LocalRecordMap,
    RecordEncoding,
    as_json,
    msgpack_encoding,
)
from aeorsync.runtime.clock import SystemClock
from tests.support.storage.memory_store import MemoryStore


class Point(msgspec.Struct):
    x: int


@pytest.mark.parametrize(
    ("form", "value", "data"),
    [
        (RAW, b"\0", b"\0"),
        (TEXT, "Büro", "Büro".encode()),
        (DECIMAL, 12, b"12"),
        (FLAG, True, b"1"),
        (msgpack_encoding(dict[int, int]), {1: 2}, b"\x81\x01\x02"),
        (as_json(Point), Point(3), b'{"x":3}'),
    ],
)
def test_note_encodings_are_stable(
    form: RecordEncoding[object], value: object, data: bytes
) -> None:
    store, kind = (
        MemoryStore(Head(EMPTY_ROOT, EMPTY_ROOT, 0, 0, 1, 0, 7), SystemClock()),
        LocalRecordMap("a", form),
    )
    assert kind.at("b").read(store) is None
    kind.at("b").write(store, value)
    assert store.get_record("a", "b") == data
    assert kind.all(store) == {"b": value}
    kind.at("b").remove(store)
    assert kind.all(store) == {}
