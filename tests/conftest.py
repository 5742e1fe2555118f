"""What holds for all tests."""

import logging
import os
import shutil
import signal
import sys
from collections.abc import Iterator
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from random import Random

import pytest
import structlog
from hypothesis import Phase, settings

from aeorsync.runtime import log, resources
from tests.support import fast_passwords, seeded
from tests.support.folders import slices
from tests.support.networks import NO_MULTICAST
from tests.support.processes import forking
from tests.support.timing import loops
from tests.support.timing.time_fixtures import real_time, virtual_time

__all__ = ["real_time", "virtual_time"]

pytest_plugins = [
    "tests.support.plugins.module_times",
    "tests.support.plugins.prerequisites",
    "tests.support.plugins.quick",
    "tests.support.plugins.selection",
]

# Failed assertions in shared code show their values, as those in tests do.
pytest.register_assert_rewrite(
    *(f"tests.support.{name}" for name in ("api", "commands", "console", "library"))
)

# How long one example takes says more about what else the machine does than about the code.
# Examples are the same in each run; only a longer one draws others.
# The explain phase starts Git, which a quick test must not do. That would hide the failure.
settings.register_profile(
    "aeorsync",
    deadline=None,
    derandomize="TEST_LONGER" not in os.environ,
    phases=set(Phase) - {Phase.explain},
)
settings.load_profile("aeorsync")

# Tracebacks with colours and local variables take a second each.
structlog.dev.ConsoleRenderer.get_active().exception_formatter = structlog.dev.plain_traceback

for _name in ("http_proxy", "https_proxy", "all_proxy", "HTTPS_PROXY", "ALL_PROXY"):
    os.environ.pop(_name, None)  # all that is asked here is on this machine

# No test may open a window or show a notification on this machine's desktop.
for _name in ("DISPLAY", "WAYLAND_DISPLAY"):
    os.environ.pop(_name, None)

# No test may use multicast on this machine's real networks. The machines of
# `tests.support.networks` have their own environment, in which discovery is on.
os.environ.update(NO_MULTICAST)

if "sniffio" not in sys.modules and find_spec("sniffio") is None:
    sys.modules["sniffio"] = None  # or httpx searches the disk for it with each request

slices.apply()
fast_passwords.apply()

# Collecting tests makes a million objects that stay, and the default searches them all the time.
resources.reduce_gc_frequency()


def pytest_collectstart(collector: pytest.Collector) -> None:
    """Seed the random data in the constants of a test module."""
    seeded.GENERATOR.seed(collector.nodeid)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Seed the random data of a test and its fixtures."""
    seeded.GENERATOR.seed(item.nodeid)


def pytest_collection_finish() -> None:
    """Leave the tests themselves out of each search for garbage."""
    resources.reduce_gc_frequency()


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run a test that is a coroutine: in the event loop of its node, or in one of its own."""
    loop = pyfuncitem.funcargs.get("loop")
    # Less than a minute: by then a link pulls anyway, and would hide that it was not woken.
    runner = partial(loops.run, seconds=50) if loop is None else loop.run
    return loops.call_test(pyfuncitem, runner)


@pytest.fixture
def tmp_path(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Path]:
    """A directory with a name that no other test uses. It is kept if the test fails.

    pytest's own fixture puts the test's name into the path. A check for a word in a command's
    output could then match that path.
    """
    letters = Random(request.node.nodeid).choices("bcdfghjklmnpqrstvwxz", k=10)
    path, failures = tmp_path_factory.mktemp("".join(letters)), request.session.testsfailed
    yield path
    if request.session.testsfailed == failures:
        shutil.rmtree(path, ignore_errors=True)


def _empty_user_directories(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CONFIG_HOME", str(tmp_path_factory.mktemp("config")))
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
        for name in ("AEORSYNC_URL", "AEORSYNC_KEY", "AEORSYNC_PROFILE"):
            patch.delenv(name, raising=False)
        yield


@pytest.fixture(scope="session", autouse=True)
def _no_logins_of_whoever_runs_this(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    yield from _empty_user_directories(tmp_path_factory)


@pytest.fixture(scope="module", autouse=True)
def _no_folders_of_another_module(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Which modules share a worker differs from run to run."""
    yield from _empty_user_directories(tmp_path_factory)


@pytest.fixture(scope="session", autouse=True)
def _signals_are_heard() -> None:
    """Keep the tested processes from inheriting ignored signals.

    A background job ignores Ctrl-C, and ``nohup`` ignores SIGHUP. Handlers are not inherited.
    """
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        signal.signal(signal.SIGHUP, lambda *_: None)


@pytest.fixture(scope="session", autouse=True)
def _our_processes_start_at_once(
    _no_logins_of_whoever_runs_this: None, _signals_are_heard: None
) -> Iterator[None]:
    with forking.using_fork_server():
        yield


@pytest.fixture(autouse=True)
def _no_log_of_another_test() -> Iterator[None]:
    """A command that a test calls in this process sets up the log for all of it."""
    yield
    if structlog.is_configured():
        structlog.reset_defaults()
        root = logging.getLogger()
        root.setLevel(logging.WARNING)
        root.handlers[:] = [one for one in root.handlers if one.get_name() != log.HANDLER_NAME]
