"""`GET /system/events` over a real connection."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import closing
from pathlib import Path
from pkgutil import resolve_name
from unittest.mock import AsyncMock, patch

import httpx
import msgspec
import pytest
from msgspec.structs import replace
from starlette.types import Message, Send

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import parse
from aeorsync.node.api import events, file_events
from aeorsync.node.api.app import App
from aeorsync.node.api.file_events import EventEntry, EventPage, FileEvent
from aeorsync.node.api.operations import stats
from aeorsync.node.api.web import sse, startup_gate
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.peers.sync_stats import SyncCompleted
from aeorsync.node.server.endpoints import ENDPOINTS
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.remote.sse import EVENT_STREAM_HEADERS
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.headers import HEARTBEAT_HEADER
from tests.api.streams import ServedNode, serve_node
from tests.support.api.events import EVENTS, paths, read_reported_paths, write
from tests.support.api.nodes import NodeClient, RunningNode, Start, run_node_with_client
from tests.support.storage.repositories import memory_repository, pull, put, put_many
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import until

CREATED, DELETED = "entries_created", "entries_deleted"


def delete(there: ServedNode, path: str) -> None:
    there.repository.commit(
        lambda draft: operations.delete(draft, parse(path), recursive=True)
    ).result(30)


def event_id_at(there: ServedNode, seq: int | None = None) -> str:
    """Return the event id of a feed position, by default the end of the feed."""
    return f"{there.repository.head.seq if seq is None else seq}-{there.repository.epoch:x}"


def key_of_a_user(there: ServedNode, glob: str) -> str:
    user = there.here.make_user(rules=(KeyRule(glob, "-r--l---"),))
    return there.here.make_key(user_id=user.user_id)[0]


# Event contents
async def test_write_event_has_the_aeordb_format(there: ServedNode) -> None:
    async with there.listen(EVENTS) as stream:
        assert stream.response.headers["content-type"].startswith("text/event-stream")
        ready = await stream.event()
        assert ready.kind == ready.data["event_type"] == "server_ready"
        assert ready.data["payload"]["status"] == "ready"
        assert {"version", "startup_time", "uptime_ms"} < set(ready.data["payload"])
        write(there, "/a.txt", data=b"hello")
        event = await stream.event()
    assert event.kind == event.data["event_type"] == CREATED
    assert event.data["event_id"] == event.mark == event_id_at(there)
    assert {"timestamp", "user_id"} < set(event.data)
    [entry] = event.data["payload"]["entries"]
    assert entry.pop("created_at") <= entry.pop("updated_at")
    assert entry == {
        "path": "/a.txt",
        "entry_type": "file",
        "content_type": "text/plain",
        "size": 5,
        "hash": content_hash(b"hello").hex(),
        "mode": "644",
    }


async def test_overwrites_deletions_folders_symlinks_and_conflicts_emit_events(
    there: ServedNode,
) -> None:
    def types() -> list[str]:
        return [entry["entry_type"] for entry in stream.seen[-1].data["payload"]["entries"]]

    async with there.listen(EVENTS) as stream:
        write(there, "/d/a")
        assert await read_reported_paths(stream, 2) == [(CREATED, ["/d", "/d/a"])]
        assert types() == ["directory", "file"]
        write(there, "/d/a", data=b"22")
        assert await read_reported_paths(stream, 1) == [(CREATED, ["/d/a"])]
        await there.call("PUT", "/links/l", json={"target": "d/a"})
        assert (await read_reported_paths(stream, 1), types()) == (
            [(CREATED, ["/l"])],
            ["symlink"],
        )
        delete(there, "/d")
        assert await read_reported_paths(stream, 2) == [(DELETED, ["/d/a", "/d"])]
        write(there, "/x")
        await read_reported_paths(stream, 1)
        before = stream.seen[-1].id
        with closing(memory_repository(9)) as other:
            put(other, "/x", b"theirs")
            pull(there.repository, other)
        assert await read_reported_paths(stream, 2) == [
            ("conflicts_created", ["/x"]),
            (CREATED, ["/x"]),
        ]
        assert [event.id for event in stream.seen[-2:]] == [before, before + 1]


async def test_event_root_hash_matches_the_root_hash_of_a_diff(there: ServedNode) -> None:
    for token in (there.here.token, key_of_a_user(there, "**")):
        async with there.listen(f"{EVENTS}?path_prefix=/d", token) as stream:
            for text in (b"1", b"2"):
                write(there, "/d/a", data=text)
                event = await stream.next_of_kind(CREATED)
                answer = await there.call("POST", "/sync/diff", token, json={})
                assert event.data["payload"]["root_hash"] == answer.json()["root_hash"]


async def test_only_the_past_event_of_the_latest_change_has_a_root_hash(there: ServedNode) -> None:
    tokens = (there.here.token, key_of_a_user(there, "**"))
    write(there, "/a")
    write(there, "/b")
    for token in tokens:
        async with there.listen(f"{EVENTS}?last=2", token) as stream:
            events = [await stream.next_of_kind(CREATED) for _ in range(2)]
        answer = await there.call("POST", "/sync/diff", token, json={})
        roots = [event.data["payload"].get("root_hash") for event in events]
        assert roots == [None, answer.json()["root_hash"]]


async def test_snapshots_and_forks_emit_events_but_writes_inside_a_fork_do_not(
    there: ServedNode,
) -> None:
    async def after(method: str, url: str, **body: str) -> tuple[str | None, str, str]:
        await there.call(method, f"/versions/{url}", json=body)
        event = await stream.event()
        [one] = event.data["payload"]["versions"]
        return event.kind, one["name"], one["version_type"]

    write(there, "/x")
    async with there.listen(EVENTS) as stream:
        await stream.event()
        assert await after("POST", "snapshots", name="s") == ("versions_created", "s", "snapshot")
        [made] = (await there.call("GET", "/versions/snapshots")).json()["items"]
        [shown] = stream.seen[-1].data["payload"]["versions"]
        assert all(made[name] == shown[name] for name in ("name", "root_hash", "created_at", "id"))
        write(there, "/x", data=b"2")
        await read_reported_paths(stream, 1)
        await there.call("POST", "/versions/restore", json={"name": "s"})
        heard = {event.kind: event for event in [await stream.event() for _ in range(3)]}
        assert set(heard) == {"versions_created", "versions_restored", CREATED}
        assert heard["versions_restored"].data["payload"]["versions"] == [
            {"name": "s", "version_type": "snapshot", "root_hash": made["root_hash"]}
        ]
        assert await after("POST", "forks", name="f") == ("versions_created", "f", "fork")
        await there.call("PUT", "/files/secret?fork=f", content=b"x")
        await there.call("DELETE", "/files/x?fork=f")
        assert await after("DELETE", "forks/f") == ("versions_deleted", "f", "fork")
        await after("POST", "forks", name="g")
        assert await after("POST", "forks/g/promote") == ("versions_promoted", "g", "fork")
        assert await after("DELETE", "snapshots/s") == ("versions_deleted", "s", "snapshot")


async def test_system_namespace_emits_no_events(there: ServedNode) -> None:
    path = parse("/.aeordb-system/k", allow_system=True)
    state = operations.FileState(there.repository.store_bytes(b"1"), "text/plain")
    async with there.listen(EVENTS) as stream:
        there.repository.commit(lambda draft: operations.put_file(draft, path, state)).result()
        there.repository.commit(lambda draft: operations.delete(draft, path)).result()
        write(there, "/a")
        assert await read_reported_paths(stream, 1) == [(CREATED, ["/a"])]
    async with there.listen(f"{EVENTS}?last_event_id={event_id_at(there, 0)}") as stream:
        assert await read_reported_paths(stream, 1) == [(CREATED, ["/a"])]


async def test_large_event_is_split_into_resumable_lines_under_64_kb(there: ServedNode) -> None:
    wanted, found = [f"/{number:03}{'ä' * 100}" for number in range(400)], []
    async with there.listen(EVENTS) as stream:
        await stream.event()
        put_many(there.repository, wanted)
        while len(found) < len(wanted):
            event = await stream.event()
            assert len(msgspec.json.encode(event.data)) < 64_000
            found += paths(event)
            if len(found) < len(wanted):
                # A client that disconnects here resumes with the remaining paths.
                async with there.listen(f"{EVENTS}?last_event_id={event.mark}") as other:
                    assert paths(await other.next_of_kind(CREATED))[0] == wanted[len(found)]
    assert found == wanted


async def test_heartbeats_carry_the_node_id_and_advance_the_event_id(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sse, "HEARTBEAT_INTERVAL_S", 0.05)
    async with there.listen(EVENTS) as stream:
        clock = (await stream.next_of_kind("heartbeat")).data["payload"]["clock"]
        assert (clock["node_id"], clock["intent_time"] <= clock["construct_time"]) == (7, True)
        write(there, "/a")
        await read_reported_paths(stream, 1)
        assert (await stream.next_of_kind("heartbeat")).mark == event_id_at(there)
    async with there.listen(f"{EVENTS}?path_prefix=/q") as stream:
        write(there, "/b")
        while (await stream.event()).mark != event_id_at(there):
            pass
        assert {event.kind for event in stream.seen} == {None}


# Filters
async def test_a_prefix_hides_the_siblings_of_one_commit(there: ServedNode) -> None:
    write(there, "/3*3/d/old")  # a star is literal if such a folder exists
    for top, prefix, wanted in (
        ("/1", "/1/d", ["/1/d", "/1/d/a"]),
        ("/2", "/2/d/", ["/2/d", "/2/d/a"]),
        ("/3*3", "/3*3/d", ["/3*3/d/a"]),
        ("/4", "/4/d/a", ["/4/d/a"]),
        ("", "/", ["/d", "/d/a", "/da", "/e"]),
    ):
        async with there.listen(f"{EVENTS}?path_prefix={prefix}") as stream:
            put_many(there.repository, [top + path for path in ("/d/a", "/da", "/e")])
            assert await read_reported_paths(stream, 1) == [(CREATED, wanted)]
            assert "server_ready" not in {event.kind for event in stream.seen}


async def test_events_parameter_filters_by_event_type(there: ServedNode) -> None:
    async with there.listen(f"{EVENTS}?events=entries_deleted,%20entries_updated") as stream:
        assert (await stream.event()).kind is None
        write(there, "/a")
        delete(there, "/a")
        assert await read_reported_paths(stream, 1) == [(DELETED, ["/a"])]


async def test_filter_that_can_never_match_is_rejected_with_a_reason(there: ServedNode) -> None:
    for query, status, text in (
        ("events=entries_creatd", 400, CREATED),
        ("events=entries_created,x", 400, CREATED),
        ("path_prefix=/photos/*.jpg", 400, "POST /query"),
        ("path_prefix=/.aeordb-system", 404, ""),
    ):
        async with there.listen(f"{EVENTS}?{query}") as stream:
            assert stream.response.status_code == status, query
            assert text in (await stream.response.aread()).decode()
    async with there.listen(f"{EVENTS}?token={there.here.token}", "") as stream:
        assert stream.response.status_code == 200


# Missed events
async def test_reconnecting_client_receives_missed_events(there: ServedNode) -> None:
    async with there.listen(EVENTS) as stream:
        write(there, "/a")
        last = (await stream.next_of_kind(CREATED)).mark
    assert last == event_id_at(there)
    write(there, "/b")
    delete(there, "/a")
    write(there, "/passing")
    delete(there, "/passing")
    missed = [(CREATED, ["/b"]), (DELETED, ["/a", "/passing"])]
    async with there.listen(EVENTS, **{"Last-Event-ID": last}) as stream:
        assert await read_reported_paths(stream, 3) == missed
        # Only the last of many changes names the root.
        roots = [event.data["payload"].get("root_hash") for event in stream.seen[-2:]]
        assert roots == [None, there.repository.head.root.hex()]
    async with there.listen(f"{EVENTS}?last_event_id={last}") as stream:
        assert await read_reported_paths(stream, 3) == missed
        write(there, "/c")
        assert await read_reported_paths(stream, 1) == [(CREATED, ["/c"])]


async def test_reconnecting_or_slow_client_catches_up_in_pages(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(file_events, "PAGE_ROWS", 2)
    write(there, "/1", "/2", "/3")
    async with there.listen(f"{EVENTS}?last_event_id={event_id_at(there, 0)}") as stream:
        assert await read_reported_paths(stream, 3) == [(CREATED, ["/1", "/2"]), (CREATED, ["/3"])]
        for listener in there.here.node.bus._listeners:
            listener._limit = 2
        write(there, *(f"/{number}" for number in range(4, 10)))
        found = [name for _, names in await read_reported_paths(stream, 6) for name in names]
        assert found == [f"/{number}" for number in range(4, 10)]


async def test_unknown_last_event_id_causes_a_reset(there: ServedNode) -> None:
    write(there, "/q/a")
    epoch = f"{there.repository.epoch:x}"
    ours = [f"{row}-{epoch}" for row in (99999, "9" * 30, "٣")]
    places = [*ours, "1-123", "1", "x", "-1", "1.5"]
    for at, place in enumerate(places):
        query = f"events={CREATED}&path_prefix=/q&last_event_id={place}"
        async with there.listen(f"{EVENTS}?{query}") as stream:
            assert (await stream.next_of_kind("reset")).mark == event_id_at(there), place
            write(there, f"/q/{at}")
            assert await read_reported_paths(stream, 1) == [(CREATED, [f"/q/{at}"])], place


@pytest.mark.parametrize("has_rules", [False, True])
async def test_client_that_disconnects_before_its_reset_still_receives_one(
    there: ServedNode, *, has_rules: bool
) -> None:
    key = await asyncio.to_thread(key_of_a_user, there, "/**") if has_rules else None
    async with there.listen(f"{EVENTS}?last_event_id=1-123", key) as stream:
        last = (await stream.event()).mark
    async with there.listen(f"{EVENTS}?last_event_id={last}", key) as stream:
        await stream.event()
        write(there, "/a")
        assert (await stream.event()).kind == "reset"


async def test_gap_in_the_feed_causes_a_reset(there: ServedNode) -> None:
    write(there, "/a", "/b")
    assert file_events.read_page(there.repository, 0, 1) is not None
    with patch.object(there.repository, "changes", return_value=there.repository.changes(1, 9)):
        assert file_events.read_page(there.repository, 0, 1) is None
    async with there.listen(EVENTS) as stream:
        with patch.object(there.repository, "changes", return_value=[]):
            write(there, "/c")
            assert (await stream.next_of_kind("reset")).mark == event_id_at(there)


def test_last_parameter_replays_recent_events_with_their_timestamps(
    loop: asyncio.Runner, tmp_path: Path, start: Start
) -> None:
    with run_node_with_client(loop, tmp_path) as before:
        for number, path in enumerate(("/a", "/b", "/c", "/b")):
            put(before.repository, path, b"%d" % number)
        before("DELETE", "/files/a")

    async def listen(here: RunningNode) -> None:
        async with serve_node(here) as there, there.listen(f"{EVENTS}?last=2") as stream:
            assert (await stream.event()).kind == "server_ready"
            assert await read_reported_paths(stream, 2) == [(CREATED, ["/b"]), (DELETED, ["/a"])]
            changed, gone = stream.seen[-2:]
            [entry] = changed.data["payload"]["entries"]
            assert changed.data["timestamp"] == entry["updated_at"] <= gone.data["timestamp"]
            assert changed.id + 1 == gone.id == there.repository.head.seq
            async with there.listen(f"{EVENTS}?last=2", **{"Last-Event-ID": gone.mark}) as again:
                write(there, "/d")
                assert (
                    await read_reported_paths(stream, 1)
                    == await read_reported_paths(again, 1)
                    == [(CREATED, ["/d"])]
                )

    loop.run(listen(start().here))


async def test_replayed_events_are_filtered_like_live_events(there: ServedNode) -> None:
    write(there, "/d/a", "/e/a", "/d/b", "/e/b")
    delete(there, "/d/a")
    async with there.listen(f"{EVENTS}?last=9&path_prefix=/d") as stream:
        past = [(CREATED, ["/d"]), (CREATED, ["/d/b"]), (DELETED, ["/d/a"])]
        assert await read_reported_paths(stream, 3) == past
    async with there.listen(f"{EVENTS}?last=1&events={CREATED}") as stream:
        assert await read_reported_paths(stream, 1) == [(CREATED, ["/e/b"])]
    async with there.listen(f"{EVENTS}?last=9", key_of_a_user(there, "/e/**")) as stream:
        assert await read_reported_paths(stream, 2) == [(CREATED, ["/e/a"]), (CREATED, ["/e/b"])]


async def test_replay_searches_only_the_end_of_the_feed(there: ServedNode) -> None:
    write(there, "/a", "/b", "/c", "/d", "/e", "/f")
    with patch.multiple(file_events, PAGE_ROWS=2, MAX_PAST_ROWS=4):
        async with there.listen(f"{EVENTS}?last=9") as stream:
            assert [path for _, [path] in await read_reported_paths(stream, 4)] == [
                "/c",
                "/d",
                "/e",
                "/f",
            ]
            write(there, "/g")
            assert await read_reported_paths(stream, 1) == [(CREATED, ["/g"])]


# The cost of many streams
async def test_streams_share_one_feed_read_and_one_stats_computation(there: ServedNode) -> None:
    async def hear() -> None:
        async with there.listen(EVENTS) as stream:
            await read_reported_paths(stream, 1)

    node = there.here.node
    with patch.object(file_events, "read_page", wraps=file_events.read_page) as read:
        listeners = [asyncio.create_task(hear()) for _ in range(4)]
        await until(lambda: node.bus.listener_count == 4)
        write(there, "/a")
        await asyncio.gather(*listeners)
    assert (read.call_count, node.bus in events._feed_readers) == (1, True)
    with patch.object(stats, "collect_stats", wraps=stats.collect_stats) as made:
        got = await asyncio.gather(*(stats.recent_stats(node) for _ in range(20)))
    assert (made.call_count, all(one is got[0] for one in got)) == (1, True)


@pytest.mark.parametrize(("rows", "held"), [(file_events.PAGE_ROWS, 4), (1, 64)])
async def test_shared_page_cache_is_bounded(rows: int, held: int) -> None:
    read = patch.object(file_events, "read_page", lambda _, after, __: EventPage([], after + rows))
    with closing(memory_repository()) as repository, read:
        teller = file_events.SharedFeedReader(repository, FakeClock())
        for after in range(70):
            await teller.page(after)
    assert list(teller._pages) == list(range(70 - held, 70))


# The end of a stream
async def test_stream_ends_when_the_client_disconnects_or_the_node_stops(
    there: ServedNode,
) -> None:
    bus = there.here.node.bus
    async with there.listen(EVENTS) as stream:
        await stream.event()
        assert bus.listener_count == 1
    async with asyncio.timeout(3):  # sooner than the next check
        await until(lambda: not bus.listener_count)
    async with there.listen(EVENTS) as stream:
        await stream.event()
        bus.close()
        assert await stream.read_remaining() == []
    await until(lambda: not bus.listener_count)
    async with there.listen(EVENTS) as stream:
        assert len(await stream.read_remaining()) == 1


async def test_a_stream_ends_when_its_user_is_deactivated(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sse, "ACCESS_CHECK_INTERVAL_S", 0.02)
    node, user = there.here.node, there.here.make_user(rules=(KeyRule("**", "-r--l---"),))
    async with there.listen(EVENTS, there.here.make_key(user_id=user.user_id)[0]) as stream:
        await stream.event()
        await asyncio.sleep(0.1)
        assert node.bus.listener_count
        await there.call("PATCH", f"/system/users/{user.user_id}", json={"is_active": False})
        assert [event.kind for event in await stream.read_remaining() if event.kind] == []
    await until(lambda: not node.bus.listener_count)


@pytest.mark.parametrize("meanwhile", ["silence", "news without end", "a feed that outgrows it"])
async def test_stream_ends_when_its_token_expires_even_while_busy(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch, meanwhile: str
) -> None:
    async def make_noise() -> None:
        while meanwhile == "news without end":
            there.here.node.bus.publish(Committed(head, ()))
            await asyncio.sleep(0)

    write(there, "/a")
    head, epoch = there.repository.head, there.repository.epoch
    if meanwhile == "a feed that outgrows it":
        again = [FileEvent(head.seq, epoch, CREATED, 1, (EventEntry(parse("/a")),))]
        monkeypatch.setattr(file_events, "read_page", lambda _, after, __: EventPage(again, after))
    monkeypatch.setattr(sse, "ACCESS_CHECK_INTERVAL_S", 0.05)
    noise = asyncio.create_task(make_noise())
    async with there.listen(
        f"{EVENTS}?last_event_id={event_id_at(there, 0)}", there.here.mint()
    ) as stream:
        await stream.event()
        there.here.wait(10_000_000)
        await stream.read_remaining()
    noise.cancel()


async def test_event_generator_is_closed_when_the_connection_breaks() -> None:
    async def endless() -> AsyncGenerator[bytes]:
        while True:
            yield b"x"

    made, send = endless(), AsyncMock(side_effect=[None, ConnectionResetError])
    with pytest.raises(ConnectionResetError):
        await sse.EventStream(made)({"type": "http", "method": "GET"}, asyncio.Event().wait, send)
    assert made.ag_frame is None


# Keep-alive heartbeats
@pytest.fixture
def pulse(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sse, "read_heartbeat_interval", {"2": 0.02, "": 0}.__getitem__)
    monkeypatch.setattr(startup_gate, "KEEPALIVE_INTERVAL_S", 0.02)


def open_stream(
    app: App, token: str, send: Send, path: str = "/events/me", *, asks: bool = True
) -> asyncio.Task[None]:
    """Open a stream whose client never disconnects."""
    fields = {"Authorization": f"Bearer {token}", **(EVENT_STREAM_HEADERS if asks else {})}
    headers = [(name.lower().encode(), text.encode()) for name, text in fields.items()]
    scope = {"type": "http", "method": "GET", "path": path, "raw_path": path.encode()}
    scope |= {"query_string": b"", "headers": headers}
    sent: asyncio.Queue[Message] = asyncio.Queue()
    if path == "/query":
        scope |= {"method": "POST", "headers": [*headers, (b"accept", b"text/event-stream")]}
        sent.put_nowait({"type": "http.request", "body": b"{}"})
    return asyncio.create_task(app(scope, sent.get, send))


@pytest.mark.usefixtures("pulse")
@pytest.mark.parametrize("path", [EVENTS, "/query"])
async def test_slow_client_receives_no_event_from_after_its_key_was_revoked(
    there: ServedNode, path: str
) -> None:
    bodies: list[bytes] = []
    reads = asyncio.Event()

    async def take(message: Message) -> None:
        bodies.append(message.get("body", b""))
        if bodies[-1] == sse.KEEPALIVE_COMMENT and any(b"ready" in body for body in bodies):
            bodies.append(b"stuck")
            await reads.wait()

    key, record = await asyncio.to_thread(there.here.make_key)
    stream = open_stream(there.here.app, key, take, path)
    await until(lambda: b"stuck" in bodies)
    await asyncio.wrap_future(there.here.node.accounts.save(replace(record, is_revoked=True)))
    await asyncio.to_thread(write, there, "/later")
    reads.set()
    await stream
    assert b"/later" not in b"".join(bodies)


@pytest.mark.parametrize(
    ("path", "step"),
    [
        (EVENTS, "events._EventProducer.read_file_events"),
        ("/query", "queries.live._LiveQueryStream.next_events"),
        (EVENTS, "web.sse.EventStream.__call__"),
    ],
)
async def test_key_revoked_during_stream_setup_or_a_read_gets_no_later_event(
    there: ServedNode, path: str, step: str
) -> None:
    key, record = await asyncio.to_thread(there.here.make_key)
    real, send = resolve_name(f"aeorsync.node.api.{step}"), AsyncMock()

    async def late(*values: object) -> object:
        if "ready" in repr(send.mock_calls) or "sse" in step:
            revoked = replace(record, is_revoked=True)
            await asyncio.wrap_future(there.here.node.accounts.save(revoked))
            await asyncio.to_thread(write, there, "/later")
        return await real(*values)

    with patch(f"aeorsync.node.api.{step}", late):
        stream = open_stream(there.here.app, key, send, path)
        await until(lambda: "ready" in repr(send.mock_calls))
        await asyncio.to_thread(write, there, "/later-too")
        await stream
    assert "/later" not in repr(send.mock_calls)


@pytest.mark.usefixtures("pulse")
@pytest.mark.parametrize("path", [EVENTS, "/events/me"])
async def test_keep_alive_heartbeats_are_sent_only_on_request(call: NodeClient, path: str) -> None:
    async def take_none(message: Message) -> None:
        if message.get("body") == sse.KEEPALIVE_COMMENT:
            await asyncio.Event().wait()

    stuck, well, other = AsyncMock(side_effect=take_none), AsyncMock(), AsyncMock()
    streams = [
        open_stream(call.here.app, call.here.token, send, path, asks=send is not other)
        for send in (stuck, other, well)
    ]
    # A blocked stream does not delay the heartbeats of other streams.
    await until(lambda: well.call_count >= 6 and stuck.call_count >= 3 and other.call_count >= 2)
    assert (stuck.call_count, other.call_count) == (3, 2)  # headers, first event, one heartbeat
    heads = [httpx.Headers(send.call_args_list[0].args[0]["headers"]) for send in (well, other)]
    assert [head.get(HEARTBEAT_HEADER) for head in heads] == ["0.02", None]
    for stream in streams:
        stream.cancel()
    await asyncio.wait(streams)
    after = well.call_count
    await asyncio.sleep(0.06)
    assert well.call_count == after, "nothing follows the end"


@pytest.mark.usefixtures("pulse")
async def test_stream_sends_heartbeats_during_startup_until_the_gate_closes() -> None:
    starting, send = StartupGate(SystemClock()), AsyncMock()
    stream = open_stream(App(starting, ENDPOINTS), "", send)
    await until(lambda: send.call_count > 3)
    starting.close()
    await stream
    _, *pulses, end = [sent.args[0].get("body") for sent in send.call_args_list]
    assert (set(pulses), end) == ({sse.KEEPALIVE_COMMENT}, b"")


async def test_sync_cycle_events_are_transient_and_do_not_advance_the_event_id(
    there: ServedNode,
) -> None:
    repository, node = there.repository, there.here.node
    node.sync_stats.listen(lambda: node.bus.publish(Committed(repository.head, ())))
    put(repository, "/a", b"1")
    seq = repository.head.seq
    async with (
        there.listen("/system/events") as everything,
        there.listen("/system/events?events=entries_created") as other,
        there.listen("/system/events?path_prefix=/a") as folder,
        there.listen("/sync/events", there.here.mint(scope=SYNC_SCOPE)) as peer,
    ):
        streams = everything, other, folder, peer
        for stream in streams:
            await stream.event()
        node.sync_stats.publish("syncs_completed", SyncCompleted(2, "pull", 5, 1))
        event = await everything.next_of_kind("syncs_completed")
        counts = {"operations_applied": 5, "conflicts_detected": 1}
        assert event.data["payload"] == {"peer_node_id": 2, "direction": "pull", **counts}
        assert event.id == seq
        # Streams that filter the event out, or may not see it, receive the write next.
        put(repository, "/a", b"2")
        assert [(await one.event()).kind for one in streams] == ["entries_created"] * 3 + ["root"]
    # Transient events are not replayed after a reconnect.
    async with there.listen("/system/events", **{"Last-Event-ID": event.mark}) as again:
        assert [(await again.event()).kind for _ in range(2)] == ["server_ready", CREATED]
        put(repository, "/a", b"3")
        assert (await again.event()).kind == "entries_created"
