"""Node and folder fixtures for the tests of the product's guarantees."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.runtime.concurrency import threads
from tests.support.api.nodes import NodeClient, loop, run_node_with_client
from tests.support.storage.repositories import memory_repository
from tests.support.timing.crews import InlineCrew
from tools.crashes.stories import scratch

__all__ = ["loop"]


@pytest.fixture(scope="module")
def one_thread() -> Iterator[None]:
    """Run worker jobs inline: for many small sequential requests, threads cost too much."""
    with threads.use_worker_pool(InlineCrew()):
        yield


@pytest.fixture
def call(one_thread: None, loop: asyncio.Runner, tmp_path: Path) -> Iterator[NodeClient]:  # noqa: ARG001
    """A client with the root key for an in-memory node."""
    with run_node_with_client(loop, tmp_path, repository=memory_repository()) as browser:
        yield browser


@pytest.fixture
def base() -> Iterator[Path]:
    """A folder on a fast disk, for tests that do not test the disk itself."""
    with scratch() as folder:
        yield folder
