"""Node fixtures shared by the tests of a module, and helpers that run commands."""

from collections.abc import Iterator

import pytest

from tests.support.commands.processes import environment, hosts, node, run
from tests.support.nodes.processes import (
    Pair,
    pair,
)

__all__ = ["environment", "hosts", "node", "run"]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with pair(tmp_path_factory.mktemp("pair")) as made:
        yield made
