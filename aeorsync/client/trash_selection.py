"""Selects the trash entries that an undelete restores, using the same rule as nodes."""

from collections.abc import Sequence

from aeorsync.client.model import DIRECTORY, Entry, TrashEntry
from aeorsync.core.deletion_series import series_start


def deleted_together(
    path: str, deleted: Sequence[TrashEntry], current: Entry | None, *, recursive: bool
) -> list[TrashEntry]:
    """Return the latest deletion at a path and the entries deleted together with it.

    ``deleted`` must be sorted newest first.
    """
    at_path = [one for one in deleted if one.path == path]
    if not recursive or (at_path and at_path[0].entry_type != DIRECTORY):
        return at_path
    if current is not None:
        # As on a node, select the entries deleted with the previous folder at this path.
        deleted = [
            one
            for one in deleted
            if current.is_folder and one.deleted_at < current.created_at and not one.moved_to
        ]
    last = next((one.deleted_at for one in (*at_path, *deleted)), 0)
    first = series_start(last, (one.deleted_at for one in deleted))
    if at_path and not at_path[0].moved_to:
        deleted = [entry for entry in deleted if not entry.moved_to]
    return [one for one in deleted if first <= one.deleted_at <= last]
