"""Preserves read permissions, so that copies of files are as private as the original.

The *closed* bits of a file are the read bits of the group (0o040) and of others (0o004) that the
file lacks. The value is 0 for most files. Most clients do not send permissions, so a closed file
stays closed when it is written, unless the client declares its mode *exact*. A file that was
deleted and created again is open.

Versions store the mode at the end of the media type, as in ``text/plain;mode=600``, or
``;mode=600`` for a directory.

A file that was *reopened* by an exact mode is marked ``;mode=644``. Clients widen the permissions
of their copies only if the mark is present, because a version may lack it merely because its
writer did not support modes.
"""

import stat
from functools import lru_cache
from typing import Final

from aeorsync.core.regexes import lazy_regex

READ_BITS: Final = 0o044
DEFAULT_MODE: Final = 0o644
EXECUTABLE_MODE: Final = 0o755
REOPENED: Final = 0o1000
"""The mark of a reopened file in the mode of a private folder's seal."""
_MARK: Final = ";mode="
_SUFFIX_SIZE: Final = len(_MARK) + 3
_MODE_PATTERN: Final = lazy_regex(r"6[04][04]\Z")
_MAX_TYPE: Final = 255 - _SUFFIX_SIZE


def missing_read_bits(mode: int) -> int:
    """Return the read bits of group and others that ``mode`` lacks."""
    return READ_BITS & ~mode


def restrict_mode(mode: int, closed: int) -> int:
    """Return ``mode`` with all bits cleared for the group or others if they may not read."""
    return mode & ~((closed & 0o040 and 0o070) | (closed & 0o004 and 0o007))


def add_read_bits(mode: int, opened: int) -> int:
    """Add read bits to ``mode``, and matching execute bits if the owner may execute."""
    return mode | opened | (opened >> 2 if mode & stat.S_IXUSR else 0)


def merge_restrictions(ancestor: int, one: int, other: int) -> int:
    """Return the closed bits of two concurrent versions, given those of their ancestor.

    If both have changed the bits, the restrictions of both apply.
    """
    if one == ancestor:
        return other
    return one if other == ancestor else one | other


def has_mode_mark(stored_type: str) -> bool:
    """Whether the stored media type of a version includes a mode."""
    _, mark, mode = stored_type.rpartition(_MARK)
    return bool(mark and _MODE_PATTERN.match(mode))


def restricted_read_bits(stored_type: str) -> int:
    """Return the closed bits in the stored media type of a version."""
    return missing_read_bits(int(stored_type[-3:], 8)) if has_mode_mark(stored_type) else 0


@lru_cache  # called for each row of a listing, mostly with equal arguments
def permission_bits(stored_type: str, is_executable: bool) -> int:  # noqa: FBT001 - keywords are slow to look up
    """Return the permission bits for a local copy. A directory counts as executable."""
    return restrict_mode(
        EXECUTABLE_MODE if is_executable else DEFAULT_MODE, restricted_read_bits(stored_type)
    )


@lru_cache
def media_type(stored_type: str) -> str:
    """Return the media type without the closed bits; empty for none."""
    return stored_type[:-_SUFFIX_SIZE] if has_mode_mark(stored_type) else stored_type


def restrict_read_bits(stored_type: str, closed_to: int) -> str:
    """Return the stored media type with the read bits ``closed_to`` removed as well."""
    closed_bits = restricted_read_bits(stored_type) | closed_to
    return _with_mode_mark(stored_type, closed_bits) if closed_bits else stored_type


def inherit_restrictions(stored_type: str, previous: str, *, is_exact: bool = False) -> str:
    """Return the stored media type for a version that replaces one of type ``previous``.

    The closed bits of ``previous`` carry over unless ``is_exact`` is true.
    """
    if not has_mode_mark(previous):
        return stored_type
    return _with_mode_mark(
        stored_type,
        restricted_read_bits(stored_type) | (0 if is_exact else restricted_read_bits(previous)),
    )


def _with_mode_mark(stored_type: str, closed_to: int) -> str:
    kind = media_type(stored_type)
    return f"{kind if len(kind) <= _MAX_TYPE else ''}{_MARK}{DEFAULT_MODE & ~closed_to:o}"
