"""Recognizes aeorsync's own files in any location, so that they are never synced.

    a whole directory   classify_folder    data folder of a node, ledger of a synced folder,
                                           address cache
    a single file       classify_file      signing key, root key, login, search index,
                                           log of a service
    any small file      classify_content   the same content under another name
    a log               has_printed_root_key

Names are checked first. The start of a file is read only if the names are inconclusive, so nearly
every directory costs one set comparison. Files that the user wrote (``aeorsync.toml``, an ignore
file) belong to the user. All functions are pure.
"""

import re
from collections.abc import Callable, Collection
from enum import StrEnum
from typing import Final

from aeorsync.core.regexes import lazy_regex

HEAD_SIZE: Final = 512
"""Number of leading bytes that suffice to recognize a file."""
MAX_LOG_SEARCH_BYTES: Final = 1 << 20
"""Number of leading bytes that are searched for a printed root key."""
HeadReader = Callable[[str], bytes]
"""Returns the first `HEAD_SIZE` bytes of the named file, or no bytes if it is unreadable."""

SQLITE_HEADER: Final = b"SQLite format 3\0"
"""The header of an SQLite database."""
_DATABASES: Final = frozenset(
    {"meta.sqlite3", "meta.sqlite3.moved", "foreign.sqlite3", "ledger.sqlite3"}
)
_DATA_FOLDER_NAMES: Final = _DATABASES | {"packs", "signing.key", "lock"}
"""A data folder has at least two of these names, even if it is damaged or incomplete."""
_LEDGER: Final = frozenset({"ledger.sqlite3", "ledger.sqlite3.lock"})
_STATUS_FILE: Final = "note.json"
_STATE_FILES: Final = frozenset(
    {_STATUS_FILE, "running", *(f"ledger.sqlite3{x}" for x in ("", "-wal", "-shm"))}
)
"""The state files of a folder that never had a sync pass, so its ledger has no lock."""
_STATUS_FILE_START: Final = lazy_regex(rb'\{"local":"(?:/|[A-Za-z]:|\\\\).*","url":"http')
ADDRESS_CACHE_LOCK: Final = "aeorsync-addresses.lock"
"""The lock file in the directory of cached addresses, which belong to one machine."""
EXAMINED_NAMES: Final = _DATA_FOLDER_NAMES | _LEDGER | {ADDRESS_CACHE_LOCK}
"""The names in a directory that `classify_folder` examines."""
_KEYS: Final = frozenset(
    {"signing.key", "root.key", "join.json", "rotation.json", "profiles.json", "service.env"}
)
_SERVICE_LOGS: Final = frozenset(
    f"aeorsync-{name}.log{suffix}" for name in ("sync", "node") for suffix in ("", ".1")
)
SERVICE_LOG_HEADER: Final = b"# Log of an aeorsync service.\n"
"""The first line of a log. It names private files, and each upload of it would add a line."""
TRIGGER_NAMES: Final = (
    EXAMINED_NAMES | _KEYS | _SERVICE_LOGS | {"search.sqlite3", _STATUS_FILE}
) - {
    "packs",
    "lock",
}
"""Without one of these names, neither `classify_folder` nor `classify_file` finds anything."""
_SEED: Final = rb"[A-Za-z0-9+/]{43}="
_SIGNING_KEY: Final = lazy_regex(_SEED + rb"\s+check [0-9a-f]{16}\s*\Z")
_OLD_SIGNING_KEY: Final = lazy_regex(_SEED + rb"\s*\Z")
"""Other programs write keys in this format too, so the file name must also match."""
_IDENTITY: Final = lazy_regex(rb'\{.{0,400}"signing_key"\s*:\s*"' + _SEED + rb'"', re.DOTALL)
_API_KEY: Final = rb"aeor_k_[0-9a-f]{16}_"
_ROOT_KEY: Final = lazy_regex(_API_KEY + rb"[0-9a-f]{64}\s*\Z")
_PRINTED_ROOT_KEY: Final = lazy_regex(
    rb'(?:only this once\. Keep it safe:|"root_key":)[^_]{0,40}' + _API_KEY + rb"[0-9a-f]{64}"
)
_LOGIN: Final = lazy_regex(rb'\{\s*"profiles"\s*:\s*\{.*"url"\s*:', re.DOTALL)
_SERVICE_ENVIRONMENT: Final = b"# Environment of the aeorsync service.\n"
"""The first line of a file that may hold the password of a proxy."""


class InternalFileKind(StrEnum):
    """The kind of an aeorsync file or directory. The value is displayed to users."""

    DATA_FOLDER = "data folder"
    IDENTITY = "identity"
    LEDGER = "ledger"
    LOGIN = "login"
    CACHE = "cache"


def classify_folder(names: Collection[str], head: HeadReader) -> InternalFileKind | None:
    """Classify a directory by the names in it. Return None if it belongs to the user.

    ``head`` reads the start of a file in the directory.
    """
    if _LEDGER.issubset(names) or ADDRESS_CACHE_LOCK in names:
        return InternalFileKind.LEDGER
    if (
        _STATUS_FILE in names
        and _STATE_FILES.issuperset(names)
        and _STATUS_FILE_START.match(head(_STATUS_FILE))
    ):
        return InternalFileKind.LEDGER
    found = _DATA_FOLDER_NAMES.intersection(names)
    if len(found) > 1 and (
        any(head(name).startswith(SQLITE_HEADER) for name in sorted(found & _DATABASES))
        or ("signing.key" in found and classify_file("signing.key", head) is not None)
    ):
        return InternalFileKind.DATA_FOLDER
    return None


def classify_file(name: str, head: HeadReader) -> InternalFileKind | None:
    """Classify a single file. Return None if it belongs to the user.

    The start of the file is read (``head``) only for a few names.
    """
    if name == "signing.key" and _OLD_SIGNING_KEY.match(head(name)):
        return InternalFileKind.IDENTITY
    if name in _KEYS:
        return classify_content(head(name))
    if name in _SERVICE_LOGS:
        return InternalFileKind.CACHE if head(name).startswith(SERVICE_LOG_HEADER) else None
    if name == "search.sqlite3":  # contains the text of all files of a node
        return InternalFileKind.CACHE if head(name).startswith(SQLITE_HEADER) else None
    return None


def classify_content(head: bytes) -> InternalFileKind | None:
    """Classify a file by its first `HEAD_SIZE` bytes, regardless of its name.

    This is for callers that have already read a small file. An identity file can have any name
    that its owner chose.
    """
    if _SIGNING_KEY.match(head) or _IDENTITY.match(head) or _ROOT_KEY.match(head):
        return InternalFileKind.IDENTITY
    return (
        InternalFileKind.LOGIN
        if _LOGIN.match(head) or head.startswith(_SERVICE_ENVIRONMENT)
        else None
    )


def has_printed_root_key(data: bytes) -> bool:
    """Whether a file holds the output of a command that showed a root key, like ``nohup.out``."""
    if data.find(b"aeor_k_", 0, MAX_LOG_SEARCH_BYTES) < 0:  # much faster than the pattern
        return False
    return _PRINTED_ROOT_KEY.search(data, 0, MAX_LOG_SEARCH_BYTES) is not None
