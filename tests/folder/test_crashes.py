"""A client that is killed at any point resumes without losing or duplicating files."""

import os
import random
import signal
import subprocess
import sys
import time
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.disk.temp_cleanup import clean_temp_files, delete_obsolete_partials
from aeorsync.device.folder.ledger.ledger import Ledger, PartialDownload
from aeorsync.runtime.clock import SystemClock
from tests.folder.scenarios import Person, are_equal
from tests.support.cluster.cycles import random_bytes
from tests.support.folders.local import ScannedFolder
from tests.support.restricted.systems import is_marker


def start_sync_process(who: Person, *stop: str) -> subprocess.Popen[bytes]:
    """Start a sync pass in a subprocess, and wait until it has opened the folder."""
    command = [sys.executable, "-m", "tests.support.folders.sync_once", who.node.url, who.key()]
    command += [str(who.path), who.remote, str(who.ledger), *stop]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    assert process.stdout.readline() == b"open\n"
    return process


def test_folders_converge_after_kills_during_uploads_and_downloads(a: Person, b: Person) -> None:
    pick = random.Random(0)
    for number in range(3):
        # Many small files and a large one; some are deleted, some moved.
        for index in range(30):
            a.write(f"d{index % 5}/{index}", f"{number} {pick.random()} " * pick.randrange(1, 300))
        a.write("large", pick.randbytes(3_000_000))
        if number:
            a.delete("d1")
            a.move("d2", f"moved{number}")
        for who in (a, b):
            for _ in range(2):
                with start_sync_process(who) as process:
                    time.sleep(pick.uniform(0, 0.2))
                    process.kill()
            assert not who.sync().problems
        assert are_equal(a, b)
        assert a.sync().changes == 0
        assert not a.status().conflicts


def test_interrupted_uploads_and_downloads_are_resumed(a: Person, b: Person) -> None:
    size = 8_000_000
    a.write("large", random_bytes(size, 77))
    with start_sync_process(a, "SIGINT") as process:
        assert process.wait(60) != 0
    outcome = a.sync()
    assert outcome.uploaded == 1
    assert outcome.bytes_sent < size
    with start_sync_process(b, "SIGKILL") as process:
        assert process.wait(60) == -signal.SIGKILL
    (part,) = (one for one in b.path.glob(".aeorsync-tmp-*") if not is_marker(one.name))
    arrived = part.stat().st_size
    assert b.sync().bytes_received <= size - arrived // 2 < size
    assert are_equal(a, b)


@pytest.mark.usefixtures("restricted_system")
@pytest.mark.parametrize("swaps", [1, 0], ids=["swap", "no swap"])
@pytest.mark.parametrize("saves", [0, 1], ids=["quiet", "saved meanwhile"])
@pytest.mark.parametrize("verb", ["place", "remove"])
def test_a_crash_at_any_step_leaves_a_complete_file_and_keeps_user_edits(
    tmp_path: Path, verb: str, saves: int, swaps: int
) -> None:
    killed = True
    steps = 1
    while killed:
        steps += 1
        base = tmp_path / str(steps)
        base.mkdir()
        world = ScannedFolder(base)
        (world.path / "file").write_text("agreed")
        world.record_synced(world.scan())
        args = [str(world.path), verb, str(steps), str(saves), str(swaps)]
        dying = [sys.executable, "-m", "tests.support.folders.crashing_process", *args]
        done = subprocess.run(dying, check=False)
        killed = done.returncode == -9
        assert killed or done.returncode == 0
        texts = restart(world)
        if saves and steps > 2:
            assert "mine" in texts.values()
        elif verb == "place" or killed:
            assert texts.get("file") in {"agreed", "theirs", None}
            assert verb == "remove" or "file" in texts
        world.close()
    assert steps > 3


def restart(world: ScannedFolder) -> dict[str, str]:
    """Clean up temporary files as the next run would, and return the folder's contents."""
    scan = world.new_scan()
    list(scan.all_changes())
    clean_temp_files(world.root, world.ledger, scan.temp_files, world.clock)
    texts = {path.name: path.read_text() for path in world.path.iterdir()}
    assert not [name for name in texts if name.startswith(".")]
    return texts


def test_cleanup_deletes_staged_files_except_resumable_and_foreign_ones(
    world: ScannedFolder,
) -> None:
    kept = ".aeorsync-tmp-0123abcd-s-0000000000000001"
    foreign = ".aeorsync-tmp-ffffffff-s-0000000000000002"
    odd = ".aeorsync-tmp-of-somebody"
    world.make(kept, foreign, odd, ".aeorsync-tmp-0123abcd-s-0000000000000003")
    world.ledger.add_partial_download(PartialDownload("large", kept, b""))
    scan = world.new_scan()
    assert list(scan.all_changes()) == []
    assert clean_temp_files(world.root, world.ledger, scan.temp_files, SystemClock()) == []
    assert {path.name for path in world.path.iterdir()} == {kept, foreign, odd}
    assert world.scan() == {}


def test_an_undeletable_staged_file_does_not_block_the_sync(a: Person) -> None:
    a.sync()
    with Ledger(a.ledger) as ledger:
        a.create_files(temp_names.staged_name(ledger.journal.tag), "new")
    with patch.object(os, "unlink", side_effect=PermissionError):
        assert a.sync().uploaded == 1


def test_a_displaced_file_of_unknown_name_gets_a_visible_name(world: ScannedFolder) -> None:
    (world.path / ".aeorsync-tmp-0123abcd-d-0000000000000001").write_text("mine")
    scan = world.new_scan()
    list(scan.all_changes())
    [trouble] = clean_temp_files(world.root, world.ledger, scan.temp_files, world.clock)
    assert (world.path / trouble.path).read_text() == "mine"
    assert list(world.scan()) == [trouble.path]


def test_an_obsolete_partial_download_is_deleted_by_the_next_pass(world: ScannedFolder) -> None:
    names = {
        path: temp_names.staged_name(world.root.tag) for path in ("needless", "awaited", "moving")
    }
    for path, name in names.items():
        world.make(name)
        world.ledger.add_partial_download(PartialDownload(path, name, b""))
    world.ledger.add_pending({"awaited": b"what the server told"})
    delete_obsolete_partials(world.root, world.ledger, lambda path: path == "moving")
    assert {part.path for part in world.ledger.partial_downloads()} == {"awaited", "moving"}
    assert {path.name for path in world.path.iterdir()} == {names["awaited"], names["moving"]}
