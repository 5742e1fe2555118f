"""The index of files by content: what an import writes, what a lookup reads, and its migration."""

import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from itertools import count
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Kind
from aeorsync.device.folder.ledger import content_index
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.recent import RecentDeletion
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.model.local import Fingerprint, SyncedState

COMMIT_SIZE = 1000
FILE_COUNT = 20_000
PAGE_SIZE = 4096


@pytest.fixture(autouse=True)
def small_groups(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(content_index, "FILES_PER_GROUP", 2 * COMMIT_SIZE)


def content_of(number: int) -> bytes:
    return content_hash(b"%d" % number)


def state_of(number: int) -> SyncedState:
    return SyncedState(Fingerprint(Kind.FILE, 1, 1, 1, number), 1, content_of(number))


def import_files(ledger: Ledger, start: int, stop: int, per_directory: int = 100) -> None:
    for first in range(start, stop, COMMIT_SIZE):
        numbers = range(first, first + COMMIT_SIZE)
        with ledger.transaction(durable=False):
            ledger.record_synced((f"{at // per_directory}/{at}", state_of(at)) for at in numbers)


def count_steps(db: sqlite3.Connection, lookup: Callable[[], object]) -> int:
    """Return how many instructions SQLite runs. Reading a row takes at least one."""
    on_step = Mock(return_value=0)
    db.set_progress_handler(on_step, 1)
    lookup()
    db.set_progress_handler(None, 1)
    return on_step.call_count


def index_names(path: Path) -> list[str]:
    with closing(sqlite3.connect(path)) as db:
        text = "SELECT name FROM sqlite_master WHERE type = 'index' AND tbl_name = 'entries'"
        return [name for (name,) in db.execute(text)]


@pytest.fixture
def released(tmp_path: Path) -> Path:
    """A ledger with the plain index of 0.5.0."""
    with Ledger(tmp_path / "released.sqlite3") as ledger:
        import_files(ledger, 0, 2 * COMMIT_SIZE)
        ledger._db.executescript(
            "DROP INDEX entries_by_group_and_content; DROP TABLE sqlite_stat1;"
            "CREATE INDEX entries_by_content ON entries (content) WHERE kind = 2"
        )
    return ledger.path


@pytest.mark.parametrize("per_directory", [5, 1000])
def test_a_commit_of_an_import_rewrites_few_pages_of_a_large_ledger(
    ledger: Ledger, per_directory: int
) -> None:
    import_files(ledger, 0, FILE_COUNT, per_directory)
    ledger.select("PRAGMA wal_checkpoint(TRUNCATE)")
    import_files(ledger, FILE_COUNT, FILE_COUNT + COMMIT_SIZE, per_directory)
    # A plain index has over 200 pages by now, and a thousand random hashes reach nearly all.
    assert Path(f"{ledger.path}-wal").stat().st_size < 100 * PAGE_SIZE


def test_equal_files_are_found_in_all_groups(ledger: Ledger) -> None:
    import_files(ledger, 0, FILE_COUNT)
    ledger.record_synced([("new/copy", state_of(7))])
    assert {path for path, _ in ledger.find_by_content(content_of(7))} == {"0/7", "new/copy"}
    assert ledger.duplicated_contents() == {content_of(7)}
    inode = state_of(7).fingerprint.inode
    assert ledger.has_file(content_of(7), inode)
    assert not ledger.has_file(content_of(7), inode + 1)


def test_lookups_do_not_read_all_rows(ledger: Ledger) -> None:
    import_files(ledger, 0, FILE_COUNT)
    back = RecentDeletion("back", content_of(7), 0, 0, 0, is_young=False)
    gone = RecentDeletion("gone", content_of(-1), 0, 0, 0, is_young=False)
    ledger.recent.record_deletions(Side.LOCAL, [back, gone])
    assert ledger.recent.deletions(Side.LOCAL) == [gone]
    for lookup in (
        lambda: ledger.find_by_content(gone.content),
        lambda: ledger.has_file(gone.content, 1),
        lambda: ledger.recent.deletions(Side.LOCAL),
    ):
        assert count_steps(ledger._db, lookup) < FILE_COUNT / 20


def test_a_released_ledger_is_migrated_unless_it_is_only_read(released: Path) -> None:
    with Ledger(released, read_only=True) as ledger:
        assert ledger.find_by_content(content_of(7)) == [("0/7", state_of(7))]
    assert index_names(released) == ["entries_by_content"]
    with Ledger(released) as ledger:
        assert ledger.find_by_content(content_of(7)) == [("0/7", state_of(7))]
        assert count_steps(ledger._db, lambda: ledger.find_by_content(b"")) < COMMIT_SIZE
        assert ledger.select("PRAGMA user_version") == [(1,)]
    assert index_names(released) == ["entries_by_group_and_content"]


def test_a_kill_during_the_migration_leaves_a_ledger_that_is_migrated_later(
    released: Path, tmp_path: Path
) -> None:
    numbers, remains = count(), []

    def copy_files(_statement: str) -> None:
        """Keep what a kill before a statement would leave."""
        remains.append(tmp_path / f"killed-{next(numbers)}")
        for suffix in ("", "-wal"):
            shutil.copy(f"{released}{suffix}", f"{remains[-1]}{suffix}")

    with closing(sqlite3.connect(released, isolation_level=None)) as db:
        db.execute("PRAGMA cache_size=5")  # so that uncommitted pages reach the log
        db.execute("SELECT * FROM notes")
        db.set_trace_callback(copy_files)
        content_index.migrate(db)
    assert Path(f"{remains[-1]}-wal").stat().st_size > 0
    for path in remains:
        assert index_names(path) == ["entries_by_content"]
        with Ledger(path) as ledger:
            assert ledger.select("PRAGMA integrity_check") == [("ok",)]
            assert ledger.find_by_content(content_of(7)) == [("0/7", state_of(7))]


def test_a_ledger_keeps_its_index_if_there_is_no_space_to_migrate(released: Path) -> None:
    with closing(sqlite3.connect(released, isolation_level=None)) as db:
        db.execute("VACUUM")
        db.execute("PRAGMA max_page_count=1")  # that is, as many as it has
        content_index.migrate(db)
        assert not db.in_transaction
    assert index_names(released) == ["entries_by_content"]
