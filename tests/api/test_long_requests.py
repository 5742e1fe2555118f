"""Restores and changes of large folders count against the caller's concurrency limit."""

from unittest.mock import patch

from aeorsync.node.api.files import change_groups
from aeorsync.node.api.state import caller_limits
from tests.api.api_requests import advance_clock, put_files
from tests.support.api.nodes import NodeClient


def test_restore_preview_is_subject_to_the_concurrency_limit(call: NodeClient) -> None:
    put_files(call, "/d/a")
    body = {"at": call.here.node.wall.now_ms() + 1000, "dry_run": True}
    advance_clock(call, 5)
    with patch.object(caller_limits, "MAX_WALKS_PER_CALLER", 0):
        assert call.status("POST", "/versions/restore/d", json=body) == 429
    assert call.status("POST", "/versions/restore/d", json=body) == 200


def test_only_the_copy_of_a_large_folder_waits_for_a_concurrency_slot(call: NodeClient) -> None:
    put_files(call, "/small/a", "/large/a", "/large/b", "/large/c")
    walks = call.here.node.limits.walks
    with (
        patch.object(change_groups, "MAX_GROUP_ENTRIES", 2),
        patch.object(walks, "run_continuation", wraps=walks.run_continuation) as wait_for_turn,
    ):
        for name, turns in (("small", 0), ("large", 1)):
            fields = {"destination": f"/dav/{name}2"}
            assert call.status("COPY", f"/dav/{name}", headers=fields) == 201
            assert wait_for_turn.call_count == turns
