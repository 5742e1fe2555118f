"""An inventory has exactly the current files whose content the node stores."""

import random

import pytest

from aeorsync.core.paths import parse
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
    assert tally.settled.fewest_copies == 2
    count(160)
    assert tally.settled.fewest_copies == 1
    pull(attic, nas)
    count(161)
    assert tally.settled.fewest_copies == 2


def test_a_file_that_is_saved_every_few_seconds_never_counts_as_missing():
    nas, attic, tally = memory_repository(1), memory_repository(2), Tally()
    for now in range(0, 300, 5):
        pull(attic, nas)
        put(nas, "/log", b"line\n" * (now + 1))
        tally.update(updated(Inventory(nas)), {1: buckets(nas), 2: buckets(attic)}, 2, now)
        assert (tally.current.fewest_copies, tally.settled.fewest_copies) == (1, None)
