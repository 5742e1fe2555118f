"""The status and the errors of a node name a long transfer that holds other work up."""

from collections.abc import Iterator

import pytest

from tests.support.commands.processes import Run
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, wait_until
from tests.support.seeded import seeded_bytes

BRIEFLY = {"X-Ack-Timeout": "0.5"}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Two nodes, of which the second needs over half an hour to pull a video."""
    folder = tmp_path_factory.mktemp("slow")
    with (
        NodeProcess(folder / "a", "--name", "home") as a,
        a.start_peer(folder / "b", "--name", "office", "--bandwidth-limit", "10") as b,
    ):
        await_idle(a, b)
        a.put("/video.mp4", seeded_bytes(20_000_000))
        wait_until(lambda: a.members()[b.node_id]["waiting_paths"])
        yield a, b


@pytest.fixture(scope="module")
def node(nodes: Pair) -> NodeProcess:
    return nodes[0]


def test_both_nodes_name_the_file_in_their_status(run: Run, nodes: Pair) -> None:
    sender, receiver = (run("cluster", "status", *one.client_flags).stdout for one in nodes)
    assert_mentions(sender.decode(), "office:", "/video.mp4")
    assert_mentions(receiver.decode(), "home:", "/video.mp4", "of 20.0 MB")


def test_a_quorum_read_names_the_transfer_but_not_its_file(nodes: Pair) -> None:
    response = nodes[1].request("GET", "/files/", headers={"X-Read": "quorum", **BRIEFLY})
    assert response.status_code == 503
    assert_mentions(response.json()["error"], "transfer with home", "left")
    assert "video" not in response.text


def test_a_quorum_read_on_the_sender_names_the_transfer(nodes: Pair) -> None:
    response = nodes[0].request(
        "GET", "/files/", headers={"X-Read": "quorum", "X-Ack-Timeout": "2"}
    )
    assert response.status_code == 503
    assert_mentions(response.json()["error"], "transfer to office")


def test_a_quorum_write_that_waits_names_the_transfer_but_not_its_file(nodes: Pair) -> None:
    headers = {"X-Consistency": "quorum", **BRIEFLY}
    response = nodes[0].request(
        "PUT", "/files/b", content=seeded_bytes(9_000_000), headers=headers
    )
    assert response.status_code == 504
    assert_mentions(response.json()["error"], "transfer to office")
    assert "video" not in response.text
