"""The entry of the attention list about keys of the cluster that are among the synced files.

Each node finds them in its own copy of the files, so the entry is not sent to peers. A key that
opens nothing here is not listed: it may be another cluster's, and stored on purpose.
"""

from typing import Final

from aeorsync.core.plurals import join_first
from aeorsync.node.api.state.node import Node
from aeorsync.wire.attention import AttentionItem

_MAX_NAMED_FILES: Final = 5


def list_exposure_entries(node: Node) -> list[AttentionItem]:
    """Return the entry ``key-exposed``, if a stored file contains a key that still works."""
    paths = [key.path for key in node.files.exposed_keys.found if key.is_valid]
    if not paths:
        return []
    text = (
        f"A key of this cluster is in {join_first(paths, _MAX_NAMED_FILES)}. Anyone who can read "
        "or restore it can read and change everything. Upgrade aeorsync on all machines that sync "
        "that folder, replace the keys, and then purge the files. To replace the keys, run on a "
        "server:"
    )
    command = "aeorsync key rotate"
    return [AttentionItem(id="key-exposed", kind="security", text=text, command=command)]
