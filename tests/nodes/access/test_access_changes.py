"""Taking access away waits for the connected nodes, and names those that have not confirmed it."""

import json
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.processes import Run, told
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, pause, wait_until
from tests.support.seeded import seeded_bytes

REPORT = {"X-Ack-Report": "1"}
ALL_CONFIRMED = {"count": 0, "nodes": []}
COMMANDS = [
    "keys revoke {name}",
    "users remove {name} --yes",
    "users set {name} --disable",
    "users set {name} --deny /{name}",
    "users set {name} --read /{name}",
    "share /{name} --with {name}",
    "share /{name} --with {name} --stop",
    "policies set /{name} --writers home",
    "policies remove /{name}",
    "cluster peer set-role attic full",
]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("home") / "data", "--name", "home") as made:
        yield made


@pytest.fixture(scope="module")
def peer(node: NodeProcess, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with node.start_peer(tmp_path_factory.mktemp("attic") / "data", "--name", "attic") as made:
        await_idle(node, made)
        yield made


@pytest.fixture
def paused_peer(node: NodeProcess, peer: NodeProcess) -> Iterator[NodeProcess]:
    pause(node, peer, is_paused=True)
    yield peer
    pause(node, peer, is_paused=False)
    await_idle(node, peer)


def grant_access(node: NodeProcess, name: str) -> None:
    """Create a folder with a policy, and a person with a key and a share, all with one name."""
    node.put(f"/{name}/file")
    user = node.post("/system/users", username=name)
    node.post("/auth/keys", label=name, user_id=user["user_id"])
    node.post("/auth/shares", path=f"/{name}", person=name, role="edit")
    node.request_json("PUT", "/sync/policies", json={"path": f"/{name}", "conflicts": "merge"})


def create_key(node: NodeProcess) -> Any:
    return node.post("/auth/keys", rules=[{"/**": "-r--l---"}])


def revoke(node: NodeProcess, key: Any, caller: str | None = None) -> Any:
    """Revoke a key, and return the report."""
    response = node.request("DELETE", f"/auth/keys/{key['key_id']}", caller, headers=REPORT)
    assert response.is_success, response.text
    return json.loads(response.headers["X-Unconfirmed"])


def reasons(report: Any) -> dict[str, str]:
    return {one["name"]: one["reason"] for one in report["nodes"]}


def can_list(node: NodeProcess, key: Any) -> bool:
    return node.request("GET", "/files/", key["key"]).is_success


@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_names_a_paused_node_and_still_succeeds(
    run: Run, node: NodeProcess, paused_peer: NodeProcess, command: str
) -> None:
    name = f"paused{COMMANDS.index(command)}"
    grant_access(node, name)
    done = run(*command.format(name=name).split(), "--json")
    listed = {"node_id": paused_peer.node_id, "name": "attic", "reason": "paused"}
    assert told(done)["unconfirmed"] == {"count": 1, "nodes": [listed]}
    assert_mentions(done.stderr.decode(), "not confirmed", "attic", "paused")


def test_a_confirmed_revocation_already_applies_on_the_peer(
    node: NodeProcess, peer: NodeProcess
) -> None:
    key = create_key(node)
    await_idle(node, peer)
    assert can_list(peer, key)
    assert revoke(node, key) == ALL_CONFIRMED
    assert not can_list(peer, key)


def test_a_key_that_revokes_itself_gets_the_report(node: NodeProcess, peer: NodeProcess) -> None:
    key = node.post("/auth/keys", label="own")
    await_idle(node, peer)
    assert revoke(node, key, key["key"]) == ALL_CONFIRMED


def test_a_request_without_the_header_gets_no_report(node: NodeProcess) -> None:
    response = node.request("DELETE", f"/auth/keys/{create_key(node)['key_id']}")
    assert response.is_success
    assert "X-Unconfirmed" not in response.headers


def test_a_frozen_peer_is_named_also_when_the_revocation_is_repeated(
    node: NodeProcess, peer: NodeProcess
) -> None:
    key = create_key(node)
    await_idle(node, peer)
    peer.process.send_signal(signal.SIGSTOP)
    try:
        assert reasons(revoke(node, key)) == {"attic": "timeout"}
        assert reasons(revoke(node, key)).keys() == {"attic"}
    finally:
        peer.process.send_signal(signal.SIGCONT)
    await_idle(node, peer)
    assert revoke(node, key) == ALL_CONFIRMED


def test_a_new_password_names_a_paused_node_but_not_its_label(
    node: NodeProcess, paused_peer: NodeProcess
) -> None:
    node.change(paused_peer, label="behind the sofa")
    code = node.post("/invitations", person="ada", sign_in=True)["code"]
    with node.client() as browser:
        del browser.headers["Authorization"]
        browser.headers["Origin"] = node.url
        assert browser.post("/console/session", json={"key": code}).is_success
        body = {"password": "correct horse battery staple"}
        response = browser.put("/auth/password", json=body, headers=REPORT)
    node.change(paused_peer, label=None)
    assert response.is_success, response.text
    assert reasons(json.loads(response.headers["X-Unconfirmed"])) == {"attic": "paused"}


def test_an_offline_node_is_named_until_it_is_removed(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as a:
        assert revoke(a, create_key(a)) == ALL_CONFIRMED
        with a.start_peer(tmp_path / "b", "--name", "attic") as b:
            await_idle(a, b)
        wait_until(lambda: a.link(b)["state"] != "active")
        assert reasons(revoke(a, create_key(a))) == {"attic": "offline"}
        removal = a.request("DELETE", f"/sync/members/{b.node_id}", headers=REPORT)
        assert json.loads(removal.headers["X-Unconfirmed"]) == ALL_CONFIRMED
        assert revoke(a, create_key(a)) == ALL_CONFIRMED


def test_a_node_that_is_reached_only_through_another_is_not_confirmed(tmp_path: Path) -> None:
    explicit = ("--topology", "explicit")
    with (
        NodeProcess(tmp_path / "a", *explicit) as a,
        a.start_peer(tmp_path / "b", *explicit) as b,
        b.start_peer(tmp_path / "c", *explicit, "--name", "far") as c,
    ):
        await_idle(a, b, c)
        assert reasons(revoke(a, create_key(a))) == {"far": "indirect"}


def test_a_revocation_is_confirmed_behind_a_large_file(tmp_path: Path) -> None:
    with (
        NodeProcess(tmp_path / "a") as a,
        a.start_peer(tmp_path / "b", "--bandwidth-limit", "100") as b,
    ):
        key = create_key(a)
        await_idle(a, b)
        a.put("/video.mp4", seeded_bytes(20_000_000))
        wait_until(lambda: b.link(a)["progress"])
        assert revoke(a, key) == ALL_CONFIRMED
        assert not can_list(b, key)
        assert b.read("/video.mp4") is None
