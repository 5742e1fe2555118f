"""Runs each test that uses the ``it`` fixture in a simulated cluster with one file."""

from collections.abc import Awaitable

import pytest

from tests.support.cluster.placement import Story
from tests.support.timing.loops import call_test
from tools.simulation.placed import Placed
from tools.simulation.running import act
from tools.simulation.small import Schedule


@pytest.fixture
def it() -> Story:
    return Story()


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    story = pyfuncitem.funcargs.get("it")

    def simulate(test: Awaitable[None]) -> None:
        async def play(run: Placed) -> None:
            await story.begin(run)
            await test

        act(Schedule(7, 4, (), size="placed"), Placed, play)

    return None if story is None else call_test(pyfuncitem, simulate)
