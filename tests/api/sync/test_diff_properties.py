"""A client that reads a diff to the end has the whole tree, despite concurrent writes."""

from collections.abc import Callable
from contextlib import closing
from typing import Any
from unittest.mock import patch

from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.node.cluster import feed
from aeorsync.node.cluster.feed import ReaderFilter
from aeorsync.node.storage.commit.resolved_conflicts import is_history_key
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Change
from aeorsync.wire import limits
from tests.api.diff_readers import (
    FrameReader,
    JsonReader,
    Operation,
    Tree,
    all_entries,
    operations,
    perform,
)
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import memory_repository

turns = st.sampled_from(["turn", "turn", "catch up", "fork", "new"])
histories = st.lists(operations | turns, max_size=40)
small = st.integers(1, 3)


def read_during_writes(
    history: list[Operation | str], repository: Repository, new: Callable[[], Any]
) -> list[Any]:
    """Interleave readers with a history of writes, then let all readers catch up."""
    readers = [new()]
    for number, event in enumerate(history):
        reader = readers[number % len(readers)]
        match event:
            case "fork" if isinstance(reader, JsonReader):
                readers.append(reader.copy())
            case "turn" | "fork":
                reader.read_next_page()
            case "catch up":
                reader.catch_up()
            case "new":
                readers.append(new())
            case _:
                perform(repository, event)
    for reader in readers:
        reader.catch_up()
    return readers


@settings(max_examples=50)
@given(history=histories, page=small, scan=st.integers(1, 5), system=st.booleans())
def test_json_pages_lead_every_reader_to_the_tree(
    history: list[Operation | str], page: int, scan: int, *, system: bool
) -> None:
    repository, sieve = memory_repository(), ReaderFilter(shows_system=system)
    with patch.object(limits, "MAX_PAGE", page), patch.object(feed, "MAX_ROWS_PER_PAGE", scan):
        for reader in read_during_writes(
            history, repository, lambda: JsonReader(repository, sieve)
        ):
            assert reader.tree == Tree.from_repository(repository, system=system)
            assert reader.token == repository.head.root.hex()
    repository.close()


@settings(max_examples=50)
@given(histories, small, st.integers(1, 5))
def test_frames_deliver_every_key_despite_concurrent_writes(
    history: list[Operation | str], page: int, scan: int
) -> None:
    with (
        closing(memory_repository()) as repository,
        patch.multiple(feed, PAGE_ITEMS=page, MAX_ROWS_PER_PAGE=scan),
    ):
        for reader in read_during_writes(history, repository, lambda: FrameReader(repository)):
            assert reader.entries == all_entries(repository)
            told = len(reader.told)
            reader.catch_up()
            assert len(reader.told) == told


@settings(max_examples=25)
@given(st.lists(operations, max_size=30), st.integers(0, 30))
def test_entries_from_a_node_are_not_echoed_back_to_it(history: list[Operation], at: int) -> None:
    source, target = memory_repository(node=5), memory_repository(node=7)
    for operation in history[:at]:
        perform(target, operation)
    sieve = ReaderFilter(shows_system=True, includes_tombstones=True, reader_id=5)
    reader = FrameReader(target, sieve)
    reader.catch_up()
    before = len(reader.told)
    for operation in history[at:]:
        perform(source, operation)
    ours = all_entries(target)
    target.merge_peer_entries(list(all_entries(source).items()), via=5).result(timeout=30)
    reader.catch_up()
    for key in reader.told[before:]:
        # The source receives only entries that differ from its own.
        assert all_entries(target)[key] != all_entries(source).get(key)
        # Overwritten local versions are kept in the history, which is new to the source.
        assert key in ours or is_history_key(key)
    source.close()
    target.close()


def test_file_deleted_after_its_page_was_sent_is_reported_as_deleted() -> None:
    repository = memory_repository()
    perform(repository, ("put", "/a", 0))
    perform(repository, ("put", "/b", 0))
    reader = JsonReader(repository)
    with patch.object(limits, "MAX_PAGE", 1):
        reader.read_next_page()
        perform(repository, ("put", "/b1", 0))
        reader.read_next_page()
        reader.read_next_page()
        assert set(reader.tree.files) == {"/a", "/b", "/b1"}
        perform(repository, ("delete", "/b1", 0))
        reader.catch_up()
    assert set(reader.tree.files) == {"/a", "/b"}
    repository.close()


def test_a_commit_in_the_middle_of_a_page_is_left_for_the_next() -> None:
    repository = memory_repository()
    keep_no_versions(repository)
    perform(repository, ("put", "/a", 0))
    reader = FrameReader(repository)
    reader.catch_up()
    perform(repository, ("put", "/a", 1))
    read = repository.changes

    def read_late(after: int, limit: int) -> list[Change]:
        with patch.object(repository, "changes", read):
            perform(repository, ("put", "/b", 0))
        return read(after, limit)

    with patch.object(repository, "changes", read_late):
        reader.read_next_page()
    assert set(reader.entries) == {b"a"}
    reader.catch_up()
    assert reader.entries == all_entries(repository)
    repository.close()
