"""Tests for views of the trees at one head and for the bounded tree node cache."""

from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager
from itertools import islice
from unittest.mock import patch

from aeorsync.core.paths import ROOT
from aeorsync.core.tree import merkle
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.views import NodeCache, PinnedViews
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import files, put, put_many
from tests.support.timing.clock import FakeClock

FILES = 3000


def change_and_pin_tree(node: Repository, shelf: PinnedViews, text: str) -> bytes:
    """Change the tree, and keep it; returns its root."""
    put(node, "/a", text.encode())
    view = node.view()
    shelf.put(view)
    return view.head.root


def is_tree_retained(node: Repository, root: bytes) -> bool:
    """Whether a tree can still be read once others have replaced it."""
    for text in ("x", "y"):
        put(node, "/last", text.encode())
    return not node.trees.read_encoded_nodes([root], 1 << 20).missing


def test_pinned_tree_is_kept_while_it_is_touched(node: Repository) -> None:
    clock = FakeClock()
    shelf = PinnedViews(clock.monotonic, max_views=9, hold_s=10)
    root = change_and_pin_tree(node, shelf, "1")
    head = shelf.find(lambda name: name == root)
    assert head is not None
    for _ in range(3):
        clock.now += 8_000
        assert shelf.touch(head)
        shelf.close_expired()
        assert is_tree_retained(node, root)
    clock.now += 11_000
    shelf.close_expired()
    assert not shelf.touch(head)
    assert shelf.find(lambda name: name == root) is None
    assert not is_tree_retained(node, root)


def test_pinned_tree_is_released_early_when_far_behind_or_on_request(node: Repository) -> None:
    keep_no_versions(node)
    shelf = PinnedViews(FakeClock().monotonic, max_views=9, hold_s=1000, max_lag=3)
    first = change_and_pin_tree(node, shelf, "1")
    second = change_and_pin_tree(node, shelf, "2")
    assert is_tree_retained(node, first)
    third = change_and_pin_tree(node, shelf, "3")
    assert not is_tree_retained(node, first)
    assert shelf.find(lambda name: name == second) is not None
    shelf.close_expired(before=node.head.seq)
    assert shelf.find(lambda name: name in {second, third}) is None
    assert node.store.pins.oldest() is None


@contextmanager
def record_node_queries(node: Repository) -> Iterator[list[int]]:
    """Simulate a shared store and yield the number of tree nodes in each query."""
    found: list[int] = []
    sent: set[bytes] = set()
    whole = node.store.node

    def read(name: bytes, following: Collection[bytes] = ()) -> bytes:
        if name not in sent:
            found.append(1 + len(following))
            sent.update(following)
        return whole(name)

    with patch.object(node.store, "node", read), patch.object(node.store, "is_shared", new=True):
        node._cache.clear()
        yield found


def test_large_folder_is_read_with_batched_tree_node_queries(node: Repository) -> None:
    put_many(node, [f"/{number:04d}" for number in range(FILES)])
    for read in (lambda view: view.children(ROOT), lambda view: view.walk()):
        with node.view() as view:
            with record_node_queries(node) as found:
                assert len(list(read(view))) == FILES
            assert len(found) < sum(found) / 4
            with record_node_queries(node) as found:
                assert len(list(islice(read(view), 5))) == 5
            assert sum(found) <= 5


MOST = 20_000


def test_tree_node_cache_is_bounded(node: Repository) -> None:
    cache = NodeCache(node.store, MOST)
    seen = 0
    for number in range(60):
        put(node, f"/{number % 20}", b"%d" % number)
        root = node.head.root
        assert merkle.count(root, cache.read) == min(20, number + 1)
        assert cache.cached_bytes <= MOST
        seen += len(node.store.node(root))
    assert seen > MOST
    assert cache.cached_bytes > MOST // 2


def test_write_reads_nothing_back_and_evicts_replaced_tree_nodes(
    node: Repository,
) -> None:
    put(node, "/first", b"1")
    with patch.object(node.store, "node", side_effect=AssertionError):
        for number in range(99):
            put(node, f"/{number}", b"%d" % number)
            assert merkle.count(node.head.root, node._cache.read) == number + 2
        assert len(files(node)) == 100
    live = NodeCache(node.store)
    assert len(list(merkle.scan(node.head.root, live.read))) == 100
    assert (
        live.cached_bytes <= node._cache.cached_bytes < 1.5 * live.cached_bytes
    )  # freed by the next write


def test_idle_tree_nodes_are_evicted_and_active_ones_stay(node: Repository) -> None:
    with ExitStack() as views:
        roots = []
        for number in range(40):
            put(node, f"/{number}", b"%d" % number)
            roots.append(views.enter_context(node.view()).head.root)
        large = NodeCache(node.store, 1 << 30)
        for root in roots:
            large.read(root)
        full = large.cached_bytes
        large.trim()
        large.trim()
        assert large.cached_bytes == full  # too small to be worth trimming
        small = NodeCache(node.store, 3 * full)
        for root in roots:
            small.read(root)
        small.trim()
        with patch.object(node.store, "node", wraps=node.store.node) as asked:
            small.read(roots[-1])
            assert small.cached_bytes == full
            small.trim()
            assert 0 < small.cached_bytes < full // 4
            small.read(roots[-1])
            asked.assert_not_called()
            small.read(roots[0])
            assert [call.args[0] for call in asked.call_args_list] == [roots[0]]
