"""Nodes and folders for the tests of promises."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.runtime.concurrency import threads
from tests.api.conftest import Browser, browsing, loop
from tests.support.repositories import memory_repository
from tests.tools.crashes.stories import scratch
from tests.tools.simulation.crew import InlineCrew

__all__ = ["loop"]


@pytest.fixture(scope="module")
def one_thread() -> Iterator[None]:
    """For thousands of requests, one after the other: to wake threads costs more than they do."""
    with threads.use_worker_pool(InlineCrew()):
        yield


@pytest.fixture
def call(one_thread: None, loop: asyncio.Runner, tmp_path: Path) -> Iterator[Browser]:  # noqa: ARG001
    """A node without a disk, called as root."""
    with browsing(loop, tmp_path, repository=memory_repository()) as browser:
        yield browser


@pytest.fixture
def base() -> Iterator[Path]:
    """A folder on a disk that is fast, where what is tried is not the disk."""
    with scratch() as folder:
        yield folder
