"""A text that nodes store about a purge, and that clients recognize."""

from typing import Final

BYTES_DEFERRED: Final = "its bytes go after a day and a half, since folders limit their copies"
"""A node has removed all references to the content, and deliberately delays freeing it."""
