"""Marks restored versions, so that WebDAV can report the time of the restore.

A restored file keeps its old modification time. A program that compares only dates would consider
the file older than the content it replaced, and would upload that content again.
"""

from typing import Final

from aeorsync.core.versions import HASH_SIZE, Version

RESTORED_BASE: Final = b"restored".ljust(HASH_SIZE, b"\0")
"""The base of a restored version. No known content has this hash, so merging ignores it."""


def effective_mtime_s(version: Version) -> int:
    """Return the modification time in seconds, or the restore time for a restored file."""
    seconds = version.mtime // 1_000_000_000
    return max(seconds, version.updated // 1000) if version.base == RESTORED_BASE else seconds
