"""Names of temporary files, which lie in the folder and are never synced.

    .aeorsync-tmp-TAG-s-RANDOM          *staged*: content that is being written
    .aeorsync-tmp-TAG-xINODE-RANDOM     staged, about to swap places with a file of the user
    .aeorsync-tmp-TAG-d-RANDOM          *displaced*: a file of the user, about to be deleted
    .aeorsync-tmp-TAG-c-HASH            an entry of the user, while the case of its name changes
    .aeorsync-tmp-folder                the id of a folder (`identity`), which stays

The tag stands for the pair of a folder and a remote path, of which only one process runs at a
time. A crash may leave any of these files. Staged ones can be deleted. An ``x`` whose inode is not
the one in its name, and every ``d``, is a file of the user: the process had not yet checked
whether it was the one to replace or delete (`temp_cleanup`). A ``c`` may also be a directory. Its
hash is that of the name that it had.
"""

import re
from collections.abc import Iterator
from itertools import count
from typing import Final, NamedTuple

from aeorsync.core.hashing import short_hash
from aeorsync.core.regexes import lazy_regex
from aeorsync.runtime import randomness

PREFIX: Final = ".aeorsync-tmp-"
ID_FILE: Final = f"{PREFIX}folder"
"""Clients of all versions ignore it for its prefix, and never delete it for its ending."""
_TEMP_NAME_PATTERN: Final = lazy_regex(
    re.escape(PREFIX) + r"(?P<tag>[0-9a-f]{8})-(?:s|d|c|x(?P<inode>[0-9a-f]+))-[0-9a-f]{16}\Z"
)
_DELETED_OPEN_FILE_PATTERN: Final = lazy_regex(r"\.(?:nfs[0-9a-f]{24}|fuse_hidden[0-9a-f]{16})\Z")
_PARTIAL_DOWNLOAD_PATTERN: Final = lazy_regex(re.escape(PREFIX) + r"[0-9a-f]{24}\Z")
_ROLE_OFFSET: Final = len(PREFIX) + 9


class TempName(NamedTuple):
    """The parts of a temporary file's name.

    Attributes:
        role: ``s`` (staged), ``x`` (about to be exchanged), ``d`` (displaced) or ``c`` (changing
            case).
        inode: Inode of the staged file. Only set for ``x``.
    """

    tag: str
    role: str
    inode: int = 0


def is_temp(name: str) -> bool:
    """Whether a name is reserved for aeorsync, in any case of letters, or for the kernel.

    NFS and FUSE keep a deleted file that a program has still open under such a name.
    """
    return name.startswith(".") and (
        name[: len(PREFIX)].lower() == PREFIX or _DELETED_OPEN_FILE_PATTERN.match(name) is not None
    )


def is_partial_download(name: str) -> bool:
    """Whether a name is that of a file that ``get`` or the library is downloading."""
    return _PARTIAL_DOWNLOAD_PATTERN.match(name) is not None


def parse(name: str) -> TempName | None:
    """Return the parts of a temporary name, or None if it has none of these forms."""
    found = _TEMP_NAME_PATTERN.match(name)
    if found is None:
        return None
    return TempName(found["tag"], name[_ROLE_OFFSET], int(found["inode"] or "0", 16))


def staged_name(tag: str) -> str:
    """Return a new name for content that is being written."""
    return next(staged_names(tag))


def staged_names(tag: str) -> Iterator[str]:
    """Return an endless series of new staged names, which count up from a random number."""
    return map(f"{PREFIX}{tag}-s-{{:016x}}".format, count(randomness.bits(63)))


def exchange_name(tag: str, inode: int) -> str:
    """Return a new name for a staged file that is about to be exchanged with another."""
    return f"{PREFIX}{tag}-x{inode:x}-{randomness.token_hex(8)}"


def displaced_name(tag: str) -> str:
    """Return a new name for a file that is about to be deleted."""
    return f"{PREFIX}{tag}-d-{randomness.token_hex(8)}"


def case_change_name(tag: str, name: str) -> str:
    """Return the name that an entry has between ``name`` and another spelling of it."""
    return f"{PREFIX}{tag}-c-{short_hash(name, 16)}"


def is_case_change(name: str) -> bool:
    """Whether a name is a `case_change_name`."""
    found = parse(name)
    return found is not None and found.role == "c"
