"""Checks that the paths of a commit still hold the items that its client means.

    the expected item                        result
    -----------------                        ------
    is at the path                           the commit goes ahead
    is newer than all that this node has     the same, and the path gets the client's identity
    was deleted, and the path is free        the same, and a new item is created
    was moved, or another item has its path  the commit is refused; the client locates the item

The second row is a node that lags behind, or was restored from a backup. Its links and grants
belong to the earlier item at the path, and must not reach the client's files.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.paths import ROOT, TreePath, to_key
from aeorsync.core.versions import Kind
from aeorsync.errors import ItemMovedError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import kind_of
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import Fate, Location, Reference, TreeReader

_MAX_CLOCK_LEAD_MS: Final = 86_400_000


def is_newer_than_tree(tree: TreeReader, reference: Reference, location: Location) -> bool:
    """Whether an item was created after the last change that the tree has at its path."""
    entry = tree.entry(to_key(reference.path))
    return location == Location(reference, Fate.UNKNOWN) and all(
        version.created < reference.created >= version.updated
        for version in (entry.versions if entry else ())
    )


def check(
    draft: Draft, references: Iterable[Reference], files: Iterable[TreePath], access: Access
) -> Mapping[TreePath, int]:
    """Return the identities that a commit must give its ``files`` and their directories.

    Raises `ItemMovedError` if an item is no longer where the client expects it.
    """
    written, identities = set(files), dict[TreePath, int]()
    for reference in references:
        path = reference.path
        if path == ROOT or not (access.may_read(path) or access.may_list(path)):
            continue
        present = items.live_identities(draft.entry_at(path))
        if reference.created in present:
            if path in written:
                identities[path] = reference.created
            continue
        location = items.locate(draft, reference)
        is_plausible = reference.created < draft.now_ms + _MAX_CLOCK_LEAD_MS
        if is_plausible and is_newer_than_tree(draft, reference, location):
            is_directory = not present or kind_of(draft.live(path)) == Kind.DIRECTORY
            may_replace = access.may(path, Op.CREATE) and access.may(path, Op.DELETE)
            if path in written or (is_directory and may_replace):
                identities[path] = reference.created
        elif present or (location.fate is Fate.LIVE and access.may_read(location.reference.path)):
            error = ItemMovedError(f"{path} was moved or replaced; nothing was changed")
            error.details["path"] = path
            raise error
    return identities
