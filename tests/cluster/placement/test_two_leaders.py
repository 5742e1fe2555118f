"""Tests that of two concurrent leaders, neither drops a file the other confirmed."""

import asyncio
import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from types import SimpleNamespace

import psycopg
import pytest
from obstore.store import MemoryStore as Bucket

from aeorsync.core.hashing import content_hash
from aeorsync.node.cluster.placement.confirmations import (
    StorageConfirmations,
    _chunking_fingerprint,
)
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.droppable_files import DroppableFiles
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.records.placement import PlacementGroup
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.shared.store import SharedStore
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.holdings import HeldFile
from tests.cluster.pairs import content_of
from tests.support.cluster.fake_placement import FakePlacement
from tests.support.storage.postgres import PostgresServer, running_postgres
from tests.support.storage.repositories import get, put

pytestmark = pytest.mark.usefixtures("real_time")
FILM = "/away/film"
WAITING = "SELECT count(*) FROM pg_locks WHERE NOT granted"


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    with running_postgres() as server:
        yield server


@dataclass
class ProcessPlacement(FakePlacement):
    """One process's view of file placement, with one copy required."""

    def group_of(self, key: bytes) -> PlacementGroup | None:
        return None if self.is_placed_here(key) else PlacementGroup(1, (), 0)


class Process:
    """A process that is the node's leader, or believes that it is."""

    def __init__(self, repository: Repository, placement: ProcessPlacement) -> None:
        self.repository = repository
        repository.placement = placement
        remote = SimpleNamespace(connection=SimpleNamespace(call=self._confirm_as_peer))
        connections = {
            node: SimpleNamespace(
                record=SimpleNamespace(node_id=node), remote=remote, is_active=True
            )
            for node in placement.nodes
        }
        self.holdings = StorageConfirmations(repository, lambda: connections, SystemClock())

    async def _confirm_as_peer(self, *_: object, **__: object) -> bytes:
        chunking = _chunking_fingerprint(content_of(self.repository, FILM))
        return json.dumps({"held": [0], "cuts": [[chunking]]}).encode()

    def release(self) -> DroppableFiles:
        """Ask other nodes which local files may be dropped."""
        return asyncio.run(self.holdings.find_releasable_files())

    def drop(self, released: DroppableFiles) -> int:
        """Collect garbage and return the number of deleted chunks."""
        return GarbageCollector(self.repository, SystemClock()).run(droppable=released).chunks

    def confirms(self) -> bool:
        """Return whether the process confirms to a peer that this node holds the film."""
        film = HeldFile(FILM, content_hash(b"film").hex())
        return asyncio.run(self.holdings.confirm_stored_files([film])).held == [0]


@pytest.fixture
def conninfo(postgres: PostgresServer) -> Iterator[str]:
    with postgres.schema() as conninfo:
        yield conninfo


@pytest.fixture
def processes(conninfo: str) -> Iterator[tuple[Process, Process]]:
    """Yield a process about to drop a film, and one that must keep it as peers are down."""
    bucket, wall = Bucket(), SystemClock()
    with ExitStack() as stack:
        one, other = (
            stack.enter_context(
                closing(Repository(SharedStore(conninfo, bucket, first_head(7), wall), wall))
            )
            for _ in range(2)
        )
        put(one, FILM, b"film")
        other.catch_up()
        yield (
            Process(one, ProcessPlacement()),
            Process(other, ProcessPlacement(elsewhere=(b"nothing",))),
        )


def test_stalled_process_does_not_drop_a_file_that_another_confirmed(
    processes: tuple[Process, Process],
) -> None:
    one, other = processes
    released = one.release()
    assert len(released) == 1
    assert other.confirms()
    assert one.drop(released) == 0
    assert get(other.repository, FILM) == b"film"
    assert one.drop(one.release()) == 1


def test_file_that_is_being_dropped_is_not_confirmed(
    processes: tuple[Process, Process], conninfo: str
) -> None:
    one, other = processes
    released = one.release()
    with psycopg.connect(conninfo, autocommit=True) as watch, ThreadPoolExecutor(2) as pool:

        def wait_for(count: int) -> None:
            until = time.monotonic() + 10
            while watch.execute(WAITING).fetchone() != (count,):
                assert time.monotonic() < until
                time.sleep(0.01)

        with psycopg.connect(conninfo) as db:
            db.execute("SELECT 1 FROM chunks FOR UPDATE")
            dropped = pool.submit(one.drop, released)
            wait_for(1)
            confirmed = pool.submit(other.confirms)
            wait_for(2)
        assert (dropped.result(), confirmed.result()) == (1, False)
