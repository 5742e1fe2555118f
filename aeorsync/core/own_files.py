"""Knows what belongs to aeorsync itself, wherever it lies, so that it never travels. Pure.

    a whole folder      of_folder    data folder of a node, ledger of a synced folder
    one file            of_file      signing key, root key, login, search index
    any small file      of_content   what a file with another name holds
    a log               has_printed_root_key

Names are looked at first. Only where they say too little is the beginning of a file asked for, so
nearly every folder costs one comparison of sets. What the user wrote (``aeorsync.toml``, an
ignore file) is the user's.
"""

import re
from collections.abc import Callable, Collection
from enum import StrEnum
from typing import Final

HEAD: Final = 512
"""Bytes of a file that are enough to know it."""
MAX_OUTPUT: Final = 1 << 20
"""Bytes at the start of a file in which a printed root key is looked for."""
Head = Callable[[str], bytes]
"""Returns the first `HEAD` bytes of the file with a name; none if it cannot be read."""

SQLITE: Final = b"SQLite format 3\0"
"""How a database begins."""
_DATABASES: Final = frozenset(
    {"meta.sqlite3", "meta.sqlite3.moved", "foreign.sqlite3", "ledger.sqlite3"}
)
_NODE: Final = _DATABASES | {"packs", "signing.key", "lock"}
"""A data folder has two of these at least, however much of it was lost, or is not there yet."""
_LEDGER: Final = frozenset({"ledger.sqlite3", "ledger.sqlite3.lock"})
_NOTE: Final = "note.json"
_RECORD: Final = frozenset(
    {_NOTE, "running", *(f"ledger.sqlite3{x}" for x in ("", "-wal", "-shm"))}
)
"""What is noted of a folder that never had a pass, so that its ledger has no lock."""
_NOTED: Final = re.compile(rb'\{"local":"/.*","url":"http')
MEMBERS: Final = _NODE | _LEDGER
"""The names in a folder that `of_folder` looks at."""
_KEYS: Final = frozenset({"signing.key", "root.key", "join.json", "profiles.json", "service.env"})
NAMES: Final = (MEMBERS | _KEYS | {"search.sqlite3", _NOTE}) - {"packs", "lock"}
"""Where a folder has none of these names, neither `of_folder` nor `of_file` finds anything."""
_SEED: Final = rb"[A-Za-z0-9+/]{43}="
_SIGNING_KEY: Final = re.compile(_SEED + rb"\s+check [0-9a-f]{16}\s*\Z")
_OLD_SIGNING_KEY: Final = re.compile(_SEED + rb"\s*\Z")
"""Other programs write such keys, too, so the name has to say whose it is."""
_IDENTITY: Final = re.compile(rb'\{.{0,400}"signing_key"\s*:\s*"' + _SEED + rb'"', re.DOTALL)
_API_KEY: Final = rb"aeor_k_[0-9a-f]{16}_"
_ROOT_KEY: Final = re.compile(_API_KEY + rb"[0-9a-f]{64}\s*\Z")
_PRINTED_ROOT_KEY: Final = re.compile(
    rb'(?:only this once\. Keep it safe:|"root_key":)[^_]{0,40}' + _API_KEY + rb"[0-9a-f]{64}"
)
_LOGIN: Final = re.compile(rb'\{\s*"profiles"\s*:\s*\{.*"url"\s*:', re.DOTALL)
_SERVICE_ENVIRONMENT: Final = b"# Environment of the aeorsync service.\n"
"""The first line of a file that may hold the password of a proxy."""


class Own(StrEnum):
    """What a folder or a file is to aeorsync; the value is the word for people."""

    DATA_FOLDER = "data folder"
    IDENTITY = "identity"
    LEDGER = "ledger"
    LOGIN = "login"
    CACHE = "cache"


def of_folder(names: Collection[str], head: Head) -> Own | None:
    """Return what of ours a whole folder is, by the names in it; None if it is the user's.

    ``head`` reads the beginning of one of these files.
    """
    if _LEDGER.issubset(names):
        return Own.LEDGER
    if _NOTE in names and _RECORD.issuperset(names) and _NOTED.match(head(_NOTE)):
        return Own.LEDGER
    found = _NODE.intersection(names)
    if len(found) > 1 and (
        any(head(name).startswith(SQLITE) for name in sorted(found & _DATABASES))
        or ("signing.key" in found and of_file("signing.key", head) is not None)
    ):
        return Own.DATA_FOLDER
    return None


def of_file(name: str, head: Head) -> Own | None:
    """Return what of ours a single file is; None if it is the user's.

    Only a few names lead to a look at the beginning of the file (``head``).
    """
    if name == "signing.key" and _OLD_SIGNING_KEY.match(head(name)):
        return Own.IDENTITY
    if name in _KEYS:
        return of_content(head(name))
    if name == "search.sqlite3":  # it has the text of all files of a node
        return Own.CACHE if head(name).startswith(SQLITE) else None
    return None


def of_content(head: bytes) -> Own | None:
    """Return what of ours a file is by its first `HEAD` bytes alone, whatever it is called.

    For who has read a small file anyway: an identity file has the name that its owner chose.
    """
    if _SIGNING_KEY.match(head) or _IDENTITY.match(head) or _ROOT_KEY.match(head):
        return Own.IDENTITY
    return Own.LOGIN if _LOGIN.match(head) or head.startswith(_SERVICE_ENVIRONMENT) else None


def has_printed_root_key(data: bytes) -> bool:
    """Whether a file holds the output of a command that showed a root key, like ``nohup.out``."""
    if data.find(b"aeor_k_", 0, MAX_OUTPUT) < 0:  # much faster than the pattern
        return False
    return _PRINTED_ROOT_KEY.search(data, 0, MAX_OUTPUT) is not None
