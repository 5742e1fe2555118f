"""A node that has its own files is merged into another cluster only with confirmation."""

import json
import os
import pty
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Any

import httpx
import pytest

from aeorsync.config.settings import Exit
from tests.support.aeordb.fake_node import AeorDB, serving
from tests.support.commands.processes import SOON, start_command
from tests.support.loopback.ports import free_port
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import (
    NodeFailedError,
    NodeProcess,
    have_same_tree,
    is_active,
    pair,
    root_of,
    wait_until,
)


@pytest.fixture
def other(tmp_path: Path) -> Iterator[NodeProcess]:
    """A node of another cluster."""
    with NodeProcess(tmp_path / "other", *SOON) as node:
        node.put("/theirs")
        yield node


def test_node_with_files_joins_another_cluster_only_with_merge(
    tmp_path: Path, other: NodeProcess
) -> None:
    with NodeProcess(tmp_path / "a", *SOON) as a:
        a.put("/ours")
        own, before = a.key, other.peers()
        a.stop()
        a.flags = (*SOON, *other.join_flags)
        with pytest.raises(NodeFailedError) as caught:
            a.start()
        assert caught.value.code == Exit.WOULD_MERGE
        said = caught.value.output.splitlines()[-1]
        for words in ("another cluster", "1 file", "keys", "--merge", other.url, "new folder"):
            assert words in said
        assert other.peers() == before
        assert other.paths() == {"/theirs"}
        a.flags = SOON
        a.start()
        assert (a.paths(), a.peers()) == ({"/ours"}, [])
        a.restart(*SOON, *other.join_flags, "--merge")
        await_idle(a, other)
        assert is_active(a)
        assert a.paths() == other.paths() == {"/ours", "/theirs"}
        with other.client(own) as client:
            assert client.get("/files/ours").status_code == 200
            kept = [item["name"] for item in client.get("/versions/snapshots").json()["items"]]
        assert [name for name in kept if name.startswith("auto-pre-join ")]
        # From now on the same command line works without --merge.
        a.restart(*SOON, *other.join_flags)


def test_empty_node_joins_without_confirmation(tmp_path: Path, other: NodeProcess) -> None:
    with NodeProcess(tmp_path / "a", *SOON) as a:
        a.restart(*SOON, *other.join_flags)
        await_idle(a, other)
        assert have_same_tree(a, other)


def test_member_may_join_any_node_of_its_own_cluster_without_confirmation(tmp_path: Path) -> None:
    with pair(tmp_path, *SOON) as (a, b), a.start_peer(tmp_path / "c", *SOON) as c:
        a.put("/x")
        await_idle(a, b, c)
        assert b.paths() == c.paths() == {"/x"}
        c.restart(*SOON, *b.join_flags)
        # The node also starts while the join target is down, since it has joined that node before.
        c.stop()
        b.stop()
        c.start()
        assert c.paths() == {"/x"}


@pytest.fixture
def rebuilt(tmp_path: Path) -> Iterator[tuple[NodeProcess, NodeProcess]]:
    """A node that was set up anew at its old address, and the node that once joined it there."""
    with pair(tmp_path, *SOON) as (lost, partner):
        lost.put("/letter")
        await_idle(lost, partner)
        lost.stop()
        with NodeProcess(tmp_path / "new", *SOON, port=lost.port) as new:
            yield new, partner


def test_merge_joins_a_node_that_was_set_up_anew_at_its_old_address(
    rebuilt: tuple[NodeProcess, NodeProcess],
) -> None:
    new, partner = rebuilt
    partner.stop()
    partner.flags = (*partner.flags, "--merge")  # with the key of the lost node
    with pytest.raises(NodeFailedError, match="cannot join"):
        partner.start()
    partner.flags = (*SOON, *new.join_flags, "--merge")
    partner.start()
    wait_until(lambda: new.paths() == {"/letter"})


def test_running_node_joins_a_node_that_was_set_up_anew_at_its_old_address(
    rebuilt: tuple[NodeProcess, NodeProcess],
) -> None:
    new, partner = rebuilt
    partner.post("/sync/joining", address=new.url, key=new.key, merge=True)
    wait_until(lambda: new.paths() == {"/letter"})


def test_without_merge_a_node_warns_that_it_did_not_join_the_new_cluster_at_the_old_address(
    rebuilt: tuple[NodeProcess, NodeProcess],
) -> None:
    new, partner = rebuilt
    partner.restart(*SOON, *new.join_flags)
    assert f"did not join {new.url} again" in partner.log_file.read_text()
    assert (new.paths(), partner.paths()) == (set(), {"/letter"})


def test_member_starts_with_merge_and_an_expired_token_whether_or_not_its_partner_runs(
    tmp_path: Path,
) -> None:
    with pair(tmp_path, *SOON) as (a, b):
        b.restart(*SOON, "--join", a.url, "--join-token", "7-river-lamp", "--merge")
        assert "did not join" not in b.log_file.read_text()
        a.stop()
        b.restart()
        assert "may be down" in b.log_file.read_text()


def test_join_asks_for_confirmation_on_a_terminal(tmp_path: Path, other: NodeProcess) -> None:
    with NodeProcess(tmp_path / "a", *SOON) as a:
        a.put("/asked")
        a.stop()
        command = start_command(a.data, "--log-format", "json", port=a.port)
        for answer, code in ((b"n\n", Exit.FAILED), (b"y\n", Exit.OK)):
            leader, follower = pty.openpty()
            process = subprocess.Popen(
                [*command, *SOON, *other.join_flags],
                stdin=follower,
                stderr=follower,
                stdout=subprocess.PIPE,
                env={**os.environ, "COLUMNS": "80"},
            )
            os.close(follower)
            assert process.stdout is not None
            said = _read_until(leader, b"[y/N]")
            assert max(map(len, said.decode().splitlines())) <= 80
            os.write(leader, answer)
            if code is Exit.OK:
                assert json.loads(process.stdout.readline())["event"] == "ready"
                wait_until(lambda: "/asked" in other.paths())
                process.send_signal(signal.SIGTERM)
            else:
                assert process.wait(60) == Exit.FAILED
                assert "/asked" not in other.paths()
            assert process.wait(60) == code
            process.stdout.close()
            os.close(leader)


def _read_until(terminal: int, words: bytes) -> bytes:
    said = b""
    with suppress(OSError):
        while words not in said:
            said += os.read(terminal, 4096)
    assert words in said, said
    return said


def test_an_aeordb_node_is_another_cluster_until_it_is_joined(tmp_path: Path) -> None:
    with serving(AeorDB()) as theirs, NodeProcess(tmp_path / "a", *SOON) as a:
        a.put("/ours")
        a.stop()
        a.flags = (*SOON, "--join", theirs.url, "--join-token", theirs.key)
        with pytest.raises(NodeFailedError) as caught:
            a.start()
        assert caught.value.code == Exit.WOULD_MERGE
        assert theirs.peers == []
        a.flags = (*a.flags, "--merge")
        a.start()
        assert len(theirs.peers) == 1
        a.stop()
        a.flags = (*SOON, "--join", theirs.url.replace("127.0.0.1", "localhost"))
        a.environment = {"AEORSYNC_JOIN_TOKEN": theirs.key}
        a.start()


def test_joining_again_is_optional_and_adds_no_duplicate_peer_at_a_new_address(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (a, b):
        token = a.post("/auth/token", api_key=a.key)["token"]
        assert b.request("GET", "/files/", token).status_code == 200
        b.restart()
        b.flags = ()
        b.restart()
        await_idle(a, b)
        assert len(a.peers()) == len(b.peers()) == 1

        other = a.url.replace("127.0.0.1", "localhost")
        b.port, b.flags = free_port(), ("--join", other, "--join-token", a.key or "")
        b.restart()
        await_idle(a, b)
        assert [one["address"] for one in a.peers()] == [f"http://localhost:{b.port}"]
        assert [one["address"] for one in b.peers()] == [other]


# Joining while the node is running


def join(node: NodeProcess, to: NodeProcess, **more: Any) -> httpx.Response:
    return node.request("POST", "/sync/joining", json={"address": to.url, "key": to.key, **more})


def test_running_node_joins_or_is_left_unchanged(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a", *SOON) as a, NodeProcess(tmp_path / "b", *SOON) as b:
        a.put("/theirs")
        b.put("/ours")
        wrong = b.request("POST", "/sync/joining", json={"address": a.url, "key": b.key})
        nobody = {"address": f"http://127.0.0.1:{free_port()}", "key": a.key}
        silent = b.request("POST", "/sync/joining", json=nobody)
        assert [reply.status_code for reply in (wrong, silent)] == [400, 503]
        assert "nothing was changed" in wrong.json()["error"]
        asked = join(b, a)
        assert (asked.status_code, asked.json()["code"]) == (409, "WOULD_MERGE")
        assert "1 file" in " ".join(asked.json()["lines"])
        assert (a.peers(), b.peers(), b.paths()) == ([], [], {"/ours"})

        reply = join(b, a, merge=True).json()
        assert (reply["node_id"], reply["is_restarting"]) == (a.node_id, True)
        # The response means that the join is durable: the node is a member after any crash.
        b.kill()
        b.start()
        await_idle(a, b)
        assert a.paths() == b.paths() == {"/ours", "/theirs"}
        for node, key in product((a, b), (a.key, b.key)):
            assert node.request("GET", "/files/ours", key).text == "/ours"
        again = join(b, a).json()
        assert (again["is_restarting"], len(b.peers())) == (False, 1)


def test_the_node_without_peers_adopts_the_signing_key_of_the_cluster(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a", *SOON) as a, NodeProcess(tmp_path / "b", *SOON) as b:
        order = {"address": a.url, "key": a.key}
        assert b.request("POST", "/sync/joining", json=order).json()["is_restarting"]
        # A node that is restarting may not respond at all.
        with suppress(httpx.TransportError):
            assert not b.request("GET", "/system/ready").is_success
        await_idle(a, b)
        with NodeProcess(tmp_path / "c", *SOON) as c:
            a.put("/x")
            reply = join(a, c).json()
            assert (reply["node_id"], reply["is_restarting"]) == (c.node_id, False)
            await_idle(a, b, c)
            assert c.paths() == {"/x"}
            assert root_of(a) == root_of(b) == root_of(c)


class Forgetful(Relay):
    """A relay that cuts the connection when the node responds to the join request."""

    def _throttle(self, size: int, *, is_forward: bool) -> None:
        is_answer = not is_forward and size > len(b"HTTP/1.1 100 Continue\r\n\r\n")
        if is_answer and b"POST /sync/joining" in (self.captured or b""):
            self.cut()


def test_join_keeps_its_filter_even_if_the_response_is_lost(
    tmp_path: Path, other: NodeProcess
) -> None:
    with pair(tmp_path, *SOON) as (a, _), Forgetful(other.port) as wire:
        a.put("/secret")
        a.put("/public/x")
        only = {"sync_paths": ["/public/**"]}
        # A refused join adds no peer connection and leaves an existing one unchanged.
        assert join(a, other, **only).json()["code"] == "WOULD_MERGE"
        assert len(a.peers()) == 1
        was = a.post("/sync/peers", address=other.url, excludes=["/old/**"])["node_id"]
        assert join(a, other, **only).json()["code"] == "WOULD_MERGE"
        link = a.peers()[1]
        assert (link["node_id"], link["sync_paths"], link["excludes"]) == (was, None, ["/old/**"])
        a.request("DELETE", f"/sync/peers/{was}")

        wire.captured = bytearray()
        assert join(a, other, address=wire.url, merge=True, **only).status_code == 503
        assert a.link(other)["sync_paths"] == ["/public/**"]
        await_idle(a, other)
        assert other.read("/public/x")
        assert other.read("/secret") is None


# Names


def names(node: NodeProcess) -> dict[int, str | None]:
    return {node_id: one["name"] for node_id, one in node.members().items()}


def test_node_name_defaults_to_host_and_port(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a") as node:
        status = node.get("/sync/status")
        assert (status["name"], status["address"]) == (f"{socket.gethostname()}:{node.port}", None)

        node.flags = ("--name", " Zoë's NAS ", "--advertise-url", "http://nas:1")
        node.restart()
        status = node.get("/sync/status")
        assert (status["name"], status["address"]) == ("Zoë's NAS", "http://nas:1")


def test_all_nodes_know_all_names_including_those_of_offline_nodes(tmp_path: Path) -> None:
    def link(node: NodeProcess) -> tuple[str, str | None]:
        peer = node.get("/sync/status")["peers"][0]
        return peer["name"], peer["label"]

    with NodeProcess(tmp_path / "a", *SOON, "--name", "alpha") as a:
        with a.start_peer(tmp_path / "b", *SOON, "--name", "beta") as b:
            a.change(b, label="mum's")
            await_idle(a, b)
            assert names(a) == names(b) == {a.node_id: "alpha", b.node_id: "beta"}
            assert (link(a), link(b)) == (("beta", "mum's"), ("alpha", None))
        assert names(a)[b.node_id] == "beta"
        with a.start_peer(tmp_path / "c", *SOON, AEORSYNC_NAME="gamma") as c:
            await_idle(a, c)
            assert names(c).get(b.node_id) == "beta"
        with NodeProcess(tmp_path / "b", *SOON, "--name", "bravo"):
            wait_until(lambda: names(a)[b.node_id] == "bravo")


def test_duplicate_node_name_is_refused_on_join_but_gets_a_suffix_on_restart(
    tmp_path: Path,
) -> None:
    with NodeProcess(tmp_path / "a", *SOON, "--name", "nas") as a:
        joining = (*a.join_flags, *SOON, "--name")
        with pytest.raises(NodeFailedError, match="is already named nas") as refused:
            NodeProcess(tmp_path / "b", *joining, "nas")
        assert refused.value.code == Exit.JOIN_REFUSED
        assert not (tmp_path / "b").exists()
        with NodeProcess(tmp_path / "b", *joining, "attic") as b:
            await_idle(a, b)
            assert names(a).get(b.node_id) == "attic"
        # A node that is renamed at a restart must still start, so its name gets a suffix.
        with NodeProcess(tmp_path / "b", *SOON, "--name", "nas") as b:
            await_idle(a, b)
            assert names(a)[b.node_id] == f"nas-{str(b.node_id)[-4:]}"
