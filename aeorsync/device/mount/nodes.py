"""The nodes that the kernel knows, and the files that are open.

A node stands for one file, not for a path: another content at the same path gets another node, so
that the kernel never mixes the cached pages of two versions. A node's *identity* tells whether the
entry at its path is still the same file.
"""

import errno
import os
import stat
from collections import OrderedDict
from itertools import count, islice
from typing import Final

import msgspec

from aeorsync.core.hashing import content_hash
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.mount.access import OWNER_ONLY, Access
from aeorsync.device.mount.cold_nodes import ColdNode, ColdNodes
from aeorsync.device.mount.content import FileReader
from aeorsync.device.mount.overlay import Entry, online_mode
from aeorsync.system.interface.files import posix_error
from aeorsync.system.interface.fuse import ROOT_NODE, Attributes, NodeEntry

MAX_NODES_IN_MEMORY = 100_000
_NODES_PER_MOVE: Final = 2000
DIRECTORY: Final = 0
"""The identity of every directory."""
_ONLINE_INODE_BIT: Final = 1 << 62
"""Keeps the inode numbers of online-only files apart from those of the backing folder."""


class Node(msgspec.Struct, eq=False, gc=False):
    """A file, symlink or directory that the kernel knows.

    Attributes:
        parent: None for the root, and once the node was removed or replaced.
        inode: The number that programs see.
        identity: Negative for an online-only file. See `identity_of`.
    """

    number: int
    parent: Node | None
    name: str
    inode: int
    identity: int
    lookups: int = 0

    @property
    def is_online(self) -> bool:
        """Whether it is a file whose content is not in the backing folder."""
        return self.identity < 0

    def find_path(self) -> str | None:
        """Return the node's path, or None if it no longer has one."""
        node, parts = self, []
        while node.parent is not None:
            parts.append(node.name)
            node = node.parent
        return "/".join(reversed(parts)) if node.number == ROOT_NODE else None

    @property
    def path(self) -> str:
        """The node's path. Raises ``ESTALE`` if it no longer has one."""
        if (path := self.find_path()) is None:
            raise posix_error(errno.ESTALE)
        return path


class OpenHandle(msgspec.Struct, eq=False):
    """An open file. It has a ``descriptor`` if it is local, and otherwise the other two."""

    node: Node
    is_writable: bool
    descriptor: int | None = None
    online: SyncedState | None = None
    reader: FileReader | None = None
    written_bytes: int = 0
    has_read: bool = False
    pid: int = 0


def identity_of(entry: Entry) -> int:
    """Return the identity of an entry: from the backing inode, or from the content hash."""
    if not isinstance(entry, os.stat_result):
        return -1 - int.from_bytes(entry[5][:7])
    if stat.S_ISDIR(entry.st_mode):
        return DIRECTORY
    return 2 * entry.st_ino + 1 + stat.S_ISLNK(entry.st_mode)


def _stored_attributes(node: Node, entry: Entry) -> Attributes:
    if isinstance(entry, os.stat_result):
        times = entry.st_mtime_ns, entry.st_ctime_ns
        return Attributes(node.inode, entry.st_mode, entry.st_size, *times)
    _, size, mtime_ns, executable, closed, _, _ = entry
    mode = stat.S_IFREG | online_mode(executable=bool(executable), closed=closed)
    return Attributes(node.inode, mode, size, mtime_ns, mtime_ns)


class NodeTable:
    """All nodes and open files of a mount. Belongs to one event loop.

    Attributes:
        access: Who may use the mount.
        opening: The paths that programs are about to open for writing. They count as open.
    """

    def __init__(self, root_inode: int, cold: ColdNodes, access: Access = OWNER_ONLY) -> None:
        self.access = access
        self._cold = cold
        self._limit = MAX_NODES_IN_MEMORY
        self._root = Node(ROOT_NODE, None, "", root_inode, DIRECTORY, lookups=1)
        self._directories = {ROOT_NODE: self._root}
        self._files = OrderedDict[int, Node]()  # the least recently used first
        self._children: dict[Node, dict[str, Node]] = {}
        self._numbers = count(ROOT_NODE + 1)
        self.handles: dict[int, OpenHandle] = {}
        self._handles_by_node: dict[Node, list[OpenHandle]] = {}
        self.opening: set[str] = set()

    def __getitem__(self, number: int) -> Node:
        if (node := self._find(number)) is None:
            raise posix_error(errno.ESTALE)
        return node

    def child(self, parent: Node, name: str) -> Node | None:
        """Return the node that has a name, if the kernel knows one."""
        children = self._children.get(parent)
        node = None if children is None else children.get(name)
        return node or self._load(self._cold.pop_child(parent.number, name))

    def at_path(self, path: str) -> Node | None:
        """Return the node at a path, if the kernel knows one."""
        node: Node | None = self._root
        for name in path.split("/"):
            node = node and self.child(node, name)
        return node

    def add_lookup(self, parent: Node, folder: str, name: str, entry: Entry) -> NodeEntry:
        """Return the node of an entry in the directory ``folder``, and count one lookup."""
        identity, node = identity_of(entry), self.child(parent, name)
        if node is None or node.identity != identity:
            if node is not None:
                self._detach(node)
            if isinstance(entry, os.stat_result):
                inode = entry.st_ino
            else:
                digest = content_hash(f"{folder}/{name}\0{entry[6]}".encode())
                inode = _ONLINE_INODE_BIT | int.from_bytes(digest[:8]) >> 2
            if len(self._files) >= self._limit:
                self._move_to_disk()
            node = self._add(Node(next(self._numbers), parent, name, inode, identity))
        node.lookups += 1
        return NodeEntry(node.number, self.attributes_of(node, entry))

    def attributes_of(self, node: Node, entry: Entry) -> Attributes:
        """Return the attributes that programs see for a node's entry."""
        return self.access.show(_stored_attributes(node, entry), is_top=node is self._root)

    def forget(self, number: int, lookups: int) -> None:
        """Subtract lookups, and drop a node that has none left."""
        node = self._find(number)
        if node is None or node is self._root:
            return
        node.lookups -= lookups
        if node.lookups <= 0:
            del (self._directories if node.identity == DIRECTORY else self._files)[number]
            self._detach(node)

    def detach(self, parent: Node, name: str) -> Node | None:
        """Take a name from its node, if it has one, and return that node."""
        if (node := self.child(parent, name)) is not None:
            self._detach(node)
        return node

    def move(self, parent: Node, name: str, new_parent: Node, new_name: str) -> None:
        """Give a node another name."""
        node = self.detach(parent, name)
        self.detach(new_parent, new_name)
        if node is not None:
            node.parent, node.name = new_parent, new_name
            self._add(node)

    def _find(self, number: int) -> Node | None:
        if (node := self._files.get(number)) is not None:
            self._files.move_to_end(number)
        return node or self._directories.get(number) or self._load(self._cold.pop(number))

    def _add(self, node: Node) -> Node:
        (self._directories if node.identity == DIRECTORY else self._files)[node.number] = node
        if node.parent is not None:
            self._children.setdefault(node.parent, {})[node.name] = node
        return node

    def _detach(self, node: Node) -> None:
        if node.parent is not None:
            children = self._children[node.parent]
            del children[node.name]
            if not children:
                del self._children[node.parent]
            node.parent = None

    def _load(self, row: ColdNode | None) -> Node | None:
        if row is None:
            return None
        if len(self._files) >= self._limit:
            self._move_to_disk()
        return self._add(Node(row[0], self._directories.get(row[1]), *row[2:]))

    def _move_to_disk(self) -> None:
        oldest = list(islice(self._files.values(), min(_NODES_PER_MOVE, self._limit // 2)))
        rows = [
            (one.number, one.parent.number, one.name, one.inode, one.identity, one.lookups)
            for one in oldest
            if one.parent is not None and one not in self._handles_by_node
        ]
        for one in oldest:
            self._files.move_to_end(one.number)
        if rows and self._cold.try_add(rows):
            for row in rows:
                self._detach(self._files.pop(row[0]))
        else:
            self._limit += _NODES_PER_MOVE

    # Open files

    def add_handle(self, handle: OpenHandle) -> int:
        """Register an open file, and return its number."""
        number = next(self._numbers)
        self.handles[number] = handle
        self._handles_by_node.setdefault(handle.node, []).append(handle)
        return number

    def remove_handle(self, number: int) -> OpenHandle:
        """Unregister an open file, and return it."""
        handle = self.handles.pop(number)
        others = self._handles_by_node[handle.node]
        others.remove(handle)
        if not others:
            del self._handles_by_node[handle.node]
        return handle

    def handles_of(self, node: Node | None) -> list[OpenHandle]:
        """Return the open files of a node."""
        return self._handles_by_node.get(node, []) if node else []

    def open_paths(self) -> set[str]:
        """Return the paths of all open files. Safe from any thread."""
        handles = list(self.handles.values())
        return self.opening | {path for handle in handles if (path := handle.node.find_path())}

    def paths_open_for_writing(self) -> set[str]:
        """Return the paths of the files that are open for writing. Safe from any thread."""
        writers = [handle for handle in list(self.handles.values()) if handle.is_writable]
        return self.opening | {path for handle in writers if (path := handle.node.find_path())}
