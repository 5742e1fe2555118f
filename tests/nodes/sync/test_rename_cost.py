"""The traffic of a synced folder in which a large directory is renamed."""

from contextlib import aclosing
from pathlib import Path

from aeorsync.client.folder_client import FolderClient
from tests.support.loopback.relay import Relay
from tests.support.nodes.processes import NodeProcess
from tools.folders.clients import FolderProcess


def test_renamer_sends_nothing_per_file_even_for_a_name_that_was_used(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node, Relay(node.port) as relay:
        laptop = FolderProcess(tmp_path, "laptop", f"{relay.url}/docs", node.key or "")
        (laptop.root / "old/inner").mkdir(parents=True)
        for number in range(500):
            (laptop.root / f"old/inner/photo-{number}").write_text(str(number))
        assert laptop.once().returncode == 0
        for source, target in (("old", "new"), ("new", "old")):
            relay.captured = bytearray()
            (laptop.root / source).rename(laptop.root / target)
            assert "500 of them moved" in laptop.once().stdout
            assert relay.captured.count(b"POST /sync/move ") == 1
            assert relay.captured.count(b"photo-") == 0
            assert len(relay.captured) < 15_000


async def test_synced_folder_declines_long_backlogs_of_events(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node, Relay(node.port) as relay:
        relay.captured = bytearray()
        async with (
            FolderClient(relay.url, node.key) as client,
            aclosing(client.events(["connected"])) as events,
        ):
            await anext(events)
        assert b"x-aeorsync-omit: backlog" in relay.captured.lower()
