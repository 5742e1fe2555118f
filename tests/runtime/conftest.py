"""A test may be a coroutine."""

import inspect

import pytest

from tests.support.loops import run


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run it in an event loop of its own."""
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None
    run(
        test(**{name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}),
        120,
    )
    return True
