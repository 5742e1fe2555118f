"""One node of a cluster has a small disk, which peers and other programs fill."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from aeorsync import Client
from aeorsync.errors import DiskFullError
from tests.support.cluster.cycles import random_bytes
from tests.support.disks.small_disk import fill_disk, remove_files, tmpfs
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess, is_active, wait_until

BIG = random_bytes(48 << 20)
BODY = random_bytes(30_000)


@pytest.fixture
def small(tmp_path: Path) -> Iterator[Path]:
    with tmpfs(tmp_path / "small", "40m") as folder:
        yield folder


@pytest.fixture
def nodes(tmp_path: Path, small: Path) -> Iterator[tuple[NodeProcess, NodeProcess]]:
    """Two connected nodes, the second on the small disk."""
    flags = ("--sync-interval", "2")
    with NodeProcess(tmp_path / "a", *flags) as a:
        joining = ("--join", a.url, "--join-token", a.key or "")
        with NodeProcess(small / "b", *flags, *joining) as b:
            b.key = a.key
            wait_until(lambda: is_active(a) and is_active(b))
            yield a, b
            assert b.stop() == 0
        assert '"exception"' not in b.log


def has(client: httpx.Client, path: str, status: int = 200) -> bool:
    return client.get(f"/files/{path}").status_code == status


def peer_of(client: httpx.Client) -> dict[str, object]:
    (peer,) = client.get("/sync/peers").json()["items"]
    return dict(peer)


def test_file_that_does_not_fit_blocks_no_others_and_arrives_once_there_is_space(
    nodes: tuple[NodeProcess, NodeProcess], small: Path
) -> None:
    with nodes[0].client() as a, nodes[1].client() as b:
        a.put("/files/gone", content=BODY).raise_for_status()
        wait_until(lambda: has(b, "gone"))
        a.put("/files/big", content=BIG).raise_for_status()
        a.put("/files/small", content=BODY).raise_for_status()
        a.delete("/files/gone").raise_for_status()
        wait_until(lambda: has(b, "small") and has(b, "gone", 404))
        assert peer_of(b)["awaited_bytes"] == len(BIG)
        assert "/big: not enough space" in str(peer_of(b)["sync_status"])
        assert f'awaited_bytes{{peer="{nodes[0].node_id}"}} 5' in b.get("/metrics").text
        refused = b.put("/files/mine", content=BIG)
        assert (refused.status_code, refused.json()["code"]) == (507, "DISK_FULL")
        subprocess.run(["mount", "-o", "remount,size=200m", small], check=True)
        wait_until(lambda: b.get("/files/big").content == BIG, 30)
        wait_until(lambda: peer_of(b)["awaited_bytes"] == 0, 30)


def test_node_without_space_for_a_file_confirms_only_the_writes_that_it_holds(
    nodes: tuple[NodeProcess, NodeProcess],
) -> None:
    quorum = {"X-Consistency": "quorum"}
    with nodes[0].client() as a, nodes[1].client() as b:
        wait_until(lambda: a.put("/files/first", content=BODY, headers=quorum).is_success)
        key = a.post("/auth/keys", json={"rules": [{"/**": "-r--l---"}]}).json()
        refused = a.put("/files/big", content=BIG, headers=quorum)
        assert refused.status_code == 504
        for name in ("small", "new/small"):
            assert a.put(f"/files/{name}", content=BODY, headers=quorum).status_code == 201
            assert b.get(f"/files/{name}").content == BODY
        revoked = a.delete(f"/auth/keys/{key['key_id']}", headers={"X-Ack-Report": "1"})
        assert json.loads(revoked.headers["X-Unconfirmed"])["count"] == 0
        assert has(b, "big", 404)


def test_deletions_commands_and_startup_work_on_a_completely_full_disk(
    nodes: tuple[NodeProcess, NodeProcess], small: Path
) -> None:
    with nodes[0].client() as a:
        for name in ("kept", "gone"):
            a.put(f"/files/{name}", content=BODY).raise_for_status()
        with nodes[1].client() as b:
            wait_until(lambda: has(b, "gone"))
            fill_disk(small / "others")
            b.delete("/files/gone").raise_for_status()
            wait_until(lambda: has(a, "gone", 404))
            nodes[1].collect_garbage()
        assert nodes[1].stop() == 0
        fill_disk(small / "others")
        for command in ("gc", "verify"):
            run = [sys.executable, "-m", "aeorsync", command, "-D", str(nodes[1].data)]
            subprocess.run(run, check=True, capture_output=True)
        nodes[1].start()
        nodes[1].kill()
        nodes[1].start()
        with nodes[1].client() as b:
            assert b.get("/files/kept").content == BODY
            remove_files(small / "others")
            assert b.put("/files/mine", content=BODY).status_code == 201


def test_full_server_fails_large_uploads_early_and_other_changes_still_sync(
    tmp_path: Path, small: Path
) -> None:
    folder = tmp_path / "folder"
    folder.mkdir()
    with NodeProcess(small / "a") as node, Client(node.url, node.key) as client:
        key = ("--key", node.key or "")
        sync = [sys.executable, "-m", "aeorsync", "sync", str(folder), f"{node.url}/f", *key]
        (folder / "gone").write_bytes(BODY)
        subprocess.run(sync, check=True, capture_output=True)
        with pytest.raises(DiskFullError, match=r"MB needed, .* MB free"):
            client.put("/big", BIG)
        (folder / "gone").unlink()
        (folder / "big").write_bytes(BIG)
        (folder / "small").write_bytes(BODY)
        done = subprocess.run(sync, check=False, capture_output=True, text=True)
        assert done.returncode == 31, done.stderr
        assert_mentions(done.stdout, "problem big", "server refused", "not enough space")
        assert [entry.name for entry in client.list("/f")] == ["small"]
        with node.client() as http:  # no part of the oversized file was stored
            assert http.get("/system/stats").json()["sizes"]["chunk_bytes"] < 1_000_000
            fill_disk(small / "others")
            (folder / "small").unlink()
            (folder / "new").write_bytes(BODY * 10)
            assert subprocess.run(sync, check=False, capture_output=True).returncode == 32
            # The new file may be the deleted one, so the deletion needs a release.
            release = [*sync[:4], "release", str(folder), "--delete-remote"]
            subprocess.run(release, check=True, capture_output=True)
            assert subprocess.run(sync, check=False, capture_output=True).returncode == 31
            assert list(client.list("/f")) == []
