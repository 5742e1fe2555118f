"""Commands whose other tests run in process also have their effect in a process of their own."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
from blake3 import blake3

from aeorsync import Client
from tests.support.commands.machines import Make, machine
from tests.support.commands.processes import COMMAND, absence, aeorsync, pull_twice, put_back_late
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, pair, wait_until
from tests.support.private.fast_kdf import quick_stretch
from tests.support.processes.patches import FAST_KDF, patched

__all__ = ["machine", "quick_stretch"]


def ask(node: NodeProcess, *words: object, **variables: str) -> Any:
    """Run a command with ``--json`` against a node, and return the object that it prints."""
    return json.loads(aeorsync(*words, *node.client_flags, "--json", **variables).stdout)


def unlocked_by(passphrase: str) -> dict[str, str]:
    """Return the variables with which a command opens a private folder that a test has made."""
    return {"AEORSYNC_PASSPHRASE": passphrase, **patched(FAST_KDF)}


def test_cp_copies_a_file_and_tree_shows_the_copy(node: NodeProcess) -> None:
    node.put("/copies/original", b"text")
    ask(node, "cp", "/copies/original", "/copies/deeper/second")
    assert node.read("/copies/original") == node.read("/copies/deeper/second") == b"text"
    shown = aeorsync("tree", "/copies", *node.client_flags).stdout
    assert_mentions(shown, "original", "deeper", "second")


def test_ln_creates_a_link_and_stat_shows_its_target(node: NodeProcess) -> None:
    node.put("/links/target", b"text")
    ask(node, "ln", "target", "/links/link")
    link = ask(node, "stat", "/links/link")
    assert (link["kind"], link["target"]) == ("symlink", "target")
    assert node.read("/links/link") == b"text"


def test_hash_prints_the_blake3_hash_of_a_file(tmp_path: Path) -> None:
    (file := tmp_path / "file").write_bytes(b"text")
    assert blake3(b"text").hexdigest() in aeorsync("hash", file).stdout


def test_keep_both_saves_a_copy_and_undo_removes_it_again(node: NodeProcess) -> None:
    node.put("/both/plan", b"base")
    base = {"X-AeorSync-Base": node.request("HEAD", "/files/both/plan").headers["etag"]}
    node.put("/both/plan", b"one")
    node.request_json("PUT", "/files/both/plan", content=b"two", headers=base)
    ask(node, "conflicts", "keep-both", "/both/plan", "--name", "other")
    assert {node.read("/both/plan"), node.read("/both/other")} == {b"one", b"two"}
    ask(node, "conflicts", "undo", "/both/plan")
    assert node.read("/both/other") is None
    assert ask(node, "conflicts", "list", "/both")["count"] == 1


def test_a_fork_is_listed_with_its_changes_until_it_is_abandoned(node: NodeProcess) -> None:
    ask(node, "fork", "create", "trial")
    ask(node, "put", __file__, "/tried", "--fork", "trial")
    assert [fork["name"] for fork in ask(node, "fork", "list")["items"]] == ["trial"]
    assert aeorsync("fork", "changes", "trial", *node.client_flags).stdout == "+ /tried\n"
    ask(node, "fork", "abandon", "trial", "--yes")
    assert ask(node, "fork", "list")["items"] == []
    assert node.read("/tried") is None


def test_private_remove_takes_a_passphrase_off_the_list(node: NodeProcess) -> None:
    with Client(node.url, node.key) as client:
        client.make_private("/letters", passphrase="sesame")
    ask(node, "private", "remove", "/letters", "recovery", "--yes", **unlocked_by("sesame"))
    listed = ask(node, "private", "list", "/letters", **unlocked_by("sesame"))
    assert [passphrase["name"] for passphrase in listed["items"]] == ["first"]


def test_private_renew_stores_a_file_under_a_new_encrypted_path(node: NodeProcess) -> None:
    def encrypted_path(passphrase: str) -> str:
        words = ("private", "path", "/diary/monday", *node.client_flags)
        return aeorsync(*words, **unlocked_by(passphrase)).stdout.strip()

    with Client(node.url, node.key) as client:
        client.make_private("/diary", passphrase="old")
        client.private("/diary", passphrase="old").put("/diary/monday", b"rain")
        before = encrypted_path("old")
        assert before in node.paths()
        passphrases = {**unlocked_by("old"), "AEORSYNC_NEW_PASSPHRASE": "new"}
        ask(node, "private", "renew", "/diary", "--yes", **passphrases)
        assert before not in node.paths()
        assert encrypted_path("new") in node.paths()
        assert client.private("/diary", passphrase="new").read("/diary/monday") == b"rain"


def test_a_password_from_standard_input_signs_the_person_in(
    node: NodeProcess, machine: Make
) -> None:
    laptop, password = machine("laptop"), "three unrelated words"
    code = node.post("/invitations", person="Kim", sign_in=True)["code"]
    laptop.run("login", node.url, "--key", code)
    typed = f"{password}\n".encode()
    subprocess.run(
        [*COMMAND, "password"], input=typed, env=laptop.environment, timeout=120, check=True
    )
    assert node.post("/auth/logins", username="Kim", password=password, name="phone")["key"]


def test_users_remove_ends_the_access_of_the_user(node: NodeProcess) -> None:
    node.put("/team/plan")
    key = ask(node, "users", "add", "ada", "--read", "team", "--with-key", "laptop")["key"]["key"]
    assert node.request("GET", "/files/team/plan", key).status_code == 200
    ask(node, "users", "remove", "ada", "--yes")
    assert node.request("GET", "/files/team/plan", key).status_code == 401


def test_addresses_remove_stops_publishing_an_address(node: NodeProcess) -> None:
    ask(node, "addresses", "add", "home.example.org")
    assert len(ask(node, "addresses", "list")["items"]) == 1
    ask(node, "addresses", "remove", "home.example.org")
    assert ask(node, "addresses", "list")["items"] == []


def test_an_export_brings_the_files_to_a_new_data_folder(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "old") as old:
        old.put("/kept", b"text")
    aeorsync("export", "-D", old.data, tmp_path / "all.export")
    aeorsync("import", "-D", tmp_path / "new", tmp_path / "all.export")
    with NodeProcess(tmp_path / "new") as new:
        assert new.read("/kept") == b"text"


def test_a_diverged_change_is_replicated_once_its_policy_is_removed(nodes: Pair) -> None:
    a, b = nodes
    b.request_json("PUT", "/sync/policies", json={"path": "/photos", "writers": [a.node_id]})
    await_idle(a, b)
    b.put("/photos/mine")
    assert "/photos/mine" in [item["path"] for item in ask(b, "policies", "diverged")["items"]]
    ask(b, "policies", "remove", "/photos")
    await_idle(a, b)
    pull_twice(a, b)
    assert a.read("/photos/mine")


@pytest.mark.parametrize(
    "command", ["peers pull", "peers push", "cluster pull", "cluster push records", "trigger"]
)
def test_a_requested_cycle_syncs_with_the_peer(nodes: Pair, command: str) -> None:
    await_idle(*nodes)
    reply = ask(nodes[0], *command.split())
    assert (reply["peers_synced"], reply["peers_failed"]) == (1, 0)


def test_peers_set_changes_the_label_that_peers_list_shows(nodes: Pair) -> None:
    a, b = nodes
    ask(a, "peers", "set", b.node_id, "--label", "attic")
    assert [peer["label"] for peer in ask(a, "peers", "list")["items"]] == ["attic"]


@pytest.mark.parametrize("group", ["peers", "cluster peer"])
def test_a_peer_connection_is_removed_and_added_again(tmp_path: Path, group: str) -> None:
    with pair(tmp_path) as (a, b):
        ask(a, *group.split(), "remove", b.node_id)
        assert a.peers() == []
        ask(a, *group.split(), "add", b.url, "--label", "again")
        assert [(peer["address"], peer["label"]) for peer in a.peers()] == [(b.url, "again")]


def test_peers_decide_keep_brings_back_the_files_deleted_during_an_absence(tmp_path: Path) -> None:
    with put_back_late(tmp_path) as (a, b):
        wait_until(lambda: absence(b).get("files") == 2)
        ask(b, "peers", "decide", "keep")
        await_idle(a, b)
        assert a.paths() == b.paths() == {"/kept", "/since", "/gone", "/docs/gone"}


def test_push_config_adds_a_running_node_to_the_cluster(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as a, NodeProcess(tmp_path / "b") as b:
        cluster = ask(a, "cluster", "info")["cluster"]
        assert ask(b, "cluster", "info")["cluster"] != cluster
        ask(a, "cluster", "push", "config", b.url, "--join-token", b.key)
        b.key = a.key
        assert ask(b, "cluster", "info")["cluster"] == cluster


def test_set_role_makes_a_node_a_read_only_replica(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        ask(a, "cluster", "peer", "set-role", b.node_id, "readonly")
        assert a.members()[b.node_id]["replica_only"]


def test_a_revoked_certificate_is_listed_as_revoked(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        ask(a, "certificates", "revoke", b.node_id, "--yes")
        listed = ask(a, "certificates", "list")["items"]
        assert [item["node_id"] for item in listed if item["revoked_at"]] == [b.node_id]
