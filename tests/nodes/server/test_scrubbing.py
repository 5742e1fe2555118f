"""A node finds damage that nobody has read, and repairs it from a peer or from its backup."""

import json
import os
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.times import DAY_MS, DAY_S
from tests.support.commands.processes import SOON
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import (
    NodeProcess,
    await_peer_connections,
    mesh,
    pair,
    wait_until,
)
from tests.support.processes.patches import patched
from tests.support.seeded import seeded_bytes
from tests.support.storage.rot import rot
from tests.support.timing.clock import skewed

PHOTO = seeded_bytes(300_000)
QUICK_FETCH = (
    "import aeorsync.node.cluster.content_fetcher as fetcher\n"
    "fetcher.RESTORE_PAUSE_S = fetcher.MAX_RESTORE_PAUSE_S = 0.1"
)
QUICK_REPAIR = "import aeorsync.node.server.backup_repair as repair; repair._POLL_S = 0.1"


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path / "node") as process:
        process.put("/photo.jpg", PHOTO)
        yield process


def run(*words: object, code: int = 0) -> str:
    command = [sys.executable, "-m", "aeorsync", *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def start_next_day(*nodes: NodeProcess) -> None:
    for node in nodes:
        node.environment |= skewed(DAY_S)
        node.start()


def damage_entries(node: NodeProcess) -> list[str]:
    return [one["text"] for one in node.get("/attention")["items"] if one["kind"] == "damage"]


def back_up(node: NodeProcess, destination: Path) -> None:
    run("backup", "init", destination, "-D", node.data, "--same-disk", "--manual")


def test_unread_damage_is_found_and_the_status_says_when_all_was_read(node: NodeProcess) -> None:
    await_idle(node)
    first_ms = node.get("/sync/status")["last_read_at"]
    node.stop()
    rot(node.data, PHOTO)
    start_next_day(node)
    await_idle(node)
    (entry,) = damage_entries(node)
    assert "/photo.jpg" in entry
    status = json.loads(run("status", "--json", *node.client_flags))
    assert status["last_read_at"] >= first_ms + DAY_MS
    assert "all data last read: 20" in run("status", *node.client_flags)


def test_an_interval_of_zero_reads_nothing(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node", "--scrub-interval", "0") as node:
        await_idle(node)
        assert node.get("/sync/status")["last_read_at"] is None


def test_unread_damage_is_repaired_from_a_peer(node: NodeProcess, tmp_path: Path) -> None:
    with node.start_peer(tmp_path / "peer") as peer:
        await_peer_connections(node, peer)
        await_idle(node, peer)
        peer.stop()
        node.stop()
        rot(node.data, PHOTO)
        node.environment |= patched(QUICK_FETCH)
        start_next_day(node)
        wait_until(lambda: damage_entries(node))
        start_next_day(peer)
        wait_until(lambda: not damage_entries(node))
    assert node.read("/photo.jpg") == PHOTO


@pytest.mark.parametrize("loss", ["rot", "packs"])
def test_damage_is_repaired_from_the_backup_once_its_disk_is_plugged_in(
    node: NodeProcess, tmp_path: Path, loss: str
) -> None:
    film = seeded_bytes(6_000_000)  # its list of chunks is a chunk too
    node.put("/film.mp4", film)
    back_up(node, tmp_path / "usb")
    (tmp_path / "usb").rename(tmp_path / "drawer")
    node.stop()
    if loss == "rot":
        rot(node.data, PHOTO)
    else:
        (pack,) = (node.data / "packs").glob("*.pack")
        with pack.open("r+b") as file:
            file.truncate(pack.read_bytes().index(PHOTO[:32]))
    node.environment |= patched(QUICK_REPAIR, "repair._MAX_PAUSE_S = 0.1")
    start_next_day(node)
    wait_until(lambda: "could not be read from the backup" in node.log)
    (tmp_path / "drawer").rename(tmp_path / "usb")
    wait_until(lambda: node.log.count("copied from the backup") == (1 if loss == "rot" else 2))
    assert node.read("/photo.jpg") == PHOTO
    assert node.read("/film.mp4") == film


def test_damage_that_a_backup_meets_is_recorded(node: NodeProcess, tmp_path: Path) -> None:
    back_up(node, tmp_path / "usb")
    node.environment |= patched(QUICK_REPAIR)
    node.restart()
    newer = seeded_bytes(1000)
    node.put("/newer.jpg", newer)
    rot(node.data, newer)
    run("backup", "run", tmp_path / "usb", "-D", node.data, code=20)
    wait_until(lambda: damage_entries(node))
    assert "/newer.jpg" in damage_entries(node)[0]


def test_a_node_with_the_last_good_copy_leaves_only_after_another_one_has_it(
    tmp_path: Path,
) -> None:
    quick = patched(QUICK_FETCH)
    with patch.dict(os.environ, quick), mesh(tmp_path, *SOON) as (first, second, leaver):
        first.put("/photo.jpg", PHOTO)
        await_idle(first, second, leaver)
        for node in (first, second):
            rot(node.data, PHOTO)
        run("cluster", "leave", *leaver.client_flags)
        leaver.kill()
        assert first.read("/photo.jpg") == PHOTO


def test_a_damaged_tree_node_is_replaced_from_a_peer(tmp_path: Path) -> None:
    with pair(tmp_path, *SOON) as (node, peer):
        node.put("/a file with a recognizable name", b"text")
        await_idle(node, peer)
        with closing(sqlite3.connect(node.data / "meta.sqlite3")) as database, database:
            query = "UPDATE nodes SET body = zeroblob(9) WHERE instr(body, ?)"
            assert database.execute(query, (b"recognizable",)).rowcount
        assert node.post("/system/repair")["damaged_nodes"]
        node.restart()
        assert node.read("/a file with a recognizable name") == b"text"
