"""Commands warn of a protection that matches nothing, and refuse an ambiguous name of a key."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync import Client
from tests.support.commands.processes import Run, environment, node, run
from tests.support.messages import assert_mentions
from tests.support.nodes.processes import NodeProcess
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["environment", "node", "quick_stretch", "run"]


@pytest.fixture
def client(node: NodeProcess) -> Iterator[Client]:
    with Client(node.url, node.key) as made:
        made.put("/docs/Private/a", b"a")
        made.put("/docs/Bu\u0308ro/pay", b"pay")
        yield made


def run_and_get_warning(run: Run, *words: str) -> str:
    return " ".join(run(*words).stderr.decode().split())


@pytest.mark.usefixtures("client")
def test_a_denial_or_policy_that_matches_nothing_is_warned_of(run: Run) -> None:
    for command in (("keys", "create"), ("users", "add"), ("users", "set")):
        words = (*command, "bo", "--read", "docs", "--deny")
        warning = run_and_get_warning(run, *words, "docs/private")
        assert_mentions(warning, "denial", "/docs/private", "/docs/Private", "letter case")
    assert "matches nothing" in run_and_get_warning(run, *words, "docs/Privat")
    assert run_and_get_warning(run, *words, "docs/Private") == ""
    policy = ("policies", "set", "/docs/private", "--keep-versions", "9d")
    assert "does not apply to /docs/Private" in run_and_get_warning(run, *policy)


def test_rules_apply_to_a_name_from_a_mac(run: Run, client: Client, node: NodeProcess) -> None:
    made = run("keys", "create", "mac", "--read", "docs", "--deny", "docs/B\u00fcro")
    assert not made.stderr
    with Client(node.url, made.stdout.split()[0].decode()) as guest:
        assert [one.name for one in guest.list("/docs")] == ["Private"]
    made = run("keys", "create", "mac", "--read", "docs/B\u00fcro")
    with Client(node.url, made.stdout.split()[0].decode()) as guest:
        assert guest.read("/docs/Bu\u0308ro/pay") == client.read("/docs/Bu\u0308ro/pay")


def test_a_denial_inside_a_private_folder_is_warned_of(run: Run, client: Client) -> None:
    client.make_private("/diary", passphrase="sesame")
    words = ("keys", "create", "cy", "--read", "diary", "--deny", "diary/may")
    assert "aeorsync private path" in run_and_get_warning(run, *words)


def test_peer_filters_cover_a_store_and_the_stored_unicode_form(
    client: Client, node: NodeProcess, tmp_path: Path
) -> None:
    client.make_private("/journal", passphrase="sesame")
    with NodeProcess(tmp_path / "peer", "--join", node.url, "--join-token", node.key or ""):
        [peer] = node.request_json("GET", "/sync/peers")["items"]
        terms = {"excludes": ["/journal/**", "/docs/**"], "sync_paths": ["/docs/B\u00fcro/**"]}
        made = node.request_json("PATCH", f"/sync/peers/{peer['node_id']}", json=terms)
    assert made["sync_paths"] == ["/docs/B\u00fcro/**", "/docs/Bu\u0308ro/**"]
    assert made["excludes"] == [
        "/journal/**",
        "/docs/**",
        "/journal.private",
        "/journal.private/**",
    ]


def test_revoke_refuses_a_label_that_begins_the_id_of_another_key(
    run: Run, node: NodeProcess
) -> None:
    other = node.post("/auth/keys", label="other")["key_id"]
    meant = node.post("/auth/keys", label=other[:8])["key_id"]
    output = run("keys", "revoke", other[:8], code=1).stderr.decode()
    assert other in output
    assert meant in output
    run("keys", "revoke", meant)
    listed = run("keys", "list", "--json").stdout.decode()
    assert (other in listed, meant in listed) == (True, False)
