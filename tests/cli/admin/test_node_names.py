"""A node name matches only fields that the node has."""

import pytest

from aeorsync.cli.admin import node_names
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from tests.support.loopback.ports import REFUSING_URL


@pytest.mark.parametrize("name", ["", "/", "None"])
def test_missing_fields_do_not_match_a_node_name(
    monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    behind_nat = {"node_id": 7, "label": None, "name": "laptop", "address": None}
    monkeypatch.setattr(node_names, "send_request", lambda *_: {"items": [behind_nat]})
    with pytest.raises(CommandError, match="there is no node"):
        node_names.find_node(TargetNode(REFUSING_URL, None), name, node_names.MEMBERS_ROUTE)
