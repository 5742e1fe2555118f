"""Checks the list of conflicts in a copy of a backup's database against the live tree.

The rows of that list have no checksums, but the tree has everything that they are derived from.
"""

import sqlite3
from collections.abc import Iterator

from aeorsync.core.hashing import node_id
from aeorsync.core.merge import visible_versions
from aeorsync.core.tree.nodes import EMPTY_ROOT, child_id, decode_node
from aeorsync.core.versions import decode_entry
from aeorsync.node.storage.store.tables import mark_conflicts
from aeorsync.node.storage.tree.views import is_system_key


def repair_conflict_list(database: sqlite3.Connection, root: bytes) -> bool:
    """Make the list agree with the readable entries of a tree, and return whether it was wrong."""
    listed = {key for (key,) in database.execute("SELECT key FROM conflicts")}
    without_entry = listed.copy()
    with_losers, with_children = set(), set()
    has_gaps = False
    last_file = None
    for pair in _walk_entries(database, root):
        if pair is None:
            has_gaps = True
            continue
        key, entry = pair
        without_entry.discard(key)
        visible = visible_versions(decode_entry(entry))
        if visible.losers:
            with_losers.add(key)
        # The contents of a folder directly follow a file that has the folder's name.
        if last_file is not None and key.startswith(last_file + b"\0"):
            with_children.add(last_file)
        last_file = None if visible.winner.is_folder or is_system_key(key) else key
    if has_gaps:  # a peer may still supply those entries
        without_entry.clear()
    unlisted = (with_losers | with_children) - listed
    mark_conflicts(database, dict.fromkeys(unlisted, True) | dict.fromkeys(without_entry, False))
    # As in `verify`, a file and a folder with one name need not have been listed.
    return bool(with_losers - listed or without_entry)


def _walk_entries(
    database: sqlite3.Connection, name: bytes
) -> Iterator[tuple[bytes, bytes] | None]:
    """Yield the keys and entries below a tree node in order, and None for each damaged node."""
    if name == EMPTY_ROOT:
        return
    row = database.execute("SELECT body FROM nodes WHERE name = ?", (name,)).fetchone()
    if row is None or node_id(row[0]) != name:
        yield None
        return
    node = decode_node(row[0])
    if node.level:
        for value in node.values:
            yield from _walk_entries(database, child_id(value))
    else:
        yield from node.pairs()
