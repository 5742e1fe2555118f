"""Keeps a deselected directory deselected when it moves on the server. Blocking.

A directory is deselected by an ``exclude`` pattern that is just its path, such as
``/media/films/``. Its later paths are excluded too, for as long as that pattern is in the options.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from aeorsync.folder.ledger.journal import Journal

_PLAIN_PATH: Final = re.compile(r"/((?:[^*?\[\\]|\\.)+?)/?")
_ESCAPE: Final = re.compile(r"\\(.)")


def deselected_paths(journal: Journal, exclude: Sequence[str]) -> dict[str, str]:
    """Return the configured and the later paths of deselected directories, with their patterns."""
    matches = filter(None, map(_PLAIN_PATH.fullmatch, exclude))
    configured = {_ESCAPE.sub(r"\1", match[1]): match[0] for match in matches}
    return journal.deselected.all() | configured


def later_paths(journal: Journal, exclude: Iterable[str]) -> list[str]:
    """Return the later paths of deselected directories. Forget those that were selected again."""
    if not journal.deselected:
        return []
    recorded, patterns = journal.deselected.all(), set(exclude)
    journal.deselected.remove(
        path for path, pattern in recorded.items() if pattern not in patterns
    )
    return [path for path, pattern in recorded.items() if pattern in patterns]
