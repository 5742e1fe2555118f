"""Writes files that survive a power cut, on top of the platform layer's ``files`` part.

Each docstring states what the call guarantees. *Durable* means that the result survives a power
cut once the call has returned. *Visible* means that readers see the result, but a power cut may
undo it.

A ``mode`` that grants nothing to the group and to others makes the entry private on every system.

Blocking; safe from any thread.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.runtime import presence, randomness
from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor, ModesUnsupportedError

_GROUP_AND_OTHER_BITS: Final = 0o077


def sync_folder(path: Path) -> None:
    """Make a directory's entries durable: files created, renamed or removed there.

    Some file systems cannot sync directories (VirtualBox shared folders, some network mounts).
    Durability there depends on the file system alone.
    """
    with FileDescriptor(files.open_directory(path)) as descriptor:
        files.sync_directory(descriptor)


def make_folders(path: Path, mode: int = 0o777) -> None:
    """Create a folder and all missing folders above it; durable.

    Nothing happens if it exists. ``mode`` is for the folder itself, and reduced by the umask.
    """
    if presence.is_dir(path):
        return
    if path.parent != path:  # a missing drive is its own parent
        make_folders(path.parent)
    try:
        files.make_directory(path, mode=mode, private=_is_private(mode))
    except OSError:
        if not presence.is_dir(path):
            raise
    sync_folder(path.parent)


def make_private_parent(file: Path) -> None:
    """Create the folder of a file if it is missing, for its owner only."""
    make_folders(file.parent, mode=0o700)


def append(descriptor: int, data: bytes | bytearray | memoryview) -> None:
    """Write all of ``data`` at the file's end or current position. Visible, not durable.

    After a crash, any part of the data may remain.
    """
    rest = memoryview(data).cast("B")
    while rest:
        rest = rest[os.write(descriptor, rest) :]


def write_all_at(descriptor: int, buffers: Sequence[bytes | memoryview], offset: int) -> int:
    """Write up to 1024 buffers completely at an offset, and return their size. Not durable."""
    size, written = sum(map(len, buffers)), files.write_at(descriptor, buffers, offset)
    if written != size:
        joined = memoryview(b"".join(buffers))
        while written < size:
            written += files.write_at(descriptor, [joined[written:]], offset + written)
    return size


def write_atomically(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Create or replace the file ``path`` with ``data``; durable.

    A reader finds the old file or the new one, never a part of it, even after a crash. A crash may
    leave a temporary file, ``.<name>.<random>.tmp``.

    Its folder has to exist. ``mode`` is not reduced by the umask.
    """
    staged = path.with_name(f".{path.name}.{randomness.token_hex(8)}.tmp")
    try:
        _write_staged_file(staged, data, mode)
        # Order matters: data, then name, then folder.
        files.replace(staged, path)
    except BaseException:
        with suppress(FileNotFoundError):
            files.remove(staged)
        raise
    sync_folder(path.parent)


def rename_into_place(staged: Path, path: Path) -> None:
    """Rename a finished, synced file to ``path``, and replace any file there; durable.

    Both are in the same folder.
    """
    files.replace(staged, path)
    sync_folder(path.parent)


def _write_staged_file(path: Path, data: bytes, mode: int) -> None:
    # No other user may open the file before its mode is set.
    with FileDescriptor(files.create(path, mode=0o600, private=_is_private(mode))) as descriptor:
        with suppress(ModesUnsupportedError):
            files.set_mode(descriptor, mode)
        append(descriptor, data)
        files.sync_file(descriptor)


def _is_private(mode: int) -> bool:
    return not mode & _GROUP_AND_OTHER_BITS
