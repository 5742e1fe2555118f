"""Validates the names of nodes, peer connections and keys, and disambiguates duplicate names."""

import re
from collections.abc import Callable, Iterable
from typing import Final

MAX_LABEL: Final = 255
"""Maximum length in characters."""
ROOT_NAME: Final = "root"
"""The name of the root user, and the label of the first root key."""
_DIGITS: Final = 4
_EMOJI: Final = r"\u2190-\u21ff\u2600-\u27bf\u2b00-\u2bff\U0001f300-\U0001faff"
# The unprintable characters that are part of an emoji: a joiner between two emoji, the tags that
# spell the flag of a region, and emoji that are newer than Python's Unicode tables.
_EMOJI_PART: Final = (
    rf"(?:(?<=[{_EMOJI}])|(?<=[{_EMOJI}]\ufe0f))\u200d(?=[{_EMOJI}])"
    r"|(?<=\U0001f3f4)[\U000e0061-\U000e007a]{4,6}\U000e007f"
    r"|[\U0001f900-\U0001faff]"
)


def replace_unprintable(text: str, replacement: Callable[[str], str] = lambda _: "") -> str:
    """Replace or remove each unprintable character, but keep emoji sequences intact."""
    if text.isprintable():
        return text
    return "".join(
        part if index % 2 else "".join(c if c.isprintable() else replacement(c) for c in part)
        for index, part in enumerate(re.split(f"({_EMOJI_PART})", text))
    )


def is_label(text: str) -> bool:
    """Whether a text can be displayed as a single-line name. The empty text is valid."""
    return len(text) <= MAX_LABEL and text.isprintable()


def name_choices(node_id: int, name: str) -> tuple[str, ...]:
    """Return the display names that `unique_names` may give to a node, the best first."""
    digits = str(node_id)
    return name, f"{name}-{digits[-_DIGITS:]}", f"{name}-{digits}"


def unique_names(names: Iterable[tuple[int, str]]) -> dict[int, str]:
    """Return a unique display name for each node.

    The first node with a given name keeps it unchanged. Later nodes get the last digits of their
    id as a suffix, so display names stay stable when nodes join.

    ``names`` holds the id and name of each node, in join order.
    """
    shown: dict[int, str] = {}
    taken: set[str] = set()
    for node_id, name in names:
        choices = name_choices(node_id, name)
        shown[node_id] = next((one for one in choices if one not in taken), choices[-1])
        taken.add(shown[node_id])
    return shown
