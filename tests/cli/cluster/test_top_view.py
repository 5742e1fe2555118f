"""The warnings that ``aeorsync top`` shows before irreversible actions."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from textual.widgets import Static

from aeorsync.cli.cluster.top_view import ClusterView, ConfirmDialog
from aeorsync.config.settings import TargetNode
from aeorsync.errors import NotFoundError
from tests.support.loopback.ports import REFUSING_URL
from tests.support.timing.loops import until

ORPHAN_WARNING = "3 files in /films are only on attic."


@pytest.mark.parametrize("response", [{"lines": [ORPHAN_WARNING]}, NotFoundError("not a member")])
async def test_unreplicated_data_is_listed_before_a_node_is_removed(
    monkeypatch: pytest.MonkeyPatch, response: object
) -> None:
    view = ClusterView(TargetNode(REFUSING_URL, None))
    row = SimpleNamespace(node_id=7, name="attic", cells=("attic", "away"), note="")
    for name in ("_refresh_status", "_listen_for_events"):
        monkeypatch.setattr(view, name, AsyncMock())
    monkeypatch.setattr(view, "_selected_row", lambda: row)
    async with view.run_test() as pilot:
        monkeypatch.setattr(view._client, "call", AsyncMock(side_effect=[response]))
        await pilot.press("x")
        await until(lambda: isinstance(view.screen, ConfirmDialog))
        await pilot.pause()
        shown = " ".join(str(one.render()) for one in view.screen.query(Static))
        assert (ORPHAN_WARNING in shown) is isinstance(response, dict)
