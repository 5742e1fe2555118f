"""Derives the mode in the header of a private file, as a node does for other files."""

from aeorsync.core import modes
from aeorsync.wire.blobs import CommitFile
from aeorsync.wire.headers import parse_closed


def header_mode(one: CommitFile, old_mode: int) -> int:
    """Return the new mode. Restricted permissions persist, and the executable bit is optional."""
    is_executable = bool(old_mode & 0o100) if one.executable is None else one.executable
    restricted_bits = parse_closed(one.mode) | (
        0 if one.exact_mode else modes.missing_read_bits(old_mode)
    )
    mode = modes.restrict_mode(
        modes.EXECUTABLE_MODE if is_executable else modes.DEFAULT_MODE, restricted_bits
    )
    if not restricted_bits and (one.exact_mode or old_mode & modes.REOPENED):
        mode |= modes.REOPENED
    return mode
