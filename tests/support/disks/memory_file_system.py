"""A small file system in memory, for the tests of the FUSE protocol.

``python -m tests.support.disks.memory_file_system DIRECTORY`` serves one until it is unmounted.
"""

import asyncio
import errno
import itertools
import os
import stat
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from aeorsync.system import fuse
from aeorsync.system.interface.fuse import (
    ROOT_NODE,
    AttributeChanges,
    Attributes,
    DiskUsage,
    NodeEntry,
    OpenFile,
)


@dataclass
class Node:
    mode: int
    data: bytearray = field(default_factory=bytearray)
    children: dict[str, int] = field(default_factory=dict)
    mtime_ns: int = 0


class MemoryFileSystem:
    """Implements `FileSystem`, and records lookup counts, handles and some calls."""

    def __init__(self) -> None:
        self.nodes = {ROOT_NODE: Node(stat.S_IFDIR | 0o755)}
        self.lookups: Counter[int] = Counter()
        self.handles: dict[int, int] = {}
        self.reads: list[int] = []
        self.writes: list[int] = []
        self.synced: list[int] = []
        self.programs: list[str] = []
        self._numbers = itertools.count(2)

    def add(
        self, name: str, data: bytes = b"", mode=stat.S_IFREG | 0o644, parent=ROOT_NODE
    ) -> int:
        node = self.nodes[parent].children[name] = next(self._numbers)
        self.nodes[node] = Node(mode, bytearray(data))
        return node

    def look_up(self, parent: int, name: str) -> NodeEntry:
        node = self.nodes[parent].children.get(name)
        if node is None:
            raise OSError(errno.ENOENT, name)
        self.lookups[node] += 1
        return NodeEntry(node, self.get_attributes(node))

    def forget(self, node: int, count: int) -> None:
        self.lookups[node] -= count

    def get_attributes(self, node: int) -> Attributes:
        found = self.nodes[node]
        return Attributes(node, found.mode, len(found.data), found.mtime_ns, 7)

    def set_attributes(self, node: int, changes: AttributeChanges) -> Attributes:
        found = self.nodes[node]
        if changes.size is not None:
            found.data = found.data[: changes.size].ljust(_checked(changes.size), b"\0")
        if changes.mode is not None:
            found.mode = stat.S_IFMT(found.mode) | changes.mode
        if changes.mtime_ns is not None:
            found.mtime_ns = changes.mtime_ns
        return self.get_attributes(node)

    def read_link(self, node: int) -> str:
        return os.fsdecode(bytes(self.nodes[node].data))

    async def make_directory(self, parent: int, name: str, mode: int) -> NodeEntry:
        self.add(name, b"", stat.S_IFDIR | mode, parent)
        return self.look_up(parent, name)

    def make_symlink(self, parent: int, name: str, target: str) -> NodeEntry:
        self.add(name, os.fsencode(target), stat.S_IFLNK | 0o777, parent)
        return self.look_up(parent, name)

    def create(
        self, parent: int, name: str, mode: int, _flags, _pid
    ) -> tuple[NodeEntry, OpenFile]:
        node = self.add(name, b"", stat.S_IFREG | mode, parent)
        return self.look_up(parent, name), OpenFile(self.open_directory(node))

    def unlink(self, parent: int, name: str) -> None:
        del self.nodes[parent].children[name]

    def remove_directory(self, parent: int, name: str) -> None:
        if self.nodes[self.nodes[parent].children[name]].children:
            raise OSError(errno.ENOTEMPTY, name)
        self.unlink(parent, name)

    def rename(
        self, parent: int, name: str, new_parent: int, new_name: str, *, may_replace: bool
    ) -> None:
        if not may_replace and new_name in self.nodes[new_parent].children:
            raise OSError(errno.EEXIST, new_name)
        self.nodes[new_parent].children[new_name] = self.nodes[parent].children.pop(name)

    def open(self, node: int, flags, pid: int) -> OpenFile:
        self.programs.append(fuse.program_name(pid))
        if flags.is_truncated:
            self.nodes[node].data.clear()
        return OpenFile(self.open_directory(node))

    def read(self, handle: int, offset: int, size: int) -> memoryview:
        self.reads.append(size)
        return memoryview(self.nodes[self.handles[handle]].data[offset : offset + size])

    def write(self, handle: int, offset: int, data: memoryview) -> int:
        self.writes.append(len(data))
        content = self.nodes[self.handles[handle]].data
        content.extend(bytes(max(0, _checked(offset) - len(content))))
        content[offset : offset + len(data)] = data
        return len(data)

    async def sync(self, node: int) -> None:
        self.synced.append(node)

    def release(self, handle: int) -> None:
        del self.handles[handle]

    def open_directory(self, node: int) -> int:
        handle = next(self._numbers)
        self.handles[handle] = node
        return handle

    def read_directory(self, handle: int, offset: int) -> Iterator[tuple[str, int, NodeEntry]]:
        node = self.handles[handle]
        itself = NodeEntry(node, self.get_attributes(node))
        names = [".", "..", *self.nodes[node].children]
        for after, name in enumerate(names[offset:], offset + 1):
            yield name, after, itself if after <= 2 else self.look_up(node, name)

    release_directory = release

    def disk_usage(self) -> DiskUsage:
        return DiskUsage(total=1 << 40, free=1 << 30)


def _checked(size: int) -> int:
    if size > 1 << 24:
        raise OSError(errno.EFBIG, "too large")
    return size


async def _serve(directory: Path) -> None:
    file_system = MemoryFileSystem()
    file_system.add("hello", b"world")
    mounted = await fuse.mount(directory, file_system)
    try:
        os.write(1, b"mounted\n")
        await mounted.serve()
    finally:
        await mounted.unmount()


if __name__ == "__main__":
    asyncio.run(_serve(Path(sys.argv[1])))
