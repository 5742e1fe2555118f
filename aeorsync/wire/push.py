"""The bodies of ``/sync/offer*``, with which a node pushes to a peer that cannot reach it.

Requests are in frames (`wire.framing`), answers in JSON.

    /sync/offer         HEADER `OfferHeader`, ENTRIES list[`Item`]..., MISSING, END {}
    /sync/offer/chunks  HEADER `OfferHeader`, CHUNK..., END {}
"""

import msgspec

from aeorsync.wire.peers import Standing
from aeorsync.wire.sync import NodeId, SaidFilters


class OfferHeader(msgspec.Struct, frozen=True, kw_only=True):
    """The first frame of an offer: the offering node, and what it gives."""

    node_id: NodeId  # the offering node
    database: int  # id made with its database
    root_hash: str = ""  # hex root of its live tree when the page was read
    version: str = ""  # version of its software
    # `receipt` of the last answer that the node processed; None for none.
    receipt: str | None = None
    # The knowledge of the offering node, if this page completes the offer of everything that it
    # has; see `wire.sync.DiffEnd`.
    knowledge: tuple[tuple[int, int], ...] | None = None
    sync_paths: tuple[str, ...] | None = None  # globs of paths that it gives; None for all
    # Globs of exceptions, which it does not give; None for no exception.
    excludes: tuple[str, ...] | None = None
    kept_back: bool = False  # whether it left out changes because of these globs
    said_filters: SaidFilters | None = None  # as in `wire.sync.DiffHeader`

    @property
    def link_filters(self) -> SaidFilters:
        """The globs that people said of the link."""
        return self.said_filters or (self.sync_paths, self.excludes)


class OfferProblem(msgspec.Struct, frozen=True):
    """An entry that was not taken, and why."""

    path: str
    text: str


class OfferReply(msgspec.Struct, frozen=True, kw_only=True):
    """What became of an offer.

    Attributes:
        node_id: The answering node.
        database: Id made with its database.
        linked: Whether it has an active link to the offering node, and so pulls by itself.
        takes: Whether it takes anything from that node; if not, nothing was done.
        known: Whether ``receipt`` of the offer is one of this database as it is now; if not,
            nothing was done, and everything is to be offered again.
        sync_paths: Globs of what it takes; the rest was passed over. None for everything.
        excludes: Globs of what it does not take after all; None for no exception.
        receipt: For the header of the next offer: proves that what was taken is still there.
        lacking: Hex ids of chunks to send before the same is offered again; empty when the offer
            was applied.
        applied: Entries that are different there now.
        files: How many of them are files; None from a node that does not count them.
        conflicts: How many of them are in conflict.
        problems: Some of the entries that were not taken.
        problem_count: All of them.
        standing: What it says of its vote on writes; None from a node that does not acknowledge.
    """

    node_id: int
    database: int
    linked: bool = False
    takes: bool = True
    known: bool = True
    sync_paths: tuple[str, ...] | None = None
    excludes: tuple[str, ...] | None = None
    receipt: str | None = None
    lacking: list[str] = []
    applied: int = 0
    files: int | None = None
    conflicts: int = 0
    problems: list[OfferProblem] = []
    problem_count: int = 0
    standing: Standing | None = None


class OfferedChunksReply(msgspec.Struct, frozen=True):
    """What became of some chunks.

    Attributes:
        stored: How many are here now.
        refused: Hex ids of those whose bytes do not match their names.
    """

    stored: int
    refused: list[str] = []
