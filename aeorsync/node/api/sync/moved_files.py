"""Decides which deletions are reported to a caller as moves (rule *a move is not a deletion*).

The caller never learns where a file went. Two kinds of moved files are not reported:

- A file that left a person's own folder for a path that they may not read. They have lost it.
- A file whose content differs from the caller's version, because ransomware overwrites files and
  renames them, in either order.
"""

from aeorsync.core import paths
from aeorsync.core.auth.people import own_folder
from aeorsync.core.paths import to_key
from aeorsync.core.versions import Version
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.views import View


class MovedFiles:
    """The files that are reported to one caller as moved. Blocking."""

    def __init__(self, node: Node, caller: Caller) -> None:
        self._access = caller.access
        self._own_folder = (
            own_folder(node.accounts.grants_of(caller.user)) if caller.login else None
        )

    def includes(self, view: View, path: paths.TreePath, held: Version) -> bool:
        """Whether the file that the caller holds at a readable path counts as moved."""
        new_path = _find_moved_intact(view, items.Reference(path, held.created), held)
        if new_path is None:
            return False
        if self._own_folder is not None and paths.is_inside(path, self._own_folder):
            return self._access.may_read(new_path)
        return True


def _find_moved_intact(view: View, file: items.Reference, held: Version) -> paths.TreePath | None:
    """Return where a file was moved, if it still exists with the content that is ``held``."""
    if items.forwarding_record(view, file) is None:
        return None
    location = items.locate(view, file)
    if location.fate is not items.Fate.LIVE:
        return None
    current = move_records.winning_version(view, to_key(location.reference.path))
    if current is None or (current.is_file and current.content.hash != held.content.hash):
        return None
    return location.reference.path
