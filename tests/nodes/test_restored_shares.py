"""A restore on one node gives shared folders back on the others too."""

import time

from tests.support.commands.machines import accept
from tests.support.idle import await_idle
from tests.support.nodes import pair


def test_a_restore_that_undoes_another_nodes_archiving_suspends_only_the_successor(tmp_path):
    with pair(tmp_path) as (a, b):
        b.put("/docs/client/miller")
        first = accept(b, "/docs/client").key
        time.sleep(0.01)
        before_ms = time.time_ns() // 10**6
        time.sleep(0.01)
        b.request_json("PATCH", "/files/docs/client", json={"to": "/docs/archive"})
        b.put("/docs/client/novak")
        second = accept(b, "/docs/client").key
        await_idle(a, b)
        a.post("/versions/restore/docs", at=before_ms)
        await_idle(a, b)
        for node in (a, b):
            replies = (
                node.request("GET", "/files/docs/client/miller", key) for key in (first, second)
            )
            assert [reply.status_code for reply in replies] == [200, 404]
