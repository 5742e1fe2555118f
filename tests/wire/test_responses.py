"""Tests for response bodies that the node and the library share."""

import msgspec
import pytest

from aeorsync.client.model import CopyResult, PromoteResult, UndeleteResult
from aeorsync.node.api.snapshots.forks import PromotedReply
from aeorsync.node.api.web.replies import CopiedReply, RestoredReply


@pytest.mark.parametrize(
    ("answer", "sent", "read"),
    [
        (CopiedReply(["/a"]), b'{"copied":["/a"]}', CopyResult(["/a"], [])),
        (
            RestoredReply(restored=True, path="/a"),
            b'{"restored":true,"path":"/a"}',
            UndeleteResult(path="/a", changed=1),
        ),
        (
            PromotedReply(promoted=True, name="try", changed=0, conflicts=0),
            (
                b'{"promoted":true,"name":"try","changed":0,"conflicts":0,"auto_snapshot":null,'
                b'"private":[]}'
            ),
            PromoteResult(name="try", changed=0, conflicts=0),
        ),
    ],
)
def test_node_sends_fields_in_protocol_order_and_the_library_decodes_them(
    answer: msgspec.Struct, sent: bytes, read: msgspec.Struct
) -> None:
    assert msgspec.json.encode(answer) == sent
    assert msgspec.json.decode(sent, type=type(read)) == read
