"""The records of what WebDAV clients have read are bounded, and merge across nodes."""

from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync.core.paths import TreePath, from_key
from aeorsync.core.versions import check_version, decode_entry
from aeorsync.node.storage.commit.draft import MAX_OPEN_VERSIONS, Draft
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.records import dav_reads
from aeorsync.node.storage.records.dav_reads import (
    MAX_CONTEXT,
    SLOT_RECORDS,
    SLOTS,
    DisplacedVersions,
    PendingReads,
    ReadBeforeWrite,
    ReadRecord,
    ReadTable,
    SeenVersion,
)
from aeorsync.node.storage.repository import Repository
from tests.support.storage.repositories import open_repository

OWNER = b"k" * 16


@pytest.fixture
def repository(tmp_path: Path) -> Iterator[Repository]:
    repository = open_repository(tmp_path)
    yield repository
    repository.close()


def make_read_record(number: int, at_ms: int = 1) -> ReadRecord:
    """A record in the first slot."""
    return ReadRecord(
        (number * SLOTS).to_bytes(8), b"prog", at_ms, SeenVersion(b"contents", ((1, at_ms),))
    )


def save_records(repository: Repository, *reads: ReadRecord) -> None:
    batch = {(OWNER, one.file): (one,) for one in reads}
    repository.commit(lambda draft: dav_reads.save_batch(batch, draft)).result()


def stored_records(repository: Repository, *reads: ReadRecord) -> list[ReadRecord]:
    with repository.view() as view:
        return [found for one in reads for found in ReadTable(view, OWNER).find(one.file)]


def test_a_full_slot_drops_what_came_first_even_if_its_clock_was_ahead(
    repository: Repository,
) -> None:
    reads = [make_read_record(number, at_ms=100 - number) for number in range(3 * SLOT_RECORDS)]
    for one in reads:
        save_records(repository, one)
    assert stored_records(repository, *reads) == reads[-SLOT_RECORDS:]


def test_an_earlier_record_never_replaces_a_later_one(repository: Repository) -> None:
    save_records(repository, make_read_record(1, at_ms=9))
    save_records(repository, make_read_record(1, at_ms=5))
    assert stored_records(repository, make_read_record(1)) == [make_read_record(1, at_ms=9)]


def test_the_largest_record_fits_into_a_slot_that_peers_accept(repository: Repository) -> None:
    dots = tuple((2**63 + number, 2**63) for number in range(MAX_OPEN_VERSIONS))
    seen = SeenVersion(b"contents", dots[:MAX_CONTEXT])
    extras = (
        ReadBeforeWrite(2**62, seen),
        2**62,
        DisplacedVersions(2**62, dots, b"moved to"),
        b"contents",
    )
    largest = ReadRecord(bytes(8), b"prog", 2**62, seen, *extras)
    save_records(repository, replace(largest, file=make_read_record(1).file), largest)
    assert stored_records(repository, make_read_record(1), largest) == [largest]
    with repository.view() as view:
        [(_, data)] = view.tombstones(system=True)
    check_version(decode_entry(data).versions[0])


def test_concurrent_versions_of_a_slot_are_merged_and_garbage_is_ignored(
    repository: Repository,
) -> None:
    save_records(repository, make_read_record(1), make_read_record(2, at_ms=9))
    with repository.view() as view:
        [(key, data)] = view.tombstones(system=True)
    path, [first] = TreePath(from_key(key)), decode_entry(data).versions
    repository.commit(lambda draft: draft.write(path, state_of(first, target="no records")))
    save_records(repository, make_read_record(2, at_ms=5), make_read_record(3))

    def elsewhere(draft: Draft) -> None:
        draft.write(path, state_of(first), ())
        draft.write(path, state_of(first, target="\u00e9"), ())

    repository.commit(elsewhere).result()
    expected = [make_read_record(1), make_read_record(2, at_ms=9), make_read_record(3)]
    assert stored_records(repository, *expected) == expected


def test_pending_reads_are_bounded_and_outlast_a_batch_that_is_older(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(dav_reads, "MAX_PENDING", 2)
    pending = PendingReads()
    for number in range(3):
        pending.add(OWNER, make_read_record(number))
    batch = pending.batch()
    assert list(batch.values()) == [(make_read_record(1),), (make_read_record(2),)]
    pending.add(OWNER, make_read_record(2, at_ms=2))
    pending.discard(batch)
    assert list(pending.batch().values()) == [(make_read_record(2, at_ms=2),)]


def test_a_deeply_nested_slot_from_a_peer_has_no_records():
    before_unknown_field = b"\x91\x94\xc4\x01f\xc4\x01p\x01\x93\xc4\x01c\x90"
    slot = before_unknown_field + b"\x91" * 100_000
    assert dav_reads.parse_slot(b64encode(slot).decode()) == []
