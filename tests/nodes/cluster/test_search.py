"""Cluster-wide search, and live queries that report each change once despite failures."""

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from aeorsync.client import Client
from aeorsync.client.model import Change
from aeorsync.errors import AeorError
from tests.search import samples
from tests.support.commands.search import find, paths
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair, mesh, wait_until


def test_cluster_search_returns_only_files_that_the_caller_may_read(nodes: Pair) -> None:
    a, b = nodes
    for path in ("/open/a.txt", "/open/b.txt", "/closed/c.txt"):
        a.put(path, f"the word is in {path}".encode())
    find(a, "word", nodes="all")  # the first search creates the indexes
    await_idle(a, b)
    assert len(paths(find(b, "word"))) == 3
    found = find(a, "word", nodes="all")
    assert paths(found) == ["/closed/c.txt", "/open/a.txt", "/open/b.txt"]
    assert (found["indexed"], found["unanswered"]) == (1, [])
    assert found["items"][0]["score"] == round(2 / 61, 5)
    guest = a.post("/auth/keys", rules=[{"/open/**": "-r--l---"}])["key"]
    found = find(a, "word", guest, nodes="all")
    assert paths(found) == ["/open/a.txt", "/open/b.txt"]
    assert found["items"][0]["entry"]["effective_permissions"] == "-r--l---"


def test_node_with_search_disabled_is_reported_as_unanswered(tmp_path: Path) -> None:
    with (
        NodeProcess(tmp_path / "a", "--name", "a") as a,
        a.start_peer(tmp_path / "b", "--name", "b", "--search", "off") as b,
    ):
        await_idle(a, b)
        a.put("/a.txt", b"word")
        wait_until(lambda: find(a, "word", nodes="all")["unanswered"][0]["name"] == "b")
        [silent] = find(a, "word", nodes="all")["unanswered"]
        assert silent["node_id"] == b.node_id
        assert "search is unavailable" in silent["reason"]
        guest = a.post("/auth/keys", rules=[{"/**": "-r--l---"}, {"/x": "--------"}])["key"]
        [silent] = find(a, "word", guest, nodes="all")["unanswered"]
        assert (silent["name"], silent["reason"]) == (None, "it did not respond")


def test_index_survives_a_restart_and_is_removed_when_search_is_disabled(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "data") as node:
        node.put("/a.txt", b"a word")
        node.put("/broken.pdf", b"no document")
        node.put("/b.odt", samples.odt("a word"))
        find(node, "word")
        await_idle(node)
        assert paths(find(node, "word")) == ["/a.txt", "/b.odt"]
        assert node.stop() == 0
        node.start()
        node.put("/c.txt", b"another word")
        await_idle(node)
        assert len(paths(find(node, "word"))) == 3
        state = node.get("/sync/status")["search"]
        assert [failure["path"] for failure in state["failures"]] == ["/broken.pdf"]
        assert node.stop() == 0
        assert "background task failed" not in node.log
        node.flags = ("--search", "off")
        node.start()
        assert not list(node.data.glob("search.sqlite3*"))
        assert node.request("GET", "/search?q=word").status_code == 404
        assert node.get("/sync/status")["search"] is None


def test_text_stored_on_only_some_nodes_is_found_from_all(nodes: Pair) -> None:
    def found(node: NodeProcess, **query: str) -> set[str]:
        return set(paths(find(node, "title", **query)))

    a, b = nodes
    a.request_json("PUT", "/sync/policies", json={"path": "/films", "copies": 1})
    names = {f"/films/{number}.txt" for number in range(12)}
    for name in names:
        a.put(name, f"a title, {name}".encode())
    wait_until(lambda: found(a, nodes="own") | found(b, nodes="own") == names)
    wait_until(lambda: found(a) == found(b) == names)
    assert found(b, nodes="own") != names
    a.request_json("DELETE", "/sync/policies", params={"path": "/films"})
    wait_until(lambda: found(a, nodes="own") == found(b, nodes="own") == names)


def test_lagging_peer_reveals_no_text_that_was_deleted_or_replaced(nodes: Pair) -> None:
    a, b = nodes
    names = ["/deleted.txt", "/replaced.txt", "/same.txt"]
    for name in names:
        a.put(name, f"a secret in {name}".encode())
    wait_until(lambda: sorted(paths(find(b, "secret"))) == names)
    b.request_json("PATCH", f"/sync/peers/{a.node_id}", json={"direction": "push"})
    a.request_json("PATCH", f"/sync/peers/{b.node_id}", json={"direction": "pull"})
    await_idle(a)
    a.request_json("DELETE", "/files/deleted.txt")
    a.put("/replaced.txt", b"nothing")
    wait_until(lambda: find(a, "secret", nodes="all")["unanswered"] == [])
    assert paths(find(a, "secret", nodes="all")) == ["/same.txt"]
    assert sorted(paths(find(b, "secret", nodes="own"))) == names


# Live queries


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[NodeProcess]]:
    with mesh(tmp_path_factory.mktemp("queries")) as made:
        yield made


class Listener(threading.Thread):
    """A thread that records the changes of a live query until the test stops it."""

    def __init__(self, url: str, key: str | None, path: str) -> None:
        super().__init__(daemon=True)
        self.client = Client(url, key)
        self.path = path
        self.changes: list[Change] = []
        self.items: dict[str, str | None] = {}
        self.is_over = threading.Event()
        self.start()
        wait_until(lambda: self.count("ready"))

    def run(self) -> None:
        with suppress(AeorError):
            for change in self.client.watch(self.path, type="file"):
                if self.is_over.is_set():
                    return
                self.changes.append(change)
                if change.kind == "reset":
                    self.items.clear()
                elif change.kind == "leave" and change.entry is not None:
                    del self.items[change.entry.path]
                elif change.entry is not None:
                    self.items[change.entry.path] = change.entry.content_hash

    def end(self, node: NodeProcess) -> None:
        """Stop listening; a last change wakes the thread."""
        self.is_over.set()
        write(node, [f"{self.path}/last"])
        self.join(30)
        assert not self.is_alive()
        self.client.close()

    def count(self, kind: str) -> int:
        return sum(change.kind == kind for change in list(self.changes))

    def has(self, paths: set[str]) -> bool:
        return self.items.keys() == paths

    def told(self) -> Counter[tuple[str, str]]:
        """Count how often each change was reported."""
        return Counter(
            (change.kind, change.entry.path) for change in list(self.changes) if change.entry
        )


def write(node: NodeProcess, paths: list[str], data: bytes = b"x") -> None:
    for path in paths:
        node.put(path, data)


def test_writes_on_other_nodes_are_reported_once_across_disconnects(
    three: list[NodeProcess],
) -> None:
    a, b, c = three
    write(a, ["/cut/first"])
    relay = Relay(a.port)
    listener = Listener(relay.url, a.key, "/cut")
    there = {"/cut/first"}
    for turn in range(2):
        names = [f"/cut/{turn}-{at}" for at in range(8)]
        write(b, names[:4])
        relay.cut()
        write(c, names[4:])
        c.delete(f"{names[4]}")
        moved = {"to": f"{names[5]}-moved"}
        c.request_json("PATCH", f"/files{names[5]}", json=moved)
        await_idle(a, b, c)
        assert a.read(moved["to"])
        relay.restore()
        there |= {*names[:4], *names[6:], moved["to"]}
        wait_until(partial(listener.has, there))
    first = listener.items["/cut/first"]
    write(b, ["/cut/first"], b"changed")
    wait_until(lambda: listener.items["/cut/first"] != first)
    expected = Counter(("enter", name) for name in there)
    expected["update", "/cut/first"] = 1
    assert listener.told() == expected
    assert listener.count("reset") == 0
    listener.end(a)
    relay.close()


def test_live_query_misses_no_change_when_a_node_is_killed(three: list[NodeProcess]) -> None:
    a, b, c = three
    write(a, ["/killed/0"])
    listener = Listener(a.url, a.key, "/killed")
    write(b, [f"/killed/{at}" for at in range(1, 5)])
    b.kill()
    write(c, [f"/killed/{at}" for at in range(5, 10)])
    b.start()
    write(b, [f"/killed/{at}" for at in range(10, 15)])
    names = {f"/killed/{at}" for at in range(15)}
    wait_until(partial(listener.has, names))
    assert listener.told() == Counter(("enter", name) for name in names)
    # Now kill the node that serves the query. It loses its client state and may send a reset.
    a.kill()
    write(c, ["/killed/new", "/killed/0"], b"changed")
    a.start()
    rows = c.get("/files/killed")["items"]
    wait_until(lambda: listener.items == {row["path"]: row["content_hash"] for row in rows})
    assert len(rows) == 16
    assert listener.count("reset") <= 1
    listener.end(a)
