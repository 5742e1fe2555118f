"""``aeorsync history`` and ``restore`` with unusual responses from a node."""

import json
import time
from unittest.mock import AsyncMock, Mock

import pytest

from aeorsync.cli.amounts import parse_moment
from aeorsync.cli.files import restore_to_time, undelete
from aeorsync.client.model import PointInTimeChange, RestoreResult, UndeleteResult
from aeorsync.runtime.clock import format_exact_time
from tests.support.loopback.ports import REFUSING_URL


async def test_a_preview_has_the_paths_of_all_pages() -> None:
    first = RestoreResult(changed=1, unknown=["/docs/a"], next="/docs/a")
    second = RestoreResult(changed=1, changes=[PointInTimeChange(path="/docs/b", change="gone")])
    client = Mock(restore=AsyncMock(side_effect=[first, second]))
    plan = await restore_to_time._fetch_differences(client, "/docs", 1)
    assert (plan.unknown, plan.changes, plan.next) == (first.unknown, second.changes, None)


def test_the_undo_time_is_unambiguous_when_daylight_saving_time_ends() -> None:
    half_past_two = 1_761_438_600_123  # on 2025-10-26, for the first time
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
            time.tzset()
            for moment in (half_past_two, half_past_two + 3_600_000):
                assert parse_moment(format_exact_time(moment), "--at", use_end=True) == moment
    finally:
        time.tzset()


def test_a_folder_with_no_restored_files_is_not_reported_as_restored(
    aeorsync, monkeypatch
) -> None:
    response = UndeleteResult(path="/docs", changed=0, missing=["/docs/a"])
    monkeypatch.setattr(undelete, "run_on_paths", Mock(return_value=response))
    done = aeorsync("restore", f"{REFUSING_URL}/docs", code=1)
    assert ("is restored" in done.out, "/docs/a" in done.out) == (False, True)


def test_a_partial_restore_prints_one_json_object(aeorsync, monkeypatch) -> None:
    response = UndeleteResult(path="/docs", paths=["/docs"], missing=["/docs/a"])
    monkeypatch.setattr(undelete, "run_on_paths", Mock(return_value=response))
    done = aeorsync("restore", f"{REFUSING_URL}/docs", "--json", code=1)
    assert json.loads(done.out)["missing"] == ["/docs/a"]
