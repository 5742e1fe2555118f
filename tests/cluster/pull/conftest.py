"""Fixtures for downloads from several peers."""

from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from tests.cluster.pull.film import FILM
from tests.support.cluster.cycles import cycle, put_large
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import memory_repository


@pytest.fixture
def peers(theirs, peer) -> Iterator[list[FakePeer]]:
    """Nodes 2, 3 and 4, which have the same film."""
    put_large(theirs, "/film", FILM)
    with ExitStack() as stack:
        others = [stack.enter_context(closing(memory_repository(node=n))) for n in (3, 4)]
        for repository in others:
            cycle(repository, FakePeer(theirs))
        yield [peer, *map(FakePeer, others)]
