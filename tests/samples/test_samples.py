"""Data stored by any release opens completely, without manual upgrade steps."""

import re
from pathlib import Path

import pytest
from blake3 import blake3

from aeorsync.config.profiles import Profiles
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.node.storage.data_folder import DataFolder
from tests.samples.opening import (
    FILES,
    assert_same_answers,
    differences,
    hash_of,
    run,
    seen_on,
    settle_in,
)
from tests.support.aeordb.fake_node import serving
from tests.support.folders.synced_folders import tree
from tests.support.nodes.processes import NodeFailedError, NodeProcess, wait_until
from tests.support.storage.samples import Sample


def test_node_returns_the_recorded_responses(sample: Sample) -> None:
    assert_same_answers(sample)


def test_keys_and_etags_remain_valid(sample: Sample, node: NodeProcess) -> None:
    with node.client(sample.facts["guest"]) as guest:
        assert guest.get("/files/notes/plan.txt").text == "the second plan\n"
        assert guest.get("/files/noise.bin").status_code == 404
        assert guest.put("/files/notes/plan.txt", content=b"x").status_code in {403, 404}
    etags = {item["path"]: item["etag"] for item in sample.answers[FILES]["items"]}
    with node.client() as client:
        seen = {"X-AeorSync-Base": etags["/notes/plan.txt"]}
        client.put("/files/notes/plan.txt", content=b"3", headers=seen).raise_for_status()
        shown = client.get("/sync/conflicts").json()["items"]
        assert len(shown) == len(sample.answers["/sync/conflicts"]["items"])


def test_node_refuses_to_start_with_a_missing_or_different_signing_key(sample: Sample) -> None:
    file = sample.node / "signing.key"
    key = file.read_bytes()
    file.unlink()
    with pytest.raises(NodeFailedError, match=r"signing\.key is missing; nothing was changed"):
        NodeProcess(sample.node)
    assert not file.exists()
    file.write_bytes(key)
    with NodeProcess(sample.node):
        pass
    file.write_text(DataFolder.generate_signing_key().to_file())
    with pytest.raises(NodeFailedError, match="aeorsync key import"):
        NodeProcess(sample.node)
    file.write_bytes(key)
    with NodeProcess(sample.node) as node, node.client(sample.facts["key"]) as client:
        assert client.get("/files/notes/plan.txt").status_code == 200


def test_importing_the_exports_reproduces_the_files(sample: Sample, tmp_path: Path) -> None:
    for names in (["all"], ["monday", "since-monday"]):
        data = tmp_path / names[0]
        for name in names:
            run(sample, "import", "-D", str(data), str(sample.path / f"{name}.aeorsync-export"))
        with NodeProcess(data) as node, node.client() as client:
            for path in (FILES, "/sync/conflicts"):
                found = differences(sample.answers[path], client.get(path).json())
                # Exports contain neither the cluster key, which authenticates ETags, nor user and
                # node identities.
                others = re.compile(r"\.(etag|node_name|author\.\w+): ")
                assert [text for text in found if not others.search(text)] == []
            present = [path for path in sample.facts["contents"] if "snapshot=" not in path]
            for path in (path for path in present if "fork=" not in path):
                assert hash_of(client, path) == sample.facts["contents"][path]


@pytest.mark.parametrize("is_moved", [False, True], ids=["same-address", "another-address"])
def test_synced_folder_stays_in_sync(sample: Sample, node: NodeProcess, *, is_moved: bool) -> None:
    notes = sample.path / "folders/notes"
    settle_in(sample, notes, None if is_moved else node.url)
    before, there = tree(notes), seen_on(node)
    for _ in range(2):
        run(sample, "sync", str(notes), f"{node.url}/notes", code=30)
        assert tree(notes) == before
        assert seen_on(node) == there
    [(_, note)] = FolderRegistry(sample.path / "state/aeorsync").records_for(notes, "/notes")
    assert note.cluster
    assert {conflict.path: len(conflict.copies) for conflict in note.conflicts} == {
        "both.txt": 1,
        "kept.txt": 0,
    }
    # The synced state is known: one change is a deletion, and the other resolves a conflict.
    (notes / "run.sh").unlink()
    next(notes.glob("both (conflict *")).unlink()
    run(sample, "sync", str(notes), f"{node.url}/notes", code=30)
    with node.client() as client:
        assert client.get("/files/notes/run.sh").status_code == 404
        assert client.get("/sync/conflicts/notes/both.txt").status_code == 404


def test_killed_download_resumes(sample: Sample, node: NodeProcess) -> None:
    large = sample.path / "folders/large"
    settle_in(sample, large, node.url)
    assert [path.name[:13] for path in large.iterdir()] == [".aeorsync-tmp"]
    run(sample, "sync", str(large), f"{node.url}/large")
    assert [path.name for path in large.iterdir()] == ["zeros.bin"]
    found = blake3((large / "zeros.bin").read_bytes()).hexdigest()
    assert found == sample.facts["contents"]["/files/large/zeros.bin"]


def test_aeordb_peer_resumes_syncing(sample: Sample, node: NodeProcess) -> None:
    other = sample.aeordb()
    there = seen_on(node)
    with serving(other), node.client() as client:
        *_, link = client.get("/sync/peers").json()["items"]
        change = {"enabled": True, "address": other.url}
        client.patch(f"/sync/peers/{link['node_id']}", json=change).raise_for_status()
        wait_until(lambda: client.get("/sync/peers").json()["items"][-1]["state"] == "active")
        client.post("/sync/trigger").raise_for_status()
        assert seen_on(node) == there
        other.put("/theirs.txt", b"edited years later")
        other.delete("/notes/plan.txt")
        client.post("/sync/trigger").raise_for_status()
        assert client.get("/files/theirs.txt").content == b"edited years later"
        assert client.get("/files/notes/plan.txt").status_code == 404
        shown = client.get("/sync/conflicts").json()["items"]
        assert len(shown) == len(sample.answers["/sync/conflicts"]["items"])


def test_saved_logins_are_read(sample: Sample) -> None:
    [login] = Profiles.for_current_user(sample.environment).all()
    assert (login.url, login.key) == (sample.facts["url"], sample.facts["key"])
