"""Describes who did what to which files in a timeline entry.

The changes are already limited to the paths that the caller may read. A move to any other path is
not followed, so it looks like a deletion.
"""

from itertools import takewhile
from typing import Final

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.timeline.changes import MAX_GAP_MS, FileChange
from aeorsync.core.timeline.details import common_folder_key, split_entry
from aeorsync.core.timeline.grouping import ChangeGroup
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.move_records import later_moves
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.blocking import raise_if_cancelled
from aeorsync.wire.timeline import TimelineDetail, TimelineFile

MAX_FILES: Final = 5
"""Maximum number of files that one detail names."""


def describe_group(call: Call, view: View, group: ChangeGroup) -> list[TimelineDetail]:
    """Return the details of one entry of the requested directory. Blocking."""
    details = []
    for action, author, changes in split_entry(group.changes, to_key(call.path)):
        raise_if_cancelled()
        last = changes[: -MAX_FILES - 1 : -1]
        files = [_describe_file(view, call.caller.access, one) for one in last]
        targets = [one.target for one in changes] if action == "renamed" else []
        details.append(
            TimelineDetail(
                action=action,
                author=call.node.files.authors.author_of_mark(author),
                ended_at=changes[-1].when,
                count=len(changes),
                folder=from_key(common_folder_key([one.key for one in changes])),
                renamed_to=from_key(common_folder_key(targets))
                if targets and all(targets)
                else None,
                files=files,
                is_damage=any(map(group.is_damage, changes)),
            )
        )
    return details


def _describe_file(view: View, access: Access, change: FileChange) -> TimelineFile:
    path = from_key(change.key)
    target = from_key(change.target) if change.target else None
    later: list[TreePath] = []
    current: TreePath | None = None
    if not _has_newer_file(view, change):
        later = _readable_later_paths(view, access, target or path)
        current = later[-1] if later else target or path
    if change.action != "renamed":
        target = None
    elif target is None:  # it was moved out of the directory
        target = later[0] if later else None
        current = current if later else None
    if current is not None and not access.may_read(current):
        current = None
    if change.action == "deleted" or (current and view.live_data(to_key(current)) is None):
        current = None
    return TimelineFile(path=path, renamed_to=target, current_path=current)


def _has_newer_file(view: View, change: FileChange) -> bool:
    """Whether the changed path now belongs to a file that was created after the change."""
    entry = view.entry(change.target or change.key)
    latest_ms = change.when + MAX_GAP_MS  # a rename has the time of its first half
    return entry is not None and all(one.created > latest_ms for one in entry.versions)


def _readable_later_paths(view: View, access: Access, path: TreePath) -> list[TreePath]:
    whereabouts = Whereabouts(view, access)
    return [move.target for move in takewhile(whereabouts.may_follow, later_moves(view, path))]
