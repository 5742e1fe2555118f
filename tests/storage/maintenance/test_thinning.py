"""Tests which old versions are thinned out, and which are evicted but stay listed."""

from random import Random

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse
from aeorsync.core.thinning import DAY_MS, HOUR_MS
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import (
    FileState,
    copy_as,
    delete,
    put_file,
    rename,
)
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.text_merges import commit_merge, compute_merge, plan_merge
from tests.storage.shortcuts import snapshot, stored_chunk_ids, text, winner
from tests.support.storage.maintenance import SIZE, FakeDisk
from tests.support.storage.repositories import exchange, get, put
from tests.support.timing.clock import FakeClock

TEXTS = [Random(n).randbytes(SIZE) for n in range(6)]


@pytest.mark.parametrize(
    ("disk", "stays"),
    [
        (FakeDisk(size=100 * SIZE, free=90 * SIZE), TEXTS),
        (FakeDisk(size=4 * 3 * SIZE, free=SIZE), TEXTS),
        (FakeDisk(size=40 * SIZE, free=0), [TEXTS[0], *TEXTS[3:]]),
    ],
    ids=["plenty of room", "little room", "a full disk"],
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


ADA, BO = Intent(author=7), Intent(author=8)


def readable_history(node: Repository, path: str = "/f") -> set[bytes]:
    """Return the past contents of a path that are both listed and stored."""
    with node.view() as view:
        versions = [one.version for one in past_versions(view, parse(path))]
    return {text(node, one) for one in versions if node.stored_contents([one.content])}


def age_on_a_full_disk(node: Repository, clock: FakeClock, *waits_ms: int) -> None:
    node.store.disk_space = FakeDisk(size=10_000 * SIZE, free=0)  # type: ignore[misc]
    collector = GarbageCollector(node, clock)
    for wait_ms in waits_ms:
        clock.now += wait_ms
        remove_surplus_versions(node)
        collector.run()


def replace_file(node: Repository, way: str, body: bytes, by: Intent) -> None:
    """Give ``/f`` new content in one of the ways that programs use."""

    def commit(operation, *values, **named) -> None:
        node.commit(lambda draft: operation(draft, *values, **named), by).result(30)

    if way == "touch and save":
        old = winner(node, "/f")
        touched = FileState(old.content, old.content_type, mtime=old.mtime + 1)
        commit(put_file, parse("/f"), touched, Conditions())
    elif way == "delete and create":
        commit(delete, parse("/f"))
    if way in {"move", "copy"}:
        put(node, "/other", body, by=by)
        commit(rename if way == "move" else copy_as, parse("/other"), parse("/f"), replaces=True)
    else:
        put(node, "/f", body, by=by)


@pytest.mark.parametrize("seed", range(12))
def test_content_that_another_key_replaced_is_readable_for_29_days(
    node: Repository, clock: FakeClock, seed: int
) -> None:
    chance = Random(seed)
    ways = ("save",) * 4 + ("touch and save", "delete and create", "move", "copy")
    body, writer, owed = b"first", ADA, set()
    put(node, "/f", body, by=writer)
    for number in range(24):
        clock.now += chance.choice((2000, 2000, 2000, 700_000, 2 * HOUR_MS))
        by = chance.choice((writer, ADA, BO))
        if by != writer:
            owed.add(body)
        body, writer = b"version %d" % number, by
        replace_file(node, chance.choice(ways), body, by)
    age_on_a_full_disk(node, clock, 2 * HOUR_MS, 2 * DAY_MS, 7 * DAY_MS, 18 * DAY_MS)
    assert owed <= readable_history(node)
    age_on_a_full_disk(node, clock, 4 * DAY_MS)
    assert not readable_history(node)


def test_only_the_first_and_last_saves_of_each_author_remain(
    node: Repository, clock: FakeClock
) -> None:
    for by in (ADA, BO):
        for number in range(4):
            put(node, "/f", b"%d by %d" % (number, by.author), by=by)
            clock.now += 2000
    age_on_a_full_disk(node, clock, 2 * DAY_MS)
    assert readable_history(node) == {b"0 by 7", b"3 by 7"}


def test_a_file_stays_if_someone_moves_another_file_of_its_author_over_it(
    node: Repository, clock: FakeClock
) -> None:
    for path, body in (("/f", b"first"), ("/f", b"final"), ("/draft", b"draft")):
        put(node, path, body, by=ADA)
        clock.now += 2000
    node.commit(lambda draft: rename(draft, "/draft", "/f", replaces=True), BO).result(30)
    age_on_a_full_disk(node, clock, 2 * DAY_MS)
    assert b"final" in readable_history(node)


def test_one_key_on_two_nodes_counts_as_two_authors(
    node: Repository, other: Repository, clock: FakeClock
) -> None:
    for where, body in ((node, b"first"), (node, b"hers"), (other, b"his"), (other, b"later")):
        put(where, "/f", body, by=ADA)
        exchange(node, other)
        clock.now += 2000
    age_on_a_full_disk(node, clock, 2 * DAY_MS)
    assert readable_history(node) == {b"first", b"hers"}


@pytest.mark.parametrize("has_seen_loser", [False, True])
def test_the_losing_side_of_the_policy_newest_stays(
    node: Repository, clock: FakeClock, *, has_seen_loser: bool
) -> None:
    node.policies.update(parse("/"), {"conflicts": "newest"}).result(30)
    base = put(node, "/f", b"first", by=ADA).context
    put(node, "/f", b"loser", base, by=BO)
    last = put(node, "/f", b"winner", base, by=ADA)
    for body in (b"next", b"last"):
        clock.now += 2000
        last = put(node, "/f", body, None if has_seen_loser else last.context, by=ADA)
    put(node, "/f", b"over all", by=ADA)
    age_on_a_full_disk(node, clock, 2 * HOUR_MS, 28 * DAY_MS)
    assert b"loser" in readable_history(node)


def test_the_sides_of_a_merge_stay(node: Repository, clock: FakeClock) -> None:
    base = put(node, "/f", b"a\nb\nc\nd\ne\n", by=ADA).context
    sides = {b"A\nb\nc\nd\ne\n": ADA, b"a\nb\nc\nd\nE\n": BO}
    for body, by in sides.items():
        clock.now += 2000
        put(node, "/f", body, base, by=by)
    plan = plan_merge(node, parse("/f"))
    state = compute_merge(node, plan)
    node.commit(lambda draft: commit_merge(draft, plan, state), BO).result(30)
    for body in (b"next", b"last"):
        clock.now += 2000
        put(node, "/f", body, by=BO)
    age_on_a_full_disk(node, clock, 2 * HOUR_MS, 28 * DAY_MS)
    assert sides.keys() <= readable_history(node)
