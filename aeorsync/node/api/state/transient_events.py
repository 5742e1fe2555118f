"""Transient events that are not in the feed: tasks, garbage collections and imports.

Event streams send them. The last `MAX_BUFFERED` are buffered, so that every open stream can send
them. A disconnected client misses them.
"""

from collections import deque
from dataclasses import dataclass
from typing import Final, Literal
from uuid import UUID

import msgspec

from aeorsync.core.paths import TreePath

MAX_BUFFERED: Final = 256
LINKS_USED: Final = "public_links_used"


class LinkUsed(msgspec.Struct, frozen=True):
    """A download or upload through a public link.

    Attributes:
        key_id: Id of the link.
        label: Label of the link's key.
        action: The type of use.
        path: The file or folder.
    """

    key_id: UUID
    label: str | None
    action: Literal["download", "hand_in"]
    path: TreePath


class LinksUsed(msgspec.Struct, frozen=True):
    """The payload of `LINKS_USED`. Only callers that may read the path receive it."""

    links: tuple[LinkUsed]


@dataclass(frozen=True, slots=True)
class TransientEvent:
    """One transient event."""

    number: int  # counts up from 1
    kind: str
    at_ms: int  # when it happened, in milliseconds since the Unix epoch
    payload: object  # data of the event; its type depends on ``kind``


class TransientEvents:
    """A buffer of the most recent transient events. Used on a single event loop."""

    def __init__(self) -> None:
        self.last_number = 0
        self._events: deque[TransientEvent] = deque(maxlen=MAX_BUFFERED)

    def post(self, kind: str, at_ms: int, payload: object) -> None:
        """Add an event; streams send it when the bus next wakes them."""
        self.last_number += 1
        self._events.append(TransientEvent(self.last_number, kind, at_ms, payload))

    def events_after(self, number: int) -> list[TransientEvent]:
        """Return the events after a number, oldest first."""
        if number >= self.last_number:
            return []
        return [event for event in self._events if event.number > number]
