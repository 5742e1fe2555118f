"""Encodes the author of a version in its dot.

The second half of a dot is a 64-bit number. In new versions it has two parts:

    write counter of the incarnation (32 bits)   mark of the API key (32 bits)

Nodes only compare two such numbers of the same incarnation, and the upper part decides the
comparison. Versions from before author marks are numbered 1, 2, 3, ... Recording the author needs
no extra field, record or write, and the author never affects a comparison.

The *mark* of a key is the first 8 hex digits of its id. The mark 0 means no author.
"""

from typing import Final
from uuid import UUID

NO_AUTHOR: Final = 0
_BITS: Final = 32
_MARK_MASK: Final = (1 << _BITS) - 1
LAST_NUMBER: Final = _MARK_MASK << _BITS
"""An incarnation that has reached this number is exhausted."""


def author_mark_of_key(key_id: UUID) -> int:
    """Return the mark of an API key."""
    return key_id.int >> 128 - _BITS


def next_number(n: int, mark: int) -> int:
    """Return the number after ``n``, with the mark of its author."""
    return ((n >> _BITS) + 1) << _BITS | mark


def write_count(n: int) -> int:
    """Return how many numbers precede ``n``, ignoring authors."""
    return n >> _BITS


def author_mark(n: int) -> int:
    """Return the mark of the key that wrote a version.

    The result is `NO_AUTHOR` if the version was written by a node that predates author marks.
    """
    return n & _MARK_MASK if n > _MARK_MASK else NO_AUTHOR


def is_ahead_of_counter(seen: int, n: int) -> bool:
    """Whether ``seen`` was never issued by a writer whose counter is at ``n``."""
    return seen > n or (seen != n and seen >> _BITS == n >> _BITS)
