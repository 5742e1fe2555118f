"""Recognizes the programs that read every file they find, and would download a whole mount."""

from typing import Final

_PREFIXES: Final = (
    "baloo_file",
    "gnome-desktop-thumbnail",
    "localsearch-",
    "recollindex",
    "tracker-extract",
    "tracker-miner",
    "tumblerd",
)


def is_indexer(program: str) -> bool:
    """Whether the executable with this name makes thumbnails or a search index."""
    return "thumbnailer" in program or program.startswith(_PREFIXES)
