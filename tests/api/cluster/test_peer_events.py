"""`GET /sync/events` over a real connection."""

from base64 import urlsafe_b64decode
from contextlib import closing
from functools import partial

import pytest
from blake3 import blake3

from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.replication.cursors import parse_cursor
from aeorsync.node.api.web import sse
from aeorsync.node.cluster.feed import has_relevant_changes
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.store.base import Change, Head
from aeorsync.runtime.concurrency.bus import Batch
from aeorsync.wire.headers import FROM_HEADER, RUN_HEADER
from aeorsync.wire.peers import SyncAcknowledgement
from tests.api.streams import ServedNode
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import memory_repository, pull, put

HEAD = Head(b"", b"", 2, 0, 1, 0, 7)
QUIET = {"X-AeorSync-Quiet": "1"}


def committed(*via: int) -> Committed:
    changes = tuple(Change(seq, b"a", 0, 2, v) for seq, v in enumerate(via, 1))
    return Committed(HEAD, changes)


@pytest.mark.parametrize(
    ("commits", "asker", "news"),
    [
        ([committed(5)], 5, False),
        ([committed(5, 5), committed(5)], 5, False),
        ([committed(5, 6)], 5, True),
        ([committed(5), committed(0)], 5, True),
        ([committed(0)], 0, True),
        ([committed(5)], 0, True),
        ([committed(5)], 6, True),
    ],
)
def test_changes_from_the_requesting_node_are_not_relevant_to_it(
    commits: list[Committed], asker: int, *, news: bool
) -> None:
    assert has_relevant_changes(Batch(commits, lagged=False), asker) is news
    assert has_relevant_changes(Batch(commits, lagged=True), asker)


async def test_peer_receives_the_root_and_its_changes_but_no_echo(
    there: ServedNode,
) -> None:
    repository, token = there.repository, there.here.mint(scope=SYNC_SCOPE)
    async with (
        there.listen("/sync/events?node_id=5", token) as theirs,
        there.listen("/sync/events?node_id=6", token) as others,
    ):
        hello, head = await theirs.event(), repository.head
        assert (hello.kind, hello.data["root_hash"]) == ("hello", head.root.hex())
        assert (hello.data["node_id"], hello.data["seq"]) == (7, head.seq)
        assert hello.data["database"] == repository.database_id
        await others.event()
        with closing(memory_repository(node=5)) as source:
            put(source, "/from5", b"1")
            pull(repository, source)
        assert (await others.next_of_kind("root")).data["seq"] == repository.head.seq
        put(repository, "/ours", b"2")
        head = repository.head
        assert (await theirs.next_of_kind("root")).data == {
            "root_hash": head.root.hex(),
            "seq": head.seq,
        }


async def test_changes_a_peer_pulls_itself_are_reported_with_the_next_heartbeat(
    there: ServedNode,
) -> None:
    node = there.here.node
    token = there.here.mint(scope=SYNC_SCOPE)
    node.member.guarantees.positions.record_acknowledgement(
        6, 0, SyncAcknowledgement(None, hears=[5]), ""
    )
    source = memory_repository(node=5)
    path, seldom = "/sync/events?node_id=6", {"X-AeorSync-Pulse": "60"}
    async with (
        there.listen(path, token, **seldom) as late,
        there.listen(path, token, **{"X-AeorSync-Pulse": "1"}) as soon,
        there.listen("/sync/events?node_id=7", token, **seldom) as others,
    ):
        for stream in (late, soon, others):
            await stream.event()
        for name in "abc":
            put(source, f"/{name}", b"1")
            pull(node.repository, source)
            assert (await others.next_of_kind("root")).data["via"] == [5]
        head = node.repository.head
        while (moved := (await soon.next_of_kind("root")).data)["seq"] != head.seq:
            pass
        assert moved["via"] == [5]
        assert (moved["root_hash"], moved["graves_hash"]) == (
            head.root.hex(),
            head.tombstone_root.hex(),
        )
        # A local write is reported immediately.
        put(node.repository, "/ours", b"2")
        assert "via" not in (await late.next_of_kind("root")).data
    source.close()


async def test_many_commits_are_one_event_and_a_stream_ends_with_its_node(
    there: ServedNode,
) -> None:
    async with there.listen("/sync/events") as stream:
        await stream.event()
        for _ in range(2000):
            there.here.node.bus.publish(committed(0))
        put(there.repository, "/a", b"1")
        while (await stream.next_of_kind("root")).data["seq"] != there.repository.head.seq:
            pass
        there.here.node.bus.close()
        assert len(stream.seen + await stream.read_remaining()) <= 3


async def test_stream_sends_heartbeats_with_the_node_clock(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sse, "HEARTBEAT_INTERVAL_S", 0.05)

    async with there.listen("/sync/events") as stream:
        for _ in range(2):
            beat = await stream.next_of_kind("heartbeat")
            assert set(beat.data["clock"]) == {"intent_time", "construct_time", "node_id"}
            assert beat.data["clock"]["node_id"] == 7


def test_invalid_node_id_is_rejected(call: NodeClient) -> None:
    assert call.status("GET", "/sync/events?node_id=x") == 400


async def test_quiet_peer_gets_a_relayed_change_only_as_the_state_in_one_heartbeat(
    there: ServedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sse, "HEARTBEAT_INTERVAL_S", 0.05)
    node, token = there.here.node, there.here.mint(scope=SYNC_SCOPE)
    taken = SyncAcknowledgement(None, hears=[5])
    node.member.guarantees.positions.record_acknowledgement(6, 0, taken, "")
    async with there.listen("/sync/events?node_id=6", token, **QUIET) as stream:
        assert "state" in (await stream.event()).data
        with closing(memory_repository(node=5)) as source:
            put(source, "/a", b"1")
            pull(node.repository, source)
        while "state" not in (event := await stream.event()).data:
            assert event.kind == "heartbeat"
        head, (digest, cursor, is_connected) = node.repository.head, event.data["state"]
        roots = (head.root.hex() + head.tombstone_root.hex()).encode()
        assert urlsafe_b64decode(digest) == blake3(roots).digest(15)
        assert (parse_cursor(cursor).seq, is_connected) == (head.seq, False)
        assert set((await stream.event()).data) == {"clock"}


async def test_new_stream_of_a_quiet_peer_requests_its_position_while_a_client_waits(
    there: ServedNode,
) -> None:
    await there.here.node.member.guarantees.writers.begin("quorum")
    token = there.here.mint(scope=SYNC_SCOPE)
    async with there.listen("/sync/events?node_id=6", token, **QUIET) as stream:
        assert (await stream.next_of_kind("root")).data["awaited"]


def test_digest_stands_only_for_the_lists_of_the_last_acknowledgement(call: NodeClient) -> None:
    post = partial(
        call,
        "POST",
        "/sync/cycles",
        token=call.here.mint(scope=SYNC_SCOPE),
        headers={"X-AeorSync-From": "6"},
    )
    short = {"taken": {"cursor": None}, "lists": "00"}
    assert post(json=short).status_code == 409
    full = {"taken": {"cursor": None, "standing": {"members": [7, 6]}, "hears": [7, 5]}}
    digest = post(json=full).json()["lists"]
    assert post(json=short).status_code == 409
    assert post(json=short | {"lists": digest}).json()["lists"] == digest
    position = call.here.node.member.guarantees.positions.for_node(6)
    assert (position.members, position.direct_sources) == ({6, 7}, {5, 7})


def headers_of_run(run: str) -> dict[str, str]:
    return {FROM_HEADER: "5", RUN_HEADER: run}


async def request_status(there: ServedNode, run: str) -> int:
    """Return the status of a request from one run of node 5."""
    token = there.here.mint(scope=SYNC_SCOPE)
    reply = await there.call("POST", "/sync/diff", token, json={}, headers=headers_of_run(run))
    return reply.status_code


@pytest.fixture
def checks_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Check a stream's caller at each wakeup, and allow no time for late requests."""
    monkeypatch.setattr(sse, "ACCESS_CHECK_INTERVAL_S", -2.0)
    monkeypatch.setattr("aeorsync.node.cluster.members.roster.LATE_REQUEST_GRACE_S", -1.0)


@pytest.mark.usefixtures("checks_at_once")
async def test_stream_left_open_by_a_power_cut_does_not_make_the_restarted_node_a_clone(
    there: ServedNode,
) -> None:
    token = there.here.mint(scope=SYNC_SCOPE)
    async with there.listen("/sync/events?node_id=5", token, **headers_of_run("a1")) as abandoned:
        await abandoned.event()
        assert await request_status(there, "b2") == 200
        put(there.repository, "/wakes the stream", b"1")
        await abandoned.next_of_kind("root")
        assert await request_status(there, "b2") == 200


@pytest.mark.usefixtures("checks_at_once")
async def test_open_stream_of_a_clone_ends_once_the_clone_is_detected(there: ServedNode) -> None:
    token = there.here.mint(scope=SYNC_SCOPE)
    assert await request_status(there, "a1") == 200
    async with there.listen("/sync/events?node_id=5", token, **headers_of_run("b2")) as clone:
        await clone.event()
        assert await request_status(there, "a1") == 200
        put(there.repository, "/wakes the stream", b"1")
        assert "root" not in {event.kind for event in await clone.read_remaining()}
    assert await request_status(there, "b2") == 403
