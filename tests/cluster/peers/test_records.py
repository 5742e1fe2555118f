"""Tests for validating and storing peer connection settings."""

import msgspec
import pytest

from aeorsync.errors import BadRequestError
from aeorsync.node.cluster.peers.records import (
    CursorRecord,
    PeerConnectionRecord,
    PeerConnectionStore,
    changed_fields,
    is_valid_id,
    parse_filters,
    parse_label,
    parse_peer_settings,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.compression import Encoding
from aeorsync.wire.limits import MAX_BANDWIDTH
from aeorsync.wire.peer_states import Direction
from aeorsync.wire.peers import PeerPatch, PeerSettings
from tests.cluster.pairs import NOW


def test_labels_and_filters_are_bounded() -> None:
    assert parse_label(None) is None
    assert parse_label("") is None
    assert parse_label("US West") == "US West"
    assert parse_filters(None) is None
    assert parse_filters([]) is None
    assert parse_filters(["/public/**"]) == ("/public/**",)
    for label in ("x" * 256, "a\nb", "\x1b[2J"):
        with pytest.raises(BadRequestError):
            parse_label(label)
    for globs in (["/a"] * 101, ["[" * 5]):
        with pytest.raises(BadRequestError):
            parse_filters(globs)


def test_omitted_settings_are_unchanged_and_null_clears_them() -> None:
    assert parse_peer_settings(PeerSettings(), NOW) == {}
    taken_back = parse_peer_settings(PeerPatch(label=None, sync_paths=None, excludes=[]), NOW)
    assert taken_back == {"label": None, "sync_paths": None, "excludes": None}


def test_setting_strings_are_parsed_and_normalized() -> None:
    terms = PeerPatch(
        address="HTTP://B:1/", direction="push", compression="none", bandwidth_limit=MAX_BANDWIDTH
    )
    assert parse_peer_settings(terms, NOW) == {
        "address": "http://b:1",
        "direction": Direction.PUSH,
        "compression": Encoding.NONE,
        "bandwidth_limit": MAX_BANDWIDTH,
    }


@pytest.mark.parametrize(
    ("terms", "told"),
    [
        (PeerSettings(direction="Both"), "both, pull, push"),
        (PeerSettings(compression=""), "zstd, gzip, none"),
        (PeerSettings(bandwidth_limit=MAX_BANDWIDTH + 1), str(MAX_BANDWIDTH)),
        (PeerPatch(address="b:1"), "address"),
    ],
)
def test_invalid_setting_error_lists_the_allowed_values(terms: PeerSettings, told: str) -> None:
    with pytest.raises(BadRequestError, match=told):
        parse_peer_settings(terms, NOW)


def test_only_differing_fields_count_as_changes() -> None:
    record = PeerConnectionRecord(id=1, address="http://b:1", label="b")
    assert changed_fields(record, {"label": "b", "enabled": True, "excludes": ("/a",)}) == {
        "excludes": ("/a",)
    }


@pytest.mark.parametrize(
    ("direction", "pulls", "pushes"),
    [("both", True, True), ("pull", True, False), ("push", False, True)],
)
def test_direction_determines_pulling_and_pushing(
    direction: str, *, pulls: bool, pushes: bool
) -> None:
    record = PeerConnectionRecord(id=1, address="http://b", direction=Direction(direction))
    assert (record.pulls, record.pushes) == (pulls, pushes)


@pytest.mark.parametrize(
    ("number", "is_one"),
    [(1, True), ((1 << 63) - 1, True), (0, False), (-1, False), (1 << 63, False)],
)
def test_an_id_fits_63_bits_and_is_not_zero(number: int, *, is_one: bool) -> None:
    assert is_valid_id(number) is is_one


def test_connections_and_cursors_are_remembered_until_they_are_removed(ours: Repository) -> None:
    book = PeerConnectionStore(ours)
    first = PeerConnectionRecord(id=9, address="http://a", added_at=1)
    second = PeerConnectionRecord(
        id=2, address="http://b", node_id=5, sync_paths=("/x/**",), added_at=2
    )
    book.save(second)
    book.save(first)
    assert book.load_all() == [first, second]
    cursor = CursorRecord(node_id=5, database=6, sync_paths=("/x/**",), cursor="c", synced_at=7)
    book.save_cursor(second, cursor)
    assert book.pull_position(second) == cursor
    assert book.pull_position(first) is None
    book.save_cursor(first, cursor)
    book.drop_cursor(first)
    assert book.pull_position(first) is None
    book.remove(second)
    assert book.load_all() == [first]
    assert book.pull_position(second) is None


def test_old_record_keeps_only_non_default_values_as_overrides(
    ours: Repository,
) -> None:
    book = PeerConnectionStore(ours)
    plain = {"id": 1, "address": "http://a", "compression": "zstd", "bandwidth_limit": 0}
    changed = {**plain, "id": 2, "compression": "gzip", "bandwidth_limit": 500}
    for record in (plain, changed):
        ours.set_record("links", str(record["id"]), msgspec.msgpack.encode(record))
    first, second = book.load_all()
    assert (first.compression, first.bandwidth_limit) == (None, None)
    assert (second.compression, second.bandwidth_limit) == (Encoding.GZIP, 500)


def test_explicit_setting_is_stored_even_if_it_equals_the_default(ours: Repository) -> None:
    connection = PeerConnectionRecord(
        id=1, address="http://a", compression=Encoding.ZSTD, bandwidth_limit=0
    )
    PeerConnectionStore(ours).save(connection)
    assert PeerConnectionStore(ours).load_all() == [connection]
