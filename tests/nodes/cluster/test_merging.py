"""Real nodes merge conflicts by the policy `merge`."""

from pathlib import Path

from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, pair, pause


def conflicts(node: NodeProcess) -> list[str]:
    return [one["path"] for one in node.get("/sync/conflicts")["items"]]


def test_two_nodes_merge_edits_made_while_apart_and_leave_an_undone_merge_alone(tmp_path: Path):
    with pair(tmp_path) as (a, b):
        a.request_json("PUT", "/sync/policies", json={"path": "/", "conflicts": "merge"})
        for path in ("/note", "/overlap", "/probe"):
            a.put(path, b"a\nb\nc\n")
        await_idle(a, b)
        pause(a, b, is_paused=True)
        for node, texts in ((a, (b"?\nb\nc\n", b"A\nb\nc\n")), (b, (b"a\nb\n?\n", b"a\nb\nC\n"))):
            for text in texts:
                node.put("/note", text)
            node.put("/overlap", node.url.encode())
        b.restart()
        pause(a, b, is_paused=False)
        await_idle(a, b)
        assert a.read("/note") == b.read("/note") == b"A\nb\nC\n"
        assert have_same_tree(a, b)
        assert conflicts(a) == conflicts(b) == ["/overlap"]

        version = b.request("GET", "/files/note").headers["x-aeorsync-version"]
        b.post("/sync/conflicts/note", undo=version)
        await_idle(a, b)
        a.restart()
        # Once a later conflict is merged, the node has had its chance to merge this one.
        base = {"X-AeorSync-Base": a.request("GET", "/files/probe").headers["etag"]}
        for text in (b"A\nb\nc\n", b"a\nb\nC\n"):
            a.request_json("PUT", "/files/probe", content=text, headers=base)
        await_idle(a, b)
        assert b.read("/probe") == b"A\nb\nC\n"
        for node in (a, b):
            asked = {"pick": "merge", "by_policy": True}
            reply = node.request("POST", "/sync/conflicts/note", json=asked)
            assert reply.json()["reason"] == "undone"
