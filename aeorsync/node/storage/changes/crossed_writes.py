"""Detects writes that were meant for a folder which another node archived meanwhile.

Such a write lands in the new folder of that name. The node that notices it gives that folder
another identity, which suspends its links and grants until their owner resumes them.

    node                     evidence, when it merges a peer's changes
    ----                     ---------------------------------------
    the one that wrote       the new folder arrives, and a file of its own did not move away
    the one that archived    a version arrives that is older than the new folder, or that edits or
                             deletes a file which moved away before

The second node cannot recognize a new file that was written after the new folder was made. The
first one can, so the suspension begins when both have synced.

Two items that two nodes move to one path are separated in the same way, if nothing else
tells them apart.

A write that crosses a plain rename stays at the old path. `find_strays` reports it, so that a
denial of the new path can cover it.
"""

from collections.abc import Callable, Iterator

from aeorsync.core.merge import new_versions
from aeorsync.core.paths import TreePath, ancestors, from_key, parent_key
from aeorsync.core.versions import Version
from aeorsync.node.storage.changes import file_identity
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import live_versions
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.items import Reference
from aeorsync.node.storage.tree.move_records import FROM, is_record, named_paths, record_key
from aeorsync.node.storage.tree.views import is_system_key


def separate(draft: Draft, is_bound: Callable[[bytes], bool]) -> None:
    """Give a new identity to each folder that the merged changes mix with an archived one."""
    mixed = set[TreePath]()
    bound_above: dict[bytes, list[bytes]] = {b"": []}

    def find_bound(key: bytes) -> list[bytes]:
        """Return the bound keys at and above a key, outermost first."""
        unknown = []
        while key not in bound_above:
            unknown.append(key)
            key = parent_key(key)
        bound = bound_above[key]
        for below in reversed(unknown):
            if is_bound(below):
                bound = [*bound, below]
            bound_above[below] = bound
        return bound

    for key in draft.peer_merged_keys:
        if is_system_key(key):
            continue
        has_leftovers = _replaces_folder_with_leftovers(draft, key)
        if has_leftovers or (is_bound(key) and _has_twins(draft, key)):
            mixed.add(from_key(key))
        for folder in find_bound(parent_key(key)):
            if any(_predates(draft, key, version, folder) for version in _arrivals(draft, key)):
                mixed.add(from_key(folder))
    for path in sorted(mixed):
        file_identity.set_identity(draft, path, file_identity.new_identity(draft, path))


def find_concurrent_moves(draft: Draft) -> dict[TreePath, list[TreePath]]:
    """Return each path of the items that two nodes have moved at once, with all of their paths."""
    destinations: dict[TreePath, list[TreePath]] = {}
    for key in filter(is_record, draft.peer_merged_keys):
        entry = draft.entry(key)
        if entry is not None and len(entry.versions) > 1:
            record = entry.versions[0]
            item = Reference(named_paths(key, record)[0], record.created)
            if key == items.forwarding_key(item):
                paths = [later.path for later in items.destinations(draft, item)]
                destinations |= dict.fromkeys(paths, paths)
    return destinations


def find_strays(draft: Draft, *, in_directories: bool) -> dict[Reference, TreePath]:
    """Return what the merged changes leave at the old path of a moved item, with its new path.

    These are edited files and, if ``in_directories``, the moved directories that get new files.
    """
    left = set[Reference]()
    checked = {b""}
    for key in draft.peer_merged_keys:
        if is_system_key(key):
            continue
        entry = draft.entry(key)
        if entry is None:
            continue
        if len(entry.versions) > 1:
            identities = items.live_identities(entry)
            left.update(Reference(from_key(key), identity) for identity in identities)
        above = parent_key(key)
        if not in_directories or above in checked:
            continue
        if all(version.deleted for version in _arrivals(draft, key)):
            continue
        while above not in checked and (directory := draft.entry(above)):
            checked.add(above)
            if live_versions(directory) is None:
                left.add(Reference(from_key(above), directory.versions[0].created))
            above = parent_key(above)
    strays = {stray: items.moved_path(draft, stray) for stray in sorted(left)}
    return {stray: path for stray, path in strays.items() if path != stray.path}


def _arrivals(draft: Draft, key: bytes) -> Iterator[Version]:
    """Yield the merged files and symlinks of other nodes, deleted ones included."""
    entry = draft.entry(key)
    if entry is None:
        return
    for version in new_versions(draft.entry_before_operation(key), entry):
        if not version.is_folder and version.node != draft.node:
            yield version


def _predates(draft: Draft, key: bytes, version: Version, folder_key: bytes) -> bool:
    """Whether a version was written for an earlier folder than the one that this node made."""
    visible = live_versions(draft.entry_before_operation(folder_key))
    if visible is None or not visible.winner.is_folder:
        return False
    folder = visible.winner
    if folder.node != draft.node or not folder.vector:  # it had no predecessor
        return False
    if folder.created not in items.live_identities(draft.entry(folder_key)):
        return False  # the peer has replaced it in turn, as a restore does
    record = items.forwarding_record(draft, Reference(from_key(key), version.created))
    has_left = record is not None and not record.executable and record.updated <= folder.created
    if version.deleted:
        return has_left  # its content would be in the new folder's history
    return has_left or version.updated < folder.created


def _replaces_folder_with_leftovers(draft: Draft, key: bytes) -> bool:
    """Whether a peer's new folder takes the place of a moved one that has unmoved files here."""
    before = draft.entry_before_operation(key)
    if before is None or not before.versions[0].is_folder:
        return False
    path = from_key(key)
    previous = before.versions[0].created
    visible = draft.live(path)
    if visible is None or not visible.winner.is_folder:
        return False
    if visible.winner.created == previous:
        return False
    record = items.forwarding_record(draft, Reference(path, previous))
    if record is None or record.executable or record.node == draft.node:
        return False
    return any(_is_leftover(draft, from_key(inner)) for inner in draft.keys_inside(path))


def _has_twins(draft: Draft, key: bytes) -> bool:
    """Whether two nodes have moved different items to a key, which have the same identity.

    All items of one commit have the same identity, and a move to an unused path keeps it.
    """
    entry = draft.entry(key)
    if entry is None or len(entry.versions) == 1 or len(items.live_identities(entry)) != 1:
        return False
    writers = [set(dict(version.context)) for version in entry.versions if not version.deleted]
    if set.intersection(*writers):  # they have a common history
        return False
    path = from_key(key)
    for destination in (path, *ancestors(path)):
        move_key = record_key(destination, FROM)
        if move_key and (record := draft.entry(move_key)):
            sources = {move.target for move in record.versions}
            if len(sources) > 1:
                return True
    return False


def _is_leftover(draft: Draft, path: TreePath) -> bool:
    """Whether a path has a file that this node wrote, and that the move did not take along."""
    entry = draft.entry_at(path)
    if entry is None:
        return False
    for version in entry.versions:
        if version.is_live_file and version.node == draft.node:
            record = items.forwarding_record(draft, Reference(path, version.created))
            if record is None or record.base != version.content.hash:
                return True
    return False
