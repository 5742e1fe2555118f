"""Recognizes a file that git has written from its repository, as in ``git checkout``.

Git stores an object first and creates the file afterwards. For a save that is then committed, the
order is the opposite: ``git add`` creates the object, or touches the file that has it. If anything
is in doubt, the file is not recognized. Git itself is never run, because the configuration of a
synced repository can name any program.
"""

import hashlib
import os
import posixpath
import re
import struct
from contextlib import suppress
from typing import Final

from aeorsync.device.folder.disk.names import list_names
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import Fingerprint
from aeorsync.errors import AeorError
from aeorsync.system import files
from aeorsync.wire.limits import MIB

_MAX_READ_SIZE: Final = 64 * MIB


def is_written_by_git(root: SafeRoot, path: str, file: Fingerprint, *, is_undo: bool) -> bool:
    """Whether git has created a file. Blocking.

    ``is_undo`` says that an editor could have written the same content, by saving it unchanged.
    """
    if file.ctime_ns != file.mtime_ns:  # git does not rename a file into place
        return False
    with suppress(AeorError, OSError, ValueError, struct.error):
        repository = _find_repository(root, path)
        is_running = root.exists(f"{repository}/index.lock")
        # Git removes its lock file when it ends, which changes the mtime of the directory.
        with root.open_directory(repository) as directory:
            unlocked_ns = files.fstat(directory.handle).st_mtime_ns
        if unlocked_ns < file.mtime_ns and not is_running:
            return False  # git has not run since the file was written
        object_id = _indexed_id(_read(root, f"{repository}/index"), file)
        if object_id is None:
            # The index does not list this write, so only the content can show that it is git's.
            # Content that an editor could have written too counts only while git is running.
            if is_undo and not is_running:
                return False
            object_id = _compute_id(root, path, file)
        stored = _find_object(root, f"{repository}/objects", object_id)
        return stored is not None and stored.ctime_ns <= file.ctime_ns
    return False


def _find_repository(root: SafeRoot, path: str) -> str:
    """Return the path of the git directory of the nearest repository that contains a file.

    Raises:
        FileNotFoundError: The synced folder does not contain such a directory.
    """
    while path:
        path = local.parent(path)
        entry = local.join(path, ".git")
        if root.file_size(entry):  # a file that names the git directory, as in a submodule
            target = _read(root, entry).decode().removeprefix("gitdir:").strip()
            entry = posixpath.normpath(posixpath.join(path, target))
            if entry.startswith(("/", "..")):  # outside of the synced folder
                break
        if root.exists(entry):
            return entry
    raise FileNotFoundError


def _indexed_id(index: bytes, file: Fingerprint) -> bytes | None:
    """Return the object ID of the index entry that has a file's mtime and size, if there is one.

    Unlike `_compute_id`, this also works if git has converted the content, such as its line ends.
    The index is searched instead of being parsed. Each entry has these consecutive fields:

        bytes   field
        -----   -----
        8       mtime, as seconds and nanoseconds
        20      device, inode, mode, user and group
        4       size
        20      object ID
    """
    seconds, nanoseconds = divmod(file.mtime_ns, 10**9)
    mtime = re.escape(struct.pack(">II", seconds, nanoseconds))
    size = re.escape(struct.pack(">I", file.size))
    entry = re.search(mtime + b".{20}" + size + b"(?P<id>.{20})", index, re.DOTALL)
    return entry["id"] if entry else None


def _compute_id(root: SafeRoot, path: str, file: Fingerprint) -> bytes:
    """Return the ID of the object that has exactly the content of a file."""
    header = b"blob %d\0" % file.size
    return hashlib.sha1(header + _read(root, path), usedforsecurity=False).digest()


def _find_object(root: SafeRoot, objects: str, object_id: bytes) -> Fingerprint | None:
    """Return the fingerprint of the file that stores an object: its own file, or a pack."""
    if loose := root.fingerprint(f"{objects}/{object_id[:1].hex()}/{object_id[1:].hex()}"):
        return loose
    with root.open_directory(f"{objects}/pack") as packs:
        names = list_names(packs.handle)
    for name in names:
        pack, extension = posixpath.splitext(f"{objects}/pack/{name}")
        if extension == ".idx" and object_id in _read(root, f"{pack}.idx"):
            return root.fingerprint(f"{pack}.pack")
    return None


def _read(root: SafeRoot, path: str) -> bytes:
    with root.open_parent(path) as (folder, name), os.fdopen(folder.open(name), "rb") as file:
        return file.read(_MAX_READ_SIZE)
