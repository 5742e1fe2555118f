"""Keeps the versions of a path that is too long for the history.

The history stores a replaced version under a key that contains its path, and no key may exceed
`MAX_PATH`. At a longer path than `MAX_KEY_LENGTH`, an edit therefore replaces nothing. The earlier
versions stay beside it as a conflict, until a user resolves that or deletes the file.
"""

from typing import Final

from aeorsync.core.merge import visible_versions
from aeorsync.core.modes import media_type
from aeorsync.core.paths import MAX_PATH
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.core.versions import MERGED_BASE, Entry, Kind, Vector, covers
from aeorsync.node.storage.commit.path_state import PathState
from aeorsync.node.storage.tree.views import is_system_key

MAX_KEY_LENGTH: Final = MAX_PATH - 128
"""Maximum length in bytes of a key whose versions can be retained."""


def would_lose_content(key: bytes, entry: Entry, state: PathState, context: Vector | None) -> bool:
    """Whether a write to a long key would replace content that no user has chosen to discard.

    ``context`` is that of `Draft.write`.
    """
    if is_system_key(key) or state.deleted or state.kind is Kind.DIRECTORY:
        return False
    replaced = [
        version
        for version in entry.versions
        if not version.is_folder and (context is None or covers(context, version.dot))
    ]
    keeps_one = any(version.content.hash == state.content.hash for version in replaced)
    sides = [side for side in visible_versions(entry).sides if side in replaced]
    # In a private folder, the client resolves a conflict by encrypting one side again.
    is_private = media_type(state.content_type) == SEALED_TYPE
    resolves = state.base == MERGED_BASE or (is_private and len(sides) > 1)
    return bool(replaced) and not keeps_one and not resolves
