"""Validates the names of nodes and peer connections, and disambiguates duplicate names."""

from collections.abc import Iterable
from typing import Final

MAX_LABEL: Final = 255
"""Maximum length in characters."""
_DIGITS: Final = 4


def is_label(text: str) -> bool:
    """Whether a text can be displayed as a single-line name. The empty text is valid."""
    return len(text) <= MAX_LABEL and text.isprintable()


def unique_names(names: Iterable[tuple[int, str]]) -> dict[int, str]:
    """Return a unique display name for each node.

    The first node with a given name keeps it unchanged. Later nodes get the last digits of their
    id as a suffix, so display names stay stable when nodes join.

    ``names`` holds the id and name of each node, in join order.
    """
    shown: dict[int, str] = {}
    taken: set[str] = set()
    for node_id, name in names:
        digits = str(node_id)
        choices = (name, f"{name}-{digits[-_DIGITS:]}", f"{name}-{digits}")
        shown[node_id] = next((one for one in choices if one not in taken), choices[-1])
        taken.add(shown[node_id])
    return shown
