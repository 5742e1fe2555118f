"""Decides which nodes hold which files, where not every node keeps the content of all."""

from collections.abc import Sequence
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.core.paths import TreePath
from aeorsync.core.placement import PARTITIONS, PlacementMap, Site, fnv1a, make_map, partition_of

COPIES = st.integers(1, 5)


def told(text: str) -> int:
    """FNV-1a as its definition says, of UTF-16 code units."""
    data = text.encode("utf-16-be")
    value = 0x811C9DC5
    for at in range(0, len(data), 2):
        value = (value ^ int.from_bytes(data[at : at + 2], "big")) * 0x01000193 % 2**32
    return value


@pytest.mark.parametrize(("text", "value"), [("", 2_166_136_261), ("hello", 1_335_831_723)])
def test_the_hash_of_ascii_is_plain_fnv_1a(text: str, value: int) -> None:
    assert fnv1a(text) == value


@given(st.text(st.characters(exclude_categories=["Cs"])))
def test_a_path_is_where_the_hash_of_all_its_utf_16_units_says(text: str) -> None:
    assert partition_of(TreePath(f"/{text}")) == told(f"/{text}") % PARTITIONS


def test_files_of_one_folder_are_spread_evenly() -> None:
    counts = [0] * PARTITIONS
    for number in range(100 * PARTITIONS):
        counts[partition_of(TreePath(f"/photos/{number}.jpg"))] += 1
    assert min(counts) > 50
    assert max(counts) < 150


@st.composite
def histories(draw: Any, zones: Sequence[str | None] = (None,)) -> list[Site]:
    """Nodes that joined, some at once, and of which some were removed, some by a wrong clock."""
    ids = draw(st.lists(st.integers(1, 2**63 - 1), min_size=1, max_size=12, unique=True))
    times = st.integers(0, 20)
    return [
        Site(one, draw(times), draw(st.none() | times), draw(st.sampled_from(zones)))
        for one in ids
    ]


ZONED = histories(("attic", "cellar", "office", None))


def there(sites: Sequence[Site]) -> dict[int, str | None]:
    """The nodes that were not removed, with their zones."""
    return {site.node_id: site.zone for site in sites if site.removed_at is None}


def assert_even(counts: Sequence[int]) -> None:
    assert max(counts, default=0) - min(counts, default=0) <= 1


@given(ZONED, COPIES)
def test_each_partition_lies_on_as_many_nodes_as_were_asked_for_in_as_many_zones(
    sites: list[Site], copies: int
) -> None:
    nodes = there(sites)
    for holders in make_map(sites, copies).partitions:
        assert len(set(holders)) == len(holders) == min(copies, len(nodes))
        assert set(holders) <= nodes.keys()
        zones = {nodes[one] for one in holders}
        assert len(zones) == min(copies, len(set(nodes.values())))


@given(histories(), COPIES)
def test_all_nodes_hold_and_own_as_much(sites: list[Site], copies: int) -> None:
    found = make_map(sites, copies)
    assert_even([found.copies_of(one) for one in there(sites)])
    assert_even([found.owned_by(one) for one in there(sites)])
    assert sum(map(found.owned_by, there(sites))) == PARTITIONS * bool(there(sites))


@given(histories(), COPIES)
def test_who_joins_gets_its_share_and_nobody_else_gets_anything(
    sites: list[Site], copies: int
) -> None:
    before = make_map(sites, copies)
    after = make_map([*sites, Site(2**63, 21)], copies)
    moved = 0
    for old, new in zip(before.partitions, after.partitions, strict=True):
        assert set(new) - set(old) <= {2**63}
        moved += 2**63 in new
    nodes = len(there(sites)) + 1
    assert moved <= PARTITIONS * min(copies, nodes) / nodes
    assert moved == after.copies_of(2**63)


@given(ZONED, COPIES, st.data())
def test_when_nodes_fail_the_next_holders_own_and_healthy_ones_keep_all(
    sites: list[Site], copies: int, data: st.DataObject
) -> None:
    nodes = there(sites)
    failed = data.draw(st.sets(st.sampled_from([*nodes, 1])))
    before, after = make_map(sites, copies), make_map(sites, copies, failed=failed)
    for old, new in zip(before.partitions, after.partitions, strict=True):
        healthy = tuple(one for one in old if one not in failed)
        assert new[: len(healthy)] == healthy
        assert len(set(new)) == len(new) == min(copies, len(nodes.keys() - failed))
        assert failed.isdisjoint(new)


@given(ZONED, COPIES, st.data())
def test_every_node_computes_the_same_map(
    sites: list[Site], copies: int, data: st.DataObject
) -> None:
    known = make_map(sites, copies)
    shuffled = data.draw(st.permutations(sites))
    assert make_map(shuffled, copies) == known
    assert make_map(shuffled, copies).digest == known.digest


def test_different_maps_have_different_digests() -> None:
    sites = [Site(node, node) for node in range(1, 5)]
    maps = [make_map(sites, 2), make_map(sites, 3), make_map(sites, 2, failed={1})]
    assert len({one.digest for one in maps}) == 3


def test_later_versions_compute_the_same_map() -> None:
    sites = [
        Site(node, node % 7, 9 if node % 5 == 0 else None, f"{node % 3}") for node in range(1, 20)
    ]
    assert make_map(sites, 3, failed={1, 2}).digest == "0159875898ec427f"


def test_only_nodes_of_the_chosen_zones_hold_anything_while_one_is_there() -> None:
    zones = ("attic", "attic", "cellar", None)
    sites = [Site(node, 0, None, zone) for node, zone in enumerate(zones, 1)]

    def holding(found: PlacementMap) -> set[int]:
        return {one for holders in found.partitions for one in holders}

    assert holding(make_map(sites, 2, zones=("attic",))) == {1, 2}
    assert holding(make_map(sites, None, zones=("attic", "cellar"))) == {1, 2, 3}
    assert holding(make_map(sites, 1, zones=("attic",), failed={1})) == {2}
    assert holding(make_map(sites, 1, zones=("attic",), failed={1, 2})) == {3, 4}
    assert holding(make_map(sites, 1, zones=("garage",))) == {1, 2, 3, 4}
    gone = [msgspec.structs.replace(sites[2], removed_at=1), *sites[:2], sites[3]]
    assert holding(make_map(gone, 1, zones=("cellar",))) == {1, 2, 4}


def test_without_copies_all_nodes_hold_everything() -> None:
    sites = [Site(node, 0) for node in range(1, 5)]
    assert {frozenset(one) for one in make_map(sites, None).partitions} == {
        frozenset({1, 2, 3, 4})
    }


def test_without_nodes_nobody_holds_anything() -> None:
    assert make_map([], 2).holders(0) == ()
    assert make_map([Site(1, 0)], 2, failed={1}).holders(270) == ()


def test_a_thousand_nodes_are_balanced() -> None:
    sites = [Site(node, node, None, f"{node % 4}") for node in range(1, 1001)]
    found = make_map(sites, 3)
    assert max(found.copies_of(site.node_id) for site in sites) <= 2
