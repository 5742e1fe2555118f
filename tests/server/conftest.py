"""Async tests, and a site for them to talk to."""

import asyncio
import inspect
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


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run an async test in the event loop of its site."""
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    given, asked = pyfuncitem.funcargs, inspect.signature(pyfuncitem.obj).parameters
    test = pyfuncitem.obj(**{name: given[name] for name in asked})
    (given["loop"].run if "loop" in given else asyncio.run)(test)
    return True
