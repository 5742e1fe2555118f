"""Turns the counts of copies and the nodes' reports into sentences. They never name a file."""

from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from enum import IntEnum
from functools import cached_property
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.core.plurals import format_count, format_size, join_first
from aeorsync.node.cluster.safety.table import AgedReport, has_connection
from aeorsync.node.cluster.safety.tally import Counts, Tally
from aeorsync.wire.node_reports import BatchProgress, NodeReport, Shortfall

_MAX_NAMES: Final = 3
_UNITS: Final = (("day", 86_400, 2), ("hour", 3600, 1), ("minute", 60, 1))
"""Each unit of time, with its seconds and the number from which it is used."""


class Cause(IntEnum):
    """Why a node may lack files. Of several causes, the first one is named."""

    FULL = 1
    REJECTING = 2
    UNKNOWN = 3
    STUCK = 4
    RECEIVING = 5
    COMPARING = 6
    PAUSED = 7
    DAMAGED = 8
    OVERDUE = 9  # the node is connected to a holder, and nothing explains the missing copy
    PARTIAL = 10
    UNCONFIRMED = 11


_EXPECTED_CAUSES: Final = {Cause.RECEIVING, Cause.PARTIAL}
"""Causes that need no attention, however long they last."""


class Explanation(NamedTuple):
    """A cause, and a clause that names the node."""

    cause: Cause
    text: str


def format_age(seconds: float) -> str:
    """Return a length of time in its largest unit, like ``3 hours``."""
    for unit, unit_s, least in _UNITS:
        if seconds >= least * unit_s:
            return format_count(int(seconds // unit_s), unit)
    return "less than a minute"


@dataclass(frozen=True)
class ClusterView:
    """What this node knows about all members at one moment."""

    members: AbstractSet[int]
    names: Mapping[int, str]
    latest: Mapping[int, AgedReport]
    compared: AbstractSet[int]  # see `Tally.compared`

    @cached_property
    def current(self) -> dict[int, NodeReport]:
        """The reports that count."""
        return {node_id: one.report for node_id, one in self.latest.items() if one.counts}

    @property
    def unknown(self) -> list[int]:
        """The members that do not report which files they store. A sole member need not."""
        counted = {node_id for node_id, report in self.current.items() if report.inventory}
        return sorted(self.members - counted) if len(self.members) > 1 else []

    def name(self, node_id: int) -> str:
        """Return the name of a node, or else its id."""
        return self.names.get(node_id) or f"node {node_id}"

    def transfer_to(self, node_id: int) -> BatchProgress | None:
        """Return the largest transfer to a node. A push is reported by its sender."""
        if node_id not in self.current:
            return None
        pushes = (report.pushing.get(node_id) for report in self.current.values())
        transfers = filter(None, (self.current[node_id].receiving, *pushes))
        return max(transfers, key=lambda one: one.bytes_left, default=None)

    def describe_silence(self, node_id: int) -> str:
        """Return why nothing is known about a node, as words that can follow "is"."""
        if node_id in self.current:
            return "still counting its files"
        if node_id in self.latest:
            return f"silent (last heard {format_age(self.latest[node_id].age_s)} ago)"
        return "silent"

    def describe_unknown_nodes(self) -> str:
        """Return a clause about the members that do not report."""
        first, *others = self.unknown
        text = f"{self.name(first)} is {self.describe_silence(first)}"
        if others:
            text += f", and nothing is known of {self._join_names(others)}"
        return text

    def describe_last_shortfall(self, node_id: int) -> str | None:
        """Return a sentence about the files at risk in a node's last report, if it had any.

        The other nodes may not know these files.
        """
        shortfall = self.latest[node_id].report.shortfall if node_id in self.latest else None
        if shortfall is None or node_id not in shortfall.holders:
            return None
        files = f"{format_count(shortfall.files, 'file')} ({format_size(shortfall.size)})"
        return f"{self.name(node_id)} last reported {files} with too few copies."

    def find_shortfall(self, counts: Counts, own_id: int) -> Shortfall | None:
        """Describe the files with too few copies in this node's tree; None if there are none."""
        by_holders: dict[frozenset[int], tuple[int, int]] = {}
        for group, files in counts.files.items():
            if group.is_at_risk(len(self.members)):
                files_before, size_before = by_holders.get(group.holders, (0, 0))
                by_holders[group.holders] = files_before + files, size_before + counts.sizes[group]
        if not by_holders:
            return None
        # Files that no node has come first, and then the largest set of files.
        worst = min(by_holders, key=lambda one: (len(one), -by_holders[one][0], sorted(one)))
        is_certain = self.compared >= self.members and not self.unknown
        text = self._describe_files(worst, *by_holders[worst], is_certain=is_certain)
        text += f", because {self._explain(worst).text}."
        total_files, total_size = map(sum, zip(*by_holders.values(), strict=True))
        if others := total_files - by_holders[worst][0]:
            text += f" Copies of {format_count(others, 'other file')} are missing too."
        shares = counts.at_risk_by_first_holder(len(self.members))
        return Shortfall(
            total_files,
            total_size,
            text,
            is_certain,
            needs_attention=False,
            holders=tuple(sorted(worst)),
            share=shares.get(own_id, (0, 0)) if is_certain and None not in shares else None,
        )

    def shortfall_to_report(self, tally: Tally, own_id: int) -> Shortfall | None:
        """Return the current shortfall. Only the overdue files decide if it needs attention."""
        shortfall = self.find_shortfall(tally.current, own_id)
        overdue = (one for one in tally.overdue.files if one.is_at_risk(len(self.members)))
        causes = {self._explain(group.holders).cause for group in overdue}
        return shortfall and replace(shortfall, needs_attention=not causes <= _EXPECTED_CAUSES)

    def _describe_files(
        self, holders: frozenset[int], files: int, size: int, *, is_certain: bool
    ) -> str:
        verb = ("is" if files == 1 else "are") + ("" if is_certain and holders else " confirmed")
        place = f"only on {self._join_names(sorted(holders))}" if holders else "on no server"
        return f"{format_count(files, 'file')} ({format_size(size)}) {verb} {place}"

    def _join_names(self, node_ids: list[int]) -> str:
        return join_first(sorted(map(self.name, node_ids)), _MAX_NAMES)

    def _explain(self, holders: frozenset[int]) -> Explanation:
        """Return the most likely reason why no other node has the files of these holders."""
        others = self.members - holders
        first = min(found for node_id in others for found in self._causes_at(node_id, holders))
        damaged = [one for one in others if one in self.current and self.current[one].is_damaged]
        if damaged and (not holders or first.cause > Cause.DAMAGED):
            return Explanation(Cause.DAMAGED, f"data is damaged on {self._join_names(damaged)}")
        return first

    def _causes_at(self, node_id: int, holders: frozenset[int]) -> Iterator[Explanation]:
        name, report = self.name(node_id), self.current.get(node_id)
        if report is None:
            yield Explanation(Cause.UNKNOWN, f"{name} is {self.describe_silence(node_id)}")
            return
        if report.is_full:
            yield Explanation(Cause.FULL, f"{name} is full")
        if report.is_rejecting:
            yield Explanation(Cause.REJECTING, f"{name} rejects changes")
        if report.is_stuck:
            is_cut_off = holders and not any(has_connection(report, one) for one in holders)
            failure = (
                f"reach {self._join_names([*holders])}" if is_cut_off else "fetch the content"
            )
            yield Explanation(Cause.STUCK, f"{name} cannot {failure}")
        if self.transfer_to(node_id):
            yield Explanation(Cause.RECEIVING, f"{name} is still receiving files")
        if report.inventory is None:
            yield Explanation(Cause.COMPARING, f"{name} is {self.describe_silence(node_id)}")
        elif node_id not in self.compared:
            yield Explanation(Cause.COMPARING, f"the files of {name} are still being compared")
        if report.is_paused:
            yield Explanation(Cause.PAUSED, f"{name} has paused syncing")
        senders = [one for one in holders if one in self.current]
        if senders and all(self.current[one].is_replica for one in senders):
            sender = self.name(min(senders))
            yield Explanation(Cause.PAUSED, f"{sender} is a read-only copy, which sends no files")
        if report.is_partial:
            yield Explanation(Cause.PARTIAL, f"{name} is set to sync only some files")
        elif any(has_connection(report, one) for one in holders):
            yield Explanation(Cause.OVERDUE, f"{name} has not reported a copy yet")
        yield Explanation(Cause.UNCONFIRMED, f"{name} has not reported a copy yet")
