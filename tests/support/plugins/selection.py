"""A pytest plugin that selects the tests of a run, and reports how many it deferred.

    ./scripts/test             the core: cheap modules, `CORE`, and each test that a mutant names
    ./scripts/test PATH        every test at or below the path
    ./scripts/test --changed   the core, changed tests, and the directories of changed packages
    ./scripts/test --landing   the core, changed tests, `LANDING`, and one share of all others
    ./scripts/test --all       every test

A landing is a change that CI accepts into the main branch. ``.ci/rotation`` holds the last commit
that landed, and the number of the share to run. It stays the same while a failure is fixed, so a
repeated run selects the test that failed. Paths in this module are relative to ``tests``.
"""

import zlib
from collections.abc import Callable, Generator, Iterable
from functools import cache
from pathlib import PurePosixPath
from typing import Any, Final, NamedTuple

import pytest

from tests.support.checkout import ROOT, short_name
from tests.support.plugins import module_times, quick
from tests.support.plugins.changes import Changes, UnknownCommitError, changes_since
from tools import mutants

CHEAP_SECONDS: Final = 2.5
"""A module is cheap if `module_times` has recorded at most this processor time, or none."""
NEVER_CHEAP: Final = (
    "adapters/nextcloud/test_real_clients.py",
    "console",
    "desktop",
    "generated",
    "mount",
    "networks",
    "nodes",
    "scripts",
    "windows",
)
"""These mostly wait for processes, or need root or more than pip packages."""
CORE: Final = (
    "nodes/cluster/test_pair.py",
    "nodes/commands/test_command_line.py",
    "nodes/server/test_start.py",
    "nodes/sync/test_sync_command.py",
)
"""These show that real nodes and commands start, sync and stop."""
LANDING: Final = (
    "api/accounts",
    "nodes/cluster/test_mixed_versions.py",
    "nodes/test_counts.py",
    "promises/test_matrix.py",
    "promises/test_noninterference.py",
    "promises/test_power_cuts_backup.py",
    "promises/test_power_cuts_folder.py",
    "promises/test_power_cuts_rotation.py",
    "promises/test_power_cuts_start.py",
    "promises/test_power_cuts_store.py",
    "samples",
    "storage",
    "windows/test_imports.py",
)
"""These never rotate: they guard against lost or exposed files, or a slow decline in speed."""

SHARES: Final = 4
WINE_SHARES: Final = {
    "windows/test_install_and_first_use.py": 0,
    "windows/test_desktop.py": 1,
    "windows/test_file_commands.py": 1,
    "windows/test_watching.py": 1,
    "windows/test_autostart.py": 2,
    "windows/test_synced_folder.py": 2,
    "windows/test_every_command.py": 3,
    "windows/test_node.py": 3,
}
"""Fixtures are slow under Wine, so these modules stay whole. The shares take similar times."""

OTHER_DIRECTORIES: Final = {
    ".ci": "scripts",
    "README.md": "nodes/documentation",
    "aeorsync/system": "runtime",
    "build_hooks": "scripts",
    "docs": "nodes/documentation",
    "scripts": "scripts",
    "tools": "scripts",
}
"""The tests of the parts of the repository whose names no test directory mirrors."""

_SUMMARY: Final = pytest.StashKey[list[str]]()
_XDIST_KEY: Final = "selection_summary"


class Rotation(NamedTuple):
    """The content of ``.ci/rotation``."""

    last_landing: str
    share: int


def read_rotation() -> Rotation:
    match (ROOT / ".ci/rotation").read_text().split():
        case [commit, share] if share in map(str, range(SHARES)):
            return Rotation(commit, int(share))
    raise pytest.UsageError(f".ci/rotation must hold a commit and a share from 0 to {SHARES - 1}")


def _module_of(test_id: str) -> str:
    return test_id.partition("::")[0].removeprefix("tests/")


def _is_below(path: str, others: Iterable[str]) -> bool:
    return any(path == other or path.startswith(f"{other}/") for other in others)


@cache
def is_core_module(module: str) -> bool:
    """Return whether the core has all tests of a module."""
    if quick.is_collected(quick.TESTS / module) or module in CORE:
        return True
    record = module_times.read_records().get(module)
    is_cheap = record is None or record.processor <= CHEAP_SECONDS
    return is_cheap and not _is_below(module, NEVER_CHEAP)


@cache
def _named_by_mutants() -> frozenset[str]:
    return frozenset(test for mutant in mutants.load() for test in mutant.tests)


def is_core(test_id: str) -> bool:
    """Return whether a test is in the core. A mutant may name its module, class or function."""
    parts = test_id.partition("[")[0].split("::")
    names = {test_id, *("::".join(parts[: end + 1]) for end in range(len(parts)))}
    return is_core_module(_module_of(test_id)) or not names.isdisjoint(_named_by_mutants())


def share_of(test_id: str) -> int:
    """Return the share of a test, which stays the same if its module moves."""
    module, _, name = test_id.partition("::")
    key = f"{PurePosixPath(module).name}::{name}"
    return WINE_SHARES.get(_module_of(test_id), zlib.crc32(key.encode()) % SHARES)


def is_in_landing(test_id: str, share: int) -> bool:
    """Return whether a landing runs a test even if it has not changed."""
    return (
        is_core(test_id) or _is_below(_module_of(test_id), LANDING) or share_of(test_id) == share
    )


def directories_for(files: Iterable[str]) -> list[str]:
    """Return the test directories for changed files of the repository."""
    directories = set()
    for file in files:
        if file.startswith("aeorsync/"):
            package = short_name(ROOT / file).partition(".")[0]
            if (quick.TESTS / package).is_dir():
                directories.add(package)
        directories |= {
            tests for part, tests in OTHER_DIRECTORIES.items() if _is_below(file, [part])
        }
    return sorted(directories)


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("selection", "selection of aeorsync's tests")
    group.addoption("--all", action="store_true", help="run every test, not only the core")
    group.addoption(
        "--changed",
        nargs="?",
        const="HEAD",
        metavar="COMMIT",
        help="add the tests and packages that differ from a commit (default: HEAD) to the core",
    )
    group.addoption("--landing", action="store_true", help="run the tests that .ci/run selects")
    group.addoption("--without-core", action="store_true", help="leave out the core")


def pytest_configure(config: pytest.Config) -> None:
    """Refuse bad input here, because an error in the workers would be a traceback."""
    if hasattr(config, "workerinput"):
        return
    if config.getoption("landing"):
        read_rotation()
    if commit := config.getoption("changed"):
        try:
            changes_since(commit, ROOT)
        except UnknownCommitError as error:
            raise pytest.UsageError(f"--changed: {error}; write paths before --changed") from error


def _names_paths(config: pytest.Config) -> bool:
    return config.args_source == pytest.Config.ArgsSource.ARGS


def _choose_rule(config: pytest.Config, summary: list[str]) -> Callable[[str], bool]:
    """Return the function that says whether a test runs. Add its description to the summary."""
    if config.getoption("all") or config.getoption("quick"):
        return lambda _: True
    if config.getoption("landing"):
        commit, share = read_rotation()
        try:
            changes = changes_since(commit, ROOT)
            summary.append(f"Selected share {share}, and the tests changed since {commit}.")
        except UnknownCommitError as error:
            changes = Changes()
            summary.append(f"Selected share {share}, but no changed tests: {error}.")
        return lambda test: is_in_landing(test, share) or changes.has_test(test)
    if commit := config.getoption("changed"):
        changes = changes_since(commit, ROOT)
        directories = directories_for(changes.files)
        added = "".join(f", tests/{directory}" for directory in directories)
        summary.append(f"Selected the core{added} and the tests changed since {commit}.")
        return lambda test: (
            is_core(test) or _is_below(_module_of(test), directories) or changes.has_test(test)
        )
    return (lambda _: True) if _names_paths(config) else is_core


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    summary = config.stash[_SUMMARY] = []
    is_selected = _choose_rule(config, summary)
    if summary and _names_paths(config):
        summary.append("Only the given paths were searched for them.")
    kept = [item for item in items if is_selected(item.nodeid)]
    if deferred := len(items) - len(kept):
        command = ".ci/run --all" if config.getoption("landing") else "./scripts/test --all"
        summary.append(f"Deferred {deferred} tests. To run them too: {command}")
    if config.getoption("without_core"):
        kept = [item for item in kept if not is_core(item.nodeid)]
    config.hook.pytest_deselected(items=list(set(items).difference(kept)))
    items[:] = kept
    if hasattr(config, "workeroutput"):
        config.workeroutput[_XDIST_KEY] = summary


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """Take the summary from a worker, because the main process collects no tests."""
    if summary := getattr(node, "workeroutput", {}).get(_XDIST_KEY):
        node.config.stash[_SUMMARY] = summary


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> Generator[None]:
    yield
    for line in terminalreporter.config.stash.get(_SUMMARY, []):
        terminalreporter.line(line)
