"""An inventory has exactly the current files whose content the node stores."""

import random
from itertools import count as integers

import pytest

from aeorsync.core.paths import parse
from aeorsync.core.placement import partition_of
from aeorsync.node.cluster.safety import inventory as inventories
from aeorsync.node.cluster.safety.inventory import Inventory
from aeorsync.node.cluster.safety.parts import split_digests
from aeorsync.node.cluster.safety.tally import FileGroup, Tally
from aeorsync.node.storage.changes.operations import delete
from tests.support.storage.repositories import memory_repository, open_repository, pull, put


def updated(inventory):
    list(inventory.update(None))
    return inventory.partitions


def buckets(repository):
    return [one.bucket for one in updated(Inventory(repository))]


def count_stored(partitions):
    return sum(len(split_digests(one.bucket)) for one in partitions)


@pytest.mark.parametrize("seed", range(5))
def test_following_the_feed_gives_the_same_as_reading_all_files(seed, monkeypatch):
    monkeypatch.setattr(inventories, "_ENTRIES_PER_STEP", 7)
    chance, repository, paths = random.Random(seed), memory_repository(), set()
    inventory = Inventory(repository)
    for _ in range(10):
        for _ in range(20):
            path = f"/d{chance.randrange(3)}/{chance.randrange(20)}"
            if path in paths and chance.random() < 0.4:
                repository.commit(lambda draft, path=path: delete(draft, parse(path))).result()
                paths.remove(path)
            else:
                put(repository, path, chance.randbytes(chance.randrange(5)))
                paths.add(path)
        assert count_stored(updated(inventory)) == len(paths)
        assert [one.bucket for one in inventory.partitions] == buckets(repository)


def test_a_file_with_a_damaged_chunk_is_no_copy_until_it_is_repaired(tmp_path):
    repository = open_repository(tmp_path)
    put(repository, "/good", b"good")
    damaged = put(repository, "/damaged", b"soon damaged")
    inventory = Inventory(repository)
    assert count_stored(updated(inventory)) == 2
    for pack in (tmp_path / "packs").rglob("*.pack"):
        pack.write_bytes(pack.read_bytes().replace(b"soon damaged", b"SOON DAMAGED"))
    repository.store.quarantine([damaged.content.only_chunk])
    assert count_stored(updated(inventory)) == 1
    upload = repository.begin_upload()
    upload.feed(b"soon damaged")
    upload.finish()
    assert repository.lost_chunks.list_to_fetch(10) == []
    assert count_stored(updated(inventory)) == 2
    repository.close()


def test_an_older_version_is_no_copy_and_counts_as_missing_only_after_a_minute():
    nas, attic, tally = memory_repository(1), memory_repository(2), Tally()
    put(nas, "/plan", b"old")
    pull(attic, nas)

    def count(now):
        tally.update(updated(Inventory(nas)), {1: buckets(nas), 2: buckets(attic)}, 2, now)

    count(0)
    put(nas, "/plan", b"newer")
    count(100)
    assert tally.current.sizes == {FileGroup(frozenset({1}), 0): 5}
    assert not tally.overdue.files
    count(160)
    assert tally.overdue == tally.current
    pull(attic, nas)
    count(161)
    assert not tally.overdue.files


@pytest.mark.parametrize("saves_per_count", [1, 3])
def test_a_file_that_is_saved_every_few_seconds_is_not_overdue_while_it_arrives(saves_per_count):
    nas, attic, tally = memory_repository(1), memory_repository(2), Tally()
    inventory = Inventory(nas)
    for now in range(0, 200, 5):
        for save in range(saves_per_count):
            if save == saves_per_count // 2 and now % 15 == 0:
                pull(attic, nas)
                reported = buckets(attic)
            put(nas, "/log", b"%d %d" % (now, save))
        own = [one.bucket for one in updated(inventory)]
        tally.update(inventory.partitions, {1: own, 2: reported}, 2, now)
        assert (tally.current.fewest_copies, tally.overdue.fewest_copies) == (1, None)


@pytest.mark.parametrize("has_busy_neighbor", [False, True])
def test_a_file_that_never_arrives_is_overdue_although_saves_keep_coming(has_busy_neighbor):
    nas, attic, tally = memory_repository(1), memory_repository(2), Tally()
    names = (f"/log{number}" for number in integers())
    neighbor = next(one for one in names if partition_of(one) == partition_of("/thesis"))
    for now in range(0, 140, 20):
        put(nas, "/thesis", b"draft %d" % now)
        if has_busy_neighbor:  # the attic is always one version behind
            put(attic, neighbor, b"%d" % (now - 20))
            put(nas, neighbor, b"%d" % now)
        tally.update(updated(Inventory(nas)), {1: buckets(nas), 2: buckets(attic)}, 2, now)
        assert bool(tally.overdue.files) == (now >= 60)


def test_one_node_that_keeps_up_does_not_make_up_for_another(monkeypatch):
    monkeypatch.setattr(inventories, "copies_in_policy", lambda *_: 3)
    nas, attic, cabin = (memory_repository(number) for number in (1, 2, 3))
    tally = Tally()
    for now in range(0, 80, 20):
        pull(attic, nas)
        put(nas, "/log", b"%d" % now)
        reported = {1: buckets(nas), 2: buckets(attic), 3: buckets(cabin)}
        tally.update(updated(Inventory(nas)), reported, 3, now)
    assert tally.overdue.fewest_copies == 1
