"""Fixtures for client tests: a real node and a client connected to it."""

from collections.abc import Iterator
from itertools import count
from pathlib import Path
from urllib.parse import quote

import httpx
import pytest

from aeorsync.client import AsyncClient, Client
from tests.support.nodes import NodeProcess

_NUMBERS = count()


@pytest.fixture(scope="package")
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


def client_of(node: NodeProcess) -> AsyncClient:
    return AsyncClient(node.url, node.key)


def store(http: httpx.Client, path: str, data: bytes = b"x", **fields: str) -> str:
    """Put a file; returns its ETag."""
    answer = http.put(f"/files{quote(path)}", content=data, headers=fields).raise_for_status()
    etag: str = answer.json()["etag"]
    return etag


def remove(http: httpx.Client, path: str) -> None:
    http.delete(f"/files{quote(path)}").raise_for_status()


def write(path: Path, data: bytes) -> Path:
    path.write_bytes(data)
    return path
