"""Fixtures for async tests and the test server that they connect to."""

import asyncio
from collections.abc import Iterator

import pytest
import uvloop

from tests.server.site import Site, serving


@pytest.fixture
def loop(request: pytest.FixtureRequest) -> Iterator[asyncio.Runner]:
    """Run uvloop, as nodes do, unless the test passes another loop factory."""
    with asyncio.Runner(loop_factory=getattr(request, "param", uvloop.new_event_loop)) as runner:
        yield runner


@pytest.fixture
def site(loop: asyncio.Runner) -> Iterator[Site]:
    """Yield a test server. All connections must be closed at teardown."""
    context = serving()
    yield loop.run(context.__aenter__())
    loop.run(context.__aexit__(None, None, None))
