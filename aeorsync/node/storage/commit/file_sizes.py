"""Enforces the limit on new files (`wire.file_limit`) on the edits of an operation.

A file is not new if an edited entry had its content before, as in a move, the resolution of a
conflict or a restore from the trash. The cluster has that content already.
"""

from aeorsync.core.paths import from_key
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.wire import limits
from aeorsync.wire.file_limit import check_file_size


def check_file_sizes(draft: Draft) -> None:
    """Raise `TooLargeError` if the current operation adds a file over the limit."""
    large = [
        (key, version)
        for key, entry in draft.edited_entries
        for version in entry.versions
        if version.content.size > limits.MAX_FILE and not version.deleted
    ]
    if not large:
        return
    old_entries = (old for _, old, _ in draft.edits() if old is not None)
    known = {
        version.content.hash
        for old in old_entries
        for version in old.versions
        if version.content.size > limits.MAX_FILE
    }
    for key, version in large:
        if version.content.hash not in known:
            path = None if is_system_key(key) else from_key(key)  # a fork's files are records
            check_file_size(
                path, version.content.size, is_encrypted=version.media_type == SEALED_TYPE
            )
