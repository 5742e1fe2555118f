"""`aeorsync move` as a user calls it, with a local directory in place of the bucket."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from obstore.store import LocalStore

from aeorsync.config.settings import Exit
from aeorsync.node.storage.data_folder import read_identity
from aeorsync.node.storage.shared import opening
from tests.support.commands.advice import find_recommended_command
from tests.support.commands.in_process import Call
from tests.support.loopback.ports import REFUSING_URL
from tests.support.nodes.processes import NodeFailedError, NodeProcess
from tests.support.storage.postgres import running_postgres


@pytest.fixture(scope="module")
def conninfo() -> Iterator[str]:
    with running_postgres() as server, server.schema() as conninfo:
        yield conninfo


@pytest.fixture
def move(conninfo: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, aeorsync: Call) -> Call:
    """Return a function that runs the command in this process and returns its output."""
    (tmp_path / "bucket").mkdir()
    monkeypatch.setattr(opening, "create_bucket_client", lambda _: LocalStore(tmp_path / "bucket"))
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")

    def run(
        data: Path,
        to: str,
        code: int = Exit.OK,
        identity: str = "identity",
        *,
        as_json: bool = True,
    ) -> Any:
        words = ["move", "-D", str(data), "--to", to, "--postgres", conninfo]
        words += ["--s3", f"{REFUSING_URL}/bucket", "--auth", f"file://{tmp_path / identity}"]
        output = aeorsync(*words, *["--json"] * as_json, code=code).out
        return json.loads(output) if as_json else output

    return run


def fetch_node_state(node: NodeProcess) -> list[Any]:
    """Return a node's ID, files, snapshots and keys, as its API reports them."""
    paths = ("/files/?depth=-1&limit=1000", "/versions/snapshots", "/auth/keys/admin")
    with node.client() as client:
        answers = [client.get(path).raise_for_status().json() for path in paths]
        return [node.node_id, client.get("/files/a.txt").text, *answers]


def test_a_node_moves_there_and_back_and_starts_only_where_its_data_is(
    tmp_path: Path, move: Call, aeorsync: Call, conninfo: str
) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    with NodeProcess(old) as node:
        with node.client() as client:
            client.put("/files/a.txt", content=b"hello").raise_for_status()
            client.post("/versions/snapshots", json={"name": "monday"}).raise_for_status()
        before, key = fetch_node_state(node), node.key
        assert "uses" in move(old, "shared", Exit.DATA_LOCKED)["error"]["message"]
        node.stop()
    place = "--postgres", conninfo, "--s3", f"{REFUSING_URL}/bucket"
    place += "--auth", f"file://{tmp_path / 'identity'}"
    with pytest.raises(NodeFailedError) as refused:
        NodeProcess(old, "--store", "shared", *place)
    report = json.loads(
        aeorsync(*find_recommended_command(refused.value.output, "move"), *place, "--json").out
    )
    identity = read_identity(tmp_path / "identity")
    assert identity is not None
    assert report["root_key"].startswith("aeor_k_")
    with pytest.raises(NodeFailedError, match="has been moved to PostgreSQL") as refused:
        NodeProcess(old)
    assert refused.value.code == Exit.DATA_UNUSABLE
    again = move(old, "shared", Exit.DATA_UNUSABLE)["error"]["message"]
    assert "has been moved to" in again

    wrong = move(new, "folder", Exit.CONFIG, identity="none")
    assert "does not exist" in wrong["error"]["message"]
    assert not new.exists()
    start = find_recommended_command(move(new, "folder", as_json=False), "start")
    assert start == ["start", "-D", str(new)]
    with NodeProcess(new) as node:
        node.key = key
        assert fetch_node_state(node) == before
    gone = move(tmp_path / "third", "folder", Exit.DATA_UNUSABLE)["error"]["message"]
    assert f"moved to {new}" in gone
    assert not (tmp_path / "third").exists()


def test_an_invalid_destination_is_rejected(tmp_path: Path, move: Call) -> None:
    report = move(tmp_path / "none", "cloud", Exit.USAGE)
    assert "use shared or folder" in report["error"]["message"]
