"""A pytest plugin that runs the most expensive test modules first, and records their times.

Each module runs on one worker. If a long module started last, the other workers would be idle
until it ends. ``tests/module_times.txt`` has two times for each module:

    processor   of the worker and of all processes below it, including those that are still running
    elapsed     on the clock, which is what matters for a module that mostly waits

Modules are ordered by the sum. The elapsed time alone depends too much on what else was running
during the recording. A module without a record gets the median of its directory.

With ``TEST_RECORD_TIMES=1``, a run replaces the records of the modules that it ran in full, and
keeps the others. Nothing is recorded by a run that names single tests or stops early, or by one
that a test has started. A failure to record is reported, but does not fail the run.
"""

import fcntl
import os
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Generator, Iterable, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path, PurePosixPath
from typing import Any, Final, NamedTuple

import pytest

TESTS: Final = Path(__file__).parents[2]
FILE: Final = TESTS / "module_times.txt"

_HEADER: Final = (
    "# Processor seconds, elapsed seconds and module. See tests/support/plugins/module_times.py.\n"
)
_XDIST_KEY: Final = "module_times"
_PARTIAL_OPTIONS: Final = ("lf", "setuponly")
"""The options of pytest that leave out a part of a module without deselecting it."""

_CONSOLE: Final = TESTS / "console"
"""These modules stay together, because a worker closes its browser when it leaves the package."""

_PARENT_FIELD: Final = 1
_TIME_FIELDS: Final = slice(11, 15)
"""The utime, stime, cutime and cstime in ``/proc/PID/stat``, counted from after the name."""


class Times(NamedTuple):
    """The times of one module, in seconds."""

    processor: float
    elapsed: float


def parse_records(text: str) -> dict[str, Times]:
    """Return the times by module. Other lines, such as those of a merge conflict, are skipped."""
    records = {}
    for line in text.splitlines():
        with suppress(ValueError):
            processor, elapsed, module = line.split()
            records[module] = Times(float(processor), float(elapsed))
    return records


def format_records(records: Mapping[str, Times]) -> str:
    lines = [
        f"{times.processor:6.1f} {times.elapsed:6.1f} {module}\n"
        for module, times in sorted(records.items())
    ]
    return _HEADER + "".join(lines)


def estimate_cost(module: str, records: Mapping[str, Times]) -> float:
    """Return a module's cost, or else the median of the nearest directory that has records."""
    if module in records:
        return sum(records[module])
    for directory in PurePosixPath(module).parents:
        costs = [
            sum(times)
            for other, times in records.items()
            if PurePosixPath(other).is_relative_to(directory)
        ]
        if costs:
            return statistics.median(costs)
    return 0


def processor_seconds() -> float:
    """Return the processor time of this process and all of its descendants so far.

    The kernel adds a process's time to its parent's only when the parent reaps it. A database that
    several modules share, or a service that a test has orphaned, must therefore be found in
    ``/proc``. Forked commands are children of this process; see
    `tests.support.processes.fork_server`.
    """
    children: defaultdict[int, list[int]] = defaultdict(list)
    ticks: dict[int, int] = {}
    for file in Path("/proc").glob("[0-9]*"):
        with suppress(OSError, IndexError):  # the process has just ended
            fields = (file / "stat").read_bytes().rpartition(b")")[2].split()
            children[int(fields[_PARENT_FIELD])].append(int(file.name))
            ticks[int(file.name)] = sum(map(int, fields[_TIME_FIELDS]))
    total, pending = 0, [os.getpid()]
    while pending:
        pid = pending.pop()
        total += ticks.get(pid, 0)
        pending += children.pop(pid, [])
    return total / os.sysconf("SC_CLK_TCK")


def merge_into_file(measured: Mapping[str, Times]) -> None:
    """Store new records, and drop those of deleted modules. Several runs may end concurrently."""
    with FILE.open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        records = {**parse_records(file.read()), **measured}
        existing = {name: times for name, times in records.items() if (TESTS / name).exists()}
        file.truncate(0)
        file.write(format_records(existing))


def _read_file() -> str:
    try:
        with FILE.open() as file:
            fcntl.flock(file, fcntl.LOCK_SH)
            return file.read()
    except OSError:
        return ""


@cache
def read_records() -> dict[str, Times]:
    """Return the recorded times, by module."""
    return parse_records(_read_file())


def _module_name(path: Path) -> str:
    return Path(os.path.relpath(path, TESTS)).as_posix()


class Scheduler:
    """Sorts the tests by the cost of their modules."""

    def __init__(self, text: str) -> None:
        self._text = text

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:
        """Send the records to a worker. All workers must agree, even if the file changes."""
        node.workerinput[_XDIST_KEY] = self._text

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        records = parse_records(self._text)
        paths = {item.path for item in items}
        costs = {path: estimate_cost(_module_name(path), records) for path in paths}
        console = [path for path in paths if path.is_relative_to(_CONSOLE)]
        console_cost = max((costs[path] for path in console), default=0)
        ranks = {path: (cost, False, cost) for path, cost in costs.items()}
        ranks |= {path: (console_cost, True, costs[path]) for path in console}
        items.sort(key=lambda item: ranks[item.path], reverse=True)


class Recorder:
    """Measures the modules that this process runs. Workers send theirs to the main process."""

    def __init__(self) -> None:
        self._measured: dict[str, Times] = {}
        self._module_start: Times | None = None
        self._ran: set[Path] = set()
        self._partial: set[Path] = set()

    def pytest_deselected(self, items: Iterable[pytest.Item]) -> None:
        self._partial |= {item.path for item in items}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Remember that the module was not skipped. A skipped module keeps its old record."""
        self._ran.add(item.path)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(
        self, item: pytest.Item, nextitem: pytest.Item | None
    ) -> Generator[None, object, object]:
        """Measure from before a module's first fixture until after its last one."""
        start = self._module_start or Times(processor_seconds(), time.monotonic())
        self._module_start = start
        result = yield
        if nextitem is not None and nextitem.path == item.path:
            return result
        self._module_start = None
        if item.path in self._ran and item.path not in self._partial:
            # The total falls if a process of an earlier module has ended without being reaped.
            processor = max(0, processor_seconds() - start.processor)
            self._add([(_module_name(item.path), processor, time.monotonic() - start.elapsed)])
        return result

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        output = getattr(node, "workeroutput", {})  # a worker that crashed has none
        self._add(output.pop(_XDIST_KEY, []))

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        if hasattr(session.config, "workeroutput"):
            rows = [(module, *times) for module, times in self._measured.items()]
            session.config.workeroutput[_XDIST_KEY] = rows
            return
        has_stopped_early = session.shouldfail or exitstatus == pytest.ExitCode.INTERRUPTED
        if self._measured and not has_stopped_early:
            try:
                merge_into_file(self._measured)
            except OSError as error:
                sys.stderr.write(f"\nThe times of the modules were not recorded: {error}\n")

    def _add(self, rows: Iterable[tuple[str, float, float]]) -> None:
        """Add up the parts of each module: each of its classes can go to another worker."""
        for module, processor, elapsed in rows:
            before = self._measured.get(module, Times(0, 0))
            self._measured[module] = Times(before.processor + processor, before.elapsed + elapsed)


def _should_record(config: pytest.Config) -> bool:
    if not os.environ.get("TEST_RECORD_TIMES"):
        return False
    if "PYTEST_CURRENT_TEST" in os.environ:  # a test has started this run
        return False
    names_single_tests = any("::" in argument for argument in config.args)
    has_filter = any(config.getoption(name, default=None) for name in _PARTIAL_OPTIONS)
    return not names_single_tests and not has_filter


def pytest_configure(config: pytest.Config) -> None:
    is_worker = hasattr(config, "workerinput")
    config.pluginmanager.register(
        Scheduler(config.workerinput[_XDIST_KEY] if is_worker else _read_file())
    )
    if _should_record(config):
        config.pluginmanager.register(Recorder())
