"""Collects the results of the passes that a session reports together."""

from collections.abc import Callable

import msgspec

from aeorsync.device.folder.context import PassStats, UrgentChanges
from aeorsync.device.folder.model import local


class SyncRun(msgspec.Struct):
    """One or more passes that are reported as one.

    Attributes:
        began: Monotonic start time.
        paths: The local paths that were scanned, or None for all.
        needs_full_pass: Whether its last pass has asked for a full one.
    """

    began: float
    urgent_changes: UrgentChanges = msgspec.field(default_factory=UrgentChanges)
    paths: frozenset[str] | None = frozenset()
    needs_full_pass: bool = False
    stats: PassStats = msgspec.field(default_factory=PassStats)

    def make_recheck_test(self) -> Callable[[str], bool]:
        """Return a test of whether the run would have reported the problem at a path again."""
        if self.paths is None:
            return lambda _: True
        solved = set(map(local.printable, self.stats.synced_paths))
        scanned = set(map(local.printable, self.paths))

        def was_rechecked(path: str) -> bool:
            shown = local.printable(path)
            return shown in solved or shown in scanned or local.is_within(shown, scanned)

        return was_rechecked

    def pop_fixed_paths(self, problem_paths: set[str]) -> list[str]:
        """Return the paths whose problems are gone, and update the set of problem paths."""
        absent = sorted(problem_paths - self.stats.problems.keys())
        fixed = []
        if absent:
            was_rechecked = self.make_recheck_test()
            fixed = [path for path in absent if was_rechecked(path)]
        problem_paths.difference_update(fixed)
        problem_paths.update(self.stats.problems)
        return fixed
