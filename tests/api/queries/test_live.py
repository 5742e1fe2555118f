"""`POST /query` as an event stream: the matches, then each change exactly once."""

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.paths import TreePath, parse
from aeorsync.errors import AeorError
from aeorsync.node.api.queries import live
from aeorsync.node.api.queries.matching import FileQuery, QueryRequest
from aeorsync.node.api.web import sse
from aeorsync.node.storage.changes import operations
from tests.api.streams import Event, ServedNode, Stream, serve_node
from tests.support.api.nodes import NodeClient, RunningNode, running
from tests.support.storage.repositories import memory_repository, pull, put, put_many

EventSummaries = list[tuple[str | None, str | None]]


@pytest.fixture(autouse=True)
def _no_step_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "MIN_STEP_INTERVAL_S", 0.0)


async def write(server: ServedNode, path: str, size: int = 1) -> None:
    await asyncio.to_thread(put, server.here.node.repository, path, b"x" * size)


async def request_json(server: ServedNode, method: str, path: str, **fields: Any) -> Any:
    return (await server.call(method, path, **fields)).raise_for_status().json()


def kind_and_path(event: Event) -> tuple[str | None, str | None]:
    return event.kind, event.data["payload"].get("path")


async def read_events(stream: Stream, count: int) -> EventSummaries:
    """Read the next ``count`` events as (kind, path)."""
    found: EventSummaries = []
    while len(found) < count:
        if (event := await stream.event()).kind is not None:
            found.append(kind_and_path(event))
    return found


@asynccontextmanager
async def open_query_stream(
    server: ServedNode, token: str | None = None, last: str | None = None, **query_fields: object
) -> AsyncIterator[Stream]:
    """Open a live query without reading its initial matches."""
    headers = {} if last is None else {"Last-Event-ID": last}
    async with server.listen("/query", token, query_fields, **headers) as stream:
        assert stream.response.status_code == 200, await stream.response.aread()
        yield stream


async def test_initial_matches_enter_and_each_change_is_reported_once(there: ServedNode) -> None:
    await write(there, "/in/old", 10)
    await write(there, "/in/small", 1)
    await write(there, "/out/big", 10)
    async with open_query_stream(there, path="/in", size={"min": 5}) as stream:
        assert stream.response.headers["content-type"].startswith("text/event-stream")
        assert await read_events(stream, 2) == [("enter", "/in/old"), ("ready", None)]
        await write(there, "/in/new", 10)
        assert await read_events(stream, 1) == [("enter", "/in/new")]
        await write(there, "/in/new", 11)
        assert await read_events(stream, 1) == [("update", "/in/new")]
        await write(there, "/in/small", 5)
        assert await read_events(stream, 1) == [("enter", "/in/small")]
        await write(there, "/in/small", 4)
        assert await read_events(stream, 1) == [("leave", "/in/small")]
        await write(there, "/out/other", 10)
        await request_json(there, "PATCH", "/files/in/old", json={"to": "/in/renamed"})
        assert await read_events(stream, 2) == [("leave", "/in/old"), ("enter", "/in/renamed")]
        await request_json(there, "PATCH", "/files/in/renamed", json={"to": "/out/moved"})
        assert await read_events(stream, 1) == [("leave", "/in/renamed")]
        await request_json(there, "DELETE", "/files/in?recursive=true")
        assert await read_events(stream, 1) == [("leave", "/in/new")]
        await write(there, "/in/last", 10)
        assert await read_events(stream, 1) == [("enter", "/in/last")]


async def test_event_payload_is_the_listing_row(there: ServedNode) -> None:
    async with open_query_stream(there, type="file") as stream:
        await read_events(stream, 1)
        await write(there, "/a", 3)
        event = await stream.event()
        [row] = (await request_json(there, "GET", "/files"))["items"]
        assert event.data == {
            "event_id": event.mark,
            "event_type": "enter",
            "timestamp": event.data["timestamp"],
            "user_id": "system",
            "payload": row,
        }
        await request_json(there, "DELETE", "/files/a")
        assert (await stream.event()).data["payload"] == {"path": "/a", "entry_type": 2}


async def test_stream_can_be_resumed_from_any_event(there: ServedNode) -> None:
    for at in range(4):
        await write(there, f"/{at}")
    async with open_query_stream(there) as stream:
        await read_events(stream, 5)
        await request_json(
            there, "POST", "/files/copy", json={"paths": ["/0", "/1"], "destination": "/d"}
        )
        await read_events(stream, 3)
        await request_json(there, "DELETE", "/files/2")
        await read_events(stream, 1)
    events = stream.seen
    await write(there, "/while/away")
    for at, event in enumerate(events):
        async with open_query_stream(there, last=event.mark) as again:
            rest = [kind_and_path(one) for one in events[at + 1 :] if one.kind != "ready"]
            rest += [("enter", "/while"), ("enter", "/while/away")]
            assert Counter(await read_events(again, len(rest))) == Counter(rest)
            assert await read_events(again, 1) == [("ready", None)]


async def test_another_node_with_the_same_tree_can_resume_a_stream(
    there: ServedNode, tmp_path: Path
) -> None:
    await write(there, "/a")
    async with open_query_stream(there) as stream:
        await read_events(stream, 2)
        last = stream.seen[-1].mark
    (tmp_path / "twin").mkdir()
    async with running(tmp_path / "twin") as here, serve_node(here) as twin:
        await asyncio.to_thread(pull, here.node.repository, there.here.node.repository)
        assert here.node.repository.head.root == there.here.node.repository.head.root
        async with open_query_stream(twin, last=last) as stream:
            assert await read_events(stream, 1) == [("ready", None)]


async def test_unknown_event_id_or_one_of_another_query_causes_a_reset(
    there: ServedNode,
) -> None:
    await write(there, "/a")
    for last in ("x", "0", "f" * 32 + "-1", "\u0661" * 32 + "-1"):
        async with there.listen("/query", None, {}, **{"Last-Event-ID": last.encode()}) as stream:
            anew = await read_events(stream, 3)
            assert anew == [("reset", None), ("enter", "/a"), ("ready", None)], last
    async with open_query_stream(there, last=stream.seen[0].mark) as again:
        assert await read_events(again, 2) == [("enter", "/a"), ("ready", None)]
    async with open_query_stream(there, last=stream.seen[-1].mark, glob="b") as other:
        assert await read_events(other, 2) == [("reset", None), ("ready", None)]


async def test_trees_are_kept_for_resuming_but_never_block_garbage_collection(
    there: ServedNode,
) -> None:
    node = there.here.node
    put_many(node.repository, [f"/{at}" for at in range(100)])
    async with open_query_stream(there) as stream:
        await read_events(stream, 101)
    last = stream.seen[-1].mark
    for at in range(20):
        await write(there, f"/{at}", 2)
    async with open_query_stream(there, last=last) as stream:
        assert {kind for kind, _ in await read_events(stream, 20)} == {"update"}
    collected = await asyncio.to_thread(node.files.collector.run)
    assert collected.held_back is None
    async with open_query_stream(there, last=last) as stream:
        assert (await read_events(stream, 1)) == [("reset", None)]
        assert len(await read_events(stream, 101)) == 101


async def test_stream_resets_if_its_trees_are_released_midway(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(live, "CHANGES_PER_READ", 5)

    node = there.here.node
    put_many(node.repository, [f"/{at:02}" for at in range(20)])
    client = live._LiveQueryStream(node, build_query())
    client.begin(None)
    first = split_events([*await client.next_events()])
    await write(there, "/00", 2)
    await write(there, "/new")
    node.files.live_query_views.close_expired(before=node.repository.head.seq + 1)
    events = split_events([*await client.next_events()])
    assert (len(first), events[0][0]) == (5, "reset")
    while not client.is_caught_up:
        events += split_events([*await client.next_events()])
    assert len([event for event in events if event[0] == "enter"]) == 21


async def test_lagging_stream_resets_instead_of_using_a_released_tree(there: ServedNode) -> None:
    node = there.here.node
    first, second = clients = [live._LiveQueryStream(node, build_query()) for _ in range(2)]
    for client in clients:
        client.begin(None)
        while not client.is_caught_up:
            list(await client.next_events())
        assert list(await client.next_events()) == []
    await write(there, "/a")
    assert [kind for kind, *_ in split_events([*await first.next_events()])] == ["enter"]
    await write(there, "/b")
    node.files.live_query_views.close_expired(before=node.repository.head.seq + 1)
    assert [kind for kind, *_ in split_events([*await second.next_events()])] == ["reset"]


async def test_large_change_is_reported_in_batches(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(live, "CHANGES_PER_READ", 3)

    put_many(there.here.node.repository, [f"/d/{at}" for at in range(7)])
    async with open_query_stream(there, type="file") as stream:
        assert len(await read_events(stream, 8)) == 8
        await request_json(there, "DELETE", "/files/d?recursive=true")
        assert await read_events(stream, 7) == [("leave", f"/d/{at}") for at in range(7)]


async def test_many_streams_share_one_tree_comparison(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = there.here.node
    clients = [live._LiveQueryStream(node, build_query(glob=f"{at % 10}")) for at in range(50)]
    for client in clients:
        client.begin(None)
        while not client.is_caught_up:
            list(await client.next_events())
    compared = []
    compare = live.SharedTreeDiffs._compare
    monkeypatch.setattr(
        live.SharedTreeDiffs, "_compare", lambda *heads: compared.append(1) or compare(*heads)
    )
    for at in range(3):
        await write(there, f"/{at}")
        found = await asyncio.gather(*(client.next_events() for client in clients))
        assert sum(len([*events]) for events in found) == 5
    assert len(compared) == 3


# Permissions

RULES = (KeyRule("/open/secret{,/**}", "--------"), KeyRule("/open/**", "-r--l---"))


async def test_key_receives_no_events_for_hidden_paths(there: ServedNode) -> None:
    await write(there, "/open/a")
    await write(there, "/open/secret/b")
    key, _ = await asyncio.to_thread(there.here.make_key, rules=RULES)
    async with open_query_stream(there, key) as stream:
        shown = [("enter", "/open"), ("enter", "/open/a"), ("ready", None)]
        assert await read_events(stream, 3) == shown
        await write(there, "/open/secret/c")
        await request_json(there, "DELETE", "/files/open/secret/b")
        await request_json(there, "PATCH", "/files/open/a", json={"to": "/open/secret/a"})
        assert await read_events(stream, 1) == [("leave", "/open/a")]
        root = there.here.node.repository.head.root.hex()
        assert all(event.mark[:16] not in root for event in stream.seen)


async def test_rule_change_makes_hidden_entries_leave_and_visible_ones_enter(
    there: ServedNode,
) -> None:
    here = there.here
    for path in ("/a/1", "/b/2", "/c/3"):
        await write(there, path)
    rules = (KeyRule("/{a,b}/**", "-r--l---"),)
    key, record = await asyncio.to_thread(here.make_key, rules=rules)
    async with open_query_stream(there, key, type="file") as stream:
        assert (await read_events(stream, 3))[:2] == [("enter", "/a/1"), ("enter", "/b/2")]
        before = stream.seen[-1].mark
        now = msgspec.structs.replace(record, rules=(KeyRule("/{b,c}/**", "-r--l---"),))
        await asyncio.wrap_future(here.node.accounts.save(now))
        assert await read_events(stream, 2) == [("leave", "/a/1"), ("enter", "/c/3")]
        await write(there, "/a/1", 2)
        await write(there, "/c/3", 2)
        assert await read_events(stream, 1) == [("update", "/c/3")]
    async with open_query_stream(there, key, last=before, type="file") as stream:
        assert (await read_events(stream, 3))[:2] == [("reset", None), ("enter", "/b/2")]


async def test_stream_ends_when_its_key_is_revoked_or_the_node_stops(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sse, "ACCESS_CHECK_INTERVAL_S", 0.05)

    here = there.here
    key, record = await asyncio.to_thread(here.make_key)
    async with open_query_stream(there, key) as stream, open_query_stream(there) as other:
        await read_events(stream, 1)
        await read_events(other, 1)
        gone = msgspec.structs.replace(record, is_revoked=True)
        await asyncio.wrap_future(here.node.accounts.save(gone))
        assert [event.kind for event in await stream.read_remaining()] == []
        here.node.bus.close()
        assert [event.kind for event in await other.read_remaining()] == []


@pytest.mark.parametrize(
    ("query", "body", "status"),
    [
        ("", {"path": "/none"}, 404),
        *[
            ("", query_fields, 400)
            for query_fields in ({"sort": "size"}, {"limit": 5}, {"after": "/a"})
        ],
        *[(query, {}, 400) for query in ("?fork=apart", "?snapshot=kept")],
    ],
)
def test_options_unsupported_by_streams_are_rejected(
    still: NodeClient, query: str, body: object, status: int
) -> None:
    fields = {"Accept": "text/event-stream"}
    sent = still.client.post(f"/query{query}", json=body, headers=fields)
    assert still.run(asyncio.wait_for(sent, 30)).status_code == status


async def test_stream_can_be_resumed_after_its_folder_was_deleted(there: ServedNode) -> None:
    await write(there, "/d/a")
    async with open_query_stream(there, path="/d") as stream:
        await read_events(stream, 2)
    await request_json(there, "DELETE", "/files/d?recursive=true")
    async with open_query_stream(there, path="/d", last=stream.seen[-1].mark) as stream:
        assert await read_events(stream, 2) == [("leave", "/d/a"), ("ready", None)]
        await write(there, "/d/b")
        assert await read_events(stream, 1) == [("enter", "/d/b")]


# Random histories

PATHS = [f"/{top}/{name}" for top in ("in", "in/deep", "out") for name in "abc"]


def build_query(**query_fields: object) -> FileQuery:
    request = msgspec.convert(query_fields, QueryRequest)
    return FileQuery.read(request, TreePath(request.path), EVERYTHING)


def split_events(events: list[bytes]) -> list[tuple[str, str, Any]]:
    """Kind, id and payload of each event."""
    found = []
    for event in b"".join(events).decode().split("\n\n")[:-1]:
        fields = dict(line.split(": ", 1) for line in event.split("\n"))
        payload = msgspec.json.decode(fields["data"])["payload"]
        found.append((fields["event"], fields["id"], payload))
    return found


class Replica:
    """A client that applies the events it receives and is disconnected at random."""

    def __init__(self, here: RunningNode, rng: random.Random) -> None:
        self.here, self.rng = here, rng
        self.query = build_query(path="/in", type="file", size={"min": 3})
        self.items: dict[str, Any] = {}
        self.last: str | None = None
        self.client: live._LiveQueryStream | None = None
        self.resets = 0

    async def receive_events(self, *, never_disconnect: bool = False) -> None:
        """Apply some events and lose the rest in a disconnect."""
        if self.client is None:
            self.client = live._LiveQueryStream(self.here.node, self.query)
            self.apply_events(split_events(self.client.begin(self.last)))
        while not self.client.is_caught_up:
            events = split_events([*await self.client.next_events()])
            if not never_disconnect and self.rng.random() < 0.3:
                self.apply_events(events[: self.rng.randint(0, len(events))])
                self.client = None
                return
            self.apply_events(events)

    def apply_events(self, events: list[tuple[str, str, Any]]) -> None:
        for kind, mark, payload in events:
            self.last = mark
            if kind == "reset":
                self.items.clear()
                self.resets += 1
            elif kind == "leave":
                assert self.items.pop(payload["path"])
            elif kind in {"enter", "update"}:
                before = self.items.get(payload["path"])
                assert (before is None) == (kind == "enter"), payload["path"]
                assert before != payload
                self.items[payload["path"]] = payload


async def make_random_change(here: RunningNode, rng: random.Random) -> None:
    """Make a random change, or none if the chosen change is impossible."""
    path, other = (parse(path) for path in rng.sample(PATHS, 2))
    repository = here.node.repository
    with suppress(AeorError):
        match rng.randint(0, 5):
            case 0 | 1 | 2:
                put(repository, path, b"x" * rng.randint(1, 5))
            case 3:
                repository.commit(lambda draft: operations.delete(draft, path)).result(30)
            case 4:
                repository.commit(lambda draft: operations.rename(draft, path, other)).result(30)
            case 5:
                top = parse("/in/deep")
                gone = partial(operations.delete, path=top, recursive=True)
                repository.commit(gone).result(30)


@pytest.mark.parametrize("seed", range(4))
async def test_client_that_applies_each_event_ends_with_the_query_result(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, seed: int
) -> None:
    monkeypatch.setattr(live, "CHANGES_PER_READ", 2 if seed % 2 else 500)

    rng = random.Random(seed)
    async with running(tmp_path, repository=memory_repository()) as here:
        replicas = [Replica(here, rng) for _ in range(3)]
        given_up = 0
        for _ in range(60):
            for _ in range(rng.randint(0, 3)):
                await make_random_change(here, rng)
            if rng.random() < 0.02:
                given_up += 1
                here.node.files.live_query_views.close_expired(
                    before=here.node.repository.head.seq
                )
            await rng.choice(replicas).receive_events()
        async with here.client() as client:
            query_fields = {"path": "/in", "type": "file", "size": {"min": 3}}
            await client.post("/files/mkdir", json={"path": "/in"})
            reply = (await client.post("/query", json=query_fields)).json()
        for replica in replicas:
            await replica.receive_events(never_disconnect=True)
            assert replica.items == {item["path"]: item for item in reply["items"]}
            assert replica.resets <= given_up
