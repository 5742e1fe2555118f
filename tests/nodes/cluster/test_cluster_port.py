"""Requests from dnsplane nodes to the cluster port, and its responses, byte for byte."""

import json
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.loopback.ports import free_port
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, wait_until

TOKEN, ADMIN, SECOND = "open sesame", "for admins", "close sesame"
OK = b'\0\0\0\x12{"type":"auth_ok"}'
RECORD = '{"name":"www.example.com.","type":"A","value":"192.0.2.1","ttl":300}'
OTHER = '{"name":"example.com.","type":"MX","value":"10 mail.example.com.","ttl":1.50}'


def frame(body: str) -> bytes:
    return len(body).to_bytes(4) + body.encode()


AUTH = frame('{"type":"auth","token":"open sesame"}')


def admin(**fields: object) -> bytes:
    return frame(json.dumps({"type": "admin_config_apply", "admin_token": ADMIN, **fields}))


OPEN: list[socket.socket] = []


@pytest.fixture(autouse=True)
def hang_up() -> Iterator[None]:
    yield
    while OPEN:
        OPEN.pop().close()


class Client:
    """A client that acts like a dnsplane node on the cluster port."""

    def __init__(self, port: int, first: bytes = AUTH) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        OPEN.append(self.socket)
        self.socket.sendall(first)

    def read(self, size: int) -> bytes:
        heard = b""
        while len(heard) < size and (piece := self.socket.recv(size - len(heard))):
            heard += piece
        return heard

    def rest(self) -> bytes:
        """Read until the node closes the connection."""
        return self.read(1 << 30)

    def ask(self, said: bytes) -> dict[str, object]:
        self.socket.sendall(said)
        heard: dict[str, object] = json.loads(self.read(int.from_bytes(self.read(4))))
        return heard


def let_in(port: int, token: str = TOKEN) -> Client:
    client = Client(port, frame(json.dumps({"type": "auth", "token": token})))
    assert client.read(len(OK)) == OK
    return client


def push(port: int, sender: str, seq: int, *records: str, at: int = 0) -> None:
    """Send a snapshot, and wait until the node has applied it."""
    head = f'{{"type":"records_full","node_id":"{sender}","seq":{seq},"timestamp_unix":{at},'
    sent = frame(f'{head}"records":[{",".join(records)}]}}')
    assert let_in(port).ask(sent + frame('{"type":"ping"}')) == {"type": "pong"}


def pull(port: int) -> dict[str, object]:
    return let_in(port).ask(frame('{"type":"pull"}'))


def port_of(node: NodeProcess) -> int:
    return int(node.flags[node.flags.index("--cluster-port") + 1])


def names(node: NodeProcess) -> list[str]:
    listing = node.request("GET", "/files/dnsrecords/")
    return [one["name"] for one in listing.json().get("items", [])]


def start(folder: Path) -> NodeProcess:
    port = str(free_port())
    return NodeProcess(
        folder, "--cluster-port", port, AEORSYNC_CLUSTER_TOKEN=TOKEN, AEORSYNC_ADMIN_TOKEN=ADMIN
    )


@contextmanager
def linked(folder: Path) -> Iterator[Pair]:
    """Start two nodes of one cluster. Only the first has a cluster port."""
    with start(folder / "a") as node, NodeProcess(folder / "b") as other:
        body = {"address": other.url, "key": other.key}
        node.request_json("POST", "/sync/joining", json=body)
        await_idle(node, other)
        yield node, other


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with start(tmp_path_factory.mktemp("port") / "a") as running:
        yield running


CONVERSATIONS = [
    (AUTH + frame('{"type":"ping"}') * 2, OK + b'\0\0\0\x0f{"type":"pong"}' * 2),
    (
        AUTH + frame('{"type":"gossip","x":[1]}') + frame('{"type":"ping"}'),
        OK + frame('{"type":"pong"}'),
    ),
    (
        frame('{"type":"auth","token":"wrong"}'),
        frame('{"type":"auth_fail","message":"unauthorized"}'),
    ),
    (frame('{"type":"auth"}'), frame('{"type":"auth_fail","message":"unauthorized"}')),
    (frame('{"type":"ping"}'), frame('{"type":"error","message":"auth required"}')),
    (frame("nonsense"), frame('{"type":"error","message":"auth required"}')),
    (b"GET / HTTP/1.1\r\n\r\n", frame('{"type":"error","message":"auth required"}')),
    (
        AUTH + frame('{"type":"admin_config_apply","admin_token":"x"}'),
        OK + frame('{"type":"admin_config_fail","message":"invalid admin token"}'),
    ),
    (AUTH + admin(), OK + frame('{"type":"admin_config_ok"}')),
]


@pytest.mark.parametrize(("said", "answer"), CONVERSATIONS)
def test_responses_match_the_dnsplane_protocol(
    node: NodeProcess, said: bytes, answer: bytes
) -> None:
    client = Client(port_of(node), said)
    client.socket.shutdown(socket.SHUT_WR)
    assert client.rest() == answer


@pytest.mark.parametrize(
    "bad",
    [
        b"\x04\0\0\x01",  # a byte more than 64 MiB
        frame("{"),
        frame('{"type":"records_full","node_id":"n","seq":"1"}'),
    ],
)
def test_bad_frame_closes_only_its_own_connection(node: NodeProcess, bad: bytes) -> None:
    other, client = let_in(port_of(node)), let_in(port_of(node))
    assert client.ask(bad)["type"] == "error"
    assert client.rest() == b""
    assert other.ask(frame('{"type":"ping"}')) == {"type": "pong"}


def test_records_are_files_and_come_back_as_they_were_sent(tmp_path: Path) -> None:
    with start(tmp_path / "a") as node:
        port = port_of(node)
        # Applying this empty snapshot would delete all records. Peers ignore it as it has no node
        # id.
        assert pull(port) == {
            "type": "records_full", "node_id": "", "seq": 0, "timestamp_unix": 0, "records": []
        }  # fmt: skip
        push(port, "node-1", 1, RECORD, OTHER)
        assert [name.rpartition("-")[0] for name in names(node)] == [
            "example.com-MX",
            "www.example.com-A",
        ]
        first = pull(port)
        assert first["node_id"] == str(node.node_id)
        assert first["records"] == [json.loads(OTHER), json.loads(RECORD)]
        # Neither a repeated pull nor an already known snapshot advances the sequence number.
        push(port, "node-1", 1)
        assert pull(port) == first
        mine = node.request(
            "PUT", "/files/dnsrecords/mine.json", content='{"name":"a","type":"A","value":"::"}'
        )
        assert mine.status_code == 201
        push(port, "new-node", 1)
        assert len(names(node)) == 3
        push(port, "node-1", 2, RECORD)
        assert len(names(node)) == 2
        assert int(str(pull(port)["seq"])) > int(str(first["seq"]))


def test_request_to_become_an_admin_node_is_refused_and_changes_nothing(node: NodeProcess) -> None:
    client = let_in(port_of(node))
    refused = client.ask(admin(cluster_admin=True, cluster_auth_token=SECOND))
    assert refused["type"] == "admin_config_fail"
    assert "cluster_admin" in str(refused["message"])
    let_in(port_of(node))
    assert client.ask(admin(cluster_admin=False)) == {"type": "admin_config_ok"}


def test_admin_settings_apply_immediately_and_survive_a_restart(tmp_path: Path) -> None:
    with start(tmp_path / "a") as node:
        port = port_of(node)
        client = let_in(port)
        refused = client.ask(admin(cluster_auth_token=SECOND, cluster_sync_interval_seconds=0))
        assert refused["type"] == "admin_config_fail"
        let_in(port)
        changed = admin(cluster_auth_token=SECOND, cluster_admin=None)
        assert client.ask(changed) == {"type": "admin_config_ok"}
        let_in(port, SECOND)
        assert Client(port).rest() == frame('{"type":"auth_fail","message":"unauthorized"}')
        role = admin(cluster_reject_local_writes=True)
        assert client.ask(role) == {"type": "admin_config_ok"}
        assert node.request("PUT", "/files/a", content="a").status_code == 403
        sent = f'{{"type":"records_full","node_id":"n","seq":1,"records":[{RECORD}]}}'
        assert client.ask(frame(sent) + frame('{"type":"ping"}')) == {"type": "pong"}
        assert len(names(node)) == 1
        node.restart()
        let_in(port, SECOND)
        node.stop()
        assert not any(secret in node.log for secret in (TOKEN, ADMIN, SECOND))
        # A changed token in the environment overrides the stored one.
        node.environment["AEORSYNC_CLUSTER_TOKEN"] = "one of its own"
        node.start()
        let_in(port, "one of its own")
        node.environment["AEORSYNC_CLUSTER_TOKEN"] = TOKEN
        node.restart()
        let_in(port)


def test_new_sync_interval_applies_to_the_peer_connections_of_a_running_node(
    tmp_path: Path,
) -> None:
    with linked(tmp_path) as (node, _):

        def pulls() -> int:
            peer = node.get("/sync/status")["peers"][0]
            return int(peer["sync_status"]["total_syncs"])

        assert let_in(port_of(node)).ask(admin(cluster_sync_interval_seconds=1)) == {
            "type": "admin_config_ok"
        }
        before = pulls()
        wait_until(lambda: pulls() >= before + 3, 15)


def test_cluster_peers_setting_connects_to_members_but_never_to_dnsplane_nodes(
    tmp_path: Path,
) -> None:
    with (
        linked(tmp_path) as (node, other),
        node.client() as client,
        socket.create_server(("127.0.0.1", 0)) as dnsplane,
    ):
        client.delete(f"/sync/peers/{other.node_id}").raise_for_status()
        dnsplane.settimeout(1)
        peers = [f"127.0.0.1:{dnsplane.getsockname()[1]}", f"127.0.0.1:{other.port}"]
        asked = admin(cluster_peers=peers)
        assert let_in(port_of(node)).ask(asked) == {"type": "admin_config_ok"}
        found = client.get("/sync/peers").json()["items"]
        assert [one["address"] for one in found] == [other.url]
        with pytest.raises(TimeoutError):
            dnsplane.accept()


def test_without_a_token_all_clients_are_rejected_and_the_log_says_why(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "a", "--cluster-port", str(free_port())) as node:
        refusal = frame('{"type":"auth_fail","message":"unauthorized"}')
        assert Client(port_of(node), frame('{"type":"auth","token":""}')).rest() == refusal
        wait_until(lambda: "AEORSYNC_CLUSTER_TOKEN is not set" in node.log)
