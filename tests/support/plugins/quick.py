"""A pytest plugin that selects the tests of ``./scripts/test --quick``.

The quick run takes every test at or below a path in `INCLUDED`, unless it is at or below a path in
`EXCLUDED` or has the marker ``starts_process``. It needs no program other than Python: a selected
test that starts a process fails. It also fails without ``--quick``, because CI makes no quick run.

The budget is two minutes of processor time for about 5,000 tests. If the run outgrows it, add
the slowest module to `EXCLUDED`: ``./scripts/test --quick --durations 20`` shows which that is.
"""

import os
import subprocess
from collections.abc import Generator
from functools import cache
from pathlib import Path
from typing import Final, NoReturn
from unittest.mock import patch

import pytest

TESTS: Final = Path(__file__).parents[2]

INCLUDED: Final = (
    "adapters/dnsplane",
    "adapters/harper",
    "api/bodies",
    "api/files/test_changes.py",
    "api/files/test_downloads.py",
    "api/files/test_uploads.py",
    "api/request",
    "api/state",
    "api/web",
    "cli/cluster",
    "cli/conflicts",
    "cli/files",
    "cli/output",
    "cli/test_amounts.py",
    "cli/test_main.py",
    "client",
    "cluster/acknowledgements",
    "cluster/peers",
    "cluster/pull",
    "config",
    "core",
    "desktop/test_alerts.py",
    "folder/disk",
    "folder/guard",
    "folder/ledger",
    "folder/model",
    "folder/plan",
    "folder/scan",
    "folder/test_soak_model.py",
    "folder/test_races.py",
    "folder/test_sync_pass.py",
    "mount/test_cache.py",
    "mount/test_nodes.py",
    "operations/test_backup.py",
    "remote",
    "runtime",
    "search/test_decoding.py",
    "search/test_extract.py",
    "search/test_ranking.py",
    "server/test_http1.py",
    "server/test_response.py",
    "service/test_reporter.py",
    "service/test_status_writer.py",
    "setup",
    "storage",
    "thumbnails",
    "wire",
)

EXCLUDED: Final = (
    # Nearly all of these need a node process or PostgreSQL, or start another program.
    "cli/files/test_joining_node.py",
    "cli/files/test_local_arguments.py",
    "cli/files/test_restore_folder.py",
    "cli/files/test_restore_previews.py",
    "cli/files/test_restricted_systems.py",
    "client/calls",
    "client/private",
    "client/test_blocking.py",
    "client/test_files.py",
    "client/test_host_program.py",
    "client/test_modes.py",
    "client/test_readers.py",
    "runtime/concurrency/test_decoding.py",
    "runtime/system/test_fuse_mounts.py",
    "runtime/system/test_leases.py",
    "runtime/test_resources.py",
    "runtime/test_service_log.py",
    "storage/shared",
    "storage/transfer/test_moving.py",
    # These take several seconds each.
    "core/private",
    "core/test_merge_formats.py",
    "core/test_placement.py",
    "runtime/test_restricted_systems.py",
    "storage/maintenance",
    "storage/snapshots/test_change_reader.py",
    "storage/snapshots/test_directory_timeline.py",
    "storage/snapshots/test_exact_restore.py",
    "storage/test_text_merges.py",
    "storage/test_version_properties.py",
)


@cache
def is_collected(path: Path) -> bool:
    """Return whether the quick run collects this file, or looks into this folder."""
    if any(path.is_relative_to(TESTS / name) for name in EXCLUDED):
        return False
    included = (TESTS / name for name in INCLUDED)
    return any(path.is_relative_to(one) or one.is_relative_to(path) for one in included)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="run only the fast in-process tests")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "starts_process: deselected by --quick")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Keep a quick run from importing the modules that it does not run."""
    return True if config.getoption("quick") and not is_collected(collection_path) else None


def is_quick(item: pytest.Item) -> bool:
    return is_collected(item.path) and item.get_closest_marker("starts_process") is None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("quick"):
        config.hook.pytest_deselected(items=[item for item in items if not is_quick(item)])
        items[:] = filter(is_quick, items)


def refuse_process(*_arguments: object, **_options: object) -> NoReturn:
    pytest.fail(
        "./scripts/test --quick selects this test, so it must not start a process. "
        "Add @pytest.mark.starts_process, or add its file to EXCLUDED in "
        "tests/support/plugins/quick.py."
    )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Fail a test of the quick run if it, or one of its fixtures, starts a process."""
    # With TEST_STORE=shared, every test of the API starts PostgreSQL.
    if not is_quick(item) or "TEST_STORE" in os.environ:
        return (yield)
    with patch.object(subprocess.Popen, "__init__", refuse_process):
        return (yield)


pytest_runtest_setup = pytest_runtest_call
