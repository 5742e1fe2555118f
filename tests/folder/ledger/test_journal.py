"""The ledger's journal: its stored format is stable, and its cache matches the disk."""

import sqlite3
import threading
from contextlib import closing, suppress
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.versions import Kind
from aeorsync.device.folder.ledger.database import LedgerWriteError
from aeorsync.device.folder.ledger.journal import ChangeKind, PathRecords, Release
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.model.steps import SentChange

DAY_NS = 86_400 * 1_000_000_000
FINGERPRINT_FIELDS = (2, 5, 7, 9, 11, True)
SYNCED = SyncedState(
    Fingerprint(Kind.FILE, *FINGERPRINT_FIELDS[1:]), 7, b"hash", b"chunks", '"etag"', "v"
)

# Rows that released clients have written: name, stored text, attribute and value.
RELEASED_FORMATS: list[tuple[str, str, str, object]] = [
    ("cursor", "c0ffee", "cursor", "c0ffee"),
    ("cluster", "brave", "cluster", "brave"),
    ("policies", "p1", "policies", "p1"),
    ("doubt", "", "server_in_doubt", True),
    ("root", "12:34", "root", "12:34"),
    ("folder id", "0123", "folder_id", "0123"),
    ("generation", "key 1-a 2-b", "generation", "key 1-a 2-b"),
    ("tag", "0123abcd", "tag", "0123abcd"),
    ("rules", "", "patterns_digest", ""),
    ("ignore-files", '{"":"d1","a b":"d2"}', "ignore_files", {"": "d1", "a b": "d2"}),
    ("deletions", "01", "deletion_flags", "01"),
    ("places", "", "knows_exclusions", True),
    ("ended", "1797000000000", "last_full_pass_ms", 1797000000000),
    ("problems", '[["a","disk","full"]]', "problems", [("a", "disk", "full")]),
    ("released", "", "has_new_releases", True),
    (
        "sent 0a",
        '[["a",[2,5,7,9,11,true],7,"aGFzaA==","Y2h1bmtz",true],["b",null,0,"","",false]]',
        "unconfirmed_commits",
        {
            "0a": [
                SentChange("a", FINGERPRINT_FIELDS, 7, b"hash", b"chunks", is_new=True),
                SentChange("b", None),
            ]
        },
    ),
    ("made a b/c", "", "unreported_changes", {"a b/c": ChangeKind.NEW}),
    ("made edited", "edited", "unreported_changes", {"edited": ChangeKind.EDITED}),
    ("made gone", "deleted", "unreported_changes", {"gone": ChangeKind.DELETED}),
    ("placing a", "", "replacing", {"a": True}),
    ("held a", "", "held", {"a": Release.WAITING}),
    ("held b", "released", "held", {"b": Release.RELEASED}),
    ("held ", "released", "folder_hold", Release.RELEASED),
    ("conflict a", "[2]", "conflicts", {"a": 2}),
    ("place a", "disk", "exclusions", {"a": "disk"}),
    ("elsewhere a", "", "placeholders", {"a": True}),
    (
        "hidden a",
        (
            '{"fingerprint":[2,5,7,9,11,true],"mtime_ns":7,"content":"aGFzaA==",'
            '"chunks":"Y2h1bmtz","base":"\\"etag\\"","version":"v","is_racy":false}'
        ),
        "hidden",
        {"a": SYNCED},
    ),
]
# Written with a further field at the end, the permissions.
EXTENDED_FORMATS = {
    "sent 0a": (
        '[["a",[2,5,7,9,11,true],7,"aGFzaA==","Y2h1bmtz",true,null],["b",null,0,"","",false,null]]'
    ),
    "hidden a": (
        '{"fingerprint":[2,5,7,9,11,true],"mtime_ns":7,"content":"aGFzaA==","chunks":"Y2h1bmtz",'
        '"base":"\\"etag\\"","version":"v","is_racy":false,"permissions":null}'
    ),
}


def rows(ledger: Ledger) -> dict[str, str]:
    with closing(sqlite3.connect(ledger.path)) as database:
        return dict(database.execute("SELECT name, value FROM notes").fetchall())


def add_row(ledger: Ledger, name: str, text: str) -> None:
    """Write a row directly, as another process would."""
    with closing(sqlite3.connect(ledger.path)) as database, database:
        database.execute("INSERT OR REPLACE INTO notes VALUES (?, ?)", (name, text))


@pytest.mark.parametrize(
    ("name", "text", "attribute", "value"),
    RELEASED_FORMATS,
    ids=[name for name, *_ in RELEASED_FORMATS],
)
def test_every_journal_row_is_read_and_written_in_the_released_format(
    ledger: Ledger, name: str, text: str, attribute: str, value: Any
) -> None:
    add_row(ledger, name, text)
    found = getattr(ledger.journal, attribute)
    if isinstance(found, PathRecords):
        assert found.all() == value
        found.clear()
        assert rows(ledger) == {}
        found.update(value)
    else:
        assert found == value
        setattr(ledger.journal, attribute, None)
        assert rows(ledger) == {}
        setattr(ledger.journal, attribute, value)
    assert rows(ledger) == {name: EXTENDED_FORMATS.get(name, text)}


def test_unknown_rows_of_a_newer_client_are_kept(ledger: Ledger) -> None:
    add_row(ledger, "something new", "1")
    add_row(ledger, "new", "2")
    ledger.journal.cursor = "c"
    ledger.journal.cursor = None
    assert rows(ledger) == {"something new": "1", "new": "2"}


def test_the_journal_is_read_once_for_all_passes(ledger: Ledger) -> None:
    ledger.journal.unreported_changes.update({"a": ChangeKind.NEW, "b": ChangeKind.EDITED})
    ledger.close()
    with Ledger(ledger.path) as again:
        asked: list[str] = []
        again._db.set_trace_callback(asked.append)
        for _ in range(3):
            assert again.journal.cursor is None
            assert len(again.journal.unreported_changes) == 2
            assert "a" in again.journal.unreported_changes
            again.journal.unreported_changes.update({"a": ChangeKind.NEW})
        assert len(asked) == 1


def test_a_failed_write_does_not_change_the_cache(ledger: Ledger) -> None:
    ledger.journal.cursor = "before"
    pages = ledger.select("PRAGMA page_count")[0][0]
    ledger.select(f"PRAGMA max_page_count = {pages}")
    with pytest.raises(LedgerWriteError):
        ledger.journal.cursor = "x" * 100_000
    assert ledger.journal.cursor == "before"


def test_other_threads_do_not_see_uncommitted_changes(ledger: Ledger) -> None:
    seen: list[str | None] = []
    reader = threading.Thread(target=lambda: seen.append(ledger.journal.cursor))
    with suppress(ZeroDivisionError), ledger.transaction():
        ledger.journal.cursor = "new"
        reader.start()
        reader.join(0.1)
        raise ZeroDivisionError
    reader.join()
    assert seen == [None]


def test_tombstones_record_deletions_for_sixty_days(ledger: Ledger) -> None:
    tombstones = ledger.journal.tombstones
    assert not tombstones
    tombstones.add(
        [("a b", SYNCED), ("folder", SyncedState(Fingerprint(Kind.DIRECTORY)))], 100 * DAY_NS
    )
    stored = {"gone a b": '100 v "etag"', "gone folder/": "100  ", "graves swept": "100"}
    assert rows(ledger) == stored
    assert ledger.journal.tombstones.has_folder("folder")
    found = tombstones.get("a b")
    assert found is not None
    assert (found.version, found.base) == ("v", '"etag"')
    assert tombstones.get("folder") is None
    tombstones.add([("later", SYNCED)], 160 * DAY_NS)
    assert tombstones.get("a b") is not None
    tombstones.add([("last", SYNCED)], 161 * DAY_NS)
    assert [path for path in ("a b", "later", "last") if tombstones.get(path)] == ["later", "last"]
    tombstones.clear()
    assert not tombstones


PATHS = st.sampled_from(["a", "a b", "c"])
STEPS = st.one_of(
    st.tuples(st.just("cursor"), st.sampled_from([None, "1", "2"])),
    st.tuples(st.just("made"), st.dictionaries(PATHS, st.sampled_from([None, *ChangeKind]))),
    st.tuples(st.just("clear"), st.none()),
)


@settings(max_examples=20)
@given(blocks=st.lists(st.tuples(st.booleans(), st.lists(STEPS, max_size=4)), max_size=8))
def test_the_cache_matches_the_disk_after_any_rollback(
    tmp_path_factory: pytest.TempPathFactory, blocks: list[tuple[bool, list[tuple[str, Any]]]]
) -> None:
    with Ledger(tmp_path_factory.mktemp("ledger") / "ledger.sqlite3") as ledger:
        for is_undone, steps in blocks:
            with suppress(ZeroDivisionError), ledger.transaction():
                for what, value in steps:
                    match what:
                        case "cursor":
                            ledger.journal.cursor = value
                        case "made":
                            ledger.journal.unreported_changes.update(value)
                        case _:
                            ledger.journal.unreported_changes.clear()
                if is_undone:
                    raise ZeroDivisionError
            with Ledger(ledger.path, read_only=True) as disk:
                assert ledger.journal.cursor == disk.journal.cursor
                assert (
                    ledger.journal.unreported_changes.all()
                    == disk.journal.unreported_changes.all()
                )
