"""Selects from the trash what an undelete brings back, by the rule that nodes use."""

from collections.abc import Sequence

from aeorsync.client.model import DIRECTORY, Entry, Trashed
from aeorsync.core.undeleting import series_start


def deleted_together(
    path: str, deleted: Sequence[Trashed], there: Entry | None, *, recursive: bool
) -> list[Trashed]:
    """Return what was deleted last at a path, and with it; ``deleted`` has the latest first."""
    own = [one for one in deleted if one.path == path]
    if not recursive or (own and own[0].entry_type != DIRECTORY):
        return own
    if there is not None:
        # As on a node: what went with the folder that was there before this one.
        deleted = [one for one in deleted if there.is_folder and one.deleted_at < there.created_at]
    last = next((one.deleted_at for one in (*own, *deleted)), 0)
    first = series_start(last, (one.deleted_at for one in deleted))
    return [one for one in deleted if first <= one.deleted_at <= last]
