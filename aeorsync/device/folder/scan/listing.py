"""Lists one folder, and computes a digest of the listing.

Equal digests mean: the same names, and of every file and symlink the same type, permissions, size,
times and inode. Of folders only the names count, for they change whenever something inside does.
"""

import marshal
import stat
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator
from typing import Final

import msgspec

from aeorsync.core.batches import batched
from aeorsync.core.hashing import hasher
from aeorsync.device.folder.disk import names, temp_names
from aeorsync.device.folder.disk.names import is_utf8
from aeorsync.runtime import private_marker
from aeorsync.system import files
from aeorsync.system.interface.files import (
    MISSING_STAT,
    FileInUseError,
    ImpossibleNameError,
    StatFields,
)

STAT_BATCH_SIZE: Final = 4096
"""Number of entries that are passed to `stat` as one slice."""

_AFTER_TEMP_PREFIX: Final = temp_names.PREFIX[:-1] + chr(ord(temp_names.PREFIX[-1]) + 1)
_MARKER_FILES: Final = frozenset(
    {temp_names.ID_FILE, private_marker.FILE, private_marker.EXEMPTION}
)
_ENTRY_ERRORS: Final = (PermissionError, FileInUseError, ImpossibleNameError)
_DIGEST_SIZE: Final = 20
_MARSHAL_VERSION: Final = 2
"""The last format of `marshal` that always writes equal numbers as equal bytes."""


class Listing(msgspec.Struct):
    """The entries of one directory. All lists are sorted.

    Attributes:
        folders: Names of directories.
        non_folders: Names of all other entries.
        temp_files: Names of temporary files, which are in no other list. The folder's ID file and
            the private marker are in no list.
        non_utf8_names: Names that are not UTF-8, which are in no other list.
        stats: The stats of ``non_folders``, or None if there are too many for one slice.
    """

    folders: list[str] = []
    non_folders: list[str] = []
    temp_files: list[str] = []
    non_utf8_names: list[str] = []
    stats: list[StatFields] | None = None

    def stat_batches(self, handle: int) -> Iterator[tuple[list[str], list[StatFields]]]:
        """Yield the non-directory names with their stats, in slices.

        A missing entry has `MISSING_STAT`.
        """
        if self.stats is not None:
            yield self.non_folders, self.stats
            return
        for some in batched(self.non_folders, STAT_BATCH_SIZE):
            yield some, stat_entries(handle, some)


def read(handle: int, known: Collection[str] | None = None) -> Listing:
    """List an open directory.

    If the disk may list names in another spelling, ``known`` are the original spellings.
    """
    found = Listing()
    folders, others = found.folders, found.non_folders
    for entry in files.list_entries(handle):
        (folders if entry.is_dir(follow_symlinks=False) else others).append(entry.name)
    if known is not None:
        _restore_original_spellings(found, handle, known)
    folders.sort()
    others.sort()
    start, stop = bisect_left(others, temp_names.PREFIX), bisect_left(others, _AFTER_TEMP_PREFIX)
    found.temp_files = [name for name in others[start:stop] if name not in _MARKER_FILES]
    del others[start:stop]
    start, stop = bisect_left(folders, temp_names.PREFIX), bisect_left(folders, _AFTER_TEMP_PREFIX)
    for name in filter(temp_names.is_case_change, folders[start:stop]):
        folders.remove(name)
        found.temp_files.append(name)
    _separate_non_utf8(found, folders)
    _separate_non_utf8(found, others)
    return found


def read_named(handle: int, names: Iterable[str]) -> Listing:
    """List only the given entries of an open directory. Missing ones are omitted."""
    found, seen = Listing(), list[StatFields]()
    wanted = sorted(names)
    for name, fields in zip(wanted, stat_entries(handle, wanted), strict=True):
        if stat.S_ISDIR(fields[0]):
            found.folders.append(name)
        elif fields != MISSING_STAT and not temp_names.is_temp(name):
            found.non_folders.append(name)
            seen.append(fields)
    found.stats = seen
    return found


def digest(listing: Listing, handle: int, salt: bytes = b"") -> bytes:
    """Return the digest of a listing, and cache its stats if they fit into one slice.

    ``salt`` is additional data that must match for the digests to be equal.
    """
    # Change the number when the built-in ignore rules change, to compare everything once more.
    state = hasher().update(b"2" + _join_names(listing.folders))
    state.update("/".join(listing.non_utf8_names).encode(errors="surrogatepass"))
    if len(listing.non_folders) <= STAT_BATCH_SIZE:
        listing.stats = stat_entries(handle, listing.non_folders)
    for some, seen in listing.stat_batches(handle):
        state.update(_join_names(some)).update(marshal.dumps(seen, _MARSHAL_VERSION))
    found = state.digest()[:_DIGEST_SIZE]
    return hasher().update(salt).update(found).digest()[:_DIGEST_SIZE] if salt else found


def stat_entries(handle: int, some: list[str]) -> list[StatFields]:
    """Return the stats of some entries of a folder; `MISSING_STAT` where there is none.

    On Windows a single entry may be inaccessible, which must not hide the others.
    """
    try:
        return files.stat_entries(some, handle)
    except _ENTRY_ERRORS:
        files.stat(".", handle)  # raises if the whole folder is inaccessible
        return [_stat_or_missing(handle, name) for name in some]


def _stat_or_missing(handle: int, name: str) -> StatFields:
    try:
        return files.stat_entries([name], handle)[0]
    except _ENTRY_ERRORS:
        return MISSING_STAT


def _restore_original_spellings(found: Listing, handle: int, known: Collection[str]) -> None:
    """Restore the original spelling of names that the disk lists differently."""
    listed = [name for name in (*found.folders, *found.non_folders) if not name.isascii()]
    given = names.original_spellings(handle, filter(is_utf8, listed), known) if listed else {}
    for some in (found.folders, found.non_folders) if given else ():
        some[:] = [given.get(name, name) for name in some]


def _separate_non_utf8(found: Listing, some: list[str]) -> None:
    """Separate the names that are not UTF-8, which the ledger and server cannot store."""
    if not is_utf8("/".join(some)):
        found.non_utf8_names += [name for name in some if not is_utf8(name)]
        some[:] = [name for name in some if is_utf8(name)]


def _join_names(some: list[str]) -> bytes:
    # No name contains a slash; two of them keep lists apart.
    return "/".join((*some, "/")).encode()
