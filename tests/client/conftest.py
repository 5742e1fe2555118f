"""Fixtures for client tests: a real node and a client connected to it."""

from collections.abc import Iterator
from itertools import count

import httpx
import pytest

from aeorsync.client import Client
from tests.support.nodes.processes import NodeProcess

_NUMBERS = count()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("client") / "data") as process:
        yield process


@pytest.fixture(scope="module")
def client(node: NodeProcess) -> Iterator[Client]:
    with Client(node.url, node.key) as made:
        yield made


@pytest.fixture
def folder(request: pytest.FixtureRequest) -> str:
    """A folder on the node that no other test uses."""
    return f"/{request.node.name[:40]}-{next(_NUMBERS):03}"


@pytest.fixture
def http(node: NodeProcess) -> Iterator[httpx.Client]:
    """A plain HTTP client, for checking the node independently of the library."""
    with node.client() as client:
        yield client
