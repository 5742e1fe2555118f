"""Transient events (garbage collection, imports, metrics) and the `/events/me` stream."""

import pytest

from aeorsync.node.api.web import sse
from tests.api.streams import ServedNode


@pytest.fixture
def fast_beat(monkeypatch: pytest.MonkeyPatch) -> None:

    monkeypatch.setattr(sse, "HEARTBEAT_INTERVAL_S", 0.05)


async def test_root_receives_gc_started_and_completed_events(there: ServedNode) -> None:
    async with there.listen("/system/events?events=gc_started,gc_completed") as stream:
        await stream.event()
        await there.call("POST", "/system/gc?dry_run=true")
        done = (await there.call("POST", "/system/gc")).json()
        assert (await stream.event()).kind == "gc_started"
        told = await stream.event()
        assert told.kind == "gc_completed"
        payload = told.data["payload"]
        assert payload["live_entries"] == done["live_entries"]
        assert (payload["dry_run"], "duration_ms" in payload) == (False, True)


async def test_root_receives_import_events(there: ServedNode) -> None:
    await there.call("PUT", "/files/a", content=b"1")
    sent = (await there.call("POST", "/versions/export")).content
    async with there.listen("/system/events?events=imports_completed") as stream:
        await stream.event()
        reply = await there.call("POST", "/versions/import", content=sent)
        assert (await stream.event()).data["payload"] == reply.json()


@pytest.mark.usefixtures("fast_beat")
async def test_root_receives_metrics_with_each_heartbeat(there: ServedNode) -> None:

    async with there.listen("/system/events") as stream:
        told = await stream.next_of_kind("metrics")
        assert told.data["payload"]["identity"]["node_id"] == 7
        await stream.next_of_kind("heartbeat")


@pytest.mark.usefixtures("fast_beat")
async def test_restricted_key_receives_no_transient_events(there: ServedNode) -> None:

    key = there.here.key(("/**", "crudlify"), ("/", "crudlify"))
    async with there.listen("/system/events", token=key) as stream, there.here.client() as client:
        await client.post("/system/gc")
        texts, heard = stream.response.aiter_text(), ""
        while heard.count("\n\n") < 5:
            heard += await anext(texts)
        kinds = {line for line in heard.split("\n") if line.startswith("event: ")}
        assert kinds <= {"event: server_ready", "event: heartbeat"}


@pytest.mark.usefixtures("fast_beat")
async def test_personal_event_stream_sends_only_pings(there: ServedNode) -> None:

    async with there.listen("/events/me") as stream, there.here.client() as client:
        await client.put("/files/a", content=b"1")
        texts = stream.response.aiter_text()
        heard = ""
        while heard.count("\n\n") < 3:
            heard += await anext(texts)
        assert set(heard.split("\n\n")) == {": ping", ""}
