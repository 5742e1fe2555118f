"""Holds the latest report of each node, and decides which reports to pass on to a peer.

A report counts only while it keeps being confirmed. Each heartbeat confirms the sender's own
report, and with an unchanged digest also those that the sender has relayed. An idle cluster thus
sends nothing but its heartbeats. A node relays a report only to peers that have no connection with
its author. The age grows with each hop, so a report that circulates without its author expires.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.core.encoders import encode_msgpack
from aeorsync.node.cluster.safety.parts import Parts, short_digest
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import wait_for_event
from aeorsync.wire.limits import KIB
from aeorsync.wire.node_reports import MAX_WANTED_PARTS, NodeReport, RelayedReport, ReportExchange

MAX_SILENCE_S: Final = 40.0
"""A peer's reports no longer count if it has not confirmed them for this long."""
MAX_AGE_S: Final = 120.0
"""A relayed report no longer counts at this age."""
_MAX_REFRESH_S: Final = 600.0
"""A node whose update takes longer, as on a disk that hangs, no longer claims to have any file."""
_MAX_FETCH_S: Final = 30.0
"""A node's previous inventory counts this long while the parts of its new one are fetched."""
_AGE_STEP_S: Final = 20
"""Ages are rounded up to steps that are longer than a heartbeat, so that they stay the same."""
_PART_BYTES_PER_MESSAGE: Final = 48 * KIB
_REFRESH_WAIT_S: Final = 1.0
_WITHHELD_TEXT: Final = "Something needs attention. To see what, run aeorsync status there."


class AgedReport(NamedTuple):
    """A report, with the greatest possible time since its author confirmed it."""

    report: NodeReport
    age_s: float
    peer_id: int  # the peer that sent it
    counts: bool  # False if it is too old, or the connection to that peer has ended


@dataclass(slots=True)
class _PeerReports:
    """What one peer has sent last. Times are monotonic seconds."""

    report: NodeReport
    confirmed_at: float
    is_connected: bool = True
    relayed: list[RelayedReport] = field(default_factory=list)
    relayed_digest: str = ""
    relayed_confirmed_at: float = 0.0


class ReportTable:
    """The reports of all nodes. Belongs to one event loop.

    `api.cluster.node_reports` keeps `own` and `members` up to date.
    """

    def __init__(self, node_id: int, wall: WallClock) -> None:
        self.node_id = node_id
        self.own = NodeReport()
        self.members = frozenset({node_id})
        self.parts = Parts()
        self.refresh_requested = asyncio.Event()
        # How often the peers that this node cannot reach were asked for their reports.
        self.report_requests = 0
        self._wall = wall
        self._peers: dict[int, _PeerReports] = {}
        self._expired: dict[
            int, tuple[AgedReport, float]
        ] = {}  # with the time at which it was old
        # The last inventory of each node whose parts were all here, and when it was still current.
        self._complete: dict[int, tuple[bytes, float]] = {}
        self._next_refresh = asyncio.Event()
        self._refresh_began_at = wall.monotonic()

    # Reading

    def latest(self) -> dict[int, AgedReport]:
        """Return the best report of each member that has ever sent one, this node included."""
        best = {self.node_id: AgedReport(self.own, 0.0, self.node_id, counts=True)}
        for node_id, candidate in self._candidates():
            known = best.get(node_id)
            if node_id in self.members and (known is None or _rank(candidate) < _rank(known)):
                best[node_id] = candidate
        return best

    def current(self) -> dict[int, NodeReport]:
        """Return the reports that count. Silent nodes have none."""
        return {node_id: one.report for node_id, one in self.latest().items() if one.counts}

    def inventories(self) -> dict[int, list[bytes | None]]:
        """Return the buckets of each reporting node that has counted its files."""
        return {
            node: self.parts.buckets_of(one) for node, one in self._usable_inventories().items()
        }

    def _usable_inventories(self) -> dict[int, bytes]:
        now, usable = self._wall.monotonic(), {}
        for node_id, report in self.current().items():
            if report.inventory is None:
                continue
            if not self.parts.missing_from(report.inventory):
                self._complete[node_id] = report.inventory, now
            previous, current_at = self._complete.get(node_id, (report.inventory, now))
            usable[node_id] = previous if now - current_at < _MAX_FETCH_S else report.inventory
        return usable

    def has_heard_since(self, peer_id: int, since: float) -> bool:
        """Return whether a peer has sent its report and its inventory since a monotonic time."""
        peer = self._peers.get(peer_id)
        is_new = peer is not None and peer.confirmed_at >= since
        return is_new and not self.parts_wanted_from(peer_id)

    def _candidates(self) -> Iterator[tuple[int, AgedReport]]:
        now = self._wall.monotonic()
        for node_id, (aged, then) in self._expired.items():
            yield node_id, aged._replace(age_s=aged.age_s + now - then)
        for peer_id, peer in self._peers.items():
            silence_s = now - peer.confirmed_at
            counts = peer.is_connected and silence_s < MAX_SILENCE_S
            yield peer_id, AgedReport(peer.report, silence_s, peer_id, counts)
            silence_s = now - peer.relayed_confirmed_at
            counts = peer.is_connected and silence_s < MAX_SILENCE_S
            for one in peer.relayed:
                age_s = one.age_s + silence_s
                yield (
                    one.node_id,
                    AgedReport(one.report, age_s, peer_id, counts and age_s < MAX_AGE_S),
                )

    # This node's own report

    async def refresh_own(self) -> None:
        """Have this node's report updated, and wait briefly. A large update takes longer."""
        self.refresh_requested.set()
        await wait_for_event(self._next_refresh, _REFRESH_WAIT_S)

    def begin_refresh(self) -> asyncio.Event:
        """Return the event to set when the update that begins now has ended."""
        self.refresh_requested.clear()
        self._refresh_began_at = self._wall.monotonic()
        finished, self._next_refresh = self._next_refresh, asyncio.Event()
        return finished

    def drop_unused_parts(self) -> None:
        """Drop the parts of the inventories that no report refers to any more."""
        reported = {one.inventory for one in self.current().values() if one.inventory}
        self.parts.keep_only(reported.union(self._usable_inventories().values()))

    # Receiving

    def record_heartbeat(self, peer_id: int, report: NodeReport, relayed_digest: str) -> bool:
        """Record a peer's report; return whether the reports that it relays are unchanged."""
        now = self._wall.monotonic()
        peer = self._peers.setdefault(peer_id, _PeerReports(report, now))
        peer.report, peer.confirmed_at, peer.is_connected = report, now, True
        if not relayed_digest:
            self._replace_relayed(peer, [], "")
        if relayed_digest == peer.relayed_digest:
            peer.relayed_confirmed_at = now
        return relayed_digest == peer.relayed_digest

    def record_exchange(self, peer_id: int, message: ReportExchange) -> None:
        """Record the reports and parts that a peer has sent."""
        self.record_heartbeat(peer_id, message.report, message.relayed_digest)
        self._replace_relayed(self._peers[peer_id], message.relayed, message.relayed_digest)
        for part in message.parts:
            self.parts.add(part)

    def record_disconnect(self, peer_id: int) -> None:
        """Stop counting what a peer has sent, until it confirms it again."""
        if peer := self._peers.get(peer_id):
            peer.is_connected = False

    def _replace_relayed(
        self, peer: _PeerReports, relayed: list[RelayedReport], digest: str
    ) -> None:
        for one in peer.relayed:
            if one.node_id in self.members:
                aged = AgedReport(one.report, one.age_s, one.node_id, counts=False)
                self._expired[one.node_id] = aged, peer.relayed_confirmed_at
        peer.relayed, peer.relayed_digest = relayed, digest
        peer.relayed_confirmed_at = self._wall.monotonic()

    # Sending

    def reports_for(self, peer_id: int, *, is_filtered: bool) -> ReportExchange:
        """Return the reports for a peer. One with a filter gets no texts that may name files."""
        if self._wall.monotonic() - self._refresh_began_at > _MAX_REFRESH_S:
            self.own = replace(self.own, inventory=None)
        latest = self.latest()
        listener = latest.get(peer_id)
        relayed = [
            RelayedReport(
                node_id,
                (int(one.age_s) // _AGE_STEP_S + 1) * _AGE_STEP_S,
                _without_names(one.report) if is_filtered else one.report,
            )
            for node_id, one in sorted(latest.items())
            if one.counts and listener is not None
            if node_id not in {self.node_id, peer_id} and one.peer_id != peer_id
            if not (
                has_connection(listener.report, node_id) or has_connection(one.report, peer_id)
            )
        ]
        return ReportExchange(
            report=_without_names(self.own) if is_filtered else self.own,
            relayed=relayed,
            relayed_digest=short_digest(encode_msgpack(relayed)).hex() if relayed else "",
        )

    def message_for(
        self, peer_id: int, wanted: list[bytes], *, is_filtered: bool
    ) -> ReportExchange:
        """Return the reports for a peer, with some of the parts that it has asked for."""
        parts, size = [], 0
        for digest in wanted:
            part = self.parts.get(digest)
            if part is not None and size < _PART_BYTES_PER_MESSAGE:
                parts.append(part)
                size += len(part)
        message = self.reports_for(peer_id, is_filtered=is_filtered)
        return replace(message, parts=parts, wanted=self.parts_wanted_from(peer_id))

    def parts_wanted_from(self, peer_id: int) -> list[bytes]:
        """Return the digests of the missing parts of the inventories that a peer has reported."""
        peer = self._peers.get(peer_id)
        if peer is None or self.own.inventory is None:  # most parts will equal this node's own
            return []
        reports = [peer.report, *(one.report for one in peer.relayed)]
        inventories = dict.fromkeys(one.inventory for one in reports if one.inventory)
        missing = (digest for one in inventories for digest in self.parts.missing_from(one))
        return list(dict.fromkeys(missing))[:MAX_WANTED_PARTS]


def has_connection(report: NodeReport, node_id: int) -> bool:
    """Return whether the author of a report has an active connection to a node."""
    return report.reaches is None or node_id in report.reaches


def _rank(candidate: AgedReport) -> tuple[bool, float]:
    return not candidate.counts, candidate.age_s


def _without_names(report: NodeReport) -> NodeReport:
    entries = (replace(entry, text=_WITHHELD_TEXT, command="") for entry in report.attention)
    return replace(report, attention=tuple(entries))
