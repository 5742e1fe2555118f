"""A node prepares and keeps what it needs to answer a member's first save."""

from pathlib import Path

from tests.support.nodes import NodeProcess, wait_until


def index_bytes(node: NodeProcess) -> bytes:
    return b"".join(path.read_bytes() for path in node.data.glob("chunks.sqlite3*"))


def test_a_node_indexes_its_files_unasked_once_it_has_a_member(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node:
        node.put("/holiday.jpg")
        node.restart()
        assert not index_bytes(node)
        node.post("/system/users", username="cy")
        wait_until(lambda: b"holiday.jpg" in index_bytes(node))
