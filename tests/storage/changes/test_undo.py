"""Resolving a conflict can be undone: it is back as it was, on all nodes."""

from collections.abc import Callable, Iterator

import msgspec
import pytest

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import parse
from aeorsync.core.versions import Entry, Kind, Version, covers
from aeorsync.errors import ConflictError
from aeorsync.storage.changes import operations
from aeorsync.storage.changes.resolve import give_up, keep_both, resolve, undo
from aeorsync.storage.commit.given_up import Settlement, find_settlement
from aeorsync.storage.commit.past import find_past
from aeorsync.storage.repository import Repository
from tests.support.clock import FakeClock
from tests.support.repositories import entry_at, exchange, files, get, memory_repository, put

Resolve = Callable[[Repository], Version]


@pytest.fixture
def nodes() -> Iterator[list[Repository]]:
    """Three nodes; two of them edited /f at once, and all know of it."""
    clock = FakeClock()
    nodes = [memory_repository(node, clock) for node in (1, 2, 3)]
    put(nodes[0], "/f", b"draft")
    exchange(*nodes)
    for node, text in zip(nodes, (b"ours", b"theirs"), strict=False):
        put(node, "/f", text, mtime=clock.now * 1_000_000)
        clock.now += 60_000
    exchange(*nodes)
    clock.now += 60_000
    yield nodes
    for node in nodes:
        node.close()


def shown(node: Repository, path: str = "/f") -> list[Version]:
    """What readers can tell of the versions of a path: all but their ids and histories."""
    entry = entry_at(node, path)
    assert entry is not None
    sight = visible_versions(entry)
    return [
        msgspec.structs.replace(one, incarnation=1, n=1, vector=())
        for one in (sight.winner, *sight.losers)
    ]


def settlement(node: Repository, version: Version, path: str = "/f") -> Settlement:
    with node.view() as view:
        found = find_settlement(view, parse(path), version.id)
    assert found is not None
    return found


def take_back(node: Repository, version: Version, path: str = "/f") -> None:
    known = settlement(node, version, path)
    node.commit(lambda draft: undo(draft, parse(path), version.id, known)).result(timeout=30)


def pick(which: str) -> Resolve:
    return lambda node: node.commit(lambda draft: resolve(draft, parse("/f"), which)).result()


def keep(node: Repository) -> Version:
    return node.commit(lambda draft: keep_both(draft, parse("/f"), "g")).result()[0]


def combine(node: Repository) -> Version:
    return put(node, "/f", b"ours and theirs")


def delete(node: Repository) -> Version:
    return node.commit(lambda draft: operations.delete_one(draft, parse("/f"), None)).result()


def drop_one(node: Repository) -> Version:
    entry = entry_at(node, "/f")
    assert entry is not None
    [loser] = visible_versions(entry).losers
    return node.commit(lambda draft: give_up(draft, parse("/f"), loser.id)).result()


EVERY_WAY = pytest.mark.parametrize(
    "settle",
    [pick("winner"), pick("loser"), keep, combine, delete, drop_one],
    ids=["winner", "loser", "keep both", "combine", "delete", "give up"],
)


@EVERY_WAY
def test_the_conflict_is_back_as_it_was_though_undone_on_another_node(
    nodes: list[Repository], settle: Resolve
) -> None:
    before, at_first = shown(nodes[0]), files(nodes[0])
    assert [one.base for one in before] == [before[0].base] * 2 != [b""] * 2
    version = settle(nodes[0])
    exchange(*nodes)
    assert len(shown(nodes[2])) == 1
    take_back(nodes[2], version)
    exchange(*nodes)
    for node in nodes:
        assert shown(node) == before
        assert files(node) == at_first
        assert [one.path for one in node.conflicts()] == ["/f"]
    assert len({node.head.root for node in nodes}) == 1


def test_it_can_be_resolved_and_undone_again_and_again(nodes: list[Repository]) -> None:
    before = shown(nodes[0])
    for settle in (pick("winner"), keep, pick("loser")):
        version = settle(nodes[1])
        exchange(*nodes)
        take_back(nodes[0], version)
        exchange(*nodes)
        assert [shown(node) for node in nodes] == [before] * 3


def test_what_combined_both_is_kept_when_that_is_undone(nodes: list[Repository]) -> None:
    version = combine(nodes[0])
    take_back(nodes[0], version)
    with nodes[0].view() as view:
        kept = find_past(view, parse("/f"), version.id)
    assert kept is not None
    assert b"".join(nodes[0].read(kept.content)) == b"ours and theirs"


def test_who_wrote_since_is_not_overruled(nodes: list[Repository]) -> None:
    version = pick("winner")(nodes[0])
    known = settlement(nodes[0], version)
    put(nodes[0], "/f", b"since")
    root = nodes[0].head.root
    with pytest.raises(ConflictError, match="was changed since"):
        nodes[0].commit(lambda draft: undo(draft, parse("/f"), version.id, known)).result()
    assert nodes[0].head.root == root


def test_undone_twice_it_is_refused(nodes: list[Repository]) -> None:
    version = pick("winner")(nodes[0])
    take_back(nodes[0], version)
    with pytest.raises(ConflictError):
        take_back(nodes[0], version)


def test_undone_on_two_nodes_at_once_it_is_back_once(nodes: list[Repository]) -> None:
    before = shown(nodes[0])
    version = pick("loser")(nodes[0])
    exchange(*nodes)
    for node in nodes:
        take_back(node, version)
    exchange(*nodes)
    assert [shown(node) for node in nodes] == [before] * 3
    pick("winner")(nodes[1])
    exchange(*nodes)
    assert [len(shown(node)) for node in nodes] == [1] * 3


def test_an_edit_that_crosses_the_undo_replaces_the_side_it_was_made_from(
    nodes: list[Repository],
) -> None:
    version = pick("winner")(nodes[0])
    exchange(*nodes)
    put(nodes[1], "/f", b"theirs, edited")
    take_back(nodes[0], version)
    exchange(*nodes)
    for node in nodes:
        contents = [b"".join(node.read(one.content)) for one in shown(node)]
        assert contents == [b"theirs, edited", b"ours"]


def test_an_edit_made_before_all_that_does_not_conflict_with_what_it_was_made_from(
    nodes: list[Repository],
) -> None:
    late = nodes[2]
    entry = entry_at(late, "/f")
    assert entry is not None
    side = visible_versions(entry).winner
    edit = put(late, "/f", b"theirs, edited offline", base=Entry((side,)).context)
    assert covers(edit.vector, side.dot)
    version = pick("winner")(nodes[0])
    take_back(nodes[0], version)
    exchange(*nodes)
    for node in nodes:
        contents = [b"".join(node.read(one.content)) for one in shown(node)]
        assert contents == [b"theirs, edited offline", b"ours"]


def test_a_deletion_is_a_side_that_comes_back(nodes: list[Repository]) -> None:
    combine(nodes[0])
    exchange(*nodes)
    delete(nodes[0])
    put(nodes[1], "/f", b"edited")
    exchange(*nodes)
    before = shown(nodes[0])
    assert [one.deleted for one in before] == [False, True]
    for settle in (pick("winner"), pick("loser"), keep):
        version = settle(nodes[1])
        exchange(*nodes)
        take_back(nodes[2], version)
        exchange(*nodes)
        assert [shown(node) for node in nodes] == [before] * 3


def test_a_copy_that_somebody_changed_stays(nodes: list[Repository]) -> None:
    version = keep(nodes[0])
    put(nodes[0], "/g", b"changed")
    known = settlement(nodes[0], version)
    _, left = nodes[0].commit(lambda draft: undo(draft, parse("/f"), version.id, known)).result()
    assert [copy.path for copy in left] == ["/g"]
    assert get(nodes[0], "/g") == b"changed"


@pytest.mark.parametrize("is_picked", [False, True], ids=["untouched", "the file was picked"])
def test_a_file_and_a_folder_are_both_back(is_picked: bool) -> None:  # noqa: FBT001
    ours, theirs = memory_repository(1, FakeClock()), memory_repository(2, FakeClock())
    put(theirs, "/f/inside", b"inside")
    put(ours, "/f", b"file")
    exchange(ours, theirs)
    if is_picked:
        [file] = [one for one in entry_at(ours, "/f").versions if one.kind == Kind.FILE]
        ours.commit(lambda draft: resolve(draft, parse("/f"), file.id)).result()
        exchange(ours, theirs)
    before = shown(ours)
    assert len(before) == 2 - is_picked
    version = keep(ours)
    exchange(ours, theirs)
    assert files(theirs) == {"/f/inside": b"inside", "/g": b"file"}
    take_back(theirs, version)
    exchange(ours, theirs)
    for node in (ours, theirs):
        assert shown(node) == before
        assert get(node, "/g") is None
        assert [one.path for one in node.conflicts()] == ["/f"]
        node.close()
