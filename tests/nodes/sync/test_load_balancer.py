"""A synced folder uses one node at a time, even if its address leads to several."""

from pathlib import Path

import pytest

from tests.support.loopback.balancer import Balancer
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, pair, wait_until
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess

HEADER = "X-AeorSync-Pin"


def test_node_refuses_a_request_that_is_meant_for_another_node(nodes: Pair) -> None:
    a, b = nodes
    named = a.request("GET", "/blobs/config", headers={HEADER: "any"}).headers[HEADER]
    assert named == str(a.get("/sync/status")["node_id"])
    refused = b.request("PUT", "/files/pinned", content=b"1", headers={HEADER: named})
    assert (refused.status_code, refused.json()["code"]) == (421, "OTHER_NODE")
    assert b.read("/pinned") is None
    assert a.request("PUT", "/files/pinned", content=b"1", headers={HEADER: named}).is_success


@pytest.mark.parametrize("turns", ["ab", "aab"])
def test_files_deleted_in_a_renamed_directory_stay_deleted_behind_a_round_robin_balancer(
    tmp_path: Path, turns: str
) -> None:
    with pair(tmp_path, "--auto-sync", "off") as (a, b):

        def exchange() -> None:
            for node in (a, b, a):
                assert node.post("/sync/trigger")["peers_failed"] == 0

        exchange()  # a new folder waits for a node that has not had its first sync
        with Balancer([{"a": a, "b": b}[name].port for name in turns]) as balancer:
            folder = FolderProcess(tmp_path, "ada", f"{balancer.url}/ada", a.key)
            (folder.root / "new").mkdir()
            contents = {f"{number}.jpg": b"%d" % number for number in range(8)}
            contents["film"] = seeded_bytes(20 << 20)
            for name, content in contents.items():
                (folder.root / "new" / name).write_bytes(content)
            assert folder.once().returncode == 0
            exchange()
            trip = (folder.root / "new").rename(folder.root / "trip")
            for name in ("0.jpg", "1.jpg"):
                (trip / name).unlink()
                del contents[name]
            for _ in range(2):
                assert folder.once().returncode == 0
                exchange()
        assert {path.name: path.read_bytes() for path in trip.iterdir()} == contents
        assert b.read("/ada/trip/0.jpg") is None
        assert b.read("/ada/trip/film") == contents["film"]


def test_watching_client_continues_when_its_address_leads_to_another_node(tmp_path: Path) -> None:
    with (
        pair(tmp_path) as (a, b),
        FolderProcess(tmp_path, "ada", f"{a.url}/ada", a.key) as folder,
    ):
        (folder.root / "before").write_bytes(b"1")
        folder.start()
        folder.await_in_sync()
        await_idle(a, b)
        a.stop()
        b.put("/ada/theirs", b"2")
        b.stop()
        with NodeProcess(b.data, port=a.port):
            wait_until((folder.root / "theirs").exists)
            folder.await_in_sync()
        assert (folder.root / "before").read_bytes() == b"1"
