"""Nodes in memory on one clock, and one PostgreSQL for all tests of storage."""

from collections.abc import Iterator
from contextlib import closing
from unittest.mock import patch

import pytest

from aeorsync.storage.repository import Repository
from aeorsync.storage.shared import packs, pending
from tests.storage.shared.places import Place
from tests.support.clock import FakeClock
from tests.support.postgres import Server, serving
from tests.support.repositories import memory_repository


@pytest.fixture
def clock() -> FakeClock:
    return FakeClock()


@pytest.fixture
def node(clock: FakeClock) -> Iterator[Repository]:
    with closing(memory_repository(7, clock)) as made:
        yield made


@pytest.fixture
def other(clock: FakeClock) -> Iterator[Repository]:
    """A second node; the two exchange what they have when a test says so."""
    with closing(memory_repository(8, clock)) as made:
        yield made


@pytest.fixture(scope="session")
def postgres() -> Iterator[Server]:
    with serving() as server:
        yield server


@pytest.fixture
def place(postgres: Server) -> Iterator[Place]:
    with Place(postgres) as made:
        yield made


@pytest.fixture
def small_packs() -> Iterator[None]:
    """The limits of a shared store are a sixteenth: a pack is full with one MiB."""
    with (
        patch.multiple(pending, PACK=1 << 20, SMALL=1 << 16, _MOST=4 << 20),
        patch.object(packs, "BLOCK", 1 << 18),
    ):
        yield
