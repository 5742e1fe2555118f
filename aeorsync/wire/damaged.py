"""The bodies of ``POST /sync/damaged``."""

import msgspec

from aeorsync.wire.bodies import RequestBody


class DamagedRequest(RequestBody):
    """A request for the files whose content the node has lost.

    Attributes:
        path: The folder to search.
        after: The ``next`` of the previous response.
    """

    path: str = "/"
    after: str = ""


class DamagedReply(msgspec.Struct, frozen=True):
    """One page of the damaged files that the caller may read.

    Attributes:
        paths: The files, sorted. A page may be empty although others follow.
        next: The value of ``after`` for the next page, or null.
    """

    paths: list[str]
    next: str | None = None
