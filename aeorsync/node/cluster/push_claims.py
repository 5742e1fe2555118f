"""Divides the missing chunks among the peers that push the same files to this node.

The response to an offer names only the chunks that this node has claimed for that sender
(`cluster.pull.downloads`). The sender uploads them and repeats its offer, which ends the claim and
begins the next. If other sources are sending all that is left, the response waits for them.

Nothing is claimed for a peer that this node pulls from, which pushes only if a user asks it to.
An upload cannot be cancelled. If its claim is taken over, its chunks may arrive twice.
"""

from typing import Final

from aeorsync.node.cluster.pull.downloads import Download, Downloads
from aeorsync.node.cluster.pull.sources import ChunkSource, Claim
from aeorsync.wire import limits
from aeorsync.wire.limits import GIB, MIB

FIRST_PUSH_BYTES: Final = 2 * MIB
"""Size of the first claim for a sender, if the download is divided."""
PUSH_TARGET_S: Final = 4.0
"""Time that the upload of one claim should take. The line is idle during each offer."""
_MAX_CLAIM_BYTES: Final = GIB
"""Size limit of a claim. A download that is not divided begins with a claim of this size."""
_ABSENCE_S: Final = 30.0
"""Silence after which a sender counts as having been away."""
_MIN_BYTES_PER_OFFER_BYTE: Final = 20
"""A claim is at least this many times as large as the offer that must be repeated for it."""


class PushClaims:
    """The claim of each peer that is pushing. Belongs to one event loop."""

    def __init__(self, downloads: Downloads) -> None:
        self._downloads = downloads
        self._claims: dict[int, Claim] = {}

    def end(self, sender: int) -> ChunkSource | None:
        """End the claim of a sender; return its source with the measured speed, if known."""
        claim = self._claims.pop(sender, None)
        if claim is None:
            return None
        self._downloads.release(claim)
        if claim.silent_s > _ABSENCE_S:
            return None  # the time says nothing about the speed of the sender's line
        if not claim.is_taken_over:
            claim.source.record_batch(claim)
        return claim.source

    async def claim(
        self, sender: int, download: Download, source: ChunkSource | None, offer_bytes: int
    ) -> list[bytes]:
        """Return the chunks that a sender should upload; none if all have arrived from others.

        ``source`` is the result of `end` at the beginning of this offer.
        """
        if source is None:
            first_bytes = FIRST_PUSH_BYTES if download.is_worth_dividing else _MAX_CLAIM_BYTES
            source = ChunkSource(
                batch_bytes=first_bytes,
                max_batch_bytes=_MAX_CLAIM_BYTES,
                max_batch_chunks=limits.MAX_MISSING_CHUNKS,
                target_s=PUSH_TARGET_S,
            )
        source.batch_bytes = max(source.batch_bytes, _MIN_BYTES_PER_OFFER_BYTE * offer_bytes)
        while download.missing:
            claim = download.claim_free(source)
            if claim is None:
                claim = await download.replace_or_wait(source)
            if claim is not None:
                self._remember(sender, claim)
                return claim.names
        return []

    def record_received(self, sender: int, size: int) -> None:
        """Count bytes that a sender has uploaded."""
        if claim := self._claims.get(sender):
            claim.record_received(size)

    def _remember(self, sender: int, claim: Claim) -> None:
        # The sender may have a claim from an offer that it abandoned while it waited in `claim`.
        self.end(sender)
        self._claims[sender] = claim
        if len(self._claims) > limits.MAX_PUSHING_PEERS:
            oldest_sender = next(iter(self._claims))
            self.end(oldest_sender)
