"""Recognizes a WebDAV save that keeps the old content under a name of its own, like ``plan.old``.

The first request looks like a rename, so links and edits follow it. If the same key refills the
name at once, the new content gets the file's identity back, and the backup counts as a copy.
Archiving is just as fast, so the backup's path must show a save, as in `folder.scan.same_file`.
"""

from typing import Final

from aeorsync.core import temporary_names
from aeorsync.core.paths import TreePath, parent
from aeorsync.core.versions import Version
from aeorsync.storage.changes import file_identity
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.path_state import state_of
from aeorsync.storage.tree import items, move_records
from aeorsync.storage.tree.items import Fate, Reference
from aeorsync.storage.tree.move_records import Move

_REFILL_MS: Final = 2_000


def complete_save(
    draft: Draft, path: TreePath, old: Version, version: Version, began_ms: int
) -> Version:
    """Return the final version of a file that a request has just written over ``old``."""
    is_at_once = (
        old.deleted and old.author == draft.author and began_ms - old.updated <= _REFILL_MS
    )
    if not is_at_once or version.created == old.created:
        return version
    backup, fate, _ = items.locate(draft, Reference(path, old.created))
    if fate is not Fate.LIVE:
        return version
    directory = parent(path)
    if (visible := draft.live(directory)) and visible.winner.stamp > old.stamp:
        return version  # the file has moved with its directory, and this is another one
    arrival = move_records.moved_from(draft, path, version.created)
    if arrival is not None and not temporary_names.is_temporary_for(arrival.source, path):
        return version  # another document has taken the name
    is_written_first = arrival is not None and arrival.source_created <= old.updated
    is_put_aside = is_written_first and temporary_names.is_in_backup_directory(backup.path, path)
    if not is_put_aside and not temporary_names.is_named_after(backup.path, path):
        return version  # the file was archived
    copy = Move(path, backup.path, old.created, file_identity.new_identity(draft, backup.path))
    file_identity.set_identity(draft, backup.path, copy.target_created)
    file_identity.forward(draft, copy, is_copy=True)
    file_identity.forward(draft, Move(backup.path, path, backup.created, old.created))
    return draft.write(path, state_of(version, created=old.created), version.context)
