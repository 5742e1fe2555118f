"""Selects the tests of ``./scripts/test --quick``.

The quick run takes every test at or below a path in `INCLUDED`, unless it is at or below a path in
`EXCLUDED`. It skips a test that starts a process, so it needs no program other than Python. A new
test in one of these folders therefore needs no marker.

The budget is 90 seconds of processor time for at least 3,000 tests. If the run outgrows it, add
the slowest module to `EXCLUDED`: ``./scripts/test --quick --durations 20`` shows which that is.
"""

import subprocess
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final, NoReturn
from unittest.mock import patch

import pytest

TESTS: Final = Path(__file__).parents[1]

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
    "folder/ledger",
    "folder/model",
    "folder/plan",
    "folder/scan",
    "folder/test_soak_model.py",
    "folder/test_races.py",
    "folder/test_sync_pass.py",
    "mount/test_cache.py",
    "mount/test_nodes.py",
    "remote",
    "runtime",
    "search/test_decoding.py",
    "search/test_extract.py",
    "search/test_ranking.py",
    "server/test_http1.py",
    "server/test_response.py",
    "storage",
    "wire",
)

EXCLUDED: Final = (
    # Nearly all of these need a node process or PostgreSQL.
    "client/calls",
    "client/private",
    "storage/shared",
    # These take several seconds each.
    "core/private",
    "storage/maintenance",
    "storage/snapshots/test_exact_restore.py",
    "storage/test_version_properties.py",
)


def is_collected(path: Path) -> bool:
    """Return whether the quick run collects this file, or looks into this folder."""
    if any(path.is_relative_to(TESTS / name) for name in EXCLUDED):
        return False
    included = (TESTS / name for name in INCLUDED)
    return any(path.is_relative_to(one) or one.is_relative_to(path) for one in included)


def skipping_processes() -> AbstractContextManager[object]:
    """Return a context in which starting a process skips the current test."""

    def skip(*_arguments: object) -> NoReturn:
        pytest.skip("starts a process; runs without --quick")

    return patch.object(subprocess.Popen, "_execute_child", skip)
