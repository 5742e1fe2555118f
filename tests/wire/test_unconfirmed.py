"""The report of the nodes that have not confirmed a change of access."""

import json

from aeorsync.wire.unconfirmed import UnconfirmedNode, format_unconfirmed


def test_a_report_of_many_nodes_fits_in_a_header_and_counts_them_all() -> None:
    text = format_unconfirmed([UnconfirmedNode(at, "Büro\r\n", "offline") for at in range(200)])
    assert len(text.encode("ascii")) <= 2000
    assert text.isprintable()
    report = json.loads(text)
    assert report["count"] == 200
    assert report["nodes"][0] == {"node_id": 0, "name": "Büro\r\n", "reason": "offline"}
