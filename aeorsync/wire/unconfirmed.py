"""The report of the nodes that have not confirmed a change of access.

It is sent as JSON in the header `wire.headers.UNCONFIRMED`.
"""

import json
from collections.abc import Sequence
from typing import Final

import msgspec

ACCESS_CHANGE_TIMEOUT_S: Final = 3.0
"""Seconds that a change of access waits for the connected nodes."""
MAX_REPORT_BYTES: Final = 2000
"""nginx refuses a response whose headers together exceed 4 kB."""


class UnconfirmedNode(msgspec.Struct, frozen=True):
    """A node that has not confirmed a change. It may have received the change nevertheless."""

    node_id: int
    name: str
    reason: str  # `timeout`, `offline`, `paused` or `indirect`


class Unconfirmed(msgspec.Struct, frozen=True):
    """The nodes that have not confirmed a change."""

    count: int
    nodes: list[UnconfirmedNode]  # as many as fit in the header


def format_unconfirmed(nodes: Sequence[UnconfirmedNode]) -> str:
    """Return the value of the header, in ASCII."""
    listed = list(nodes)
    while True:
        report = msgspec.to_builtins(Unconfirmed(len(nodes), listed))
        text = json.dumps(report, separators=(",", ":"))
        if len(text) <= MAX_REPORT_BYTES:
            return text
        listed.pop()
