"""Acknowledged writes are applied exactly once despite kill -9 at any point of a request."""

import random
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import httpx
import msgspec
import pytest

from aeorsync.client import Client
from aeorsync.core.chunks.chunking import Chunker
from aeorsync.core.hashing import chunk_id
from aeorsync.errors import NotFoundError, PreconditionError
from aeorsync.wire.blobs import CommitRequest
from tests.api.blob_calls import FRAMES, file_entry, framed_body
from tests.support.commands.processes import aeorsync
from tests.support.loopback.balancer import Balancer
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, have_same_tree, pair, wait_until
from tests.support.seeded import seeded_bytes

KILLS = 6
WRITERS = 4


class Load(threading.Thread):
    """A thread that writes to random nodes and records the acknowledged writes."""

    def __init__(self, nodes: Pair, number: int) -> None:
        super().__init__()
        self.nodes = nodes
        self.number = number
        self.acknowledged: dict[str, bytes | None] = {}
        self.is_over = threading.Event()

    def run(self) -> None:
        source = random.Random(self.number)
        count = 0
        while not self.is_over.is_set():
            node = self.nodes[source.randrange(2)]
            path = f"/files/w{self.number}/{count}"
            body = source.randbytes(source.choice((10, 3000, 200_000)))
            count += 1
            try:
                with node.client() as client:
                    if client.put(path, content=body).status_code == 201:
                        self.acknowledged[path] = body
                    if source.random() < 0.2 and client.delete(path).status_code == 200:
                        self.acknowledged[path] = None
            except httpx.TransportError:
                # Not acknowledged: both are allowed, so nothing is expected of this path.
                self.acknowledged.pop(path, None)
                time.sleep(0.02)


@pytest.mark.timeout(400)
def test_no_acknowledged_write_is_lost_to_kills(tmp_path: Path) -> None:
    source = random.Random(1)
    with pair(tmp_path) as nodes:
        writers = [Load(nodes, number) for number in range(WRITERS)]
        for writer in writers:
            writer.start()
        for _ in range(KILLS):
            time.sleep(source.uniform(0.05, 0.3))
            victim = nodes[source.randrange(2)]
            victim.kill()
            victim.start()
        wait_until(lambda: sum(len(writer.acknowledged) for writer in writers) > 30)
        for writer in writers:
            writer.is_over.set()
        for writer in writers:
            writer.join()
        await_idle(*nodes)
        assert have_same_tree(*nodes)
        acknowledged = {path: body for w in writers for path, body in w.acknowledged.items()}
        assert len(acknowledged) > 20
        for node in nodes:
            assert node.get("/sync/conflicts")["items"] == []
            for path, body in acknowledged.items():
                answer = node.request("GET", path)
                if body is None:
                    assert answer.status_code == 404
                else:
                    assert answer.content == body


# Lost responses


class Loser:
    """Drops the first response to each write, after killing and restarting the node."""

    def __init__(self, node: NodeProcess | None = None) -> None:
        self.node = node
        self.lost: list[str] = []
        self.is_on = True

    def __call__(self, method: str, path: str) -> bool:
        if not self.is_on or method in {"GET", "HEAD"}:
            return False
        self.is_on = False
        self.lost.append(f"{method} {path}")
        if self.node is not None:
            self.node.kill()
            self.node.start()
        return True


def test_request_is_applied_once_if_the_node_is_killed_before_it_responds(
    node: NodeProcess,
) -> None:
    with Balancer([node.port]) as line, Client(line.url, node.key) as client:
        client.put("/before", b"x")
        lose = line.drops_response = Loser(node)
        lock = client.put("/lock", b"mine", base="", on_conflict="refuse")
        lose.is_on = True
        client.put("/lock", b"still mine", base=lock.etag, on_conflict="refuse")
        lose.is_on = True
        client.move("/before", "/after")
        lose.is_on = True
        client.delete("/after")
        lose.is_on = True
        made = client.call("POST", "/auth/keys", {"label": "once"})
        lose.is_on = True
        large = random.Random(1).randbytes(3 << 20)
        client.put("/large", large, base="", on_conflict="refuse")
        lose.is_on = False
        assert len(lose.lost) == 6
        assert client.read("/lock") == b"still mine"
        with pytest.raises(NotFoundError):
            client.stat("/after")
        keys = [key for key in client.call("GET", "/auth/keys") if key["label"] == "once"]
        assert [key["key_id"] for key in keys] == [made["key_id"]]
        assert client.read("/large") == large


def test_conditional_writes_work_as_a_lock_whenever_the_node_is_killed(node: NodeProcess) -> None:
    stops = threading.Event()

    def kill() -> None:
        chance = random.Random(7)
        for _ in range(4):
            time.sleep(chance.uniform(0.05, 0.4))
            node.kill()
            node.start()
        stops.set()

    killer = threading.Thread(target=kill)
    with Client(node.url, node.key) as client:
        client.call("GET", "/files")
        killer.start()
        number = 0
        while number < 2 or not stops.is_set():
            number += 1
            path = f"/locks/{number}"
            lock = client.put(path, b"me", base="", on_conflict="refuse")
            client.put(path, b"me again", base=lock.etag, on_conflict="refuse")
            client.delete(path)
        killer.join()
        assert list(client.list("/locks")) == []


def test_retry_at_another_node_does_not_repeat_the_change(nodes: Pair) -> None:
    a, b = nodes
    with Balancer([a.port, b.port]) as line, Client(line.url, a.key) as client:
        client.put("/file", b"x")
        await_idle(a, b)
        assert have_same_tree(a, b)
        lose = line.drops_response = Loser()
        lock = client.put("/lock", b"mine", base="", on_conflict="refuse")
        assert not lock.conflict
        await_idle(a, b)
        assert have_same_tree(a, b)
        lose.is_on = True
        client.move("/file", "/moved")
        await_idle(a, b)
        assert have_same_tree(a, b)
        first, second = (port for _, path, port in line.requests if path.startswith("/files/lock"))
        assert first != second
        for node in (a, b):
            with Client(node.url, a.key) as direct:
                assert direct.read("/lock") == b"mine"
                assert direct.read("/moved") == b"x"
                assert list(direct.conflicts()) == []
                with pytest.raises(PreconditionError):
                    direct.put("/lock", b"mine", base="", on_conflict="refuse")


def test_large_files_and_folders_upload_through_a_round_robin_balancer(
    nodes: Pair, tmp_path: Path
) -> None:
    a, b = nodes
    large = random.Random(2).randbytes(10 << 20)
    files = {f"{n}": random.Random(10 + n).randbytes((1 + 3 * n) << 20) for n in range(3)}
    (tmp_path / "large").write_bytes(large)
    (tmp_path / "source").mkdir()
    for name, data in files.items():
        (tmp_path / "source" / name).write_bytes(data)

    with Balancer([a.port, b.port]) as line, Client(line.url, a.key) as client:
        client.put("/from-disk", tmp_path / "large")
        client.put("/bytes", large[1:])
        aeorsync("put", tmp_path / "source", "/folder", "--url", line.url, "--key", a.key)

    await_idle(a, b)
    assert have_same_tree(a, b)
    for node in nodes:
        assert node.read("/from-disk") == large
        assert node.read("/bytes") == large[1:]
    assert {name: a.read(f"/folder/{name}") for name in files} == files


# Chunked uploads


def cut(data: bytes) -> list[bytes]:
    chunker = Chunker()
    return [*map(bytes, chunker.feed(data)), chunker.finish()]


def needed(client: httpx.Client, chunks: list[bytes]) -> list[bytes]:
    by_name = {chunk_id(chunk).hex(): chunk for chunk in chunks}
    reply = client.post("/blobs/check", json={"hashes": list(by_name)})
    assert reply.status_code == 200, reply.text
    return [by_name[name] for name in reply.json()["needed"]]


def scoped(node: NodeProcess) -> str:
    return str(node.post("/auth/keys", rules=[{"/team/**": "crudl---"}])["key"])


def test_upload_resumes_after_the_node_is_killed(node: NodeProcess) -> None:
    chunks = cut(seeded_bytes(6_000_000))
    key = scoped(node)
    for bearer, path in ((None, "/free/big"), (key, "/team/big")):
        own = [*chunks, seeded_bytes(1000)]
        with node.client(bearer) as client:
            assert set(own) >= set(needed(client, own)) >= {own[-1]}
            reply = client.post("/blobs/chunks", content=framed_body(*own[:20]), headers=FRAMES)
            assert reply.status_code == 200, reply.text
        kill_while_sending(node, bearer, framed_body(*own[20:40]))
        node.start()
        with node.client(bearer) as client:
            left = needed(client, own)
            assert not set(left) & set(own[:20])
            reply = client.post("/blobs/chunks", content=framed_body(*left), headers=FRAMES)
            assert sum(reply.json().values()) == len(left)
            reply = client.post("/blobs/commit", json={"files": [file_entry(path, *own, base="")]})
            assert reply.status_code == 200, reply.text
            first = reply.json()
        node.kill()
        node.start()
        with node.client(bearer) as client:
            assert client.get(f"/files{path}").content == b"".join(own)
            again = client.post("/blobs/commit", json={"files": [file_entry(path, *own, base="")]})
            assert again.json() == first


def test_crash_loses_only_volatile_chunks(node: NodeProcess) -> None:
    kept, gone = [b"kept one", b"kept two"], [b"gone one", b"gone two"]
    with node.client() as client:
        for query, chunks in (("", kept), ("?volatile=true", gone)):
            reply = client.post(
                f"/blobs/chunks{query}", content=framed_body(*chunks), headers=FRAMES
            )
            assert reply.json() == {"created": 2, "exists": 0}
        assert needed(client, kept) == []
    node.kill()
    node.start()
    with node.client() as client:
        assert needed(client, [*kept, *gone]) == gone
        refused = client.post("/blobs/commit", json={"files": [file_entry("/f", *kept, *gone)]})
        assert refused.status_code == 400
        assert refused.json()["missing"] == [chunk_id(chunk).hex() for chunk in gone]
        client.post("/blobs/chunks?volatile=true", content=framed_body(*gone), headers=FRAMES)
        assert needed(client, gone) == [], "whoever is told that they are here may count on it"
    node.kill()
    node.start()
    done = node.request("POST", "/blobs/commit", json={"files": [file_entry("/f", *kept, *gone)]})
    assert done.status_code == 200, done.text
    node.kill()
    node.start()
    assert node.read("/f") == b"".join([*kept, *gone])
    wrong = node.request(
        "POST", "/blobs/chunks?volatile=2", content=framed_body(*gone), headers=FRAMES
    )
    assert wrong.status_code == 400


def kill_while_sending(node: NodeProcess, bearer: str | None, body: bytes) -> None:
    """Kill the node when half of a batch has been sent."""
    half = threading.Event()

    def pieces() -> Iterator[bytes]:
        for at in range(0, len(body), 65_536):
            if at > len(body) // 2:
                half.set()
            yield body[at : at + 65_536]

    def send() -> None:
        try:
            with node.client(bearer) as client:
                client.post("/blobs/chunks", content=pieces(), headers=FRAMES)
        except httpx.HTTPError:
            return

    sender = threading.Thread(target=send)
    sender.start()
    assert half.wait(30)
    node.kill()
    sender.join(30)


def test_hundreds_of_files_are_committed_in_one_step(node: NodeProcess) -> None:
    texts = [b"text of file %d\n" % number * (number % 50 + 1) for number in range(300)]
    files = [
        file_entry(f"/team/d{number % 30}/f{number}.txt", text, base="", mtime_ns=number)
        for number, text in enumerate(texts)
    ]
    key = scoped(node)
    with node.client(key) as client:
        header = msgspec.convert({"files": files}, CommitRequest)
        body = framed_body(*texts, header=header)
        reply = client.post("/blobs/commit", content=body, headers=FRAMES)
        assert reply.status_code == 200, reply.text
        assert reply.json()["committed"] == 300
        before = client.post("/sync/diff", json={}).json()["root_hash"]
        moved = [{**one, "path": f"/team/moved{one['path'][5:]}"} for one in files]
        gone = [{"path": one["path"]} for one in files]
        reply = client.post("/blobs/commit", json={"files": moved, "deletes": gone})
        assert reply.status_code == 200, reply.text
        diff = client.post("/sync/diff", json={"since_root_hash": before}).json()
        assert len(diff["changes"]["files_deleted"]) == 300
        assert len(diff["changes"]["files_added"]) == 300
        asked = {"hashes": diff["chunk_hashes_needed"]}
        chunks = client.post("/sync/chunks", json=asked).json()["chunks"]
        assert [chunk["hash"] for chunk in chunks] == asked["hashes"]
    node.kill()
    node.start()
    with node.client(key) as client:
        assert client.get("/files/team/moved/d7/f7.txt").content == texts[7]
