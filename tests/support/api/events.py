"""Causes events, and reads the paths that they report."""

from tests.api.streams import Event, ServedNode, Stream
from tests.support.storage.repositories import put

EVENTS = "/system/events"


def write(there: ServedNode, *paths: str, data: bytes = b"1") -> None:
    for path in paths:
        put(there.repository, path, data)


def paths(event: Event) -> list[str]:
    return [entry["path"] for entry in event.data["payload"]["entries"]]


async def read_reported_paths(stream: Stream, count: int) -> list[tuple[str | None, list[str]]]:
    """Read path events until ``count`` paths have been reported."""
    found: list[tuple[str | None, list[str]]] = []
    while sum(len(names) for _, names in found) < count:
        event = await stream.event()
        if event.kind is not None and "entries" in event.data["payload"]:
            found.append((event.kind, paths(event)))
    return found
