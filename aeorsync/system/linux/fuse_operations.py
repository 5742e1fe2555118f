"""Translates each FUSE request into a call of a `FileSystem`, and its result into a reply."""

import errno
import os
import stat
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NoReturn

import msgspec

from aeorsync.system.interface.files import posix_error
from aeorsync.system.interface.fuse import (
    AttributeChanges,
    Attributes,
    FileSystem,
    NodeEntry,
    OpenFile,
    OpenFlags,
    Result,
)
from aeorsync.system.linux import fuse_messages as messages
from aeorsync.system.linux.fuse_messages import Opcode, decode_names

_UNCOUNTED_NAMES: Final = (".", "..")


class Request(msgspec.Struct, gc=False):
    """A request from the kernel. Its body is overwritten by the next request."""

    node: int
    pid: int
    body: memoryview


class Operation(msgspec.Struct, frozen=True):
    """How to answer one kind of request.

    Attributes:
        call: Returns the result, or an awaitable for it.
        encode: Turns the result into the body of the reply. None if the kernel expects no reply.
        undo: Gives back the lookups and handles in a result that the kernel did not receive.
    """

    call: Callable[[FileSystem, Request], Any]
    encode: Callable[[Any], bytes | memoryview] | None = lambda _: b""
    undo: Callable[[FileSystem, Any], None] = lambda _system, _result: None


class _Listing(msgspec.Struct):
    """Encoded directory entries, and the nodes whose lookup counts they increased."""

    records: list[bytes]
    nodes: list[int]


def _refuse(number: int) -> NoReturn:
    raise posix_error(number)


def _initialize(_system: FileSystem, request: Request) -> tuple[int, int, int]:
    major, minor, read_ahead, features = messages.INIT.unpack_from(request.body)
    if major != messages.MAJOR_VERSION or minor < messages.OLDEST_MINOR_VERSION:
        raise ValueError(f"FUSE {major}.{minor} is not supported; mounts need Linux 4.18 or later")
    return minor, read_ahead, features


def _first_number(request: Request) -> int:
    number: int = messages.NUMBER.unpack_from(request.body)[0]
    return number


def _name(request: Request, start: int = 0) -> str:
    return decode_names(request.body, start)[0]


def _forget_batch(system: FileSystem, request: Request) -> None:
    (count,) = messages.COUNT.unpack_from(request.body)
    pairs = request.body[messages.COUNT.size :][: count * messages.FORGET_ONE.size]
    for node, lookups in messages.FORGET_ONE.iter_unpack(pairs):
        system.forget(node, lookups)


def _set_attributes(system: FileSystem, request: Request) -> Result[Attributes]:
    fields, size, seconds, ns, mode, user, group = messages.SETATTR.unpack_from(request.body)
    if fields & messages.SET_USER and user != messages.USER:
        _refuse(errno.EPERM)
    # Groups are not stored. As on other disks, programs may choose the file's or the user's.
    is_foreign = fields & messages.SET_GROUP and group not in {messages.GROUP, *os.getgroups()}
    if is_foreign and group != system.get_attributes(request.node).group:
        _refuse(errno.EPERM)
    changes = AttributeChanges(
        size=size if fields & messages.SET_SIZE else None,
        mode=stat.S_IMODE(mode) if fields & messages.SET_MODE else None,
        # For "now", the kernel also fills in its current time.
        mtime_ns=seconds * messages.SECOND_NS + ns if fields & messages.SET_MTIME else None,
    )
    if changes == AttributeChanges():
        return system.get_attributes(request.node)
    return system.set_attributes(request.node, changes)


def _make_symlink(system: FileSystem, request: Request) -> Result[NodeEntry]:
    name, target = decode_names(request.body)
    return system.make_symlink(request.node, name, target)


def _make_node(system: FileSystem, request: Request) -> Result[NodeEntry]:
    (mode,) = messages.MKNOD.unpack_from(request.body)
    if not stat.S_ISREG(mode):
        _refuse(errno.EPERM)
    name, flags = (
        _name(request, messages.MKNOD.size),
        OpenFlags(is_writable=True, is_exclusive=True),
    )

    async def create_and_release(parent: int) -> NodeEntry:
        created = system.create(parent, name, stat.S_IMODE(mode), flags, request.pid)
        entry, file = created if isinstance(created, tuple) else await created
        system.release(file.handle)
        return entry

    return create_and_release(request.node)


def _make_directory(system: FileSystem, request: Request) -> Result[NodeEntry]:
    (mode,) = messages.MKDIR.unpack_from(request.body)
    name = _name(request, messages.MKDIR.size)
    return system.make_directory(request.node, name, stat.S_IMODE(mode))


def _create(system: FileSystem, request: Request) -> Result[tuple[NodeEntry, OpenFile]]:
    flags, mode = messages.CREATE.unpack_from(request.body)
    name = _name(request, messages.CREATE.size)
    return system.create(request.node, name, stat.S_IMODE(mode), _open_flags(flags), request.pid)


def _rename(system: FileSystem, request: Request) -> Result[None]:
    name, new_name = decode_names(request.body, messages.NUMBER.size)
    return system.rename(request.node, name, _first_number(request), new_name, may_replace=True)


def _rename_with_flags(system: FileSystem, request: Request) -> Result[None]:
    new_parent, flags = messages.RENAME2.unpack_from(request.body)
    if flags & ~messages.RENAME_NOREPLACE:
        _refuse(errno.EINVAL)
    name, new_name = decode_names(request.body, messages.RENAME2.size)
    return system.rename(request.node, name, new_parent, new_name, may_replace=not flags)


def _open(system: FileSystem, request: Request) -> Result[OpenFile]:
    (flags,) = messages.OPEN.unpack_from(request.body)
    return system.open(request.node, _open_flags(flags), request.pid)


def _open_flags(flags: int) -> OpenFlags:
    is_writable = bool(flags & (os.O_WRONLY | os.O_RDWR))
    return OpenFlags(is_writable, bool(flags & os.O_TRUNC), bool(flags & os.O_EXCL))


def _read(system: FileSystem, request: Request) -> Result[bytes | memoryview]:
    return system.read(*messages.TRANSFER.unpack_from(request.body))


def _write(system: FileSystem, request: Request) -> Result[int]:
    handle, offset, size = messages.TRANSFER.unpack_from(request.body)
    start = messages.TRANSFER.size
    return system.write(handle, offset, request.body[start : start + size])


def _read_directory(system: FileSystem, request: Request, *, with_nodes: bool) -> _Listing:
    handle, offset, room = messages.TRANSFER.unpack_from(request.body)
    listing = _Listing([], [])
    try:
        for name, next_offset, entry in system.read_directory(handle, offset):
            is_counted = name not in _UNCOUNTED_NAMES
            if is_counted:
                listing.nodes.append(entry.node)
            record = messages.encode_directory_entry(name, next_offset, entry.attributes)
            if with_nodes:
                record = messages.encode_entry(entry) + record
            room -= len(record)
            if is_counted and (room < 0 or not with_nodes):
                system.forget(listing.nodes.pop(), 1)
            if room < 0:
                break
            listing.records.append(record)
    except Exception:
        _undo_listing(system, listing)
        raise
    return listing


def _encode_listing(listing: _Listing) -> bytes:
    return b"".join(listing.records)


def _undo_listing(system: FileSystem, listing: _Listing) -> None:
    for node in listing.nodes:
        system.forget(node, 1)


def _undo_entry(system: FileSystem, entry: NodeEntry) -> None:
    system.forget(entry.node, 1)


def _undo_create(system: FileSystem, created: tuple[NodeEntry, OpenFile]) -> None:
    system.release(created[1].handle)
    system.forget(created[0].node, 1)


OPERATIONS: Final[dict[int, Operation]] = {
    Opcode.INIT: Operation(_initialize, messages.encode_init),
    Opcode.LOOKUP: Operation(
        lambda system, request: system.look_up(request.node, _name(request)),
        messages.encode_entry,
        _undo_entry,
    ),
    Opcode.FORGET: Operation(
        lambda system, request: system.forget(request.node, _first_number(request)), None
    ),
    Opcode.BATCH_FORGET: Operation(_forget_batch, None),
    Opcode.GETATTR: Operation(
        lambda system, request: system.get_attributes(request.node), messages.encode_attributes
    ),
    Opcode.SETATTR: Operation(_set_attributes, messages.encode_attributes),
    Opcode.READLINK: Operation(
        lambda system, request: system.read_link(request.node), os.fsencode
    ),
    Opcode.SYMLINK: Operation(_make_symlink, messages.encode_entry, _undo_entry),
    Opcode.MKNOD: Operation(_make_node, messages.encode_entry, _undo_entry),
    Opcode.MKDIR: Operation(_make_directory, messages.encode_entry, _undo_entry),
    Opcode.CREATE: Operation(_create, messages.encode_created, _undo_create),
    Opcode.LINK: Operation(lambda _system, _request: _refuse(errno.EPERM)),
    Opcode.UNLINK: Operation(lambda system, request: system.unlink(request.node, _name(request))),
    Opcode.RMDIR: Operation(
        lambda system, request: system.remove_directory(request.node, _name(request))
    ),
    Opcode.RENAME: Operation(_rename),
    Opcode.RENAME2: Operation(_rename_with_flags),
    Opcode.OPEN: Operation(
        _open, messages.encode_open_file, lambda system, file: system.release(file.handle)
    ),
    Opcode.READ: Operation(_read, lambda data: data),
    Opcode.WRITE: Operation(_write, messages.COUNT.pack),
    Opcode.FSYNC: Operation(lambda system, request: system.sync(request.node)),
    Opcode.FSYNCDIR: Operation(lambda system, request: system.sync(request.node)),
    Opcode.RELEASE: Operation(lambda system, request: system.release(_first_number(request))),
    Opcode.OPENDIR: Operation(
        lambda system, request: system.open_directory(request.node),
        messages.encode_open_directory,
        lambda system, handle: system.release_directory(handle),
    ),
    Opcode.READDIR: Operation(partial(_read_directory, with_nodes=False), _encode_listing),
    Opcode.READDIRPLUS: Operation(
        partial(_read_directory, with_nodes=True), _encode_listing, _undo_listing
    ),
    Opcode.RELEASEDIR: Operation(
        lambda system, request: system.release_directory(_first_number(request))
    ),
    Opcode.STATFS: Operation(
        lambda system, _request: system.disk_usage(), messages.encode_disk_usage
    ),
}
"""After ``ENOSYS`` for any other request, the kernel stops sending it and uses a fallback."""
