"""Tests for batches: atomic sets of changes, each with the base its writer saw."""

from concurrent.futures import ThreadPoolExecutor
from random import Random
from unittest.mock import DEFAULT, patch

import pytest

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.versions import Content, Kind, Vector, Version
from aeorsync.errors import BadRequestError, PreconditionError, StaleError
from aeorsync.node.storage.changes.batch import (
    Batch,
    DeleteChange,
    Done,
    FolderChange,
    Outcome,
    PutChange,
    apply_batch,
)
from aeorsync.node.storage.changes.operations import FileState, SymlinkState
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import conflict_versions, make_conflict, text, texts, winner
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    exchange,
    files,
    get,
    put,
    put_many,
)


def put_change(
    node: Repository, path: str, data: bytes, base: Vector | None = None, **state
) -> PutChange:
    return PutChange(path, FileState(node.store_bytes(data), "text/plain", **state), base)


def symlink_change(path: str, base: Vector | None = None, **state: object) -> PutChange:
    return PutChange(path, SymlinkState("x", Content(content_hash(b"x"), 1), **state), base)


def commit(
    node: Repository, *changes: object, refuses: bool = False, knows: bool = False
) -> Outcome:
    kinds = [
        [one for one in changes if isinstance(one, kind)]
        for kind in (DeleteChange, FolderChange, PutChange)
    ]
    return commit_operation(
        node,
        apply_batch,
        Batch(EVERYTHING, *kinds, refuses, node.known_versions() if knows else None),
    )


def edit(node: Repository, data: bytes, base: Version, *, refuses: bool = False) -> Done:
    """Write /f as a client does that has seen just one version."""
    return commit(node, put_change(node, "/f", data, base.context), refuses=refuses).puts[0]


# Bases


def test_edit_of_an_older_version_conflicts_with_the_newer_one(node: Repository) -> None:
    base = put(node, "/f", b"1")
    put(node, "/f", b"theirs")
    assert edit(node, b"mine", base).is_conflict
    assert sorted(texts(node)) == [b"mine", b"theirs"]
    assert {version.base for version in conflict_versions(node)} == {content_hash(b"1")}


def test_content_edit_conflicts_with_a_concurrent_mode_change(node: Repository) -> None:
    base = put(node, "/f", b"1")
    put(node, "/f", b"1", executable=True)
    assert edit(node, b"mine", base).is_conflict


@pytest.mark.parametrize("refuses", [False, True])
def test_a_commit_sent_again_changes_nothing(node: Repository, *, refuses: bool) -> None:
    changes = (
        put_change(node, "/a", b"2", put(node, "/a", b"1").context, mtime=5, executable=True),
        put_change(node, "/new", b"3", base=(), mtime=6),
        symlink_change("/l", base=()),
        DeleteChange("/gone", put(node, "/gone", b"1").context),
        FolderChange("/f"),
    )
    first, head = commit(node, *changes, refuses=refuses), node.head
    assert (texts(node, "/a"), any(done.is_conflict for done in first.puts)) == ([b"2"], False)
    assert commit(node, *changes, refuses=refuses).puts == first.puts
    assert node.head == head


def test_an_edit_of_a_loser_leaves_the_winner_alone(node: Repository) -> None:
    loser, shown = make_conflict(node, "/f")
    both = (
        put_change(node, "/f", b"edited", loser.context),
        put_change(node, "/f", b"winner", shown.context),
    )
    outcome, head = commit(node, *both), node.head
    assert texts(node) == [b"winner", b"edited"]
    assert [done.is_conflict for done in outcome.puts] == [True, True]
    assert commit(node, *both).puts[1].version == outcome.puts[1].version
    assert node.head == head


@pytest.mark.parametrize("refuses", [False, True])
def test_an_edit_of_the_winner_leaves_the_losers_alone(node: Repository, *, refuses: bool) -> None:
    _, shown = make_conflict(node, "/f")
    assert edit(node, b"edited", shown, refuses=refuses).is_conflict
    assert texts(node) == [b"edited", b"loser"]


def test_making_both_versions_equal_resolves_the_conflict(node: Repository) -> None:
    loser, _ = make_conflict(node, "/f")
    assert not edit(node, b"winner", loser).is_conflict
    assert texts(node) == [b"winner"]


def test_an_edit_brings_back_what_was_deleted_meanwhile(node: Repository) -> None:
    base = put(node, "/f", b"1")
    commit(node, DeleteChange("/f"))
    assert edit(node, b"2", base).is_conflict
    assert get(node, "/f") == b"2"


# Deleting


def test_delete_does_not_remove_an_unseen_version(node: Repository) -> None:
    late = DeleteChange("/f", put(node, "/f", b"1").context)
    put(node, "/f", b"2")
    with pytest.raises(PreconditionError):
        commit(node, late, refuses=True)
    assert commit(node, late).deletes[0].is_conflict
    assert get(node, "/f") == b"2"
    assert node.conflict("/f").visible.conflict_type == "ModifyDelete"
    head = node.head
    commit(node, late)
    assert node.head == head


@pytest.mark.parametrize(("side", "stays"), [(0, b"winner"), (1, b"loser")])
def test_to_delete_one_side_does_not_drop_the_other(
    node: Repository, side: int, stays: bytes
) -> None:
    commit(node, DeleteChange("/f", make_conflict(node, "/f")[side].context))
    assert texts(node) == [stays]


def test_deleting_a_version_that_has_not_arrived_is_rejected(
    node: Repository, other: Repository
) -> None:
    """Otherwise the deletion would be confirmed, and the file would reappear on arrival."""
    early = DeleteChange("/a", put(other, "/a", b"not there yet").context)
    put(node, "/b", b"stays")
    with pytest.raises(StaleError, match="not reached") as caught:
        commit(node, DeleteChange("/b"), early, knows=True)
    assert (caught.value.path, files(node)) == ("/a", {"/b": b"stays"})
    exchange(other, node)
    commit(node, early, knows=True)
    exchange(other, node)
    assert files(other) == {"/b": b"stays"}


def test_deleting_a_missing_or_expired_path_succeeds(node: Repository) -> None:
    assert commit(node, DeleteChange("/never")).deletes == [Done("/never")]
    gone = DeleteChange("/a", put(node, "/a", b"1").context)
    commit(node, gone, knows=True)
    commit(node, gone, knows=True)
    assert node.remove_tombstones([(b"a", entry_at(node, "/a"))]).result(30) == 1
    commit(node, gone, knows=True)
    assert entry_at(node, "/a") is None


def test_deleting_a_non_empty_folder_rejects_the_whole_batch(
    node: Repository,
) -> None:
    put_many(node, ["/b", "/d/a", "/d/e/b"])
    with pytest.raises(BadRequestError) as caught:
        commit(node, DeleteChange("/b"), DeleteChange("/d"))
    assert (caught.value.path, get(node, "/b")) == ("/d", b"x")
    commit(node, *map(DeleteChange, ("/d/a", "/d/e/b", "/d/e", "/d")))
    assert not visible_versions(entry_at(node, "/d")).is_live


def test_a_file_that_became_a_folder_is_not_deleted_as_a_file(node: Repository) -> None:
    base = put(node, "/a", b"1").context
    commit(node, DeleteChange("/a"))
    put(node, "/a/inside", b"2")
    commit(node, DeleteChange("/a", base))
    assert get(node, "/a/inside") == b"2"


def test_a_path_may_change_its_kind_in_one_step(node: Repository) -> None:
    put_many(node, ["/x", "/y/inside"])
    new = (
        put_change(node, "/x/inside", b"2", base=()),
        put_change(node, "/y", b"file now", base=()),
    )
    commit(node, *new, *map(DeleteChange, ("/x", "/y/inside", "/y")))
    assert files(node) == {"/x/inside": b"2", "/y": b"file now"}


# Rejecting conflicts


def test_reject_conflicts_mode_accepts_current_bases(node: Repository) -> None:
    edit(node, b"2", put(node, "/f", b"1"), refuses=True)
    commit(node, put_change(node, "/b", b"2", base=()), refuses=True)
    commit(node, put_change(node, "/b", b"3"), refuses=True)
    assert files(node) == {"/f": b"2", "/b": b"3"}


SINCE = {
    "edited": lambda node: put(node, "/a", b"2"),
    "deleted": lambda node: commit(node, DeleteChange("/a")),
    "touched": lambda node: put(node, "/a", b"1", mtime=7),
    "made": lambda _: None,
}


@pytest.mark.parametrize("case", SINCE)
def test_reject_conflicts_mode_rejects_stale_bases(node: Repository, case: str) -> None:
    base = put(node, "/a", b"1").context
    SINCE[case](node)
    head, late = node.head, put_change(node, "/a", b"3", () if case == "made" else base)
    with pytest.raises(PreconditionError) as caught:
        commit(node, put_change(node, "/other", b"4", base=()), late, refuses=True)
    assert (caught.value.path, node.head) == ("/a", head)


# Atomicity

CLIENTS = ("ann", "bob")
NAMES = ("/a", "/b", "/d/a", "/d/e/a")


@pytest.mark.parametrize("seed", range(3))
def test_committed_version_is_replaced_only_by_a_writer_that_saw_it(
    node: Repository, seed: int
) -> None:
    """Each client knows only its own writes, so the other client's versions must remain."""
    draw = Random(seed)
    knows: dict[tuple[str, str], Vector] = {}
    last: dict[tuple[str, str], bytes | None] = {}
    for number in range(60):
        who, changes = draw.choice(CLIENTS), []
        for path in draw.sample(NAMES, draw.randint(1, 4)):
            # For equal contents, the author does not matter.
            base, data = knows.get((who, path), ()), f"{who} {draw.randrange(3)}".encode()
            changes.append(
                draw.choice(
                    [DeleteChange(path, base), put_change(node, path, data, base, mtime=number)]
                )
            )
        outcome, head = commit(node, *changes), node.head
        again = commit(node, *changes)
        assert [one.version for one in again.puts] == [one.version for one in outcome.puts]
        assert node.head == head
        last |= {(who, done.path): None for done in outcome.deletes}
        last |= {(who, done.path): text(node, done.version) for done in outcome.puts}
        for done in (*outcome.puts, *outcome.deletes):
            if done.version is not None:
                knows[who, done.path] = done.version.context
        for path in NAMES:
            assert {last.get((one, path)) for one in CLIENTS} <= {None, *texts(node, path)}
            assert len(texts(node, path)) <= len(CLIENTS)


@pytest.mark.parametrize("writes", range(6))
def test_batch_that_fails_partway_changes_nothing(node: Repository, writes: int) -> None:
    put_many(node, ["/a", "/d/b"])
    before = node.head, files(node)
    puts = [
        put_change(node, "/d/b", b"new"),
        put_change(node, "/e/a", b"new"),
        symlink_change("/l"),
    ]

    def failing(draft: Draft) -> None:
        with patch.object(
            draft, "write", wraps=draft.write, side_effect=[*[DEFAULT] * writes, ZeroDivisionError]
        ):
            apply_batch(draft, Batch(EVERYTHING, [DeleteChange("/a")], [FolderChange("/f")], puts))
        raise ZeroDivisionError

    assert isinstance(node.commit(failing).exception(30), ZeroDivisionError)
    assert (node.head, files(node)) == before


def test_only_one_concurrent_batch_succeeds_when_conflicts_are_rejected(node: Repository) -> None:
    base = {path: put(node, path, b"0").context for path in ("/a", "/b", "/c")}
    bundles = [
        [put_change(node, path, b"%d" % n, base[path]) for path in base] for n in range(1, 17)
    ]
    with ThreadPoolExecutor(8) as pool:
        work = [pool.submit(commit, node, *puts, refuses=True) for puts in bundles]
    assert [type(one.exception()) for one in work if one.exception()] == [PreconditionError] * 15
    assert len(set(files(node).values())) == 1


def test_concurrent_edits_are_all_kept_when_conflicts_are_allowed(node: Repository) -> None:
    base, bodies = put(node, "/f", b"0"), [b"%d" % number for number in range(1, 9)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda body: edit(node, body, base), bodies))
    assert sorted(texts(node)) == bodies


def test_links_and_folders_have_the_times_they_were_given(node: Repository) -> None:
    commit(node, symlink_change("/l", mtime=5), FolderChange("/f", 7))
    made = [winner(node, path) for path in ("/l", "/f")]
    assert [(one.kind, one.mtime) for one in made] == [(Kind.SYMLINK, 5), (Kind.DIRECTORY, 7)]
