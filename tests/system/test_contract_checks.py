"""Runs the contract checks of ``aeorsync check-system`` on this system's implementation."""

import sys
from pathlib import Path

import pytest

from aeorsync.system.checking import Check, NotSupportedError, find_checks

CHECKS = find_checks()
MAY_BE_LACKING = {
    # The clone check runs on btrfs in tests/cli/test_check_system.py.
    "linux": {"clones-clone_is_independent", "user-sealing"},
    # As seen under Wine.
    "win32": {
        "changes-access_watch_reports_the_first_access",
        "changes-existing_directories_are_watched",
        "clones-clone_is_independent",
        "files-attributes",
        "files-birth_time",
        "files-exchange",
        "files-modes",
        "files-symlinks_are_not_followed",
        "network-delivery_status",
        "processes-cpu_time_limit",
        "processes-memory_limit",
        "volumes-sync",
    },
}
"""The optional features that a system may lack. Any other counts as a missing prerequisite."""


@pytest.mark.parametrize("check", CHECKS, ids=[f"{one.part}-{one.name}" for one in CHECKS])
def test_the_platform_layer_keeps_its_contract(check: Check, tmp_path: Path) -> None:
    try:
        check.function(tmp_path)
    except NotSupportedError as error:
        name = f"{check.part}-{check.name}"
        if name in MAY_BE_LACKING.get(sys.platform, ()):
            pytest.skip(f"does not apply: {name} on {sys.platform}: {error}")
        pytest.skip(f"needs a system that supports {name}: {error}")


def test_every_check_states_its_guarantee_in_one_line_of_the_report() -> None:
    assert [one.name for one in CHECKS if not one.function.__doc__] == []
    assert [one.guarantee for one in CHECKS if len(one.guarantee) > 62] == []
