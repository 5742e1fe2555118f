"""A node reads every chunk once a month, in small portions, however rarely it runs."""

from collections.abc import Iterator
from contextlib import closing
from itertools import islice
from pathlib import Path
from random import Random

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.times import DAY_MS
from aeorsync.node.storage.maintenance import scrub_round
from aeorsync.node.storage.maintenance.scrub_round import ScrubRound, last_read_ms
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.store import checking
from aeorsync.node.storage.store.base import Store, StoredChunk
from aeorsync.node.storage.store.embedded import EmbeddedStore
from tests.support.storage.rot import rot
from tests.support.timing.clock import FakeClock

CONTENTS = [Random(number).randbytes(100) for number in range(600)]
ALL_IDS = set(map(chunk_id, CONTENTS))


class Clock(FakeClock):
    """A clock that moves only when the test says so."""

    days = 0

    def now_ms(self) -> int:
        return 1_700_000_000_000 + self.days * DAY_MS


@pytest.fixture(autouse=True)
def small_portions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checking, "_MIN_PORTION_CHUNKS", 0)
    monkeypatch.setattr(checking, "_CHUNKS_PER_BATCH", 4)
    monkeypatch.setattr(scrub_round, "_SAVE_INTERVAL_S", 0)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    with closing(EmbeddedStore(tmp_path, first_head(7))) as opened:
        opened.put_chunks([StoredChunk(chunk_id(one), 0, len(one), one) for one in CONTENTS])
        opened.flush()
        yield opened


@pytest.fixture
def reads(store: Store, monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """The ids of the chunks that the store has read."""
    ids, peek = list[bytes](), store.peek
    monkeypatch.setattr(store, "peek", lambda some: ids.extend(some) or peek(some))
    return ids


def run_node(store: Store, clock: Clock, steps: int | None = None) -> bool:
    """Start anew and read what is due, or stop after some steps. Return whether work is left."""
    scrub = ScrubRound(store, clock, 30 * DAY_MS)
    while scrub.is_due:
        if len(list(islice(scrub.read_portion(), steps))) == steps:
            return True
        if scrub.is_at_end:
            scrub.finish()
    return False


def test_each_day_reads_a_thirtieth(store: Store, reads: list[bytes]) -> None:
    clock = Clock()
    began_ms = clock.now_ms()
    for clock.days in range(29):
        before = len(reads)
        run_node(store, clock)
        run_node(store, clock)
        assert len(reads) - before <= 21
        assert last_read_ms(store) == (began_ms if set(reads) == ALL_IDS else None)
    assert set(reads) == ALL_IDS


@pytest.mark.parametrize("seed", range(5))
def test_a_node_that_is_often_off_and_restarts_finds_all_damage_within_a_month(
    store: Store, tmp_path: Path, seed: int
) -> None:
    random, clock = Random(seed), Clock()
    for clock.days in range(random.randrange(1, 40)):
        run_node(store, clock)
    damaged = random.sample(CONTENTS, 20)
    for content in damaged:
        rot(tmp_path, content)
    last_day = clock.days + 31
    while clock.days < last_day:
        clock.days = min(last_day, clock.days + random.choice([1, 1, 2, 9]))
        while run_node(store, clock, steps=random.randrange(1, 4)):
            pass
    assert store.missing(ALL_IDS) == set(map(chunk_id, damaged))


def test_after_a_long_absence_everything_is_read_once(store: Store, reads: list[bytes]) -> None:
    clock = Clock()
    for clock.days in range(10):
        run_node(store, clock)
    reads.clear()
    clock.days = 200
    run_node(store, clock)
    assert set(reads) == ALL_IDS
    assert len(reads) <= len(ALL_IDS) + 1


def test_a_clock_that_is_set_back_does_not_stop_the_reading(
    store: Store, reads: list[bytes]
) -> None:
    clock = Clock()
    clock.days = 5000
    run_node(store, clock)
    for clock.days in range(31):
        run_node(store, clock)
    assert set(reads) == ALL_IDS


def test_a_chunk_that_is_collected_during_a_portion_is_not_lost(store: Store) -> None:
    steps = ScrubRound(store, Clock(), DAY_MS).read_portion()
    next(steps)
    store.sweep((), ALL_IDS, 1 << 62)
    assert not any(steps)
    assert store.loss_count == 0
