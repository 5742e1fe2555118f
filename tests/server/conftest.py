"""Async tests, and a site for them to talk to."""

import asyncio
from collections.abc import Iterator

import pytest
import uvloop

from tests.server.site import Site, serving


@pytest.fixture
def loop(request: pytest.FixtureRequest) -> Iterator[asyncio.Runner]:
    """The loop that nodes have, unless a test names another maker of loops."""
    with asyncio.Runner(loop_factory=getattr(request, "param", uvloop.new_event_loop)) as runner:
        yield runner


@pytest.fixture
def site(loop: asyncio.Runner) -> Iterator[Site]:
    """At its end no connection may stay."""
    context = serving()
    yield loop.run(context.__aenter__())
    loop.run(context.__aexit__(None, None, None))
