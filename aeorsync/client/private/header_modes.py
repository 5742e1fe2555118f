"""Derives the mode in the header of a private file, as a node does for other files."""

from aeorsync.core import modes
from aeorsync.wire.blobs import CommitFile
from aeorsync.wire.headers import parse_closed


def header_mode(commit: CommitFile, old_mode: int) -> int:
    """Return the mode of a committed file.

    The executable bit is kept unless the commit sets it. Restricted read permissions are kept
    unless the commit has an exact mode.
    """
    is_executable = bool(old_mode & 0o100) if commit.executable is None else commit.executable
    restricted_bits = parse_closed(commit.mode) | (
        0 if commit.exact_mode else modes.missing_read_bits(old_mode)
    )
    mode = modes.restrict_mode(
        modes.EXECUTABLE_MODE if is_executable else modes.DEFAULT_MODE, restricted_bits
    )
    # Only this mark tells other devices that a `chmod` has made the file readable again.
    if not restricted_bits and (commit.exact_mode or old_mode & modes.REOPENED):
        mode |= modes.REOPENED
    return mode
