"""The tree is a map, its shape depends on its contents alone, and edits are local."""

import json
from contextlib import suppress
from functools import cache
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.core.tree import merkle
from aeorsync.core.tree.diff import diff
from aeorsync.core.tree.merkle import edit
from aeorsync.core.tree.nodes import EMPTY_ROOT, KeyFinder, child_id, decode_node
from aeorsync.errors import CorruptError
from tests.core.tree.node_store import MemoryNodeStore, differences

VECTORS = Path(__file__).parents[3] / "docs/internals/vectors/tree.json"
KEYS = [b"k%03d" % number for number in range(400)]
PLAIN = [key for number in range(2200) if not merkle.is_boundary(0, key := b"%08d" % number)]
"""Keys of which none ends a leaf."""


def random_edits(draw: Random, keys: list[bytes] = KEYS) -> dict[bytes, bytes | None]:
    """Few edits or many, which mostly write, mostly delete, or delete all that they name."""
    some, deletes = (
        draw.sample(keys, draw.choice([1, 3, 60, 300, 400])),
        draw.choice([0, 0.2, 0.9, 1]),
    )
    return {key: None if draw.random() < deletes else draw.choice([b"", b"x"]) for key in some}


@cache
def history(seed: int) -> tuple[MemoryNodeStore, list[tuple[bytes, dict[bytes, bytes]]]]:
    """The roots of a tree that was edited again and again, each with what it should hold."""
    shelf, draw, states = MemoryNodeStore(), Random(seed), [(EMPTY_ROOT, {})]
    for _ in range(40):
        (root, model), edits = states[-1], random_edits(draw, PLAIN[:1000] if seed == 0 else KEYS)
        made = edit(root, shelf.read, edits)
        shelf.nodes.update(made.new_bodies)
        assert set(made.dropped) == shelf.reachable(root) - shelf.reachable(made.root)
        assert set(made.new_bodies) <= shelf.reachable(made.root)
        states.append(
            (made.root, {k: v for k, v in sorted((model | edits).items()) if v is not None})
        )
    return shelf, states


SEEDS = pytest.mark.parametrize("seed", range(4), ids=["crafted keys", "1", "2", "3"])


@SEEDS
def test_root_depends_only_on_contents_and_unused_nodes_are_dropped(seed: int) -> None:
    shelf, states = history(seed)
    for root, model in states:
        assert root == MemoryNodeStore().grow(model)
    (root, model), one_by_one = states[-1], EMPTY_ROOT
    for key in reversed(model):
        one_by_one = shelf.grow({key: model[key]}, one_by_one)
    assert root == one_by_one


@SEEDS
def test_it_reads_like_a_sorted_map(seed: int) -> None:
    (shelf, states), draw = history(seed), Random(seed)
    for root, model in states:
        assert list(merkle.scan(root, shelf.read)) == list(model.items())
        assert merkle.count(root, shelf.read) == len(model)
        finder, keys = KeyFinder(root, shelf.read), [*model, *KEYS[::9], b"", b"z"]
        for low in (asked := draw.sample(keys, 8)) + sorted(asked):
            high = draw.choice([low, low + b"\0", draw.choice(keys)])
            expected = [(key, value) for key, value in model.items() if low <= key < high]
            assert list(merkle.scan(root, shelf.read, low, high)) == expected
            assert finder.items(low, high) == expected
            assert merkle.has_key_in_range(root, shelf.read, low, high) == bool(expected)
            assert merkle.rank(root, shelf.read, low) == sum(key < low for key in model)
            assert merkle.get(root, shelf.read, low) == finder.get(low) == model.get(low)
            assert finder.first_key_from(low) == next((key for key in model if key >= low), None)


@SEEDS
def test_keys_are_found_in_many_trees_at_once(seed: int) -> None:
    shelf, states = history(seed)
    for keys in (KEYS[::3] + PLAIN[::7], [KEYS[77], PLAIN[500], b"z"]):
        assert merkle.get_from_trees((root for root, _ in states), shelf.read, keys) == {
            key: {model[key] for _, model in states if key in model} for key in keys
        }


@SEEDS
def test_diff_reports_all_differences_and_range_summaries_detect_them(
    seed: int,
) -> None:
    (shelf, states), draw = history(seed), Random(seed)
    for (old, before), (new, after) in [*pairwise(states), *pairwise(states[::3])]:
        expected = differences(before, after)
        low, high = sorted(draw.choices([*before, *after, b"a"], k=2))
        assert list(diff(old, new, shelf.read, shelf.read)) == expected
        assert list(diff(old, new, shelf.read, shelf.read, low)) == [
            row for row in expected if row[0] > low
        ]
        for stop in (high, None):
            one, other = (
                list(merkle.summarize_range(root, shelf.read, low, stop)) for root in (old, new)
            )
            assert one != other or not any(low <= key < (stop or b"z") for key, *_ in expected)


@SEEDS
def test_precomputed_leaves_do_not_change_the_result(seed: int) -> None:
    (shelf, states), draw = history(seed), Random(seed)
    for root, _ in states[::3]:
        start = draw.randrange(400)
        items = {b"k%03d" % at: b"new" for at in range(start, start + 200)}
        items |= {b"k%03d/%d" % (start, at): b"new" for at in range(200)}
        others = {
            key: draw.choice([None, b"x"]) for key in draw.sample(KEYS, draw.choice([0, 4, 40]))
        }
        ahead = merkle.precompute_leaves(items)
        assert ahead
        assert edit(root, shelf.read, items | others, ahead) == edit(
            root, shelf.read, items | others
        )


def numbered_items(count: int) -> dict[bytes, bytes]:
    return {f"folder{i // 100:04d}\0file{i:06d}".encode(): b"v" for i in range(count)}


@pytest.fixture(scope="module")
def large() -> tuple[MemoryNodeStore, bytes, list[bytes]]:
    """A tree of 20,000 keys."""
    shelf, items = MemoryNodeStore(), numbered_items(20_000)
    return shelf, shelf.grow(items), list(items)


def test_range_summary_is_short_and_independent_of_other_keys(large: tuple) -> None:
    shelf, root, keys = large
    cover = list(merkle.summarize_range(root, shelf.read, keys[3_000], keys[17_000]))
    assert len(cover) < 1_000
    for at, is_same in ((10, True), (17_500, True), (9_000, False)):
        changed = shelf.grow({keys[at]: b"changed"}, root)
        assert (
            list(merkle.summarize_range(changed, shelf.read, keys[3_000], keys[17_000])) == cover
        ) is is_same


def test_edit_and_diff_touch_only_the_path_to_the_changed_key(
    large: tuple,
) -> None:
    shelf, root, keys = large
    made, height = edit(root, shelf.read, {keys[10_050]: b"changed"}), shelf.read(root).level + 1
    assert len(made.new_bodies) == len(made.dropped) == height
    shelf.nodes.update(made.new_bodies)
    for old, new, start, count in ((root, made.root, b"", 1), (EMPTY_ROOT, root, keys[-10], 9)):
        shelf.reads = 0
        assert len(list(diff(old, new, shelf.read, shelf.read, start))) == count
        assert shelf.reads <= 2 * height


def test_lookups_of_neighboring_keys_reuse_the_descent(large: tuple) -> None:
    shelf, root, keys = large
    most = (shelf.read(root).level + 1) * len(shelf.reachable(root))
    finder, shelf.reads = KeyFinder(root, shelf.read), 0
    assert all(finder.get(key) and not finder.get(key + b"!") for key in keys)
    before = shelf.reads
    assert not any(finder.get(b"z%d" % number) for number in range(1000))
    assert shelf.reads == before <= most


def test_a_changed_value_moves_no_boundary() -> None:
    def shape(name: bytes) -> list[object]:
        node = shelf.read(name)
        return [node.keys, *(shape(child_id(ref)) for ref in node.values if node.level)]

    root = (shelf := MemoryNodeStore()).grow(numbered_items(3000))
    assert shape(root) == shape(
        shelf.grow(dict.fromkeys(numbered_items(3000), b"another value"), root)
    )


LONG = [long for key in PLAIN[10:70] if not merkle.is_boundary(0, long := key + b"x" * 4000)]


@pytest.mark.parametrize("keys", [PLAIN, LONG], ids=["many", "long"])
def test_crafted_keys_cannot_make_a_huge_node(keys: list[bytes]) -> None:
    root = (shelf := MemoryNodeStore()).grow(dict.fromkeys(keys, b""))
    for node in map(shelf.read, shelf.reachable(root)):
        assert len(node.keys) <= merkle.MAX_ITEMS
        assert sum(map(len, node.keys)) < merkle.MAX_KEY_BYTES + 5000


def test_replacing_a_short_key_with_a_long_one_moves_the_size_cap_boundary() -> None:
    shelf, short = MemoryNodeStore(), PLAIN[5]
    long = next(key for n in range(99) if not merkle.is_boundary(0, key := b"%08d" % n * 400))
    for count in range(10, 20):
        one, other = (
            shelf.grow(dict.fromkeys([*LONG[:count], key], b"")) for key in (short, long)
        )
        assert shelf.grow({short: None, long: b""}, one) == other
        assert shelf.grow({long: None, short: b""}, other) == one


@given(st.binary(max_size=200))
def test_decoding_arbitrary_bytes_raises_only_corrupt_error(data: bytes) -> None:
    with suppress(CorruptError):
        decode_node(data)


def test_the_format_is_frozen() -> None:
    """Roots of known contents; when this fails, the format changed and needs a new version."""
    recorded = json.loads(VECTORS.read_text())
    assert {
        count: MemoryNodeStore().grow(numbered_items(int(count))).hex()
        for count in recorded["roots"]
    } == recorded["roots"]
    assert recorded["parameters"] == [merkle.FANOUT, merkle.MAX_ITEMS, merkle.MAX_KEY_BYTES]
