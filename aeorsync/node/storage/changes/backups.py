"""Recognizes a WebDAV save that keeps the old content under a name of its own, like ``plan.old``.

The client first moves the file to the backup's path, and then writes the new content. The first
request looks like a rename, so links and edits follow it. If the second one shows that this was a
save, the new content gets the file's identity back, and the backup counts as a copy (rule *a save
is an edit*). All of these conditions must hold:

    condition                                  reason
    ---------                                  ------
    the same key refills the name at once      a save is one action of one program
    the moved file still exists                otherwise there is no backup
    the directory is older than the move       otherwise the file has moved with its directory
    the content is uploaded, or comes from a   otherwise another document has taken the name
    temporary file
    the backup's path shows a save             archiving is just as fast as saving

`folder.scan.same_file` judges the path of a backup in the same way.
"""

from typing import Final

from aeorsync.core import temporary_names
from aeorsync.core.paths import TreePath, parent
from aeorsync.core.versions import Version
from aeorsync.node.storage.changes import file_identity
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.items import Fate, Reference
from aeorsync.node.storage.tree.move_records import Move

_REFILL_MS: Final = 2_000


def complete_save(
    draft: Draft, path: TreePath, old: Version, version: Version, began_ms: int
) -> Version:
    """Return the final version of a file that a request has just written over ``old``.

    ``version`` is what the request wrote, and ``began_ms`` is when the request began.
    """
    is_refilled_at_once = (
        old.deleted and old.author == draft.author and began_ms - old.updated <= _REFILL_MS
    )
    has_old_identity = version.created == old.created
    if not is_refilled_at_once or has_old_identity:
        return version
    backup = _find_backup(draft, path, old, version)
    if backup is None:
        return version
    # The backup becomes a new item, which only denials follow.
    copy = Move(path, backup.path, old.created, file_identity.new_identity(draft, backup.path))
    file_identity.set_identity(draft, backup.path, copy.target_created)
    file_identity.forward(draft, copy, is_copy=True)
    # References that have already followed the first request lead back to the file.
    file_identity.forward(draft, Move(backup.path, path, backup.created, old.created))
    return draft.write(path, state_of(version, created=old.created), version.context)


def _find_backup(draft: Draft, path: TreePath, old: Version, new: Version) -> Reference | None:
    """Return the moved file that left the tombstone ``old``, if it is the backup of a save."""
    location = items.locate(draft, Reference(path, old.created))
    if location.fate is not Fate.LIVE:
        return None
    directory = draft.live(parent(path))
    if directory is not None and directory.winner.stamp > old.stamp:
        return None  # the file has moved with its directory, and this is another directory
    arrival = move_records.moved_from(draft, path, new.created)
    if arrival is not None and not temporary_names.is_temporary_for(arrival.source, path):
        return None  # another document has taken the name

    backup = location.reference
    was_new_content_written_first = arrival is not None and arrival.source_created <= old.updated
    if was_new_content_written_first and temporary_names.is_in_backup_directory(backup.path, path):
        return backup
    if temporary_names.is_named_after(backup.path, path):
        return backup
    return None  # the file was archived
