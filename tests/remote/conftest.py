"""A test that is a coroutine runs in an event loop of its own."""

import pytest

from tests.support.loops import call_test


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    return call_test(pyfuncitem)
