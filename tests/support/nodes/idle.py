"""Waits until nodes and clients have finished all their work.

    a.put("/file")
    await_idle(a, b)
    assert b.read("/file") is not None

Each participant reports its `Activity`. One round of reports proves nothing, because work can move
from a participant that was not asked yet to one that already was. Two consecutive rounds without
work and with equal progress prove that all participants were idle at the moment between them.

Waiting never starts a pull or a scan, so a lost notification still fails a test.
"""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol


@dataclass(frozen=True, slots=True)
class Activity:
    """The state of one participant at one moment.

    Attributes:
        busy: A description of each piece of work that is running or queued.
        progress: A value that differs from all earlier ones after the participant has done work.
        node_id: The id of a node; None for a client.
        unconnected: The reason why an enabled peer connection is not active, by node id.
        sent: The position in the event stream to each peer, by node id.
        received: The position in the event stream from each peer, by node id.
    """

    busy: Sequence[str] = ()
    progress: object = None
    node_id: int | None = None
    unconnected: Mapping[int, str] = field(default_factory=dict)
    sent: Mapping[int, int] = field(default_factory=dict)
    received: Mapping[int, int] = field(default_factory=dict)


class Participant(Protocol):
    """A node or client that `await_idle` can wait for. Its `str` names it in a timeout."""

    def activity(self) -> Activity:
        """Return the current state, without causing any work."""


def await_idle(*participants: Participant, seconds: float = 60) -> None:
    """Wait until all participants are idle at the same moment.

    Nodes must also be connected to each other, unless their peer connection is paused. Peers that
    are not passed may be offline.

    Raises:
        TimeoutError: Work remained. The message lists it.
    """
    began = time.monotonic()
    idle_round: list[Activity] | None = None
    while True:
        activities = [participant.activity() for participant in participants]
        remaining = _remaining_work(participants, activities)
        if not remaining and activities == idle_round:
            return
        waited = time.monotonic() - began
        if waited > seconds:
            lines = remaining or ["new work keeps arriving"]
            raise TimeoutError("\n  ".join([f"not idle after {seconds} s:", *lines]))
        if remaining or idle_round is not None:
            time.sleep(min(0.02 + waited / 2, 0.25))
        idle_round = None if remaining else activities


def _remaining_work(
    participants: Sequence[Participant], activities: Sequence[Activity]
) -> list[str]:
    nodes = {activity.node_id: activity for activity in activities}
    remaining = []
    for participant, activity in zip(participants, activities, strict=True):
        remaining += [f"{participant}: {work}" for work in activity.busy]
        remaining += [
            f"{participant}: not connected to node {peer_id}: {reason}"
            for peer_id, reason in activity.unconnected.items()
            if peer_id in nodes
        ]
        remaining += [
            f"{participant}: has not received all events of node {peer_id}"
            for peer_id, position in activity.received.items()
            if peer_id in nodes and nodes[peer_id].sent.get(activity.node_id or 0) != position
        ]
    return remaining
