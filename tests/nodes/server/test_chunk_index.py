"""A node prepares and keeps what it needs to answer a member's first save."""

from contextlib import suppress
from pathlib import Path

from tests.support.nodes.processes import NodeProcess, wait_until


def index_bytes(node: NodeProcess) -> bytes:
    data = b""
    for path in node.data.glob("chunks.sqlite3*"):
        with suppress(FileNotFoundError):
            data += path.read_bytes()
    return data


def test_a_node_indexes_its_files_unasked_once_it_has_a_member(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node:
        node.put("/holiday.jpg")
        node.restart()
        assert not index_bytes(node)
        node.post("/system/users", username="cy")
        wait_until(lambda: b"holiday.jpg" in index_bytes(node))


def test_a_purge_leaves_no_trace_of_a_file_in_the_index(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node:
        node.post("/system/users", username="cy")
        node.put("/secret.jpg")
        wait_until(lambda: b"secret.jpg" in index_bytes(node))
        node.delete("/secret.jpg")
        node.post("/system/purges", path="/secret.jpg")
        wait_until(lambda: b"secret.jpg" not in index_bytes(node))
