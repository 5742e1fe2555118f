"""A descent reports exactly the differences, requests few nodes and verifies each."""

from itertools import islice
from random import Random

import pytest

from aeorsync.core.hashing import node_id
from aeorsync.core.tree.check import TreePosition, child_positions
from aeorsync.core.tree.diff import LocalTree, RemoteTreeWalk, check_node
from aeorsync.core.tree.merkle import MAX_ITEMS, is_boundary
from aeorsync.core.tree.nodes import EMPTY_NODE, EMPTY_ROOT, Node, encode_node
from aeorsync.errors import BadRequestError
from tests.core.tree.node_store import MemoryNodeStore, differences

KEYS = [b"k%04d" % number for number in range(3000)]


def descend(ours: dict, theirs: dict, limit: int = 10_000) -> list[list[bytes]]:
    """Check a descent against a direct comparison and return what it requested."""
    shelf, exchanges = MemoryNodeStore(), []
    tree, descent = LocalTree(shelf.grow(ours), shelf.read), RemoteTreeWalk(shelf.grow(theirs))
    found = list(descent.compare_roots(tree))
    while names := descent.needed_node_ids(limit):
        exchanges.append(names)
        for name in names:
            assert descent.needs_node(name)
            found += descent.compare_node(name, shelf.nodes[name], tree)
    assert sorted(found) == differences(ours, theirs)
    return exchanges


def random_items(draw: Random, size: int) -> dict[bytes, bytes]:
    first, strays = draw.randrange(len(KEYS) - size), draw.sample(KEYS, draw.choice([0, 0, 2, 40]))
    return dict.fromkeys(KEYS[first : first + size], b"") | dict.fromkeys(strays, b"x")


SIZES = [0, 1, 30, 700, 2000]


@pytest.mark.parametrize("size", SIZES)
def test_descent_agrees_with_a_plain_comparison(size: int) -> None:
    draw = Random(size)
    for count in (0, 1, 1, 2, 5, 12):
        base = random_items(draw, size)
        edits = {
            draw.choice(draw.choice([KEYS, [*base, b"z"]])): draw.choice([None, b"y"])
            for _ in range(count)
        }
        other = {key: value for key, value in (base | edits).items() if value is not None}
        descend(base, other, draw.randint(1, 200))
        descend(other, base, draw.randint(1, 5))


@pytest.mark.parametrize("size", SIZES)
def test_trees_of_any_two_heights_are_compared(size: int) -> None:
    draw = Random(size)
    for other in SIZES:
        descend(random_items(draw, size), random_items(draw, other))


def test_trees_whose_nodes_end_at_a_cap_keep_the_rules_too() -> None:
    descend({}, {key + b"k" * 4000: b"" for key in KEYS[:300]})
    descend({}, dict.fromkeys(INNER, b""))


def test_keys_beyond_the_end_of_the_other_tree_are_reported() -> None:
    for end in [key for key in KEYS if is_boundary(0, key) and is_boundary(1, key)][1:4]:
        theirs = dict.fromkeys((key for key in KEYS if key <= end), b"")
        descend(theirs | {end + b"x": b"more", end + b"y": b"more"}, theirs)


def test_few_differences_in_many_keys_cost_few_exchanges_and_nodes() -> None:
    base = {b"folder\0file%06d" % number: b"value" for number in range(8_000)}
    exchanges = descend(base, base | dict.fromkeys(list(base)[::800], b"changed"))
    assert len(exchanges) <= 5
    assert sum(map(len, exchanges)) <= 10 * 5
    assert descend(dict.fromkeys(KEYS, b""), dict.fromkeys(KEYS, b"")) == []


def test_request_limit_bounds_memory_use() -> None:
    shelf = MemoryNodeStore()
    tree = LocalTree(EMPTY_ROOT, shelf.read)
    descent = RemoteTreeWalk(shelf.grow({b"k%06d" % n: b"" for n in range(30_000)}))
    list(descent.compare_roots(tree))
    while names := descent.needed_node_ids(4):
        for name in names:
            list(descent.compare_node(name, shelf.nodes[name], tree))
        assert len(descent.needed_node_ids(100_000)) < 4 * MAX_ITEMS


def test_missing_node_skips_only_its_subtree() -> None:
    theirs = (shelf := MemoryNodeStore()).grow(dict.fromkeys(KEYS[:2000], b""))
    tree, descent = LocalTree(EMPTY_ROOT, shelf.read), RemoteTreeWalk(theirs)
    found = [
        *descent.compare_roots(tree),
        *descent.compare_node(theirs, shelf.nodes[theirs], tree),
    ]
    lost = child_positions(TreePosition(theirs), shelf.read(theirs))[0]
    assert descent.needed_node_ids(10)[0] == lost.name
    descent.abandon_subtree(lost.name)
    while names := descent.needed_node_ids(10):
        for name in names:
            found += descent.compare_node(name, shelf.nodes[name], tree)
    assert len(found) == 2_000 - lost.count


# Dishonest peers

INNER = [key for key in KEYS[:999] if not is_boundary(0, key)]
EDGES = [key for key in KEYS[:999] if is_boundary(0, key)]
REF = bytes(32) + (1).to_bytes(8)


def body_and_position(node: Node, **changes: object) -> tuple[bytes, TreePosition]:
    body = encode_node(node)
    facts = {"level": node.level, "last": node.keys[-1] if node.keys else None, **changes}
    return body, TreePosition(node_id(body), **facts)  # type: ignore[arg-type]


def leaf(*names: bytes) -> Node:
    return Node(0, list(names), [b"v"] * len(names))


INVALID_NODES = [
    ("it is empty", body_and_position(Node(0, [], []))),
    ("level is 0, not 1", body_and_position(leaf(*INNER[:3]), level=1)),
    ("is malformed", body_and_position(Node(200, [b"a"], [REF]))),
    ("out of order", body_and_position(leaf(INNER[0], INNER[0]))),
    ("out of order", body_and_position(leaf(INNER[1], INNER[0]))),
    ("out of order", body_and_position(leaf(*INNER[:3]), after=INNER[0])),
    ("last key differs", body_and_position(leaf(*INNER[:3]), last=INNER[3])),
    ("3 entries are below it", body_and_position(leaf(*INNER[:3]), count=4)),
    ("2 entries are below it", body_and_position(Node(1, [b"a", b"b"], [REF, REF]), count=3)),
    ("continues past", body_and_position(leaf(*INNER[: MAX_ITEMS + 1]))),
    ("continues past", body_and_position(leaf(EDGES[0], EDGES[0] + b"x"))),
    ("does not end at a node boundary", body_and_position(leaf(*INNER[:3]), is_edge=False)),
    ("single child", body_and_position(Node(1, [b"a"], [REF]), level=None, last=None)),
    ("a reference in it", body_and_position(Node(1, [b"a", b"b"], [REF, REF[:-1]]))),
    ("a reference in it", body_and_position(Node(1, [b"a", b"b"], [REF, bytes(40)]))),
]


@pytest.mark.parametrize(("rule", "lie"), INVALID_NODES)
def test_a_node_that_does_not_fit_its_place_is_refused_for_the_rule_it_breaks(
    rule: str, lie: tuple[bytes, TreePosition]
) -> None:
    with pytest.raises(BadRequestError, match=rule):
        check_node(*lie)


@pytest.mark.parametrize(
    "body", [b"", b"\xc1", b"\x93\x00\x90\x90\x00", b"\x93\xcd\x00\x00\x90\x90"]
)
def test_bytes_that_are_no_node_are_refused(body: bytes) -> None:
    with pytest.raises(BadRequestError):
        check_node(body, TreePosition(node_id(body)))


def test_node_with_a_wrong_hash_is_rejected() -> None:
    body, place = body_and_position(leaf(*INNER[:3]))
    assert check_node(body, place).keys == INNER[:3]
    with pytest.raises(BadRequestError, match="name"):
        check_node(body + b"\0", place)


def test_one_node_in_two_places_is_refused() -> None:
    top = Node(1, sorted(islice(INNER, 2)), [REF, REF])
    body = encode_node(top)
    descent = RemoteTreeWalk(node_id(body))
    with pytest.raises(BadRequestError, match="two places"):
        descent.compare_node(node_id(body), body, LocalTree(EMPTY_ROOT, lambda _: EMPTY_NODE))
