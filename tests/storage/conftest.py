"""Fixtures for in-memory nodes that share a clock, and one PostgreSQL server."""

from collections.abc import Iterator
from contextlib import closing
from unittest.mock import patch

import pytest

from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.shared import packs, pending
from tests.storage.shared.backends import SharedBackend
from tests.support.storage.postgres import PostgresServer, running_postgres
from tests.support.storage.repositories import memory_repository
from tests.support.timing.clock import FakeClock


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
def node(clock: FakeClock) -> Iterator[Repository]:
    with closing(memory_repository(7, clock)) as made:
        yield made


@pytest.fixture
def other(clock: FakeClock) -> Iterator[Repository]:
    """Yield a second node. The two nodes sync only when a test makes them."""
    with closing(memory_repository(8, clock)) as made:
        yield made


@pytest.fixture(scope="session")
def postgres() -> Iterator[PostgresServer]:
    with running_postgres() as server:
        yield server


@pytest.fixture
def place(postgres: PostgresServer) -> Iterator[SharedBackend]:
    with SharedBackend(postgres) as made:
        yield made


@pytest.fixture
def small_packs() -> Iterator[None]:
    """Scale the shared store's limits to a sixteenth, so that a pack holds 1 MiB."""
    with (
        patch.multiple(
            pending, PACK_BYTES=1 << 20, MAX_INLINE_BYTES=1 << 16, _MAX_BUFFER_BYTES=4 << 20
        ),
        patch.object(packs, "BLOCK", 1 << 18),
    ):
        yield
