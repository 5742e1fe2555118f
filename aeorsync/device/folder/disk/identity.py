"""Recognises the synced folder: by an id that aeorsync puts into it, and by the disk's numbers.

    where                          the id is
    -----                          ---------
    those of Linux and macOS       an extended attribute of the folder
    all others (exFAT, NTFS, NFS,  a small file in it, so that every driver and every machine
    SMB, FUSE)                     finds it: `ID_FILE`, which is never synced
    a disk that takes neither      nowhere

The ledger notes the id, the folder's inode and the id of the file system. Many disks change the
last two whenever they are mounted, so these decide only where they last:

    the id      inode, system    the disk's numbers    it is
    ------      -------------    -----------------    -----
    another     any              any                  another folder
    the same    the same         any                  the folder
    the same    others           do not last          the folder: its disk was away
    the same    others           last                 a copy of it, or a backup put in its place
    gone        the same         last                 the folder, if the id was an attribute
    gone        any other case                        another folder
    not noted   the same         any                  the folder; its ledger is older than the ids
    not noted   others           any                  another folder

A copy or a backup needs the user's decision: its older state would look like edits and deletions.
A folder at another path than before is known only if all three are the same.
"""

import os
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.errors import AeorError
from aeorsync.runtime import randomness
from aeorsync.system import files, volumes
from aeorsync.system.interface.files import FileDescriptor

ID_ATTRIBUTE: Final = "user.aeorsync.folder"
ID_FILE: Final = temp_names.ID_FILE
_ID_FILE_TEMPLATE: Final = (
    "{}\naeorsync knows this folder by this file. It is not synced; please leave it here.\n"
)
_ID_LENGTH: Final = 32
_HEX_DIGITS: Final = frozenset("0123456789abcdef")


class RootId(msgspec.Struct, frozen=True):
    """The identity of a synced folder: its inode, its file system and its assigned ID.

    Attributes:
        filesystem_id: ID of the file system, or 0 if it has none.
        folder_id: The ID that aeorsync assigned to the folder. Empty if there is none.
    """

    inode: int
    filesystem_id: int
    folder_id: str = ""

    @classmethod
    def parse(cls, text: str, folder_id: str = "") -> RootId:
        """Parse the output of `str`, which does not contain the folder ID."""
        inode, _, system = text.partition(":")
        return cls(int(inode), int(system), folder_id)

    @classmethod
    def from_descriptor(cls, folder: int) -> RootId:
        """Return the identity of an open folder."""
        return cls(files.fstat(folder).st_ino, volumes.volume_id(folder), read_folder_id(folder))

    def __str__(self) -> str:
        return f"{self.inode}:{self.filesystem_id}"

    def matches_folder(self, folder: int, found: RootId) -> bool:
        """Whether an open folder with the identity ``found`` is this folder.

        See the table in the module docstring.
        """
        is_as_before = (self.inode, self.filesystem_id) == (found.inode, found.filesystem_id)
        if not self.folder_id:
            return is_as_before
        if found.folder_id != self.folder_id:
            return (
                not found.folder_id
                and is_as_before
                and volumes.capabilities(folder).has_attributes
            )
        if is_as_before:
            return True
        volume = volumes.capabilities(folder)
        is_other_inode = self.inode != found.inode and volume.has_stable_inodes
        return not is_other_inode and (
            self.filesystem_id == found.filesystem_id or not volume.has_stable_id
        )


def read_folder_id(folder: int) -> str:
    """Return the id in an open folder; empty for none."""
    text = read_attribute(folder, ID_ATTRIBUTE) or read_file(folder, ID_FILE, _ID_LENGTH)
    return text if len(text) == _ID_LENGTH and _HEX_DIGITS.issuperset(text) else ""


def is_replaced(folder: int, folder_id: str) -> bool:
    """Whether an open folder that had the ID ``folder_id`` now counts as another folder.

    See the table in the module docstring. An ID that is temporarily unreadable, for example
    because too many files are open, proves nothing.
    """
    found = read_folder_id(folder) if folder_id else ""
    if found or not folder_id:
        return found != folder_id
    try:
        files.stat(ID_FILE, folder)
    except OSError as error:
        is_gone = isinstance(error, FileNotFoundError)
        return is_gone and not volumes.capabilities(folder).has_attributes
    return False


def stored_id(ledger: Ledger) -> RootId | None:
    """Return the folder identity stored in a ledger, or None before the first sync."""
    text = ledger.journal.root
    return None if text is None else RootId.parse(text, ledger.journal.folder_id or "")


def is_same_folder_at_new_path(ledger: Path, before: Path, now: Path) -> bool:
    """Whether the folder ``now`` is the one that a ledger knows by the path ``before``.

    That is the case if the folder was renamed or moved, or if a symlink or bind mount leads to it.
    A copy of the folder has another inode. A copy of a whole disk has the same inode, but the
    original may then still be at its path.
    """
    with suppress(AeorError), Ledger(ledger) as opened:
        wanted = stored_id(opened)
        if wanted is None or not wanted.folder_id or _root_id_at(now) != wanted:
            return False
        return _root_id_at(before) != wanted or before.samefile(now)
    return False


def is_ledger_folder_at(ledger: Path, path: Path) -> bool:
    """Whether a ledger's folder is currently at the given path."""
    with suppress(AeorError, OSError), Ledger(ledger) as opened:
        wanted = stored_id(opened)
        with FileDescriptor(files.open_directory(path)) as handle:
            return wanted is not None and wanted.matches_folder(
                handle, RootId.from_descriptor(handle)
            )
    return False


def _root_id_at(path: Path) -> RootId | None:
    """Return the identity of the folder at a path; None when there is none."""
    with suppress(OSError), FileDescriptor(files.open_directory(path)) as handle:
        return RootId.from_descriptor(handle)
    return None


def store_id(ledger: Ledger, found: RootId) -> None:
    """Store the folder's identity in the ledger, if it differs from the stored one."""
    if stored_id(ledger) != found:
        with ledger.transaction():
            ledger.journal.root = str(found)
            ledger.journal.folder_id = found.folder_id or None


def assign_id(top: Directory, folder_id: str) -> str:
    """Durably write an ID into a folder, before a ledger records it.

    ``folder_id`` is the folder's previous ID, or empty to create a new one.

    Returns:
        The ID that the folder has now, or an empty string if the disk cannot store one.
    """
    folder_id = folder_id or randomness.token_hex(_ID_LENGTH // 2)
    with suppress(OSError):
        if not write_attribute(top, ID_ATTRIBUTE, folder_id):
            # If another machine was quicker, its file stays.
            write_file(top, ID_FILE, _ID_FILE_TEMPLATE.format(folder_id), replaces=False)
        top.sync()
    return read_folder_id(top.handle)


def read_attribute(folder: int, name: str) -> str:
    """Return an extended attribute of an open folder; empty for none."""
    return (files.get_attribute(folder, name) or b"").decode("ascii", "replace")


def read_file(folder: int, name: str, max_bytes: int) -> str:
    """Return the start of a file written by `write_file`, or "" if it is missing."""
    with suppress(OSError), FileDescriptor(files.open_to_read(name, folder)) as handle:
        return os.read(handle, max_bytes).decode("ascii", "replace")
    return ""


def write_attribute(top: Directory, name: str, text: str) -> bool:
    """Set an extended attribute of a folder. Return False if a file must be used instead."""
    if top.settings.volume.has_attributes:
        with suppress(OSError):
            files.set_attribute(top.handle, name, text.encode())
            return True
    return False


def write_file(top: Directory, name: str, text: str, *, replaces: bool) -> None:
    """Write a hidden, world-readable file. Unless it ``replaces``, the name must be free."""
    move_into_place = files.replace if replaces else files.rename_no_replace
    with closing(top.create_staged_file()) as staged:
        staged.write(text.encode())
        with suppress(OSError):  # we own the file, so this disk has no modes
            files.set_mode(staged.handle, 0o644)
        staged.sync()
        move_into_place(staged.name, name, top.handle, top.handle)
        staged.name = ""
    files.hide(name, top.handle)
