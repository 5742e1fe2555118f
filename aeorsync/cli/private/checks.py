"""Defines how thoroughly a command checks whether its paths are in a private folder."""

from enum import Enum, auto


class PrivateCheck(Enum):
    """How much to check about a path itself, in addition to its parent folders.

    There is no default, so that a command cannot get a weaker check by omitting it.
    """

    PARENTS = auto()
    """Check only the parents. The root of a private folder counts as a plain path."""
    MARKER = auto()
    """Also check whether the path is the marker file of a private folder.

    This is enough for reading, and for choosing among versions that the node already has.
    """
    WRITE = auto()
    """Also check for key files if the marker is missing, so no plaintext replaces it.

    Use this for every path at which a command writes new content.
    """


class PassphraseNeededError(Exception):
    """Aborts the work so that a passphrase can be prompted for outside the event loop."""

    def __init__(self, root: str) -> None:
        self.root = root
