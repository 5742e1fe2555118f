"""The event stream: which events are delivered, and that a reconnect loses none."""

from contextlib import closing
from itertools import islice
from pathlib import Path

import pytest

from aeorsync.client import AsyncClient, Client
from aeorsync.client.model import Event
from aeorsync.errors import UnavailableError
from tests.support.loopback.ports import REFUSING_URL
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.loops import run


def paths(events: list[Event]) -> list[str]:
    told = [entry for event in events for entry in event.payload.get("entries", [])]
    return [entry["path"] for entry in told if entry["entry_type"] == "file"]


def test_folder_events_are_delivered_from_the_time_of_connecting(
    client: Client, folder: str
) -> None:
    with closing(client.events(["entries_created", "connected"], prefix=folder)) as events:
        assert next(events).kind == "connected"
        for name in ("a", "b"):
            client.put(f"/elsewhere{folder}/{name}", b"x")
            client.put(f"{folder}/{name}", b"x")
            event = next(events)
            assert (event.kind, paths([event])) == ("entries_created", [f"{folder}/{name}"])
            assert event.id
            assert event.timestamp


def test_recent_events_can_be_replayed_first(client: Client, folder: str) -> None:
    for name in ("a", "b", "c"):
        client.put(f"{folder}/{name}", b"x")
    with closing(client.events("entries_created", folder, last=2)) as events:
        assert paths(list(islice(events, 2))) == [f"{folder}/b", f"{folder}/c"]
        client.put(f"{folder}/new", b"x")
        assert paths([next(events)]) == [f"{folder}/new"]


def test_reset_event_is_delivered_regardless_of_the_kinds_filter(
    client: Client, folder: str
) -> None:
    kinds = ["connected", "entries_created"]
    with closing(client.events(kinds, folder, last_id="1-00000000deadbeef")) as events:
        assert next(events).kind == "connected"
        client.put(f"{folder}/a", b"x")
        assert next(events).kind == "reset"


def test_missed_events_are_delivered_after_reconnecting(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "data") as node, Client(node.url, node.key) as client:
        events = client.events(["entries_created", "connected"], prefix="/f")
        next(events)
        told = (path for event in events for path in paths([event]))
        client.put("/f/a", b"x")
        assert next(told) == "/f/a"
        node.kill()
        node.start()
        for path in ("/f/b", "/f/c"):
            client.put(path, b"x")
        assert list(islice(told, 2)) == ["/f/b", "/f/c"]
        events.close()


def test_event_stream_fails_if_the_server_has_never_responded() -> None:
    async def main() -> None:
        async with AsyncClient(REFUSING_URL) as client:
            with pytest.raises(UnavailableError):
                await anext(client.events())

    run(main(), seconds=10)
