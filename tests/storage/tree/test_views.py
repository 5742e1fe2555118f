"""Reads the trees as they were at one head."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from itertools import islice
from unittest.mock import patch

import pytest

from aeorsync.core.paths import ROOT, parse
from aeorsync.storage.changes.operations import FileState, put_file
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.repository import Repository
from aeorsync.storage.tree.views import PinnedViews
from tests.support.clock import FakeClock
from tests.support.repositories import memory_repository, put

FILES = 3000


@pytest.fixture
def repository() -> Iterator[Repository]:
    made = memory_repository()
    yield made
    made.close()


def shown(repository: Repository, shelf: PinnedViews, text: str) -> bytes:
    """Change the tree, and keep it; returns its root."""
    put(repository, "/a", text.encode())
    view = repository.view()
    shelf.put(view)
    return view.head.root


def is_kept(repository: Repository, root: bytes) -> bool:
    """Whether a tree can still be read once others have replaced it."""
    for text in ("x", "y"):
        put(repository, "/last", text.encode())
    return not repository.trees.bodies([root], 1 << 20).missing


def test_a_tree_is_kept_as_long_as_somebody_touches_it(repository: Repository) -> None:
    clock = FakeClock()
    shelf = PinnedViews(clock.monotonic, places=9, hold_s=10)
    root = shown(repository, shelf, "1")
    head = shelf.find(lambda name: name == root)
    assert head is not None
    for _ in range(3):
        clock.now += 8_000
        assert shelf.touch(head)
        shelf.tidy()
        assert is_kept(repository, root)
    clock.now += 11_000
    shelf.tidy()
    assert not shelf.touch(head)
    assert shelf.find(lambda name: name == root) is None
    assert not is_kept(repository, root)


def test_a_tree_goes_early_when_much_changed_since_or_it_is_in_the_way(
    repository: Repository,
) -> None:
    shelf = PinnedViews(FakeClock().monotonic, places=9, hold_s=1000, most_behind=3)
    first = shown(repository, shelf, "1")
    second = shown(repository, shelf, "2")
    assert is_kept(repository, first)
    third = shown(repository, shelf, "3")
    assert not is_kept(repository, first)
    assert shelf.find(lambda name: name == second) is not None
    shelf.tidy(before=repository.head.seq)
    assert shelf.find(lambda name: name in {second, third}) is None
    assert repository.store.pins.oldest() is None


@contextmanager
def asked(repository: Repository) -> Iterator[list[int]]:
    """How many tree nodes each question to the store was for, where answers take long."""
    found: list[int] = []
    sent: set[bytes] = set()
    whole = repository.store.node

    def node(name: bytes, following: Collection[bytes] = ()) -> bytes:
        if name not in sent:
            found.append(1 + len(following))
            sent.update(following)
        return whole(name)

    with (
        patch.object(repository.store, "node", node),
        patch.object(repository.store, "is_shared", new=True),
    ):
        repository._cache.clear()
        yield found


def test_a_long_folder_is_read_by_many_tree_nodes_at_once() -> None:
    repository = memory_repository()

    def put_all(draft: Draft) -> None:
        file = FileState(repository.store_small(b"x"), "text/plain")
        for number in range(FILES):
            put_file(draft, parse(f"/{number:04d}"), file)

    repository.commit(put_all).result()
    for read in (lambda view: view.children(ROOT), lambda view: view.walk()):
        with repository.view() as view:
            with asked(repository) as found:
                assert len(list(read(view))) == FILES
            assert len(found) < sum(found) / 4
            with asked(repository) as found:
                assert len(list(islice(read(view), 5))) == 5
            assert sum(found) <= 5
    repository.close()
