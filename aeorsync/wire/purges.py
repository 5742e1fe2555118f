"""A text that nodes store about a purge, and that clients recognize."""

from typing import Final

BYTES_DEFERRED: Final = "its bytes go after a day and a half, since folders limit their copies"
"""A node has removed every way to the content, and keeps the bytes for a while by design."""
