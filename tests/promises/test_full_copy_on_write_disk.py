"""A node and a sync client survive when another program fills their btrfs or XFS disk."""

import os
import shutil
from contextlib import suppress
from itertools import count
from pathlib import Path

import pytest

from tests.folder.scenarios import NO_DELETE_LIMIT, Person
from tests.support.disks import mounts
from tests.support.disks.small_disk import fill_flushed_disk
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess

CONTENT = seeded_bytes(12_000_000)  # more than the node keeps in reserve on this disk


@pytest.mark.parametrize(("kind", "is_copied"), [("btrfs", False), ("btrfs", True), ("xfs", True)])
def test_the_same_node_and_client_continue_once_there_is_space(
    kind: str, tmp_path: Path, *, is_copied: bool
) -> None:
    with mounts.disk(kind, tmp_path) as disk, NodeProcess(disk.path / "node") as node:
        folder = FolderProcess(tmp_path, "folder", f"{node.url}/f", node.key or "")
        folder.state = disk.path / "state"
        folder.environment["XDG_STATE_HOME"] = str(folder.state)
        with folder, node.client() as client, node.start_peer(tmp_path / "peer") as peer:
            node.put("/f/before", b"before")
            # Searches and peers have databases of their own.
            wait_until(lambda: "/f/before" in client.get("/search?q=before").text)
            wait_until(lambda: peer.read("/f/before") == b"before")
            folder.start()
            await_idle(folder, node)
            if is_copied and kind == "btrfs":
                mounts.run("btrfs", "subvolume", "snapshot", disk.path, disk.path / "copy")
            elif is_copied:
                (disk.path / "copy").mkdir()
                mounts.run("cp", "-a", "--reflink", node.data, folder.state, disk.path / "copy")
            fill_flushed_disk(disk.path / "filler")

            (folder.root / "saved").write_bytes(CONTENT)
            assert client.put("/files/f/refused", content=CONTENT).status_code == 507
            # It may succeed with the node's reserve.
            assert client.put("/files/f/empty", content=b"").status_code in {201, 507}
            wait_until(lambda: "space" in folder.log_file.read_text(), 60)
            assert node.read("/f/before") == b"before"
            peer.put("/f/from the peer", b"waits")
            found = client.get("/search?q=before")
            assert "/f/before" in found.text or "disk of this node is full" in found.text

            (disk.path / "filler").unlink()
            wait_until(lambda: client.put("/files/f/after", content=b"after").is_success, 60)
            wait_until((folder.root / "after").exists, 90)
            # A new file, because the client retries one that the node refused only much later.
            (folder.root / "later").write_bytes(b"later")
            wait_until(lambda: node.read("/f/later") == b"later", 90)
            wait_until(lambda: node.read("/f/from the peer") == b"waits", 90)
            assert "/f/before" in client.get("/search?q=before").text
            assert folder.is_running
        assert node.stop() == 0


def use_up_metadata(disk: Path, *, spared_files: int) -> None:
    """Allocate all of a btrfs disk, and fill its metadata with small files."""
    fillers = [disk / f"filler {n}" for n in range((shutil.disk_usage(disk).free >> 21) - 1)]
    for filler in fillers:
        with filler.open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, 2 << 20)
    (disk / "crumbs").mkdir()
    with suppress(OSError):
        for number in count():
            (disk / "crumbs" / str(number)).write_bytes(bytes(2000))
    for crumb in range(spared_files):
        (disk / "crumbs" / str(crumb)).unlink()
    for filler in fillers[::2]:  # btrfs would release an area that became empty
        filler.unlink()
    mounts.run("sync", "--file-system", disk)


def test_downloads_and_uploads_leave_the_last_metadata_space_of_btrfs(tmp_path: Path) -> None:
    with mounts.disk("btrfs", tmp_path) as disk, NodeProcess(disk.path / "node") as node:
        laptop = Person(tmp_path / "laptop", node, "/f", NO_DELETE_LIMIT)
        server = Person(disk.path / "server", node, "/f", NO_DELETE_LIMIT)
        for number in range(1500):
            laptop.write(str(number), seeded_bytes(1996) + b"%4d" % number)
        laptop.sync()
        use_up_metadata(disk.path, spared_files=1000)
        assert shutil.disk_usage(disk.path).free > 40 << 20

        problems = server.sync().problems
        assert_mentions(problems[0].message, "btrfs balance")
        with node.client() as client:
            refusal = client.put("/files/large", content=CONTENT)
            assert refusal.status_code == 507
            assert_mentions(refusal.text, "btrfs balance")
            client.delete("/files/f/0").raise_for_status()

        shutil.rmtree(disk.path / "crumbs")
        mounts.run("sync", "--file-system", disk.path)
        assert not server.sync().problems
        assert len(server.names) == 1499
        node.put("/large", CONTENT)
