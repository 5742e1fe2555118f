"""Tests that the change reader's horizon never claims changes that it has not read."""

import random
import sys
from collections import Counter
from contextlib import closing, suppress

import pytest

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.paths import ROOT
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.storage.changes.operations import delete, rename
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.snapshots import change_reader
from aeorsync.node.storage.snapshots.change_reader import ChangeReader
from aeorsync.node.storage.snapshots.directory_timeline import timeline_page
from tests.support.storage.maintenance import restore_path_to_time
from tests.support.storage.repositories import commit_operation, exchange, memory_repository, put


def change_something(nodes, clock, chance: random.Random) -> None:
    clock.now += chance.choice([10, 5000, 600_000, 40_000_000])
    node, path = chance.choice(nodes), f"/f{chance.randrange(15)}"
    with suppress(ConflictError, NotFoundError):
        match chance.randrange(12):
            case 0 | 1:
                commit_operation(node, delete, path)
            case 2:
                commit_operation(node, rename, path, f"/f{chance.randrange(15, 20)}")
            case 3:
                restore_path_to_time(node, clock.now - 1_000_000)
            case 4:
                remove_surplus_versions(node)
            case _:
                put(node, path, b"%d" % chance.randrange(4), mtime=chance.randrange(10**18))
    exchange(*nodes)


@pytest.mark.parametrize("first_entries", [1, 200])
@pytest.mark.parametrize("seed", range(5))
def test_all_changes_after_the_horizon_are_known_before_the_rest_is_read(
    node, clock, monkeypatch, seed, first_entries
):
    monkeypatch.setattr(change_reader, "_FIRST_ENTRIES", first_entries)
    chance = random.Random(seed)
    with closing(memory_repository(8, clock)) as peer:
        for _ in range(80):
            change_something([node, peer], clock, chance)
    with node.view() as view:
        reader, claims = ChangeReader(view, ROOT, EVERYTHING, clock.now + 1), {}
        while horizon := reader.horizon:
            claims[horizon] = {(one.when, one.key) for one in reader.changes(horizon + 1)}
            reader.read_more(1)
        assert len(claims) > 3
        for horizon, known in claims.items():
            assert known == {(one.when, one.key) for one in reader.changes(horizon + 1)}


def all_changes(view, before_ms: int) -> Counter:
    reader = ChangeReader(view, ROOT, EVERYTHING, before_ms)
    reader.read_more(sys.maxsize)
    return Counter(reader.changes(0))


@pytest.mark.parametrize("seed", range(5))
def test_the_changes_before_a_time_are_the_same_as_in_the_whole_past(node, clock, seed):
    chance, times = random.Random(seed), []
    with closing(memory_repository(8, clock)) as peer:
        for number in range(120):
            change_something([node, peer], clock, chance)
            times.append(clock.now + chance.choice([0, 1, 2000]))
            clock.now += chance.choice([10, 5000])
            # Frequent edits, changes of only the date, and conflicts.
            path = chance.choice(["/f0", "/f1", "/edited/a", "/touched/a", "/touched/b"])
            content = number if path == "/edited/a" else number // 20
            for writer in [node, peer][: 1 + (chance.random() < 0.05)]:
                put(writer, path, b"%d %d" % (content, writer is node), mtime=number + 1)
    with node.view() as view:
        whole = all_changes(view, sys.maxsize)
        assert len(whole) > 50
        for before_ms in times[::3]:
            expected = Counter(one for one in whole.elements() if one.when < before_ms)
            assert all_changes(view, before_ms) == expected


def test_reading_a_page_stops_when_the_client_has_left(node, clock):
    for content in (b"old", b"new"):
        clock.now += 5000
        put(node, "/a", content)

    def has_left() -> None:
        raise ConnectionError

    with node.view() as view, pytest.raises(ConnectionError):
        timeline_page(view, ROOT, EVERYTHING, 20, check=has_left)
