"""A text that nodes store in purge records, and that clients compare verbatim."""

from typing import Final

BYTES_DEFERRED: Final = "its bytes go after a day and a half, since folders limit their copies"
"""A node has removed all references to the content, and deliberately delays freeing it."""
