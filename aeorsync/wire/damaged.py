"""The bodies of ``POST /sync/damaged``."""

from typing import Annotated, Final

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.wire.bodies import RequestBody

MAX_HELD: Final = 500


class HeldCopy(RequestBody):
    """A client's copy of a version, identified by its id, its content hash or both.

    Attributes:
        path: Where the client has synced it.
        version: The version id.
        content_hash: The content hash, in hex.
    """

    path: str
    version: str = ""
    content_hash: str = ""


class DamagedRequest(RequestBody):
    """A request for the files whose content the node has lost.

    Attributes:
        path: The folder to search.
        after: The ``next`` of the previous response.
        held: Copies that the client is about to give up. The node then returns only ``needed``.
    """

    path: str = "/"
    after: str = ""
    held: Annotated[list[HeldCopy], msgspec.Meta(max_length=MAX_HELD)] = []


class DamagedReply(msgspec.Struct, frozen=True):
    """One page of the damaged files that the caller may read.

    Attributes:
        paths: The files, sorted. A page may be empty although others follow.
        next: The value of ``after`` for the next page, or null.
        needed: Those of ``held`` that the node retains, but has lost a part of.
    """

    paths: list[str]
    next: str | None = None
    needed: list[HeldCopy] | UnsetType = UNSET
