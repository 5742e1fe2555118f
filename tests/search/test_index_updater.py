"""The search index stays consistent with the tree after changes, restarts and damage."""

import random
from pathlib import Path

import pytest

from aeorsync.core.paths import parse
from aeorsync.node.search import index_updater
from aeorsync.node.search.database import Counts, full_text
from aeorsync.node.search.index_updater import RETRY_DELAY_MS
from aeorsync.node.storage.changes.operations import delete, rename
from aeorsync.runtime.worker import WorkerExitedError
from tests.search import samples
from tests.support.storage.repositories import exchange, memory_repository, put
from tests.support.storage.search import IndexedRepository


def change(kept: IndexedRepository, operation: object) -> None:
    kept.repository.commit(operation).result(30)  # type: ignore[arg-type]


def test_tree_is_indexed_in_steps_and_then_tracked(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index_updater, "PATHS_PER_STEP", 4)
    for number in range(10):
        put(kept.repository, f"/a/{number}.txt", f"text {number}".encode())
    assert kept.follower.step()
    kept.write_and_index({"/a/0.txt": b"changed meanwhile", "/a/00.txt": b"came meanwhile"})
    assert kept.find("text", looks="content") == [f"/a/{number}.txt" for number in range(1, 10)]
    assert kept.find("meanwhile") == ["/a/0.txt", "/a/00.txt"]
    put(kept.repository, "/a/late.txt", b"late")
    kept.restart_updater()
    kept.update_index()
    assert kept.find("late") == ["/a/late.txt"]


def test_feed_change_ahead_of_the_head_is_indexed_with_the_head(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept.write_and_index({"/a.txt": b"early"})
    put(kept.repository, "/b.txt", b"a word")
    before = kept.repository.head
    put(kept.repository, "/c.txt", b"a word")
    with monkeypatch.context() as patch:
        patch.setattr(kept.repository.store, "head", lambda: before)
        kept.update_index()
        assert kept.find("word") == ["/b.txt"]
    kept.update_index()
    assert kept.find("word") == ["/b.txt", "/c.txt"]


def test_walk_resumes_after_a_restart(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index_updater, "PATHS_PER_STEP", 4)
    for number in range(10):
        put(kept.repository, f"/{number}.txt", b"x")
    kept.follower.step()
    kept.restart_updater()
    kept.follower.step()
    kept.follower.refresh_counts()
    assert kept.follower.counts.entries == 8


def test_deletions_and_renames_are_followed_without_reading_again(kept: IndexedRepository) -> None:
    kept.write_and_index({"/a/b.txt": b"some words"})
    kept.worker.calls.clear()
    change(kept, lambda draft: rename(draft, parse("/a"), parse("/c")))
    kept.update_index()
    assert kept.find("words") == ["/c/b.txt"]
    assert "extract_text" not in kept.worker.calls
    change(kept, lambda draft: delete(draft, parse("/c/b.txt")))
    kept.update_index()
    assert kept.find("words") == []
    assert kept.find("b", looks="name") == []
    assert kept.follower.counts == Counts(entries=1)


def test_equal_files_are_read_once(kept: IndexedRepository) -> None:
    kept.write_and_index({f"/{number}.txt": b"equal" for number in range(5)})
    assert kept.worker.calls.count("extract_text") == 1
    assert len(kept.find("equal")) == 5
    assert kept.follower.counts == Counts(entries=5, texts=1)


def test_file_type_follows_its_own_name_even_if_an_identical_file_has_another(
    kept: IndexedRepository,
) -> None:
    kept.write_and_index({"/a.pdf": samples.docx("word"), "/hidden.html": b"<tag>"})
    change(kept, lambda draft: rename(draft, parse("/a.pdf"), parse("/a.docx")))
    kept.write_and_index({"/open.txt": b"<tag>"})
    assert (kept.find("word"), kept.find("tag")) == (["/a.docx"], ["/open.txt"])


def test_a_file_that_is_renamed_just_before_it_is_read_is_found(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    def rename_first(name: str, *arguments: object) -> object:
        if name == "due_texts":
            monkeypatch.undo()
            change(kept, lambda draft: rename(draft, parse("/a.txt"), parse("/b.txt")))
        return call(name, *arguments)

    call = kept.worker.call
    monkeypatch.setattr(kept.worker, "call", rename_first)
    kept.write_and_index({"/a.txt": b"word"})
    assert kept.find("word") == ["/b.txt"]


def test_only_the_conflict_winner_is_indexed(kept: IndexedRepository) -> None:
    other = memory_repository(8, kept.clock)
    put(kept.repository, "/a.txt", b"ours")
    put(other, "/a.txt", b"theirs")
    exchange(kept.repository, other)
    kept.update_index()
    assert kept.find("theirs") == ["/a.txt"]
    assert kept.find("ours") == []
    other.close()


def test_truncated_feed_triggers_a_tree_comparison(kept: IndexedRepository) -> None:
    kept.write_and_index({f"/{number}.txt": f"text {number}".encode() for number in range(20)})
    change(kept, lambda draft: delete(draft, parse("/3.txt")))
    put(kept.repository, "/4.txt", b"other words")
    kept.repository.store.trim_feed(kept.repository.head.seq)
    kept.worker.calls.clear()
    kept.update_index()
    assert len(kept.find("text", looks="content")) == 18
    assert kept.find("other") == ["/4.txt"]
    assert kept.worker.calls.count("extract_text") == 1


@pytest.mark.parametrize("harm", ["removed", "damaged", "of another version"])
def test_an_index_that_had_to_be_replaced_gets_all_files_again(
    kept: IndexedRepository, harm: str
) -> None:
    kept.write_and_index({"/a.txt": b"text"})
    kept.worker.index._db.execute("PRAGMA user_version=1")
    kept.worker.index.close()
    del kept.worker.index  # simulate a restart of the indexer process
    if harm == "removed":
        kept.path.unlink()
    elif harm == "damaged":
        kept.path.write_bytes(b"no database" * 1000)
    kept.update_index()
    assert kept.find("text") == ["/a.txt"]


def test_missing_content_is_retried_later_without_side_effects(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.node.storage.content.files._READ_BATCH", 1)
    text = f"text {random.Random(0).randbytes(300_000).hex()}"
    version = put(kept.repository, "/a.txt", text.encode())
    *_, name = [name for _, name, _ in kept.repository.references(version.content)]
    [chunk] = kept.repository.stored_chunks([name])
    kept.repository.store.sweep((), [name], 1 << 60)
    kept.update_index()
    assert kept.find("text") == []
    assert kept.find("a", looks="name") == ["/a.txt"]
    assert kept.repository.lost_chunks.list_to_fetch(10) == []
    kept.repository.store.put_chunks([chunk])
    kept.update_index()
    assert kept.find("text") == []
    kept.clock.now += RETRY_DELAY_MS
    kept.update_index()
    assert kept.find("text") == ["/a.txt"]
    [row] = kept.worker.index._db.execute("SELECT head, rest FROM texts")
    assert len(full_text(*row)) == len(text)  # without the pieces of the first try


def test_unreadable_or_oversized_file_is_counted_as_failed_and_found_by_name(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    whole = samples.pdf("text")
    monkeypatch.setattr(index_updater.formats, "MAX_FILE_BYTES", len(whole) - 1)
    kept.write_and_index({"/broken.docx": b"no archive", "/large.pdf": whole, "/a.txt": b"text"})
    assert kept.follower.counts == Counts(entries=3, texts=3, failed=2)
    assert kept.find("broken") == ["/broken.docx"]
    assert kept.find("text") == ["/a.txt"]


def test_pdfs_are_read_once_their_library_is_there(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index_updater.formats, "unavailable_extractors", lambda: ["pdf"])
    kept.write_and_index({"/a.pdf": b"%PDF"})
    assert kept.follower.counts == Counts(entries=1, texts=1)
    monkeypatch.undo()
    kept.worker.is_lost = True  # restart the indexer process
    kept.restart_updater()
    kept.update_index()
    assert kept.follower.counts.failed == 1  # it was read, and is no PDF


def test_records_of_the_system_are_not_found(kept: IndexedRepository) -> None:
    kept.write_and_index({"/.aeordb-other/a.txt": b"text"})
    assert kept.follower.counts == Counts()


@pytest.mark.parametrize("needs_s", [3, 1000])
def test_a_text_that_takes_long_is_read_after_all_others(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch, needs_s: float
) -> None:
    call, read = kept.worker.call, list[tuple[object, float]]()

    def slowly(name: str, *arguments: object, work_s: float = 0) -> object:
        if name == "extract_text":
            read.append((arguments[1], round(work_s)))
            if len(read) == 1:
                put(kept.repository, "/c.txt", b"comes meanwhile")
            if arguments[1] == "page" and work_s < needs_s:
                raise WorkerExitedError("it took too long")
        return call(name, *arguments)

    monkeypatch.setattr(kept.worker, "call", slowly)
    kept.write_and_index({"/a.txt": b"easy", "/b.html": b"hard"})
    assert read == [("page", 1), ("text", 1), ("text", 1), ("page", 5)]
    is_read = needs_s < 5
    assert (kept.find("hard"), kept.follower.counts.failed) == (["/b.html"] * is_read, not is_read)


def test_small_texts_are_committed_together(
    kept: IndexedRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index_updater, "STEP_S", 1000)
    kept.write_and_index({"/first.txt": b"word"})
    log = Path(f"{kept.worker.path}-wal")
    before = log.stat().st_size
    kept.write_and_index({f"/{number}.txt": b"word %d" % number for number in range(100)})
    assert kept.find("99", looks="content") == ["/99.txt"]
    assert log.stat().st_size - before < 100 * 4096, "less than a page for each file"


def test_index_is_complete_only_after_text_extraction(kept: IndexedRepository) -> None:
    put(kept.repository, "/a.txt", b"word")
    while not kept.follower.was_fully_indexed:
        kept.follower.step()
    assert kept.find("word") == ["/a.txt"]
    put(kept.repository, "/hidden.txt", b"other")
    kept.follower.step()
    assert kept.follower.was_fully_indexed
