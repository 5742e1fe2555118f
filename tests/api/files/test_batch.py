"""`POST /files/batch`: many changes in one request, each handled independently."""

from typing import Any

import pytest

from aeorsync.wire import limits
from tests.api.api_requests import listed_paths, put_files
from tests.support.api.batches import statuses
from tests.support.api.nodes import NodeClient


def test_failed_change_does_not_block_the_others(call: NodeClient) -> None:
    put_files(call, "/a", "/b", "/c", "/d/e", "/f/g")
    assert statuses(
        call,
        {"op": "delete", "path": "/a"},
        {"op": "delete", "path": "/b/", "recursive": True},
        {"op": "move", "path": "/b/", "to": "/folder"},
        {"op": "delete", "path": "/none"},
        {"op": "delete", "path": "/d"},
        {"op": "delete", "path": "/f", "recursive": True},
        {"op": "move", "path": "/b", "to": "/d/e"},
        {"op": "move", "path": "/c", "to": "/new/c"},
    ) == [200, 404, 404, 404, 400, 200, 409, 200]
    assert listed_paths(call, depth=-1) == ["/b", "/new/c", "/d/e"]
    restores = ({"op": "restore", "path": path} for path in ("/a", "/never"))
    assert statuses(call, *restores) == [200, 404]
    assert call.read("/a") == b"/a"


@pytest.mark.parametrize(
    ("others", "status"),
    [
        ([{"op": "move", "path": "/a"}], 400),
        ([{"op": "delete", "path": "/a", "to": "/b"}], 400),
        ([{"op": "restore", "path": "/a", "recursive": True}], 400),
        ([{"op": "copy", "path": "/a"}], 422),
        ([{"op": "delete", "path": "/a"}] * limits.MAX_BATCH, 413),
    ],
)
def test_invalid_batch_changes_nothing(
    still: NodeClient, others: list[dict[str, Any]], status: int
) -> None:
    changes = [{"op": "delete", "path": "/a"}, *others]
    assert still.status("POST", "/files/batch", json={"changes": changes}) == status
