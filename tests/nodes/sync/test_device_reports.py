"""Real sync clients report their state, and every node of the cluster shows it."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from aeorsync import __version__
from aeorsync.device.folder.ledger import pause
from aeorsync.device.folder.ledger.registry import FolderRegistry
from tests.support.commands.processes import hidden_pair
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, wait_until
from tests.support.processes.patches import FAST_KDF, patched
from tools.folders.clients import FolderProcess


@pytest.fixture
def laptop(nodes: Pair, tmp_path: Path) -> Iterator[FolderProcess]:
    """A client of the first node."""
    node = nodes[0]
    with FolderProcess(tmp_path, "docs", f"{node.url}/{tmp_path.name}", node.key or "") as one:
        (one.root / "first").write_text("first")
        yield one


def states(node: NodeProcess, laptop: FolderProcess) -> list[tuple[str, str]]:
    path = "/" + laptop.url.split("/")[3]
    folders = [one for client in node.get("/devices")["clients"] for one in client["folders"]]
    return [(one["state"], one["cause"]) for one in folders if one["path"] == path]


def await_state(node: NodeProcess, laptop: FolderProcess, state: str, cause: str = "") -> None:
    wait_until(lambda: states(node, laptop) == [(state, cause)])


def test_every_state_of_a_watching_client_is_shown_on_the_other_node(
    nodes: Pair, laptop: FolderProcess
) -> None:
    home, other = nodes
    laptop.start()
    await_state(other, laptop, "in-sync")
    await_idle(home, other)
    seqs = [node.get("/sync/status")["seq"] for node in nodes]
    ((record, _),) = FolderRegistry(laptop.state / "aeorsync").all()
    with pause.request_pause(record.folder):
        await_state(other, laptop, "paused", "command")
    await_state(other, laptop, "in-sync")
    away = laptop.root.rename(laptop.root.with_name("away"))
    await_state(other, laptop, "stopped", "folder")
    away.rename(laptop.root)
    await_state(other, laptop, "in-sync")
    assert laptop.stop() == 0
    assert states(home, laptop) == [("stopped", "exited")]
    await_state(other, laptop, "stopped", "exited")
    assert [node.get("/sync/status")["seq"] for node in nodes] == seqs
    client: dict[str, Any] = other.get("/devices")["clients"][0]
    assert (client["name"], client["version"]) == (socket.gethostname(), __version__)
    assert client["system"] in {"Linux", "macOS"}


def test_held_deletions_are_shown_until_they_are_released(
    nodes: Pair, laptop: FolderProcess
) -> None:
    files = [laptop.root / f"file {number}" for number in range(30)]
    for file in files:
        file.write_text(file.name)
    laptop.flags = ("--max-delete", "5")
    assert laptop.once().returncode == 0
    for file in files:
        file.unlink()
    assert laptop.once().returncode != 0
    assert states(nodes[0], laptop) == [("held", "deletions")]
    laptop.start()
    laptop.await_state("problems")
    await_state(nodes[0], laptop, "held", "deletions")
    assert laptop.aeorsync("sync", "release", str(laptop.root)).returncode == 0
    await_state(nodes[0], laptop, "in-sync")


def test_killed_client_is_not_in_sync_once_the_folder_changes(
    nodes: Pair, laptop: FolderProcess, tmp_path: Path
) -> None:
    laptop.start()
    await_state(nodes[0], laptop, "in-sync")
    laptop.kill()
    nodes[0].put(f"/{tmp_path.name}/new")
    assert states(nodes[0], laptop) != [("in-sync", "")]


def test_dry_run_reports_nothing_and_a_forgotten_folder_disappears(
    nodes: Pair, laptop: FolderProcess, tmp_path: Path
) -> None:
    node = nodes[0]
    assert laptop.once("--dry-run").returncode == 0
    assert states(node, laptop) == []
    assert laptop.once().returncode == 0
    assert len(states(node, laptop)) == 1
    assert laptop.aeorsync("sync", "forget", str(laptop.root)).returncode == 0
    assert laptop.aeorsync("sync", str(tmp_path / "next"), laptop.url + "-next").returncode == 0
    assert states(node, laptop) == []


def test_part_of_a_private_folder_is_reported_as_its_root(
    nodes: Pair, laptop: FolderProcess, tmp_path: Path
) -> None:
    laptop.environment["AEORSYNC_PASSPHRASE"] = "a long enough passphrase"
    laptop.environment |= patched(FAST_KDF)
    (laptop.root / "hush").mkdir()
    assert laptop.once("--private").returncode == 0
    done = laptop.aeorsync("sync", str(tmp_path / "hush"), laptop.url + "/hush")
    assert done.returncode == 0, done.stderr
    assert len(states(nodes[0], laptop)) == 2
    assert "hush" not in str(nodes[0].post("/sync/device-reports", after=0))


def test_reports_reach_a_node_behind_a_firewall_and_survive_its_restart(tmp_path: Path) -> None:
    with (
        hidden_pair(tmp_path) as (rented, home),
        FolderProcess(tmp_path, "docs", f"{rented.url}/docs", rented.key or "") as laptop,
    ):
        laptop.start()
        await_state(home, laptop, "in-sync")
        laptop.kill()
        rented.stop()
        home.restart()
        wait_until(lambda: states(home, laptop))
        assert states(home, laptop)[0] in {("unknown", "node-restarted"), ("stopped", "silent")}


def test_filtered_peer_receives_no_report_about_other_paths(nodes: Pair, tmp_path: Path) -> None:
    home, other = nodes
    home.change(other, excludes=["/hidden", "/hidden/**"])
    try:
        with (
            FolderProcess(tmp_path, "a", f"{home.url}/hidden", home.key or "") as hidden,
            FolderProcess(tmp_path, "b", f"{home.url}/shared", home.key or "") as shared,
        ):
            assert hidden.once().returncode == shared.once().returncode == 0
            wait_until(lambda: states(other, shared))
            assert states(home, hidden)
            assert "/hidden" not in str(other.post("/sync/device-reports", after=0))
    finally:
        home.change(other, excludes=None)
