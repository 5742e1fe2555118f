"""Fixtures for nodes 1, 2 and 3. Tests use virtual time unless they request ``real_time``."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from aeorsync.node.cluster.connections import peer_connection as peer_connection_module
from aeorsync.node.cluster.connections import session
from aeorsync.node.storage.repository import Repository
from tests.cluster.pairs import B, C, Network
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import memory_repository


@pytest.fixture(autouse=True)
def _virtual_time_by_default(request: pytest.FixtureRequest) -> None:
    if "real_time" not in request.fixturenames:
        request.getfixturevalue("virtual_time")


@pytest.fixture
def ours() -> Iterator[Repository]:
    with closing(memory_repository(node=1)) as repository:
        yield repository


@pytest.fixture
def theirs() -> Iterator[Repository]:
    with closing(memory_repository(node=2)) as repository:
        yield repository


@pytest.fixture
def peer(theirs: Repository) -> FakePeer:
    return FakePeer(theirs)


@pytest.fixture
def third() -> Iterator[FakePeer]:
    with closing(memory_repository(node=3)) as repository:
        yield FakePeer(repository)


@pytest.fixture
def network(ours: Repository, peer: FakePeer, third: FakePeer) -> Network:
    return Network(ours, {B: peer, C: third})


@pytest.fixture
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "HONEYMOON_RETRY_S", 0.01)
    monkeypatch.setattr(session, "BACK_OFF_S", 0.002)
    monkeypatch.setattr(peer_connection_module, "MIN_RETRY_S", 0.001)
