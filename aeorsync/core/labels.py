"""Checks the names that people give to nodes and links, and tells nodes of one name apart."""

from collections.abc import Iterable
from typing import Final

MAX_LABEL: Final = 255
"""Most characters."""
_DIGITS: Final = 4


def is_label(text: str) -> bool:
    """Whether a text can be shown as a name on one line; the empty text can."""
    return len(text) <= MAX_LABEL and text.isprintable()


def told_apart(names: Iterable[tuple[int, str]]) -> dict[int, str]:
    """Return a different name for each node.

    The first node of a name has it as it is. The others have the last digits of their ids behind
    it, so that they keep what they are called when nodes join.

    ``names`` are ids and names of nodes, in the order in which they joined.
    """
    shown: dict[int, str] = {}
    taken: set[str] = set()
    for node_id, name in names:
        digits = str(node_id)
        choices = (name, f"{name}-{digits[-_DIGITS:]}", f"{name}-{digits}")
        shown[node_id] = next((one for one in choices if one not in taken), choices[-1])
        taken.add(shown[node_id])
    return shown
