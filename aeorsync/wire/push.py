"""The bodies of ``/sync/offer*``, with which a node pushes to a peer that cannot reach it.

Requests are framed (`wire.framing`), and responses are JSON.

    /sync/offer         HEADER `OfferHeader`, ENTRIES list[`Item`]..., MISSING, END {}
    /sync/offer/chunks  HEADER `OfferHeader`, CHUNK..., END {}
"""

import msgspec

from aeorsync.wire.peers import VotingStatus
from aeorsync.wire.sync import ConfiguredFilters, NodeId


class OfferHeader(msgspec.Struct, frozen=True, kw_only=True):
    """The first frame of an offer: the offering node and its filters."""

    node_id: NodeId  # the offering node
    database: int  # id of its database
    root_hash: str = ""  # hex root of its live tree when the page was read
    version: str = ""  # version of its software
    # The `receipt` of the last response that the node processed, if any.
    receipt: str | None = None
    # The knowledge of the offering node, if this page completes the offer of everything that it
    # has; see `wire.sync.DiffEnd`.
    knowledge: tuple[tuple[int, int], ...] | None = None
    sync_paths: tuple[str, ...] | None = None  # globs of the paths it sends; None for all
    # Globs of the paths that it excludes; None for no exclusions.
    excludes: tuple[str, ...] | None = None
    kept_back: bool = False  # whether it left out changes because of these globs
    said_filters: ConfiguredFilters | None = None  # as in `wire.sync.DiffHeader`
    skips_rejected: bool = False  # whether the page lies past entries that the receiver rejected

    @property
    def link_filters(self) -> ConfiguredFilters:
        """The globs that users configured for the peer connection."""
        return self.said_filters or (self.sync_paths, self.excludes)


class OfferProblem(msgspec.Struct, frozen=True):
    """A pushed entry that was rejected, with the reason."""

    path: str
    text: str


class OfferReply(msgspec.Struct, frozen=True, kw_only=True):
    """The response to an offer of pushed changes.

    Attributes:
        node_id: The id of the responding node.
        database: The id of its database.
        linked: Whether it has an active peer connection to the offering node, and so pulls by
            itself.
        takes: Whether it accepts changes from that node. If not, nothing was applied.
        known: Whether the offer's ``receipt`` is valid for the current database. If not, nothing
            was applied, and everything must be offered again.
        sync_paths: Globs of the paths that it accepts; None for all paths. Other paths were
            skipped.
        excludes: Globs of the paths that it excludes; None for no exclusions.
        receipt: A token for the header of the next offer, to check that the applied changes are
            still present.
        lacking: The hex ids of the chunks to upload before repeating the offer; empty if the offer
            was applied.
        applied: The number of entries that changed on the responding node.
        files: The number of those entries that are files; None from a node that does not count
            them.
        conflicts: The number of those entries that are in conflict.
        problems: Some of the rejected entries.
        problem_count: The total number of rejected entries.
        standing: The node's voting status; None from a node that sends no acknowledgements.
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
    standing: VotingStatus | None = None


class OfferedChunksReply(msgspec.Struct, frozen=True):
    """The result of uploading the chunks of an offer.

    Attributes:
        stored: The number of stored chunks.
        refused: The hex ids of the chunks whose bytes do not match their ids.
    """

    stored: int
    refused: list[str] = []
