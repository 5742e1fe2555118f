"""Trees that were edited together keep the rules, and each broken rule is named."""

from collections.abc import Callable, Iterator

import pytest

from aeorsync.core.tree.check import TreePosition, children, node_problem
from aeorsync.core.tree.nodes import Node
from tests.core.tree.shelves import Shelf


def places(count: int, key_size: int = 1) -> Iterator[tuple[TreePosition, Node]]:
    """All nodes of a tree of so many keys."""
    shelf = Shelf()
    waiting = [
        TreePosition(shelf.grow({b"%06d" % n + b"k" * key_size: b"v" for n in range(count)}))
    ]
    for place in waiting:
        yield place, (node := shelf.read(place.name))
        if node.level:
            waiting += children(place, node)


@pytest.mark.parametrize("key_size", [1, 300])
@pytest.mark.parametrize("count", [1, 2, 30, 700, 3000])
def test_every_tree_that_was_edited_together_keeps_the_rules(count: int, key_size: int) -> None:
    assert {node_problem(*one) for one in places(count, key_size)} == {None}


BREAKS: dict[str, Callable[[Node], Node]] = {
    "out of order": lambda n: Node(n.level, [n.keys[1], n.keys[0], *n.keys[2:]], n.values),
    "entries are below it": lambda n: Node(n.level, n.keys[1:], n.values[1:]),
    "another key": lambda n: Node(n.level, [*n.keys[:-1], n.keys[-1] + b"x"], n.values),
    "of level": lambda n: Node(1, n.keys, [b"r" * 40 for _ in n.values]),
    "malformed": lambda n: Node(1, n.keys, n.values),
}


@pytest.mark.parametrize("word", BREAKS)
def test_each_broken_rule_is_named(word: str) -> None:
    place, leaf = next((at, node) for at, node in places(600) if not node.level and node.keys[3:])
    assert word in node_problem(place, BREAKS[word](leaf))


@pytest.mark.parametrize("first", [0, 90])
def test_a_node_cut_elsewhere_is_named(first: int) -> None:
    leaf = Node(0, [b"%06d" % n for n in range(first, first + 90)], [b"v"] * 90)
    place = TreePosition(b"", 0, None, leaf.keys[-1], 90, is_edge=first > 0)
    assert node_problem(place, leaf) in {
        "it goes on where a node must end",
        "it ends where no node may end",
    }
