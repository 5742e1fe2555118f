"""Tests for dry runs and for long operations that are prepared outside the commit."""

from collections.abc import Callable
from contextlib import closing
from functools import partial
from unittest.mock import DEFAULT, patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.tree import merkle
from aeorsync.core.versions import NO_CONTENT, Dot, decode_entry
from aeorsync.errors import AeorError, BadRequestError, ConflictError, ReadOnlyError, StaleError
from aeorsync.node.storage.changes.operations import (
    FileState,
    copy,
    delete,
    make_folder,
    put_file,
    rename,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.revisions import PastRevision
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    files,
    get,
    memory_repository,
    put,
    put_many,
)


def put_operation(path: str) -> Callable[[Draft], object]:
    return partial(put_file, path=path, file=FileState(NO_CONTENT, ""))


def test_a_dry_run_leaves_no_trace_and_refuses_what_would_be_refused(node: Repository) -> None:
    put(node, "/a", b"a")
    before = node.head
    node.dry_run(put_operation("/new/b"))
    assert node.head == before
    put(node, "/new", b"there is no folder in its way")
    with pytest.raises(ConflictError, match="/a is a file"):
        node.dry_run(put_operation("/a/b"))
    with pytest.raises(ReadOnlyError, match="leaving"):
        node.dry_run(put_operation("/b"), Intent(write_check=lambda _: "this node is leaving"))
    with pytest.raises(BadRequestError, match="a past state"):
        PastRevision(node, (node.head.root, node.head.tombstone_root)).dry_run(put_operation("/b"))


def test_write_is_rejected_if_the_node_became_read_only_before_its_commit(
    node: Repository,
) -> None:
    reasons = list[str]()
    by = Intent(author=1, write_check=lambda _: next(iter(reasons), None))
    put(node, "/film", b"long", by=by)
    reasons.append("this node is leaving")
    with pytest.raises(ReadOnlyError, match="leaving"):
        put(node, "/film", b"longer", by=by)
    assert get(node, "/film") == b"long"


# A long operation runs concurrently with others, with the result of serial execution.

MOVING = partial(rename, path="/docs", to="/moved")


@pytest.fixture
def prepared_move(node: Repository) -> Callable[[Draft], object]:
    """Return a prepared but uncommitted move of a folder with three files."""
    put_many(node, ["/docs/a", "/docs/b", "/docs/sub/c", "/other"])
    return node.run_detached(MOVING)


def known_dots(node: Repository) -> list[Dot]:
    """Return the dots of all live versions, checking that they are unique and known."""
    with node.view() as view:
        dots = [one.dot for _, data in view.walk() for one in decode_entry(data).versions]
    assert len(set(dots)) == len(dots)
    assert all(n <= node.known_versions()[incarnation] for incarnation, n in dots)
    return dots


@pytest.mark.parametrize("path", ["/other", "/docs/a", "/docs/new", "/docs/sub/deep/er"])
def test_concurrent_write_stays_or_moves_with_its_folder(
    node: Repository, prepared_move: Callable, path: str
) -> None:
    put(node, path, b"newer")
    assert "/docs/a" in files(node)
    commit_operation(node, prepared_move)
    moved = dict.fromkeys(["/moved/a", "/moved/b", "/moved/sub/c", "/other"], b"x")
    assert files(node) == moved | {path.replace("/docs", "/moved"): b"newer"}


def test_prepared_move_fails_if_the_target_was_created_meanwhile(
    node: Repository, prepared_move: Callable
) -> None:
    put(node, "/moved", b"mine")
    with pytest.raises(AeorError, match="exists already"):
        commit_operation(node, prepared_move)
    assert {"/docs/a", "/moved"} <= files(node).keys()


def test_operation_that_failed_in_preparation_is_retried_at_commit(node: Repository) -> None:
    ready = node.run_detached(MOVING)
    put(node, "/docs/a", b"x")
    commit_operation(node, ready)
    assert files(node) == {"/moved/a": b"x"}


def in_one_commit(draft: Draft, first: Callable, *others: Callable) -> None:
    first(draft)
    for operation in others:
        draft.keep_operation()
        draft.begin_operation()
        operation(draft)


def test_prepared_move_sees_earlier_edits_in_the_same_commit(
    node: Repository, prepared_move: Callable
) -> None:
    commit_operation(node, in_one_commit, partial(delete, path="/docs/a"), prepared_move)
    assert files(node).keys() == {"/moved/b", "/moved/sub/c", "/other"}


def test_edits_after_a_prepared_move_in_the_same_commit_apply(
    node: Repository, prepared_move: Callable
) -> None:
    after = partial(delete, path="/moved/a"), partial(rename, path="/moved/b", to="/c")
    commit_operation(node, in_one_commit, prepared_move, *after)
    assert files(node).keys() == {"/c", "/moved/sub/c", "/other"}
    assert entry_at(node, "/docs/a") is not None
    assert node.store.conflicts(b"", 10) == []


def test_retried_commit_keeps_nothing_from_the_first_attempt(
    node: Repository, prepared_move: Callable
) -> None:
    def more(draft: Draft) -> None:
        if not commit.called:
            make_folder(draft, "/only/at/first")
        prepared_move(draft)
        make_folder(draft, "/moved/new")

    tries = [StaleError("another process was faster"), DEFAULT]
    with patch.object(node.store, "commit", wraps=node.store.commit, side_effect=tries) as commit:
        commit_operation(node, more)
    assert commit.call_count == 2
    assert known_dots(node)


def test_prepared_operations_use_unique_known_dots(
    node: Repository, prepared_move: Callable
) -> None:
    commit_operation(node, prepared_move)
    put(node, "/other", b"later")
    assert len(dict(known_dots(node))) > 1
    first, second = (
        node.run_detached(partial(copy, path="/moved", folder=to)) for to in ("/1", "/2")
    )
    commit_operation(node, second)
    commit_operation(node, first)
    assert known_dots(node)


def test_repeated_folder_moves_do_not_grow_version_vectors(
    node: Repository,
) -> None:
    put_many(node, ["/a/x"])
    for source, target in [("/a", "/b"), ("/b", "/a")] * 5:
        overtaken = node.run_detached(partial(rename, path=source, to=target))
        node.run_detached(partial(rename, path="/c", to=target))  # refused
        put(node, f"{source}/x", b"newer")
        commit_operation(node, overtaken)
        commit_operation(node, node.run_detached(partial(rename, path=target, to="/c")))
        commit_operation(node, node.run_detached(partial(rename, path="/c", to=target)))
    assert len(entry_at(node, "/a/x").context) <= 3


BY = Intent(author=5)
PATHS = st.sampled_from(["/a", "/a/x", "/a/y", "/a/x/z", "/b", "/b/x", "/c"])
ACTS = st.one_of(
    st.builds(partial, st.just(rename), path=PATHS, to=PATHS),
    st.builds(partial, st.just(copy), path=PATHS, folder=PATHS),
    st.builds(partial, st.just(delete), path=PATHS, recursive=st.just(value=True)),
    st.builds(partial, st.just(make_folder), path=PATHS),
)


@settings(max_examples=60)
@given(before=st.lists(ACTS, max_size=4), long=ACTS, meanwhile=st.lists(ACTS, max_size=3))
def test_prepared_operation_gives_the_same_result_as_serial_execution(
    before: list[Callable], long: Callable, meanwhile: list[Callable]
) -> None:
    with closing(memory_repository()) as apart, closing(memory_repository()) as plain:
        for one in (apart, plain):
            put_many(one, ["/a/x/z", "/b/x"])
            _outcomes(one, *before)
        ready = apart.run_detached(long, BY)
        assert _outcomes(apart, *meanwhile, ready) == _outcomes(plain, *meanwhile, long)
        assert _listing(apart) == _listing(plain)


def _outcomes(node: Repository, *operations: Callable) -> list[object]:
    found = []
    for operation in operations:
        try:
            found.append(node.commit(operation, BY).result(30))
        except AeorError as error:
            found.append(error.message)
    return found


def _listing(node: Repository) -> tuple[dict[str, bytes], dict[bytes, list[int]]]:
    """Return the files and the authors of each path's versions."""
    with node.view() as view:
        items = [*view.walk(), *view.tombstones()]
    return files(node), {
        key: [v.author for v in decode_entry(data).versions] for key, data in items
    }


def test_commit_of_a_prepared_move_does_no_per_file_work(
    node: Repository,
) -> None:
    put_many(node, [f"/docs/{number}" for number in range(1000)])
    ready, asked = node.run_detached(MOVING), list[str]()
    put(node, "/moved beside", b"x")
    with patch.object(merkle, "is_boundary", wraps=merkle.is_boundary) as cuts:
        node.commit(ready, Intent(write_check=asked.append, is_check_uniform=lambda: True)).result(
            30
        )
    assert (cuts.call_count < 500, len(asked)) == (True, 1)
    with node.view() as view:
        assert len(list(view.children("/moved"))) == 1000
