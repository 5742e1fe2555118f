"""An in-process cluster and the steps used to test tombstone expiry."""

from collections.abc import Iterator

import pytest

from tests.support.cluster.members import opened
from tools.simulation.cluster import Cluster


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with opened(0) as made:
        yield made
