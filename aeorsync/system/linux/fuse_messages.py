"""The messages of the kernel's FUSE protocol, version 7.31, as ``linux/fuse.h`` defines them.

A structure for a request covers only the fields up to the last one that is used, unless more data
follows it.
"""

import os
from enum import IntEnum
from struct import Struct
from typing import Final

from aeorsync.system.interface.fuse import (
    CACHE_SECONDS,
    Attributes,
    DiskUsage,
    NodeEntry,
    OpenFile,
)


class Opcode(IntEnum):
    """The requests that get an answer other than ``ENOSYS``."""

    LOOKUP = 1
    FORGET = 2
    GETATTR = 3
    SETATTR = 4
    READLINK = 5
    SYMLINK = 6
    MKNOD = 8
    MKDIR = 9
    UNLINK = 10
    RMDIR = 11
    RENAME = 12
    LINK = 13
    OPEN = 14
    READ = 15
    WRITE = 16
    STATFS = 17
    RELEASE = 18
    FSYNC = 20
    INIT = 26
    OPENDIR = 27
    READDIR = 28
    RELEASEDIR = 29
    FSYNCDIR = 30
    CREATE = 35
    INTERRUPT = 36
    BATCH_FORGET = 42
    READDIRPLUS = 44
    RENAME2 = 45


REQUEST_HEADER: Final = Struct("=IIQQ8xI4x")  # length, opcode, request ID, node, thread ID
REPLY_HEADER: Final = Struct("=IiQ")  # length, negative error number, request ID

NUMBER: Final = Struct("=Q")  # a handle, a node, a lookup count or a request ID
COUNT: Final = Struct("=I4x")  # of bytes written, or of nodes to forget
FORGET_ONE: Final = Struct("=QQ")  # node, count
INIT: Final = Struct("=IIII")  # major version, minor version, read-ahead, features
SETATTR: Final = Struct("=I12xQ16xq12xI4xI4xII")  # fields, size, mtime s and ns, mode, user, group
MKNOD: Final = Struct("=I12x")  # mode
MKDIR: Final = Struct("=I4x")  # mode
RENAME2: Final = Struct("=QI4x")  # new parent, flags
OPEN: Final = Struct("=I")  # flags
CREATE: Final = Struct("=II8x")  # flags, mode
TRANSFER: Final = Struct("=QQI20x")  # handle, offset, size

SET_MODE: Final = 1 << 0
SET_USER: Final = 1 << 1
SET_GROUP: Final = 1 << 2
SET_SIZE: Final = 1 << 3
SET_MTIME: Final = 1 << 5
RENAME_NOREPLACE: Final = 1

MAJOR_VERSION: Final = 7
OLDEST_MINOR_VERSION: Final = 27  # Linux 4.18
MAX_WRITE_BYTES: Final = 1 << 20
MAX_REQUEST_BYTES: Final = MAX_WRITE_BYTES + 4096
SECOND_NS: Final = 1_000_000_000
USER: Final = os.getuid()
GROUP: Final = os.getgid()

_MINOR_VERSION: Final = 31
_FEATURES: Final = (
    1 << 0  # ASYNC_READ
    | 1 << 3  # ATOMIC_O_TRUNC
    | 1 << 5  # BIG_WRITES
    | 1 << 12  # AUTO_INVAL_DATA
    | 1 << 13  # DO_READDIRPLUS
    | 1 << 18  # PARALLEL_DIROPS
    | 1 << 22  # MAX_PAGES
)
_READ_AHEAD_BYTES: Final = 128 << 10
_MAX_BACKGROUND: Final = 1024
"""How many buffered reads may wait at once. With the default of 12, slow files block others."""
_KEEP_CACHE: Final = 1 << 1
_PREFERRED_IO_BYTES: Final = 64 << 10
_BLOCK_BYTES: Final = 4096
_MAX_NAME_BYTES: Final = 255
_CACHE_S, _CACHE_NS = divmod(round(CACHE_SECONDS * SECOND_NS), SECOND_NS)

_INIT_REPLY: Final = Struct("=IIIIHHIIH34x")
_ATTRIBUTES: Final = Struct("=QQQqqqIIIIIII4xI4x")
_ATTRIBUTES_PREFIX: Final = Struct("=QI4x").pack(_CACHE_S, _CACHE_NS)
_ENTRY_PREFIX: Final = Struct("=Q8xQQII")
_OPEN_REPLY: Final = Struct("=QI4x")
_STATFS_REPLY: Final = Struct("=QQQ16xIII28x")
_DIRECTORY_ENTRY: Final = Struct("=QQII")


def encode_init(offer: tuple[int, int, int]) -> bytes:
    """Answer the kernel's offer of a minor version, a read-ahead size and features."""
    minor, read_ahead, features = offer
    return _INIT_REPLY.pack(
        MAJOR_VERSION,
        min(minor, _MINOR_VERSION),
        min(read_ahead, _READ_AHEAD_BYTES),
        features & _FEATURES,
        _MAX_BACKGROUND,
        _MAX_BACKGROUND,  # the kernel limits read-ahead from this number on
        MAX_WRITE_BYTES,
        1,  # the resolution of times, in nanoseconds
        MAX_WRITE_BYTES // os.sysconf("SC_PAGE_SIZE"),
    )


def encode_attributes(attributes: Attributes) -> bytes:
    return _ATTRIBUTES_PREFIX + _pack_attributes(attributes)


def encode_entry(entry: NodeEntry) -> bytes:
    prefix = _ENTRY_PREFIX.pack(entry.node, _CACHE_S, _CACHE_S, _CACHE_NS, _CACHE_NS)
    return prefix + _pack_attributes(entry.attributes)


def encode_open_file(file: OpenFile) -> bytes:
    return _OPEN_REPLY.pack(file.handle, _KEEP_CACHE if file.keeps_cache else 0)


def encode_open_directory(handle: int) -> bytes:
    return _OPEN_REPLY.pack(handle, 0)


def encode_created(created: tuple[NodeEntry, OpenFile]) -> bytes:
    return encode_entry(created[0]) + encode_open_file(created[1])


def encode_disk_usage(usage: DiskUsage) -> bytes:
    total, free = usage.total // _BLOCK_BYTES, usage.free // _BLOCK_BYTES
    return _STATFS_REPLY.pack(total, free, free, _BLOCK_BYTES, _MAX_NAME_BYTES, _BLOCK_BYTES)


def encode_directory_entry(name: str, next_offset: int, attributes: Attributes) -> bytes:
    raw = os.fsencode(name)
    fixed = _DIRECTORY_ENTRY.pack(attributes.inode, next_offset, len(raw), attributes.mode >> 12)
    return fixed + raw + bytes(-len(raw) % 8)


def decode_names(body: memoryview, start: int = 0) -> list[str]:
    """Return the strings at the end of a request, each of which ends with a zero byte."""
    return os.fsdecode(bytes(body[start:])).split("\0")[:-1]


def _pack_attributes(attributes: Attributes) -> bytes:
    mtime_s, mtime_ns = divmod(attributes.mtime_ns, SECOND_NS)
    ctime_s, ctime_ns = divmod(attributes.ctime_ns, SECOND_NS)
    return _ATTRIBUTES.pack(
        attributes.inode,
        attributes.size,
        (attributes.size + 511) // 512,  # with fewer blocks, programs would look for holes
        mtime_s,
        mtime_s,
        ctime_s,
        mtime_ns,
        mtime_ns,
        ctime_ns,
        attributes.mode,
        1,
        USER,
        GROUP if attributes.group is None else attributes.group,
        _PREFERRED_IO_BYTES,
    )
