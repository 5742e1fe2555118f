"""Writes acknowledged by a majority of three nodes survive freezes, kills and partitions."""

import shutil
import signal
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.commands.processes import backup, put_back
from tests.support.networks.network import on_a_network
from tests.support.nodes.processes import mesh, pair, wait_until
from tools.registers.clients import Client, Notes, read_everywhere, working
from tools.registers.cluster import Cluster

STRONG = {"X-Consistency": "strong", "X-Ack-Timeout": "60"}
QUORUM = {"X-Consistency": "quorum", "X-Ack-Timeout": "30"}


def test_quorum_write_survives_a_kill_of_its_node_while_another_node_is_frozen(
    tmp_path: Path,
) -> None:
    with mesh(tmp_path) as (a, b, c):
        wait_until(lambda: a.request("PUT", "/files/first", headers=STRONG).status_code == 201)
        c.process.send_signal(signal.SIGSTOP)
        reply = a.request("PUT", "/files/kept", content=b"kept", headers=QUORUM)
        a.kill()
        c.process.send_signal(signal.SIGCONT)
        holders = set(reply.headers["x-acknowledged-by"].split(", "))
        assert (reply.status_code, holders) == (201, {str(a.node_id), str(b.node_id)})
        # The two remaining nodes are a majority, and one of them has the file.
        wait_until(
            lambda: c.request("GET", "/files/kept", headers={"X-Read": "quorum"}).is_success
        )
        assert c.read("/kept") == b"kept"


def test_strong_write_that_changes_nothing_is_confirmed_without_waiting_for_a_poll(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (a, b):
        wait_until(lambda: a.request("PUT", "/files/f", content=b"x", headers=STRONG).is_success)
        before_poll = {**STRONG, "X-Ack-Timeout": "20"}
        reply = b.request("PUT", "/files/f", content=b"x", headers=before_poll)
        holders = set(reply.headers.get("x-acknowledged-by", "").split(", "))
        assert holders == {str(a.node_id), str(b.node_id)}


def test_node_restored_from_an_older_backup_does_not_count_toward_a_quorum(tmp_path: Path) -> None:
    with mesh(tmp_path) as (a, b, c):
        old = {"content": b"old", "headers": STRONG}
        wait_until(lambda: a.request("PUT", "/files/f", **old).status_code in {200, 201})
        copy = backup(b)
        c.kill()
        new = {"content": b"new", "headers": QUORUM}
        wait_until(lambda: a.request("PUT", "/files/f", **new).is_success)
        b.kill()
        a.kill()
        put_back(b, copy)
        c.start()
        wait_until(lambda: '"active"' in c.request("GET", "/sync/peers").text)
        refused = c.request("GET", "/files/f", headers={"X-Read": "quorum"})
        assert (refused.status_code, refused.json()["code"]) == (503, "QUORUM_UNAVAILABLE")
        a.start()
        wait_until(lambda: c.request("GET", "/files/f", headers={"X-Read": "quorum"}).is_success)
        assert c.read("/f") == b"new"


def test_sole_restored_node_has_a_quorum_once_the_other_members_are_removed(
    tmp_path: Path,
) -> None:
    with pair(tmp_path) as (a, b), a.client() as client:
        wait_until(lambda: client.put("/files/first", headers=STRONG).is_success)
        a.stop()
        b.kill()
        a.data = shutil.copytree(a.data, tmp_path / "restored")
        a.start()
        assert client.put("/files/next", headers=QUORUM).status_code == 503
        client.delete(f"/sync/members/{b.node_id}").raise_for_status()
        assert client.put("/files/next", headers=QUORUM).status_code == 201


def test_writes_acknowledged_by_a_majority_survive_network_partitions(tmp_path: Path) -> None:
    notes = Notes()
    with ExitStack() as stack:
        try:
            network = stack.enter_context(on_a_network(3))
        except OSError as error:
            pytest.skip(f"needs network namespaces: {error}")
        cluster = Cluster(tmp_path, stack, network)
        person = Client(cluster.nodes, (), notes, "person", cluster.inside)
        others = [
            Client(cluster.nodes, ("/f", "/g"), notes, f"c{number}", cluster.inside)
            for number in range(3)
        ]
        with working(others):
            network.partition(2)
            assert person.write(2, "/alone") in {503, 504}
            assert person.write(0, "/together") == 201
            assert person.write(1, "/together") == 201
            # Once the node knows that its peers are unreachable, it rejects the write up front.
            wait_until(lambda: person.write(2, "/alone") == 503)
            network.heal()
            network.cut((0, 1), (1, 2))
            time.sleep(2)
            network.heal()
            network.cut((2, 0))
            time.sleep(2)
            network.heal()
        cluster.settle()
        read_everywhere(person, ("/f", "/g", "/alone", "/together"))
    assert notes.judge() == []
    assert notes.counts["writes: 201"] > 3
