"""An entry that a node rejects is on the attention list of both nodes until its cause is gone."""

from pathlib import Path

import pytest

from tests.support.commands.processes import SOON
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, free_port, wait_until
from tests.support.processes.patches import patched

LARGE = bytes(100_001)


def rejects_while_exists(marker: Path) -> dict[str, str]:
    """Return the environment of a node that rejects `LARGE` if it starts while a file exists."""
    return patched(
        "import os; from aeorsync.wire import limits",
        f"if os.path.exists({str(marker)!r}): limits.MAX_REPLICATED_FILE = {len(LARGE) - 1}",
    )


def attention(node: NodeProcess) -> list[str]:
    return [one["text"] for one in node.get("/attention")["items"] if one["kind"] == "replication"]


def rejections(node: NodeProcess) -> list[tuple[int, str]]:
    return [(one["node_id"], one["cause"]) for one in node.get("/sync/status")["rejections"]]


@pytest.mark.parametrize("way", ["pull", "push"])
def test_both_nodes_list_a_rejected_file_until_it_arrives(tmp_path: Path, way: str) -> None:
    marker = tmp_path / "marker"
    marker.touch()
    unreachable = ("--advertise-url", f"http://127.0.0.1:{free_port()}") if way == "push" else ()
    with (
        NodeProcess(tmp_path / "a", *SOON, "--name", "attic", **rejects_while_exists(marker)) as a,
        a.start_peer(tmp_path / "b", *SOON, "--name", "barn", *unreachable) as b,
    ):
        b.put("/image", LARGE)
        wait_until(lambda: attention(a) and attention(b))
        b.put("/later")
        wait_until(lambda: a.read("/later"))
        [here], [there] = attention(a), attention(b)
        assert_mentions(here, "barn", "/image", "larger")
        assert_mentions(there, "attic", "/image", "larger")
        assert rejections(a) == [(b.node_id, "rejected-here")]
        assert rejections(b) == [(a.node_id, "rejected-by-peer")]

        b.restart()
        wait_until(lambda: attention(b) == [there])

        marker.unlink()
        a.restart()
        wait_until(lambda: a.read("/image") == LARGE)
        wait_until(lambda: a.peers()[0]["presence"] == b.peers()[0]["presence"] == "active")
        wait_until(lambda: attention(a) == attention(b) == [])
        assert rejections(a) == rejections(b) == []
