"""Tests for resolving conflicts by picking or keeping both, and for undoing that."""

import re
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from aeorsync.core.auth.access import Access
from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import Kind, Version
from aeorsync.errors import AeorError, BadRequestError, ConflictError, NotFoundError
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import SymlinkState, put_symlink
from aeorsync.node.storage.changes.resolve import (
    discard_version,
    keep_both,
    resolve,
    undo_resolution,
)
from aeorsync.node.storage.commit.replaced_versions import find_past_version
from aeorsync.node.storage.commit.resolved_conflicts import find_resolved_conflict
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import (
    conflict_versions,
    conflicts,
    make_conflict,
    text,
    texts,
    winner,
)
from tests.support.cluster.cycles import remove
from tests.support.storage.repositories import (
    commit_operation,
    exchange,
    files,
    get,
    memory_repository,
    put,
    put_many,
)
from tests.support.timing.clock import FakeClock

# Picking


@pytest.mark.parametrize(
    ("pick", "stays"), [("winner", b"yours"), ("loser", b"mine"), ("id", b"mine")]
)
def test_a_write_from_an_older_base_is_a_conflict_that_one_call_resolves(
    node: Repository, pick: str, stays: bytes
) -> None:
    first, mine = put(node, "/f", b"base"), put(node, "/f", b"mine")
    put(node, "/f", b"yours", base=first.context)
    assert node.conflict("/f").visible.conflict_type == "ConcurrentModify"
    assert texts(node) == [b"yours", b"mine"]
    with pytest.raises(NotFoundError, match="no version"):
        commit_operation(node, resolve, "/f", "1-1")
    commit_operation(node, resolve, "/f", mine.id if pick == "id" else pick)
    assert (get(node, "/f"), node.conflict("/f"), conflicts(node)) == (stays, None, [])


def test_resolving_to_the_deletion_deletes(node: Repository, other: Repository) -> None:
    put(node, "/f", b"base")
    exchange(node, other)
    remove(node, "/f")
    put(other, "/f", b"edited")
    exchange(node, other)
    assert [one.visible.conflict_type for one in node.conflicts()] == ["ModifyDelete"]
    commit_operation(node, resolve, "/f", "loser")
    exchange(node, other)
    assert (files(node), files(other), conflicts(other)) == ({}, {}, [])


def test_discarding_the_loser_does_not_conflict_with_an_edit_of_the_winner(
    node: Repository, other: Repository
) -> None:
    loser, shown = put(node, "/f", b"given up"), put(other, "/f", b"shown")
    exchange(node, other)
    put(node, "/f", b"shown, and edited", base=shown.context)
    assert commit_operation(other, discard_version, "/f", loser.id).updated == shown.updated
    exchange(node, other)
    assert texts(node) == texts(other) == [b"shown, and edited"]
    assert conflicts(node) == conflicts(other) == []


# Keeping both


def keep_both_versions(node: Repository, path: str, *how: object) -> list[str]:
    """Keep both, and return the paths of the copies."""
    return [copy.path for copy in commit_operation(node, keep_both, path, *how)[1]]


def test_keep_both_saves_the_loser_under_the_name_with_its_mtime_and_mode(
    node: Repository,
) -> None:
    put(node, "/d/plan.txt", b"loser", base=(), mtime=5_000_000_001, executable=True)
    put(node, "/d/plan.txt", b"winner", base=())
    assert keep_both_versions(node, "/d/plan.txt", "Bob's plan.txt") == ["/d/Bob's plan.txt"]
    assert files(node) == {"/d/plan.txt": b"winner", "/d/Bob's plan.txt": b"loser"}
    copy = winner(node, "/d/Bob's plan.txt")
    assert (copy.mtime, copy.executable, conflicts(node)) == (5_000_000_001, True, [])


def test_keep_both_can_pick_a_loser_and_skips_numbers_in_use(
    node: Repository,
) -> None:
    put(node, "/old 2", b"other")
    make_conflict(node, "/f", b"3rd", b"2nd", b"1st")
    assert keep_both_versions(node, "/f", "old", "loser") == ["/old", "/old 3"]
    assert files(node) == {"/f": b"2nd", "/old": b"1st", "/old 2": b"other", "/old 3": b"3rd"}


@pytest.mark.parametrize(
    ("name", "second"),
    [
        ("report.tar.gz", "report 2.tar.gz"),
        (".env", ".env 2"),
        ("a.b.txt", "a.b 2.txt"),
        ("n" * 251 + ".txt", "n" * 249 + " 2.txt"),
        ("é" * 127, "é" * 126 + " 2"),
    ],
)
def test_copies_are_numbered_before_the_extension_within_the_length_limit(
    node: Repository, name: str, second: str
) -> None:
    make_conflict(node, "/f", b"3rd", b"2nd", b"1st")
    assert keep_both_versions(node, "/f", name) == [f"/{name}", f"/{second}"]


def test_default_copy_name_matches_conflict_copies_in_synced_folders(node: Repository) -> None:
    make_conflict(node, "/d/" + "n" * 255, b"3rd", b"2nd", b"1st")
    copies = keep_both_versions(node, "/d/" + "n" * 255, "")
    assert len(set(copies)) == 2
    for path in copies:
        assert re.fullmatch(r"/d/n+ \(conflict [0-9a-f]{6} [-\d]{10} [-\d]{8}\)", path)
        assert len(path) == len("/d/") + 255


@pytest.mark.parametrize(
    ("name", "error"),
    [
        *((name, ConflictError) for name in ("taken", "folder", "\u00e9f", "\u00e9F", "e\u0301f")),
        *((name, BadRequestError) for name in ("a/b", "/a", "..", "n" * 256, "a\nb")),
        (".aeordb-system", NotFoundError),
    ],
)
def test_a_name_that_cannot_be_used_on_every_disk_changes_nothing(
    node: Repository, name: str, error: type[AeorError]
) -> None:
    put_many(node, ["/taken", "/folder/a"])
    make_conflict(node, "/\u00e9f")
    before = node.head.root
    with pytest.raises(error):
        keep_both_versions(node, "/\u00e9f", name)
    assert node.head.root == before


def test_a_symlink_is_saved_as_the_link_it_is(node: Repository) -> None:
    put(node, "/f", b"file", base=())
    commit_operation(
        node,
        put_symlink,
        "/f",
        SymlinkState("/there", node.store_bytes(b"/there")),
        Conditions(base=()),
    )
    keep_both_versions(node, "/f", "link", "loser")
    assert (winner(node, "/link").kind, winner(node, "/link").target) == (Kind.SYMLINK, "/there")


@pytest.mark.parametrize(("pick", "copies", "path"), [(None, [], "/f"), ("loser", ["/g"], "/g")])
def test_edit_is_saved_as_a_copy_only_if_the_deletion_is_picked(
    node: Repository, pick: str | None, copies: list[str], path: str
) -> None:
    first = put(node, "/f", b"first")
    put(node, "/f", b"edited")
    commit_operation(node, operations.delete_entry, "/f", first.context)
    assert keep_both_versions(node, "/f", "g", pick) == copies
    assert (files(node), conflicts(node)) == ({path: b"edited"}, [])


def test_keep_both_does_not_keep_a_deleted_version_of_the_folder(
    node: Repository, other: Repository
) -> None:
    put(node, "/f/old", b"old")
    exchange(node, other)
    put(other, "/f/in", b"in")
    commit_operation(node, operations.delete, "/f", recursive=True)
    put(third := memory_repository(9), "/f", b"file")
    exchange(node, other)
    exchange(node, third)
    assert keep_both_versions(node, "/f", "g") == ["/g"]
    assert winner(node, "/f").kind == Kind.DIRECTORY
    assert not winner(node, "/f").deleted


def test_keep_both_changes_nothing_without_permission_for_the_copy(node: Repository) -> None:
    make_conflict(node, "/f")
    with pytest.raises(NotFoundError, match=r"/g.*created.*API key"):
        keep_both_versions(node, "/f", "g", None, Access.from_rule_lists([[("/f", "cru-----")]]))
    assert (conflicts(node), get(node, "/g")) == (["/f"], None)


# Undoing

WAYS = {
    "winner": lambda node: commit_operation(node, resolve, "/f", "winner"),
    "loser": lambda node: commit_operation(node, resolve, "/f", "loser"),
    "keep both": lambda node: commit_operation(node, keep_both, "/f", "g")[0],
    "combine": lambda node: put(node, "/f", b"ours and theirs"),
    "delete": lambda node: commit_operation(node, operations.delete_entry, "/f", None),
    "give up": lambda node: commit_operation(
        node, discard_version, "/f", conflict_versions(node)[1].id
    ),
}


@pytest.fixture
def nodes(clock: FakeClock) -> list[Repository]:
    """Return three synced nodes, two of which edited /f concurrently."""
    nodes = [memory_repository(node, clock) for node in (1, 2, 3)]
    put(nodes[0], "/f", b"draft")
    exchange(*nodes)
    for node, body in zip(nodes, (b"ours", b"theirs"), strict=False):
        put(node, "/f", body, mtime=clock.now * 1_000_000)
        clock.now += 60_000
    exchange(*nodes)
    clock.now += 60_000
    return nodes


def comparable_versions(node: Repository) -> list[Version]:
    """Return the versions of /f without their ids and version vectors."""
    return [replace(one, incarnation=1, n=1, vector=()) for one in conflict_versions(node)]


def undo_resolution_of(node: Repository, version: Version) -> list[str]:
    """Undo the resolution that wrote a version. Return the copies that remain."""
    with node.view() as view:
        known = find_resolved_conflict(view, "/f", version.id)
    return [
        copy.path for copy in commit_operation(node, undo_resolution, "/f", version.id, known)[1]
    ]


def resolve_and_undo(nodes: list[Repository], way: str) -> None:
    """Resolve on one node, undo on another, and check that all have the conflict again."""
    before = comparable_versions(nodes[0]), files(nodes[0]), ["/f"]
    version = WAYS[way](nodes[0])
    exchange(*nodes)
    assert len(comparable_versions(nodes[2])) == 1
    undo_resolution_of(nodes[2], version)
    exchange(*nodes)
    assert [(comparable_versions(node), files(node), conflicts(node)) for node in nodes] == [
        before
    ] * 3, way
    assert len({node.head.root for node in nodes}) == 1


@pytest.mark.parametrize("way", WAYS)
def test_undo_on_another_node_restores_the_conflict(nodes: list[Repository], way: str) -> None:
    assert [one.base for one in comparable_versions(nodes[0])] == [content_hash(b"draft")] * 2
    resolve_and_undo(nodes, way)
    resolve_and_undo(nodes[::-1], "loser")


def test_modify_delete_conflict_can_be_resolved_and_undone_repeatedly(
    nodes: list[Repository],
) -> None:
    WAYS["combine"](nodes[0])
    exchange(*nodes)
    WAYS["delete"](nodes[0])
    put(nodes[1], "/f", b"edited")
    exchange(*nodes)
    assert [one.deleted for one in comparable_versions(nodes[0])] == [False, True]
    for way in ("winner", "loser", "keep both"):
        resolve_and_undo(nodes[1:] + nodes[:1], way)


def test_undone_merge_stays_in_the_version_history(nodes: list[Repository]) -> None:
    version = WAYS["combine"](nodes[0])
    undo_resolution_of(nodes[0], version)
    with nodes[0].view() as view:
        assert text(nodes[0], find_past_version(view, "/f", version.id)) == b"ours and theirs"


@pytest.mark.parametrize(
    "since",
    [undo_resolution_of, lambda node, _: put(node, "/f", b"since")],
    ids=["undid", "wrote"],
)
def test_undo_is_rejected_after_a_later_write_or_undo(
    nodes: list[Repository], since: Callable
) -> None:
    version = WAYS["winner"](nodes[0])
    since(nodes[0], version)
    root = nodes[0].head.root
    with pytest.raises(ConflictError, match="was changed since"):
        undo_resolution_of(nodes[0], version)
    assert nodes[0].head.root == root


def test_concurrent_undo_restores_the_conflict_once(nodes: list[Repository]) -> None:
    before, version = comparable_versions(nodes[0]), WAYS["loser"](nodes[0])
    exchange(*nodes)
    for node in nodes:
        undo_resolution_of(node, version)
    exchange(*nodes)
    assert [comparable_versions(node) for node in nodes] == [before] * 3
    WAYS["winner"](nodes[1])
    exchange(*nodes)
    assert [len(comparable_versions(node)) for node in nodes] == [1] * 3


@pytest.mark.parametrize("has_heard", [True, False], ids=["after the pick", "before all that"])
def test_edit_concurrent_with_an_undo_replaces_the_version_it_was_based_on(
    nodes: list[Repository], *, has_heard: bool
) -> None:
    if not has_heard:
        put(nodes[2], "/f", b"theirs, edited", base=conflict_versions(nodes[2])[0].context)
    version = WAYS["winner"](nodes[0])
    if has_heard:
        exchange(*nodes)
        put(nodes[1], "/f", b"theirs, edited")
    undo_resolution_of(nodes[0], version)
    exchange(*nodes)
    assert [texts(node) for node in nodes] == [[b"theirs, edited", b"ours"]] * 3


def test_undo_keeps_a_copy_that_was_modified(nodes: list[Repository]) -> None:
    version = WAYS["keep both"](nodes[0])
    put(nodes[0], "/g", b"changed")
    assert undo_resolution_of(nodes[0], version) == ["/g"]
    assert get(nodes[0], "/g") == b"changed"


@pytest.mark.parametrize("is_picked", [False, True], ids=["untouched", "the file was picked"])
def test_file_and_folder_conflict_keeps_the_folder_and_can_be_undone(
    node: Repository, other: Repository, *, is_picked: bool
) -> None:
    file = put(node, "/f", b"file")
    put(other, "/f/inside", b"inside")
    exchange(node, other)
    assert conflicts(node) == ["/f"]
    with pytest.raises(ConflictError):
        keep_both_versions(node, "/f", "g", file.id)
    if is_picked:
        commit_operation(node, resolve, "/f", file.id)
        exchange(node, other)
    before = comparable_versions(node)
    assert len(before) == 2 - is_picked
    version = WAYS["keep both"](node)
    exchange(node, other)
    for one in (node, other):
        assert (files(one), conflicts(one)) == ({"/f/inside": b"inside", "/g": b"file"}, [])
    undo_resolution_of(other, version)
    exchange(node, other)
    for one in (node, other):
        assert (comparable_versions(one), get(one, "/g"), conflicts(one)) == (before, None, ["/f"])
