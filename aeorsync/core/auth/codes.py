"""Short single-use codes that can be exchanged for an API key.

    7-river-lamp
    |  |
    |  two of the 2,048 words: the secret
    the number by which the node looks up the code; not secret

A node revokes a code after three wrong attempts, so an attacker has one chance in 1.4 million.
Words that are not in the list are detected before anything is sent.
"""

import re
from collections.abc import Callable
from typing import Final

import msgspec

from aeorsync.core.auth.code_words import WORDS
from aeorsync.core.suggestions import closest_name
from aeorsync.errors import BadRequestError

_CODE_PATTERN: Final = re.compile(
    r"\s*([0-9]{1,6})[\s-]+([A-Za-z]{2,20})[\s-]+([A-Za-z]{2,20})\s*"
)


class InvitationCode(msgspec.Struct, frozen=True):
    """A single-use code. Its ``repr`` omits the secret words."""

    number: int  # identifies the code on its node
    words: str  # the secret, joined by a hyphen

    @classmethod
    def parse(cls, text: str) -> InvitationCode:
        """Parse a code in any letter case, separated by hyphens or spaces."""
        found = _CODE_PATTERN.fullmatch(text)
        if found is None:
            raise BadRequestError("a code is a number and two words, like 7-river-lamp")
        words = (found[2].lower(), found[3].lower())
        for word in words:
            if word not in WORDS:
                meant = closest_name(word, WORDS)
                hint = "" if meant is None else f". Did you mean {meant}?"
                raise BadRequestError(f"{word} is not a valid code word{hint}")
        return cls(int(found[1]), "-".join(words))

    def __str__(self) -> str:
        return f"{self.number}-{self.words}"

    def __repr__(self) -> str:
        return f"Code({self.number})"


def looks_like_code(text: str) -> bool:
    """Whether the text is a code, possibly misspelled, rather than a key."""
    return _CODE_PATTERN.fullmatch(text) is not None


def random_code_words(below: Callable[[int], int]) -> str:
    """Return the words of a new code. ``below`` returns a random number below its argument."""
    return "-".join(WORDS[below(len(WORDS))] for _ in range(2))
