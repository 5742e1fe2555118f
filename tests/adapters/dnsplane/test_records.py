"""Records of dnsplane and the files that hold them."""

from collections.abc import Iterator
from contextlib import closing

import msgspec
import pytest

from aeorsync.core.paths import parse
from aeorsync.errors import BadRequestError
from aeorsync.node.adapters.dnsplane.messages import Snapshot
from aeorsync.node.adapters.dnsplane.records import (
    FOLDER,
    RecordFiles,
    SnapshotTracker,
    import_snapshot,
)
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.repository import Repository
from tests.support.storage.repositories import entry_at, files, memory_repository, pull, put
from tests.support.timing.clock import FakeClock

A = b'{"name":"a.example.","type":"A","value":"192.0.2.1","ttl":60}'
LONGER = A.replace(b"60", b"90")
B = b'{"name":"b.example.","type":"A","value":"192.0.2.2","ttl":60}'


@pytest.fixture
def repository() -> Iterator[Repository]:
    opened = memory_repository()
    yield opened
    opened.close()


def import_records(repository: Repository, sender: str, *records: bytes) -> int:
    return import_snapshot(
        RecordFiles(repository), sender, [msgspec.Raw(one) for one in records], None
    )


def stored_records(repository: Repository) -> list[bytes]:
    snapshot = SnapshotTracker(RecordFiles(repository)).own_snapshot(FakeClock().now_ms())
    return [bytes(record) for record in snapshot.records or ()]


def test_a_snapshot_deletes_only_what_its_node_wrote(repository: Repository) -> None:
    import_records(repository, "x", A)
    import_records(repository, "y", B)
    assert stored_records(repository) == [A, B]
    assert import_records(repository, "y") == 1
    assert stored_records(repository) == [A]
    assert import_records(repository, "new") == 0


def test_record_changed_by_someone_else_is_not_deleted(repository: Repository) -> None:
    import_records(repository, "x", A)
    (path,) = (path for path in files(repository) if path.endswith(".json"))
    put(repository, path, LONGER)
    assert import_records(repository, "x") == 0
    assert stored_records(repository) == [LONGER]


def test_returning_record_updates_the_file_that_a_user_named(
    repository: Repository,
) -> None:
    put(repository, "/dnsrecords/mine.json", b" " + A)
    assert import_records(repository, "x", A) == 0
    assert import_records(repository, "x", LONGER) == 1
    assert [path for path in files(repository) if path.endswith(".json")] == [
        "/dnsrecords/mine.json"
    ]
    assert stored_records(repository) == [LONGER]


@pytest.mark.parametrize(
    "bad", [b"1", b"[]", b'{"name":"\xff"}', b'{"a":"' + b"x" * 65536 + b'"}']
)
def test_a_snapshot_with_anything_but_records_changes_nothing(
    repository: Repository, bad: bytes
) -> None:
    import_records(repository, "x", A)
    with pytest.raises(BadRequestError):
        import_records(repository, "x", B, bad)
    assert stored_records(repository) == [A]


def test_names_cannot_lead_out_of_the_folder(repository: Repository) -> None:
    import_records(
        repository, "x", b'{"name":"../../etc/0/25.","type":"*","value":"v"}', b'{"x":1}'
    )
    assert all(
        path.count("/") <= 2 and path.startswith("/dnsrecords") for path in files(repository)
    )
    assert len(stored_records(repository)) == 2


def test_node_that_lost_its_sequence_number_is_accepted_again(repository: Repository) -> None:
    senders = SnapshotTracker(RecordFiles(repository))
    senders.record_import(Snapshot("x", 9, 1000))
    assert not senders.is_newer(Snapshot("x", 9, 1000))
    assert not senders.is_newer(Snapshot("x", 8, 1000))
    assert senders.is_newer(Snapshot("x", 10, 900))
    assert senders.is_newer(Snapshot("x", 1, 1001))
    assert not senders.is_newer(Snapshot("", 1, 1001))


def test_repeated_sequence_number_is_skipped_whatever_its_time(repository: Repository) -> None:
    senders = SnapshotTracker(RecordFiles(repository))
    senders.record_import(Snapshot("x", 9, 1000))
    assert not senders.is_newer(Snapshot("x", 9, 1001))


def test_response_timestamp_is_the_time_of_the_last_change() -> None:
    clock = FakeClock()
    repository = memory_repository(wall=clock)
    senders = SnapshotTracker(RecordFiles(repository))
    import_records(repository, "x", A)
    written_at = clock.now_ms() // 1000
    clock.now += 3_600_000
    first = senders.own_snapshot(clock.now_ms())
    assert first.timestamp_unix == written_at
    put(repository, "/elsewhere", b"")
    assert senders.own_snapshot(clock.now_ms() + 5).seq == first.seq
    import_records(repository, "x")
    last = senders.own_snapshot(clock.now_ms())
    assert last.seq > first.seq
    assert last.timestamp_unix == written_at + 3600
    assert last.records == ()
    repository.close()


def test_file_edited_to_hold_another_record_keeps_it(repository: Repository) -> None:
    import_records(repository, "x", A)
    (path,) = (path for path in files(repository) if path.endswith(".json"))
    put(repository, path, B)
    import_records(repository, "x", A)  # it has not pulled since
    assert sorted(stored_records(repository)) == [A, B]
    import_records(repository, "x")
    assert stored_records(repository) == [B]


@pytest.mark.parametrize("later", [(), (A,)], ids=["deleted", "changed"])
def test_snapshot_does_not_remove_a_version_that_conflicts_with_its_record(
    repository: Repository, later: tuple[bytes, ...]
) -> None:
    import_records(repository, "x", A)
    (path,) = (path for path in files(repository) if path.endswith(".json"))
    with closing(memory_repository(9)) as other:
        pull(other, repository)
        put(other, path, B)
        import_records(repository, "x", A.replace(b"60", b"70"))
        import_records(repository, "x", LONGER)
        pull(repository, other)
    assert stored_records(repository) == [LONGER]
    import_records(repository, "x", *later)
    assert import_records(repository, "x", *later) == 0
    kept = [one.content for one in entry_at(repository, path).versions if not one.deleted]
    assert B in [b"".join(repository.read(one)) for one in kept]
    assert stored_records(repository) == list(later or [B])


def test_folder_that_never_had_records_causes_no_remote_deletions(
    repository: Repository,
) -> None:
    put(repository, "/dnsrecords/README.txt", b"Records go here.")
    put(repository, "/dnsrecords/first.json", b"{")
    senders = SnapshotTracker(RecordFiles(repository))
    assert senders.own_snapshot(1).node_id == ""
    import_records(repository, "x", A)
    repository.commit(lambda draft: operations.delete(draft, FOLDER, recursive=True)).result()
    assert senders.own_snapshot(2).node_id


def test_a_record_that_was_saved_on_windows_stays_a_record(repository: Repository) -> None:
    put(repository, "/dnsrecords/mine.json", b"\xef\xbb\xbf" + A + b"\r\n")
    assert stored_records(repository) == [A]


def test_updated_record_is_sent_when_two_files_hold_the_same_record(
    repository: Repository,
) -> None:
    put(repository, "/dnsrecords/a.json", A)
    put(repository, "/dnsrecords/copy.json", A)
    import_records(repository, "x", LONGER)
    assert stored_records(repository) == [LONGER]


@pytest.mark.parametrize("at_s", [0, -62_135_596_800])
def test_a_snapshot_without_a_real_time_is_dated_now(repository: Repository, at_s: int) -> None:
    import_snapshot(RecordFiles(repository), "x", [msgspec.Raw(A)], at_s)
    (path,) = (path for path in files(repository) if path.endswith(".json"))
    assert entry_at(repository, path).versions[0].mtime > 0


def test_invalid_file_keeps_its_last_valid_record_unless_it_was_deleted() -> None:
    clock, path = FakeClock(), parse("/dnsrecords/mine.json")
    with closing(memory_repository(wall=clock)) as repository:
        for text in (A, LONGER, LONGER[:-1], b""):
            put(repository, path, text)
            clock.now += 5_000
        assert stored_records(repository) == [LONGER]
        assert import_records(repository, "x", LONGER) == 0
        repository.commit(lambda draft: operations.delete(draft, path)).result()
        clock.now += 5_000
        put(repository, path, b"{")
        assert stored_records(repository) == []


def test_a_snapshot_from_before_an_edit_does_not_undo_it() -> None:
    clock = FakeClock()
    with closing(memory_repository(wall=clock)) as repository:
        then = clock.now_ms() // 1000
        clock.now += 60_000
        put(repository, "/dnsrecords/mine.json", LONGER)
        for at_s, wanted in ((then, LONGER), (then + 120, A)):
            import_snapshot(RecordFiles(repository), "x", [msgspec.Raw(A)], at_s)
            assert stored_records(repository) == [wanted]
