"""Tests that old versions are evicted to free space but stay listed."""

from random import Random

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse
from aeorsync.core.thinning import HOUR_MS
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import snapshot, stored_chunk_ids
from tests.support.storage.maintenance import SIZE, FakeDisk
from tests.support.storage.repositories import get, put
from tests.support.timing.clock import FakeClock

TEXTS = [Random(n).randbytes(SIZE) for n in range(6)]


@pytest.mark.parametrize(
    ("disk", "stays"),
    [
        (FakeDisk(size=100 * SIZE, free=90 * SIZE), TEXTS),
        (FakeDisk(size=4 * 3 * SIZE, free=9 * SIZE), TEXTS[2:]),
        (FakeDisk(size=40 * SIZE, free=0), TEXTS[2:]),
    ],
    ids=["plenty of room", "a quarter of the disk", "a full disk"],
)
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_oldest_versions_are_evicted_but_stay_listed(
    node: Repository, clock: FakeClock, disk: FakeDisk, stays: list[bytes], *, has_snapshot: bool
) -> None:
    for body in TEXTS:
        put(node, "/f", body)
        clock.now += 2 * HOUR_MS
    clock.now += GRACE_MS
    if has_snapshot:
        snapshot(node, "monday")
        clock.now += GRACE_MS
    node.store.disk_space = disk  # type: ignore[misc]
    GarbageCollector(node, clock).run()
    assert [body for body in TEXTS if chunk_id(body) in stored_chunk_ids(node)] == stays
    assert get(node, "/f") == TEXTS[-1]
    with node.view() as view:
        assert len(list(past_versions(view, parse("/f")))) == len(TEXTS) - 1


@pytest.mark.parametrize("age_ms", [0, 2 * GRACE_MS], ids=["too new to sweep", "old"])
def test_on_a_full_disk_garbage_goes_before_history(
    node: Repository, clock: FakeClock, age_ms: int
) -> None:
    collector = GarbageCollector(node, clock)
    for body in TEXTS:
        put(node, "/f", body)
        clock.now += 2 * HOUR_MS
    node.store_bytes(Random(9).randbytes(3 * SIZE))  # an upload that was never committed
    node.store.flush()
    clock.now += age_ms
    node.store.disk_space = FakeDisk(size=40 * SIZE, free=0)  # type: ignore[misc]
    collector.run()
    assert [body for body in TEXTS if chunk_id(body) in stored_chunk_ids(node)] == TEXTS
