"""The deletions of a pass that wait for new files. `stages.waiting_deletions` finds them."""

from collections.abc import Set as AbstractSet

import msgspec

from aeorsync.device.folder.model.local import SyncedState


class WaitingDeletions(msgspec.Struct, frozen=True, array_like=True):
    """Deletions that are sent once the server has some new files.

    Attributes:
        is_move: Whether the one deleted file is known to be the new one.
    """

    paths: frozenset[str]
    new_files: frozenset[str]
    is_move: bool = False


class DeletionOrder(msgspec.Struct):
    """Decides which deletions may be in a commit.

    Attributes:
        groups_by_path: The group of each deletion.
        exempt: The deletions that never wait.
        unreadable_siblings: The synced folders that could not be searched for the deleted files.
        former_states: The synced states of renamed and edited files, by their new paths.
        sent_or_excluded: The paths that need no commit any more.
        postponed: The deletions that were kept out of a commit.
    """

    groups_by_path: dict[str, WaitingDeletions] = {}
    exempt: set[str] = set()
    unreadable_siblings: set[str] = set()
    former_states: dict[str, SyncedState] = {}
    sent_or_excluded: set[str] = set()
    postponed: set[str] = set()

    def postpone_among(self, deletions: AbstractSet[str], uploads: AbstractSet[str]) -> set[str]:
        """Return the ``deletions`` that must not be in a commit with these ``uploads``."""
        waiting = set[str]()
        groups = self.groups_by_path
        for group in {groups[path] for path in deletions if path in groups}:
            unsent = (path for path in group.new_files if path not in self.sent_or_excluded)
            may_be_elsewhere = bool(self.unreadable_siblings) and not group.is_move
            if may_be_elsewhere or not all(path in uploads for path in unsent):
                waiting |= group.paths & deletions
        waiting -= self.exempt
        self.postponed |= waiting
        return waiting
