"""Decides which nodes hold which files, where not every node keeps the content of all."""

from collections import Counter
from collections.abc import Sequence
from random import Random

import msgspec
import pytest

from aeorsync.core.placement import (
    PARTITIONS,
    ContentNode,
    PlacementMap,
    add_stand_ins,
    fnv1a,
    make_map,
    partition_of,
)


def membership_history(
    seed: int, zones: Sequence[str | None] = (None,)
) -> tuple[list[ContentNode], int, dict]:
    """Nodes that joined, some at once, and of which some were removed, some by a wrong clock.

    With them the number of copies, and the zones of those that were not removed.
    """
    draw = Random(seed)
    sites = [
        ContentNode(
            draw.randrange(1, 2**63),
            draw.randint(0, 20),
            draw.choice([None, None, draw.randint(0, 20)]),
            draw.choice(zones),
        )
        for _ in range(1 + seed % 12)
    ]
    return sites, 1 + seed % 5, {one.node_id: one.zone for one in sites if one.removed_at is None}


@pytest.mark.parametrize("seed", range(15))
def test_copies_lie_in_as_many_zones_as_they_can_on_every_nodes_map_and_healthy_nodes_keep_theirs(
    seed: int,
) -> None:
    sites, copies, nodes = membership_history(seed, ("attic", "cellar", "office", None))
    failed = set(Random(seed).sample([*nodes, 1], seed % 3 if nodes else 1))
    before, after = make_map(sites, copies), make_map(sites, copies, failed=failed)
    shuffled = make_map(Random(seed).sample(sites, len(sites)), copies)
    assert (shuffled, shuffled.digest) == (before, before.digest)
    for old, new in zip(before.partitions, after.partitions, strict=True):
        assert len(set(old)) == len(old) == min(copies, len(nodes))
        assert len({nodes[one] for one in old}) == min(copies, len(set(nodes.values())))
        healthy = tuple(one for one in old if one not in failed)
        assert new[: len(healthy)] == healthy  # so the next holders own
        assert len(set(new) - failed) == len(new) == min(copies, len(nodes.keys() - failed))


@pytest.mark.parametrize("seed", range(15))
def test_partitions_are_balanced_and_a_join_moves_copies_only_to_the_new_node(
    seed: int,
) -> None:
    sites, copies, nodes = membership_history(seed)
    before, after = make_map(sites, copies), make_map([*sites, ContentNode(2**63, 21)], copies)
    for counts in (list(map(before.count_held, nodes)), list(map(before.count_owned, nodes))):
        assert max(counts, default=0) - min(counts, default=0) <= 1
    assert sum(map(before.count_owned, nodes)) == PARTITIONS * bool(nodes)
    for old, new in zip(before.partitions, after.partitions, strict=True):
        assert set(new) - set(old) <= {2**63}
    moved = sum(2**63 in new for new in after.partitions)
    assert moved == after.count_held(2**63) <= PARTITIONS * min(copies / (len(nodes) + 1), 1)


def reference_fnv1a(text: str) -> int:
    """FNV-1a as its definition says, of UTF-16 code units."""
    data = text.encode("utf-16-be")
    value = 0x811C9DC5
    for at in range(0, len(data), 2):
        value = (value ^ int.from_bytes(data[at : at + 2], "big")) * 0x01000193 % 2**32
    return value


@pytest.mark.parametrize(("text", "value"), [("", 2_166_136_261), ("hello", 1_335_831_723)])
def test_the_hash_of_ascii_is_plain_fnv_1a(text: str, value: int) -> None:
    assert fnv1a(text) == value


@pytest.mark.parametrize(
    "path", ["/", "/a", "/a/b/c.txt", "/é/日本", "/\U0001f600/a\U0001f600", "/\ufeff"]
)
def test_partition_is_the_hash_of_the_utf_16_code_units_of_the_path(path: str) -> None:
    assert partition_of(path) == reference_fnv1a(path) % PARTITIONS


def test_files_of_one_folder_are_spread_evenly() -> None:
    counts = Counter(partition_of(f"/photos/{number}.jpg") for number in range(100 * PARTITIONS))
    assert all(50 < counts[partition] < 150 for partition in range(PARTITIONS))


def test_without_copies_all_nodes_hold_everything_and_without_nodes_nobody_anything() -> None:
    sites = [ContentNode(node, 0) for node in range(1, 5)]
    assert {tuple(sorted(one)) for one in make_map(sites, None).partitions} == {(1, 2, 3, 4)}
    assert (
        make_map([], 2).holders(0)
        == make_map([ContentNode(1, 0)], 2, failed={1}).holders(270)
        == ()
    )


def test_more_nodes_than_copies_of_all_partitions_are_balanced() -> None:
    found = make_map([ContentNode(node, node, None, f"{node % 4}") for node in range(1, 831)], 3)
    assert max(Counter(one for holders in found.partitions for one in holders).values()) <= 2


def test_different_maps_have_different_digests() -> None:
    sites = [ContentNode(node, node) for node in range(1, 5)]
    maps = [make_map(sites, 2), make_map(sites, 3), make_map(sites, 2, failed={1})]
    assert len({one.digest for one in maps}) == 3


def test_later_versions_compute_the_same_map() -> None:
    sites = [
        ContentNode(node, node % 7, 9 if node % 5 == 0 else None, f"{node % 3}")
        for node in range(1, 20)
    ]
    assert make_map(sites, 3, failed={1, 2}).digest == "0159875898ec427f"


def test_only_nodes_of_the_chosen_zones_hold_anything_while_one_is_there() -> None:
    zones = ("attic", "attic", "cellar", None)
    sites = [ContentNode(node, 0, None, zone) for node, zone in enumerate(zones, 1)]

    def holding(found: PlacementMap) -> set[int]:
        return {one for holders in found.partitions for one in holders}

    assert holding(make_map(sites, 2, zones=("attic",))) == {1, 2}
    assert holding(make_map(sites, None, zones=("attic", "cellar"))) == {1, 2, 3}
    assert holding(make_map(sites, 1, zones=("attic",), failed={1})) == {2}
    assert holding(make_map(sites, 1, zones=("attic",), failed={1, 2})) == {3, 4}
    assert holding(make_map(sites, 1, zones=("garage",))) == {1, 2, 3, 4}
    gone = [msgspec.structs.replace(sites[2], removed_at=1), *sites[:2], sites[3]]
    assert holding(make_map(gone, 1, zones=("cellar",))) == {1, 2, 4}


def test_stand_ins_follow_the_holders_and_prefer_a_zone_without_a_copy() -> None:
    zones = {1: "attic", 2: "cellar", 3: "attic", 4: "cellar", 5: "attic"}
    sites = [ContentNode(node, node, zone=zone) for node, zone in zones.items()]
    placed = make_map(sites, 2)
    extended = add_stand_ins(placed, sites, full={1}, with_room={2, 3, 4})  # 5 does not report
    for holders, nodes in zip(placed.partitions, extended.partitions, strict=True):
        assert nodes == ((*holders, 3) if 1 in holders else holders)


def test_no_node_outside_the_zones_of_a_folder_stands_in() -> None:
    sites = [ContentNode(1, 1, zone="attic"), ContentNode(2, 2, zone="cellar")]
    placed = make_map(sites, 1, zones=["attic"])
    assert add_stand_ins(placed, sites, full={1}, with_room={2}) == placed
