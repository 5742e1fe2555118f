"""Finds the paths that a commit puts into conflict, or takes out of it."""

from collections.abc import Callable

from aeorsync.core.merge import VisibleVersions
from aeorsync.core.versions import Entry
from aeorsync.node.storage.commit.path_state import live_versions
from aeorsync.node.storage.tree.views import is_system_key


class ConflictMarks:
    """The conflict marks that one commit changes.

    | entry at a path | in conflict when |
    | --- | --- |
    | a file or a symlink | it has other versions, or entries below it (two nodes created both) |
    | a folder | it has other versions |
    | none | never |
    | a system record | it has other versions |

    A peer may add entries below a file, and any client may delete them. Whenever a path is added
    or deleted, any files among its ancestors are therefore checked too.
    """

    def __init__(
        self, entry: Callable[[bytes], Entry | None], has_inside: Callable[[bytes], bool]
    ) -> None:
        """Both functions take a key, and answer for the tree as it is after the commit."""
        # Whether each path is in conflict from now on, by its key.
        self.found: dict[bytes, bool] = {}
        self._entry = entry
        self._has_inside = has_inside
        self._above_new: set[bytes] = set()
        self._above_gone: set[bytes] = set()

    def check_path(
        self, key: bytes, was: VisibleVersions | None, now: VisibleVersions, *, is_merged: bool
    ) -> None:
        """Check a path that the commit changes, and its ancestors where needed.

        ``is_merged`` means that the change came from a peer, which may not have seen this node's
        other entries.
        """
        had_losers = was is not None and bool(was.losers)
        is_other = was is not None and was.winner.kind != now.winner.kind
        if had_losers or now.losers or is_other or not now.is_live:
            self.found[key] = self._is_in_conflict(key, now)
        elif is_merged and self._is_in_conflict(key, now):
            self.found[key] = True
        if not now.is_live:
            self._check_ancestors(key, self._above_gone)
        elif is_merged:
            self._check_ancestors(key, self._above_new)

    def _check_ancestors(self, key: bytes, seen: set[bytes]) -> None:
        """Check all files and symlinks above a path."""
        above = key.rpartition(b"\0")[0]
        while above and above not in seen:
            seen.add(above)
            visible = live_versions(self._entry(above))
            if visible is not None and not visible.winner.is_folder:
                self.found[above] = self._is_in_conflict(above, visible)
            above = above.rpartition(b"\0")[0]

    def _is_in_conflict(self, key: bytes, visible: VisibleVersions) -> bool:
        if not visible.is_live or visible.losers:
            return visible.is_live
        # A fork records a deletion as a live marker entry, which may have others inside.
        may_hold_entries = visible.winner.is_folder or is_system_key(key)
        return not may_hold_entries and self._has_inside(key)
