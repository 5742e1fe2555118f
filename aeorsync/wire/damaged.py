"""The bodies of ``POST /sync/damaged``."""

from typing import Annotated, Final

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.wire.bodies import RequestBody

MAX_HELD: Final = 2000


class DamagedRequest(RequestBody):
    """A request for the files whose content the node has lost.

    Attributes:
        path: The folder to search.
        after: The ``next`` of the previous response.
        held: Version ids or content hashes of files that the client is about to give up. The node
            then returns only ``needed``.
    """

    path: str = "/"
    after: str = ""
    held: Annotated[list[str], msgspec.Meta(max_length=MAX_HELD)] = []


class DamagedReply(msgspec.Struct, frozen=True):
    """One page of the damaged files that the caller may read.

    Attributes:
        paths: The files, sorted. A page may be empty although others follow.
        next: The value of ``after`` for the next page, or null.
        needed: Those of ``held`` that the node retains, but has lost a part of.
    """

    paths: list[str]
    next: str | None = None
    needed: list[str] | UnsetType = UNSET
