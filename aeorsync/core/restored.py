"""Marks versions that a restore wrote over other content, so that WebDAV can date them.

A restored file keeps its old modification time. Programs that compare only dates would take it for
older than the content that it replaced, and upload that again.
"""

from typing import Final

from aeorsync.core.versions import HASH_SIZE, Version

RESTORED: Final = b"restored".ljust(HASH_SIZE, b"\0")
"""The base of such a version. It is the hash of no known content, so merging ignores it."""


def modified_s(version: Version) -> int:
    """Return the modification time in seconds, or the restore time for a restored file."""
    seconds = version.mtime // 1_000_000_000
    return max(seconds, version.updated // 1000) if version.base == RESTORED else seconds
