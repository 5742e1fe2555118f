"""The events and the metrics that live queries and live searches have in common."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import msgspec

from aeorsync.core.paths import TreePath
from aeorsync.errors import AeorError
from aeorsync.node.api.file_events import encode_envelope
from aeorsync.node.api.state.counters import SubscriptionType
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.api.web.sse import EVENT_STREAM_TYPE, format_event

OVERLOAD_PAUSE_S: Final = 1.0
"""Seconds for which a stream waits if its caller has too many long requests."""
RESET_REASON: Final = (
    "the changes are no longer available; discard all results, which will be resent"
)


class Left(msgspec.Struct, frozen=True):
    """An entry that no longer matches.

    Attributes:
        path: The former path of the entry.
        entry_type: Its former type: 2 for a file, 3 for a folder, 8 for a symlink.
    """

    path: TreePath
    entry_type: int


def is_subscription(call: Call) -> bool:
    """Whether the caller asks for an event stream."""
    return EVENT_STREAM_TYPE in call.request.headers.get("accept", "")


@contextmanager
def counting_refusal(call: Call, subscription: SubscriptionType) -> Iterator[None]:
    """Count a subscription as refused if this block raises an error."""
    try:
        yield
    except AeorError:
        if is_subscription(call):
            call.node.counters.subscriptions[subscription].registrations["refused"] += 1
        raise


def format_change(
    node: Node, subscription: SubscriptionType, kind: str, event_id: str, payload: object
) -> bytes:
    """Serialize an event, and count it. Thread-safe."""
    node.counters.record_update(subscription, "sent", kind)
    return format_event(
        kind, encode_envelope(kind, event_id, node.wall.now_ms(), payload), event_id
    )
