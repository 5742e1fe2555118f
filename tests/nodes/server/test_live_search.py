"""A live search keeps a client's list equal to the files that match and that its key may find."""

import random
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress

import httpx
import pytest

from aeorsync.client import Client
from aeorsync.client.model import Change
from aeorsync.errors import AeorError, BadRequestError
from tests.support.nodes.processes import NodeProcess, Pair, wait_until


class Results:
    """The list that a client maintains: the snippet of each path."""

    def __init__(self) -> None:
        self.snippets: dict[str, str] = {}
        self.events: list[tuple[str, str | None]] = []

    def follow(self, changes: Iterator[Change]) -> None:
        with suppress(AeorError):
            for change in changes:
                path = change.entry.path if change.entry else None
                if path is not None:
                    assert (path in self.snippets) == (change.kind != "enter")
                    if change.match is None:
                        del self.snippets[path]
                    else:
                        self.snippets[path] = change.match.snippet.text
                self.events.append((change.kind, path))

    def await_snippets(self, expected: dict[str, str]) -> None:
        with suppress(TimeoutError, AssertionError):
            wait_until(lambda: self.snippets == expected)
        assert self.snippets == expected


@contextmanager
def watching(node: NodeProcess, words: str, key: str | None = None) -> Iterator[Results]:
    results = Results()
    with Client(node.url, key or node.key) as client:
        with closing(client.watch_search(words, reconnect=False)) as changes:
            thread = threading.Thread(target=results.follow, args=(changes,), daemon=True)
            thread.start()
            wait_until(lambda: ("ready", None) in results.events)
            yield results
        thread.join(30)


def metric(node: NodeProcess, series: str) -> float:
    lines = node.request("GET", "/metrics").text.splitlines()
    [line] = [line for line in lines if line.startswith(f"aeorsync_{series} ")]
    return float(line.split()[-1])


def test_list_follows_writes_and_rules_on_all_nodes_with_limited_copies(nodes: Pair) -> None:
    a, b = nodes
    a.request_json("PUT", "/sync/policies", json={"path": "/films", "copies": 1})
    wait_until(lambda: "/films" in b.request("GET", "/sync/policies").text)
    readable = {"/films/open/**": "-r--l---"}
    guest = a.post("/auth/keys", rules=[{"/films/open/0*": "--------"}, readable])
    generator = random.Random(7)
    texts: dict[str, str] = {}

    def expected(prefix: str, hidden: str = "none") -> dict[str, str]:
        return {
            path: text
            for path, text in texts.items()
            if "otter" in text and path.startswith(prefix) and not path.startswith(hidden)
        }

    with watching(a, "otter") as everything, watching(a, "otter", guest["key"]) as limited:
        for step in range(45):
            number = generator.randrange(8)
            path = f"/films/{generator.choice(['open', 'closed'])}/{number}.txt"
            writer = nodes[number % 2]  # one writer for each path, so there are no conflicts
            if path in texts and generator.random() < 0.25:
                writer.request("DELETE", f"/files{path}").raise_for_status()
                del texts[path]
            else:
                texts[path] = f"{generator.choice(['otter', 'otter', 'heron'])} number {step}"
                writer.put(path, texts[path].encode())
            if step % 15 == 14:
                everything.await_snippets(expected("/"))
                limited.await_snippets(expected("/films/open/", "/films/open/0"))
        assert not [path for _, path in limited.events if path and "closed" in path]
        rules = [{"/films/closed/**": "-r--l---"}]
        a.request_json("PATCH", f"/auth/keys/{guest['key_id']}", json={"rules": rules})
        limited.await_snippets(expected("/films/closed/"))
        received = 'change_type="enter",direction="received",type="search"'
        assert metric(a, f"subscription_updates_total{{{received}}}") > 0
    wait_until(lambda: metric(b, 'subscriptions_active{type="search"}') == 0)


@pytest.fixture(scope="module")
def alone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("alone") / "data") as node:
        yield node


def test_each_change_is_one_event_and_is_counted(alone: NodeProcess) -> None:
    node = alone
    node.put("/a.txt", b"an otter")
    with watching(node, "otter") as results:
        results.await_snippets({"/a.txt": "an otter"})
        node.put("/other.txt", b"a heron")
        node.put("/a.txt", b"the otter")
        results.await_snippets({"/a.txt": "the otter"})
        node.put("/a.txt", b"a heron")
        results.await_snippets({})
        assert metric(node, 'subscriptions_active{type="search"}') == 1
        assert metric(node, 'subscription_update_seconds_count{type="search"}') == 3
    assert [kind for kind, path in results.events if path] == ["enter", "update", "leave"]
    with Client(node.url, node.key) as client, closing(client.watch("/")) as changes:
        assert next(changes).kind == "enter"
        assert metric(node, 'subscriptions_active{type="query"}') == 1
        assert metric(node, 'subscriptions_total{status="success",type="query"}') == 1


def test_reconnecting_client_starts_over_with_current_results(alone: NodeProcess) -> None:
    alone.put("/b.txt", b"a beaver")
    headers = {"Accept": "text/event-stream", "Last-Event-ID": "7"}
    headers["Authorization"] = f"Bearer {alone.key}"
    kinds = []
    with httpx.stream("GET", f"{alone.url}/search?q=beaver", headers=headers, timeout=30) as reply:
        for line in reply.iter_lines():
            if line.startswith("event: "):
                kinds.append(line.removeprefix("event: "))
            if {"enter", "ready"} <= set(kinds):
                break
    assert kinds[0] == "reset"


def test_more_searches_than_a_key_may_queue_all_receive_a_change(alone: NodeProcess) -> None:
    headers = {"Accept": "text/event-stream", "Authorization": f"Bearer {alone.key}"}
    limits = httpx.Limits(max_connections=None)
    with httpx.Client(headers=headers, limits=limits, timeout=30) as client, ExitStack() as stack:
        streams = []
        for _ in range(80):
            reply = stack.enter_context(client.stream("GET", f"{alone.url}/search?q=marten"))
            streams.append(reply.iter_lines())
            assert "event: ready" in streams[-1]
        alone.put("/c.txt", b"a marten")
        assert all("event: enter" in lines for lines in streams)


def test_search_with_too_many_results_ends_and_is_then_refused(alone: NodeProcess) -> None:
    node = alone
    with Client(node.url, node.key) as client:
        changes = client.watch_search("otter")
        assert next(changes).kind == "ready"
        for number in range(11):
            node.put(f"/{number}/{'otter/' * 91}file", b"")
        with pytest.raises(BadRequestError, match="limited to 1000 results"):
            list(changes)
        with pytest.raises(BadRequestError, match="limited to 1000 results"):
            next(client.watch_search("otter"))
    assert metric(node, 'subscriptions_total{status="refused",type="search"}') == 1
