"""Reads a folder by the leaves of the tree.

A leaf never changes, so what is derived from it can be cached by its id. After a commit, only the
few new leaves have to be read. Blocking.
"""

from bisect import bisect_left
from collections.abc import Iterator
from functools import cache

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import TreePath, ancestors, from_key, parent
from aeorsync.core.private.layout import is_marker_type
from aeorsync.core.tree.nodes import Node, child_id
from aeorsync.core.versions import Kind
from aeorsync.node.api.dav.resources import Resource
from aeorsync.node.api.files.listing import HIDDEN_PREFIX
from aeorsync.node.storage.tree.private_folders import is_in_private_store
from aeorsync.node.storage.tree.recent_entries import readable_ranges
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime import blocking


def leaves_of(view: View, folder: TreePath, access: Access) -> set[bytes]:
    """Return the ids of the leaves with a folder's readable files, and perhaps other files."""
    leaves = set[bytes]()
    for start, stop in readable_ranges(folder, access):
        # Descend from the root, one level at a time.
        node_ids = [view.head.root]
        for _ in range(view.cache.read(view.head.root).level):
            parent_ids, node_ids = node_ids, []
            for parent_id in parent_ids:
                node_ids += _children_in_range(view.cache.read(parent_id), start, stop)
        leaves.update(node_ids)
    return leaves


def _children_in_range(node: Node, start: bytes, stop: bytes | None) -> list[bytes]:
    """Return the ids of an inner node's children that may have keys in a range."""
    # The node has the last key of each child, so this finds the child in which a key would be.
    first = bisect_left(node.keys, start)
    end = bisect_left(node.keys, stop) + 1 if stop else len(node.keys)
    return [child_id(reference) for reference in node.values[first:end]]


def files_in(view: View, leaf: bytes, access: Access) -> Iterator[tuple[Resource, int]]:
    """Yield the files of a leaf that an app can reach and read, with their sizes."""
    blocking.raise_if_cancelled()
    node = view.cache.read_uncached(leaf)

    @cache
    def is_reachable(folder: TreePath) -> bool:
        may_list = all(map(access.may_list, (folder, *ancestors(folder))))
        return may_list and not is_in_private_store(view, folder)

    for key, data in zip(node.keys, node.values, strict=True):
        if is_system_key(key):
            continue
        path = from_key(key)
        if path.startswith(HIDDEN_PREFIX):
            continue
        version = decode_winner(data)
        is_file = version.kind == Kind.FILE and not is_marker_type(version.media_type)
        if is_file and is_reachable(parent(path)) and access.may(path, Op.READ):
            yield Resource(path, path, version, is_folder=False), version.content.size
