"""A full disk refuses uploads before it evicts a last good version or someone's work."""

from random import Random

import pytest

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse
from aeorsync.core.thinning import DAY_MS, HOUR_MS
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.maintenance import eviction
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.restore import restore_version
from aeorsync.node.storage.snapshots.restore_to_time import restore_to_time
from tests.storage.shortcuts import commit_alone, stored_chunk_ids, winner
from tests.support.storage.maintenance import SIZE, FakeDisk
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import commit_operation, put
from tests.support.timing.clock import FakeClock

PATHS = [f"/photos/{number}" for number in range(6)]
MINUTE_MS = 60_000


def rewrite(node: Repository, seed: str, paths: list[str], size: int = SIZE) -> set[bytes]:
    """Write new content to each path; return the ids of its chunks."""
    before = stored_chunk_ids(node)
    for path in paths:
        put(node, path, Random(seed + path).randbytes(size))
    return stored_chunk_ids(node) - before


def fill_disk(node: Repository) -> None:
    """Make the disk so large and full that every version that may be evicted is evicted."""
    node.store.disk_space = FakeDisk(size=10_000 * SIZE, free=0)  # type: ignore[misc]


@pytest.mark.parametrize("rounds", [1, 3])
def test_a_flood_of_versions_does_not_evict_the_last_good_ones(
    node: Repository, clock: FakeClock, rounds: int
) -> None:
    outdated = rewrite(node, "outdated", PATHS)
    clock.now += DAY_MS
    good = rewrite(node, "good", PATHS)
    clock.now += DAY_MS
    for number in range(rounds):
        rewrite(node, f"bad {number}", PATHS)
        clock.now += 2 * HOUR_MS
    clock.now += 9 * DAY_MS
    remove_surplus_versions(node)
    fill_disk(node)
    GarbageCollector(node, clock).run()
    assert good <= stored_chunk_ids(node)
    assert not outdated & stored_chunk_ids(node)
    status = eviction.describe_evictions(node, clock.now) or ""
    assert "evicted" in status
    assert "6 protected old versions" in status
    assert eviction.describe_evictions(node, clock.now + 8 * DAY_MS) is None
    node.store.disk_space = FakeDisk(size=SIZE, free=SIZE)  # type: ignore[misc]
    assert "too full" not in (eviction.describe_evictions(node, clock.now) or "")


def test_versions_are_not_listed_while_the_disk_has_room(
    node: Repository, clock: FakeClock
) -> None:
    for seed in "abc":
        rewrite(node, seed, PATHS)
    clock.now += 9 * DAY_MS
    node.store.disk_space = FakeDisk(size=20 * SIZE, free=SIZE // 2)  # type: ignore[misc]
    assert eviction.plan_eviction(node, clock.now, lambda: None, 0.2) is eviction.NO_EVICTION


def test_no_version_is_evicted_within_an_hour_of_its_replacement(
    node: Repository, clock: FakeClock
) -> None:
    collector = GarbageCollector(node, clock)
    rewrite(node, "good", ["/f"])
    clock.now += GRACE_MS
    first = rewrite(node, "first", ["/f"])
    clock.now += 2 * HOUR_MS
    rewrite(node, "second", ["/f"])
    fill_disk(node)
    clock.now += 59 * MINUTE_MS
    collector.run()
    assert first <= stored_chunk_ids(node)
    clock.now += 2 * MINUTE_MS
    collector.run(dry_run=True)
    assert "evicted" not in (eviction.describe_evictions(node, clock.now) or "")
    collector.run()
    assert not first & stored_chunk_ids(node)
    assert "1 old version " in (eviction.describe_evictions(node, clock.now) or "")


def test_the_last_good_version_of_a_sole_large_file_is_protected(
    node: Repository, clock: FakeClock
) -> None:
    good = rewrite(node, "first", ["/disk.img"])
    clock.now += DAY_MS
    rewrite(node, "second", ["/disk.img"])
    clock.now += GRACE_MS
    fill_disk(node)
    GarbageCollector(node, clock).run()
    assert good <= stored_chunk_ids(node)


def test_the_last_good_version_outlasts_the_thinning_of_a_long_series(
    node: Repository, clock: FakeClock
) -> None:
    rewrite(node, "outdated", ["/f"])
    clock.now += DAY_MS
    good = rewrite(node, "good", ["/f"])
    clock.now += DAY_MS
    fill_disk(node)
    collector = GarbageCollector(node, clock)
    for number in range(40):
        rewrite(node, f"bad {number}", ["/f"])
        clock.now += 8 * HOUR_MS
        remove_surplus_versions(node)
    collector.run()
    assert good <= stored_chunk_ids(node)


def test_a_version_that_a_restore_replaced_is_not_evicted(
    node: Repository, clock: FakeClock
) -> None:
    good = rewrite(node, "good", PATHS)
    before_ms = clock.now + HOUR_MS
    clock.now += DAY_MS
    edits = rewrite(node, "edited", PATHS)
    clock.now += HOUR_MS
    for path in PATHS:
        commit_operation(node, restore_to_time, parse(path), before_ms, EVERYTHING)
    clock.now += GRACE_MS
    fill_disk(node)
    GarbageCollector(node, clock).run()
    assert good | edits <= stored_chunk_ids(node)


def test_an_administrator_can_remove_protected_versions(
    node: Repository, clock: FakeClock
) -> None:
    good = rewrite(node, "good", PATHS)
    rewrite(node, "bad", PATHS)
    clock.now += GRACE_MS
    fill_disk(node)
    GarbageCollector(node, clock).run()
    GarbageCollector(node, clock).run(deleted=True)
    assert not good & stored_chunk_ids(node)
    assert eviction.describe_evictions(node, clock.now) is None


def test_keeping_no_versions_frees_the_space_of_protected_ones(
    node: Repository, clock: FakeClock
) -> None:
    yesterday = rewrite(node, "yesterday", PATHS)
    rewrite(node, "today", PATHS)
    clock.now += GRACE_MS
    fill_disk(node)
    keep_no_versions(node)
    remove_surplus_versions(node)
    GarbageCollector(node, clock).run()
    assert not yesterday & stored_chunk_ids(node)


def test_a_version_that_a_restore_replaced_is_not_thinned_out(
    node: Repository, clock: FakeClock
) -> None:
    clock.now += DAY_MS - clock.now % DAY_MS
    put(node, "/f", b"old")
    old = winner(node, "/f")
    for body in (b"unsynced edit", b"second edit"):
        clock.now += 2000
        put(node, "/f", body)
        clock.now += 2000
        commit_alone(node, restore_version, parse("/f"), old)
    for wait_ms, is_kept in ((2 * HOUR_MS, True), (9 * DAY_MS, True), (30 * DAY_MS, False)):
        clock.now += wait_ms
        remove_surplus_versions(node)
        with node.view() as view:
            kept = {one.version.content.only_chunk for one in past_versions(view, parse("/f"))}
        assert (chunk_id(b"unsynced edit") in kept) == is_kept
