"""Validates file names, and handles file systems that alter or conflate them.

A local name that the server would reject, or a remote name that the disk cannot store, is reported
(`path_error`). The client never renames, shortens or guesses. Some file systems treat several
names as one, or list a different name than they were given:

    file system                     treats as the same name
    -----------                     -----------------------
    FAT, exFAT, NTFS, SMB, APFS     README, readme
    HFS+, APFS                      é as one character, é as two
    FAT, exFAT, SMB                 ``Inc.``, ``Inc``: trailing dots and spaces are removed
    FAT and NTFS on Windows         ``Report 2026.txt``, and its short alias ``REPORT~1.TXT``

A name that would resolve to another entry is refused and reported. HFS+ also lists é in decomposed
form when it was given as one character. That is the same name, so it is read as it was given, or
in composed form if this client did not create it (`original_spellings`).

A disk mounted with a different encoding, and programs such as ``convmv`` and old archivers, write
non-ASCII characters as other bytes or as question marks (`legacy_encoded_spellings`).
"""

import errno
import os
import sys
import unicodedata
from collections.abc import Iterable
from typing import Final

from aeorsync.core import paths
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.paths import MAX_NAME
from aeorsync.core.versions import MAX_TARGET
from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.model import local
from aeorsync.errors import BadRequestError, NotFoundError, StartupError
from aeorsync.runtime import randomness
from aeorsync.runtime.entries import entry_exists
from aeorsync.system import files, volumes
from aeorsync.system.interface.files import ImpossibleNameError

_STRIPPED_TRAILING_CHARS: Final = ". "
_ENCODINGS: Final = (
    *("ascii", "koi8-r", "koi8-u", "mac-roman"),
    *("shift-jis", "euc-jp", "euc-kr", "gb18030", "big5"),
    *(f"iso8859-{part}" for part in (1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 13, 14, 15, 16)),
    *(f"cp{page}" for page in (437, 737, 775, 850, 852, 855, 857, 860, 862, 863, 864, 865, 866)),
    *(f"cp{page}" for page in (869, 874, 932, 949, 950, *range(1250, 1259))),
)
"""The encodings with which Linux can mount FAT, NTFS and SMB disks, and legacy ones."""


def is_utf8(name: str) -> bool:
    """Whether a name is UTF-8; if not, it has lone surrogates in it."""
    try:
        name.encode()
    except UnicodeEncodeError:
        return False
    return True


def list_names(folder: int) -> list[str]:
    """Return the names in an open directory, in the order of the disk."""
    return [entry.name for entry in files.list_entries(folder)]


def path_error(path: str) -> str | None:
    """Return a sentence for the user that says why a path is invalid, or None if it is valid.

    The path is relative to the folder. A name that is not UTF-8 contains lone surrogates.
    """
    if (error := server_path_error(path)) is not None:
        return error
    impossible = find_impossible_name(path)
    return None if impossible is None else impossible[1]


def server_path_error(path: str) -> str | None:
    """Like `path_error`, for a path that need not be possible on this system."""
    if temp_names.is_temp(local.name(path)):
        return "The name is reserved for temporary files."
    try:
        if paths.parse("/" + path) != "/" + path:
            return "The path contains an empty name."
    except NotFoundError:
        return "The name is reserved for the server's own records."
    except BadRequestError as error:
        return error.message if is_utf8(path) else "The name is not UTF-8."
    return None


def find_impossible_name(path: str) -> tuple[str, str] | None:
    """Return the shortest part of a path that this system cannot hold, and a sentence on why."""
    name_error, end = volumes.name_error, 0
    for name in path.split("/"):
        end += len(name)
        if name and (reason := name_error(name)) is not None:
            return path[:end], f"This system cannot hold the name: {reason}."
        end += 1
    return None


def link_target_error(target: str) -> str | None:
    """Return why a symlink target is invalid, or None if it is valid."""
    if not is_utf8(target):
        return "The target of the link is not UTF-8."
    if not 0 < len(target.encode()) <= MAX_TARGET:
        return f"The target of the link is empty, or longer than {MAX_TARGET} bytes."
    return "The target of the link contains a NUL." if "\0" in target else None


def rescue_name(name: str) -> str:
    """Return another name to use beside ``name``, short enough for the disk."""
    mark = f" (rescued {randomness.token_hex(2)})"
    stem, dot, suffix = name.rpartition(".")
    if not stem or len(suffix.encode()) > paths.MAX_NAME // 4:
        stem, dot, suffix = name, "", ""
    max_stem_bytes = paths.MAX_NAME - len(f"{mark}{dot}{suffix}".encode())
    short = stem.encode()[:max_stem_bytes].decode(errors="ignore")
    return f"{short}{mark}{dot}{suffix}"


def require_utf8() -> None:
    """Raise `StartupError` unless Python decodes file names as UTF-8.

    The command line ensures this itself. Other programs that sync folders must do the same.
    """
    encoding = sys.getfilesystemencoding()
    if encoding != "utf-8":
        text = (
            f"this program reads the names of files as {encoding}, so files would seem renamed or"
            " deleted; nothing was changed. Start Python with -X utf8"
        )
        raise StartupError(text, 1)


def spelling_variants(name: str) -> set[str]:
    """Return other spellings that some file systems treat as the same name."""
    spellings = {
        name.swapcase(),
        name.lower(),
        name.upper(),
        name.rstrip(_STRIPPED_TRAILING_CHARS),
    }
    spellings |= {unicodedata.normalize(form, name) for form in ("NFC", "NFD")}
    return {one for one in spellings if 0 < len(one.encode()) <= MAX_NAME} - {name}


def has_variant(folder: int, name: str) -> bool:
    """Whether another spelling of a name leads to an entry. If not, the name is as listed."""
    return any(entry_exists(one, folder) for one in spelling_variants(name))


def find_long_name(folder: int, name: str) -> str | None:
    """Return the name of the entry that a short alias opens, or None if the name is no alias."""
    if "~" not in name:
        return None
    try:
        real = files.real_name(name, folder)
    except FileNotFoundError, ImpossibleNameError:
        return None
    return None if fold_name(real) == fold_name(name) else real


def is_listed_only_as_variant(
    folder: int, name: str, *, in_any_form: bool = False, seen: set[str] | None = None
) -> bool:
    """Whether the disk lists the entry of this name only under another spelling.

    With ``in_any_form`` another Unicode form is the same spelling. If the directory has to be
    listed, the composed forms of its names are added to ``seen``.
    """
    if not entry_exists(name, folder):
        return False
    if find_long_name(folder, name) is not None:
        return True
    if not has_variant(folder, name):
        return False
    everything = list_names(folder)
    if seen is not None:
        seen.update(map(to_nfc, everything))
    folded = fold_name(name)
    listed = {one for one in everything if fold_name(one) == folded}
    if in_any_form and to_nfc(name) in map(to_nfc, listed):
        return False
    return bool(listed) and name not in listed


def find_listed_variant(folder: int, name: str) -> str | None:
    """Return the listed name of the entry that a name leads to, if that is another spelling."""
    if (real := find_long_name(folder, name)) is not None:
        return real
    if not (entry_exists(name, folder) and has_variant(folder, name)):
        return None
    folded = fold_name(name)
    listed = [one.name for one in files.list_entries(folder) if fold_name(one.name) == folded]
    if name in listed:
        return None
    return next((one for one in listed if is_same_entry(folder, one, name)), None)


def is_same_entry(folder: int, name: str, other: str) -> bool:
    """Whether two spellings lead to one entry. Some disks give each an inode number of its own."""
    return _stat_summary(folder, name) == _stat_summary(folder, other)


def original_spellings(folder: int, listed: Iterable[str], known: Iterable[str]) -> dict[str, str]:
    """Return the original names of entries that the disk lists in another Unicode form.

    ``listed`` are the names as the disk lists them. ``known`` are the original names.
    """
    names, given = set(listed), dict[str, str]()
    forms = {to_nfc(name): name for name in known if not name.isascii()}
    for name in names.difference(known):
        composed = to_nfc(name)
        for one in (forms.get(composed, name), composed):
            # A name that is there and is not listed stands for the same entry.
            if one != name and one not in names and entry_exists(one, folder):
                given[name] = one
                break
    return given


def legacy_encoded_spellings(name: str) -> set[str]:
    """Return the spellings of a name in encodings other than UTF-8, as Python reads them."""
    composed = to_nfc(name)
    encoded = (composed.encode(one, "replace") for one in _ENCODINGS)
    return {one.decode(errors="surrogateescape") for one in encoded} - {name}


def list_misencoded_names(folder: int) -> frozenset[str]:
    """Return the names in a directory that may be in an encoding other than UTF-8."""
    names = list_names(folder)
    return frozenset(name for name in names if "?" in name or not is_utf8(name))


def require_not_truncated(folder: int, name: str) -> None:
    """Raise `OSError` if the disk has cut off the end of a name that was just given."""
    if name[-1] in _STRIPPED_TRAILING_CHARS and is_listed_only_as_variant(folder, name):
        raise invalid_name_error(name)


def invalid_name_error(name: str) -> OSError:
    """Return the error for a name that the disk cannot hold."""
    return OSError(errno.EINVAL, os.strerror(errno.EINVAL), name)


def fold_name(name: str) -> str:
    """Return the form of a name that ignores case, Unicode form and trailing dots."""
    return to_nfc(name).casefold().rstrip(_STRIPPED_TRAILING_CHARS)


def _stat_summary(folder: int, name: str) -> tuple[int, int, int]:
    found = files.stat(name, folder)
    return found.st_mode, found.st_size, found.st_mtime_ns
