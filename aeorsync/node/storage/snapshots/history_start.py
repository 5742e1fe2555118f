"""Detects a restore to a time before a folder had any files.

Such a restore would only delete files, so this module finds the time at which the folder's history
begins. A folder whose files had been deleted by the requested time is a different case: returning
to that empty state is how a user undoes a restore of those files.
"""

from collections.abc import Sequence
from typing import Final

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import TreePath, from_key
from aeorsync.node.storage.snapshots.point_in_time import PathDifference
from aeorsync.node.storage.snapshots.timeline import timelines
from aeorsync.node.storage.tree.views import View

_PAUSE_MS: Final = 60_000
"""Files that arrive with gaps of at most this length belong to the same upload."""


def earliest_restore_time(
    view: View, path: TreePath, when_ms: int, differences: Sequence[PathDifference], access: Access
) -> int | None:
    """Return the earliest useful restore time if a path had no file up to ``when_ms``.

    The result is the time when the first upload was complete, or just before one of its files was
    changed. It is None if the path had had a file. ``differences`` are relative to
    ``when_ms``. Blocking.
    """
    later = {change.path for change in differences if change.was is None and change.is_known}
    if not later or _restores_files(differences):
        return None
    spans: list[tuple[int, int]] = []
    for key, entry, line in timelines(view, path, when_ms):
        is_directory = all(version.is_folder for version in entry.versions)
        if is_directory or not access.may_read(from_key(key)):
            continue
        is_live = any(not version.deleted for version in entry.versions)
        had_existed = line.present or line.replaced or line.deleted_ms
        # A live file that is not in `later` was moved here, or its history is unknown.
        if had_existed or (is_live and from_key(key) not in later):
            return None
        if (first := line.first_after) is not None:
            is_current = is_live and first.version in entry.versions
            spans.append((first.arrived_ms, 0 if is_current else first.until))
    return _end_of_first_upload(sorted(spans))


def _restores_files(differences: Sequence[PathDifference]) -> bool:
    return any(change.was is not None and not change.was.is_folder for change in differences)


def _end_of_first_upload(spans: Sequence[tuple[int, int]]) -> int | None:
    """Return the time at which the first upload was complete.

    ``spans`` is sorted and holds the start and end time of each file's first version. An end time
    of 0 means that the version is still current.
    """
    last, ended = None, None
    for arrived, until in spans:
        if last is not None and (arrived - last > _PAUSE_MS or (ended and arrived >= ended)):
            break
        last = arrived
        if until:
            ended = min(ended or until, until)
    return last
