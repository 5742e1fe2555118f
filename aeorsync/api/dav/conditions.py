r"""Reads the ``If`` header, and finds out whether it holds (RFC 4918, 10.4).

    If: (<urn:uuid:1> ["tag"]) (Not <DAV:no-lock>)        about the path of the request
    If: </dav/a.txt> (<urn:uuid:1>) </dav/b.txt> ([W/"x"])

It holds if all conditions of one list do. Whatever it says, the tokens in it show which locks the
client has.
"""

import re
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from aeorsync.errors import BadRequestError
from aeorsync.wire.limits import MAX_HEADER

_PART: Final = re.compile(
    r"\s*(?:(?P<open>\()|(?P<close>\))|(?P<not>[Nn][Oo][Tt])\b"
    r"|<(?P<uri>[^<>\s]*)>|\[(?P<tag>(?:W/)?\"[^\"\]]*\")\])"
)
_END: Final = re.compile(r"\s*\Z")


class Condition(NamedTuple):
    """One condition about a resource."""

    token: str  # the lock that it has; empty for a condition about its ETag
    tag: str  # the ETag that it has, quotes included; empty for a condition about a lock
    is_negated: bool


class ConditionList(NamedTuple):
    """Conditions that have to hold together."""

    address: str  # the URL of the resource; empty for that of the request
    conditions: tuple[Condition, ...]  # at least one


def parse_if(text: str) -> tuple[ConditionList, ...]:
    """Return the lists of an ``If`` header."""
    if len(text) > MAX_HEADER:
        raise BadRequestError("the If header is too long")
    lists: list[ConditionList] = []
    address, is_negated = "", False
    open_list: list[Condition] | None = None
    for part in _parts(text):
        kind, value = part.lastgroup, part[part.lastgroup or 0]
        if open_list is None:
            if kind == "uri" and not is_negated:
                address = value
            elif kind == "open":
                open_list = []
            else:
                break
        elif kind == "close" and open_list and not is_negated:
            lists.append(ConditionList(address, tuple(open_list)))
            open_list = None
        elif kind == "not" and not is_negated:
            is_negated = True
        elif kind in {"uri", "tag"}:
            token, tag = (value, "") if kind == "uri" else ("", value)
            open_list.append(Condition(token, tag, is_negated))
            is_negated = False
        else:
            break
    else:
        if lists and open_list is None:
            return tuple(lists)
    raise BadRequestError("the If header is malformed")


def _parts(text: str) -> Iterator[re.Match[str]]:
    at = 0
    while not _END.match(text, at):
        found = _PART.match(text, at)
        if found is None:
            raise BadRequestError("the If header is malformed")
        yield found
        at = found.end()


def tokens(lists: tuple[ConditionList, ...]) -> frozenset[str]:
    """Return the tokens that a client shows."""
    return frozenset(one.token for part in lists for one in part.conditions if one.token)


def holds(lists: tuple[ConditionList, ...], is_true: Callable[[str, Condition], bool]) -> bool:
    """Whether a header is true; without any lists it is.

    ``is_true`` tells of an address and a condition whether that is so, without the negation.
    """
    return not lists or any(
        all(is_true(part.address, one) != one.is_negated for one in part.conditions)
        for part in lists
    )
