"""A typed client for an AeorDB node, with identification and health and clock checks.

A peer is an AeorDB node if it rejects clock probes (404) but reports its health. Syncing is
allowed while the peer is healthy and the ``Date`` of its responses is within 30 s. Its changes
carry no timestamps, so this rough clock comparison is sufficient. Its pull responses omit the node
ID, so the ID is requested once per connection. A different ID at the same address means a
different, unknown database.

AeorDB supports neither frames nor pagination. It sends all changes in one JSON response, so
`MAX_LISTING` limits the size of such a node. It sends chunks as base64, in batches that fit in
memory.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from typing import Annotated, Final

import msgspec

from aeorsync.core.hlc import MAX_AHEAD_MS
from aeorsync.core.replication.peer_state import ClockEstimate
from aeorsync.errors import BadRequestError, TooLargeError, UnavailableError
from aeorsync.node.cluster.peers.records import is_valid_id
from aeorsync.remote.connection import Connection
from aeorsync.remote.peer import PeerClient, parse_response
from aeorsync.runtime.clock import WallClock
from aeorsync.wire.limits import MIB

_RUNNING_STATUSES: Final = frozenset({"healthy", "degraded", "unhealthy"})
_DATE_MS: Final = 1000
"""Resolution of a ``Date`` header."""


PROBE_TIMEOUT_S: Final = 10.0
DIFF_TIMEOUT_S: Final = 900.0
"""The timeout of a diff request. An AeorDB node walks both trees before it responds."""
CHUNKS_TIMEOUT_S: Final = 600.0
MAX_LISTING: Final = 512 * MIB
"""Bytes of JSON in one list of changes."""
MAX_BATCH: Final = 64 * MIB
"""Bytes of JSON in one batch of chunks."""

_Size = Annotated[int, msgspec.Meta(ge=0, le=(1 << 62) - 1)]


class AeordbHealth(msgspec.Struct, frozen=True):
    """The response to ``GET /system/health``."""

    status: str
    version: str = ""


class AeordbFile(msgspec.Struct, frozen=True, gc=False):
    """A file in a diff response. Its hash depends on the node, so it is ignored."""

    path: str
    chunk_hashes: list[str]
    size: _Size
    content_type: str | None = None


class AeordbLink(msgspec.Struct, frozen=True, gc=False):
    """A symlink in a diff response."""

    path: str
    target: str


class AeordbPath(msgspec.Struct, frozen=True, gc=False):
    """A deleted path."""

    path: str


class AeordbChanges(msgspec.Struct, frozen=True, kw_only=True):
    """The changes in a response. A missing array counts as empty."""

    files_added: list[AeordbFile] = []
    files_modified: list[AeordbFile] = []
    files_deleted: list[AeordbPath] = []
    symlinks_added: list[AeordbLink] = []
    symlinks_modified: list[AeordbLink] = []
    symlinks_deleted: list[AeordbPath] = []


class AeordbDiff(msgspec.Struct, frozen=True):
    """The response to ``POST /sync/diff``."""

    root_hash: str
    changes: AeordbChanges = AeordbChanges()


class _DiffRequest(msgspec.Struct, frozen=True, omit_defaults=True):
    current_root_hash: str
    since_root_hash: str | None = None
    paths: Sequence[str] | None = None


class _ChunksRequest(msgspec.Struct, frozen=True):
    hashes: list[str]


class _ChunkData(msgspec.Struct, frozen=True, gc=False):
    hash: str
    data: bytes


class _ChunksReply(msgspec.Struct, frozen=True):
    chunks: list[_ChunkData]


@dataclass(frozen=True, slots=True)
class HealthProbe:
    """Health and clock of a node."""

    health: AeordbHealth
    # The response's ``Date`` in milliseconds since the Unix epoch, with a resolution of one
    # second. None if the header is missing.
    date_ms: int | None


class AeordbRemote:
    """The calls to one AeorDB node; they raise the same errors as `remote.peer.PeerClient`."""

    def __init__(self, connection: Connection) -> None:
        """Send all calls over ``connection``, which the caller closes."""
        self._connection = connection
        self.address = connection.address

    async def probe_health(self) -> HealthProbe:
        """Request the node's health, and read the date of the response."""
        body, headers = await self._connection.look("/system/health", deadline_s=PROBE_TIMEOUT_S)
        date = headers.get("Date")
        return HealthProbe(
            parse_response(self.address, body, AeordbHealth),
            None if date is None else _http_date_to_ms(date),
        )

    async def diff(
        self, since: str | None, current: str, paths: Sequence[str] | None = None
    ) -> AeordbDiff:
        """Request the changes since an earlier response's root, or all files without ``since``.

        ``current`` is this node's own root, which the protocol requires. ``paths`` are globs.
        """
        body = msgspec.json.encode(_DiffRequest(current, since, paths))
        response = await self._post_and_read("/sync/diff", body, MAX_LISTING, DIFF_TIMEOUT_S)
        return parse_response(self.address, response, AeordbDiff)

    async def chunks(self, ids: Sequence[bytes]) -> dict[bytes, bytes]:
        """Fetch chunks without verifying them. Chunks that the node lacks are omitted."""
        wanted = {name.hex(): name for name in ids}
        body = msgspec.json.encode(_ChunksRequest(list(wanted)))
        response = await self._post_and_read("/sync/chunks", body, MAX_BATCH, CHUNKS_TIMEOUT_S)
        reply = parse_response(self.address, response, _ChunksReply)
        return {wanted[one.hash]: one.data for one in reply.chunks if one.hash in wanted}

    async def _post_and_read(self, path: str, body: bytes, limit: int, deadline_s: float) -> bytes:
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        response = bytearray()
        async with (
            self._connection.deadline(deadline_s),
            self._connection.open("POST", path, body, headers, idle_s=deadline_s) as pieces,
        ):
            async for piece in pieces:
                response += piece
                if len(response) > limit:
                    raise TooLargeError(
                        f"{self.address} responded to {path} with more than {limit} bytes"
                    )
        return bytes(response)


@dataclass(slots=True)
class AeordbPeer:
    """A connected AeorDB node."""

    remote: AeordbRemote
    node: str  # its node id, as text
    node_id: int | None  # its node id, if that is valid here; else None
    root: str = ""  # its root at the last pull, which identifies its requests
    is_first: bool = True  # whether no cycle has succeeded yet
    clock: ClockEstimate = field(default_factory=ClockEstimate)  # estimated offset of its clock

    async def check_sync_blocker(self, wall: WallClock) -> str | None:
        """Check the node's health and clock. Return the reason why syncing is blocked, or None."""
        began, sent = wall.monotonic(), wall.now_ms()
        probe = await self.remote.probe_health()
        trip = (wall.monotonic() - began) * 1e3
        if probe.health.status not in _RUNNING_STATUSES:
            return f"the peer reports the status {probe.health.status!r:.50}"
        if probe.date_ms is None:
            return None
        # The response was generated about halfway through the round trip, within that second.
        offset = probe.date_ms + _DATE_MS / 2 - (sent + trip / 2)
        self.clock = ClockEstimate(offset, trip, 0.0, self.clock.samples + 1)
        if abs(offset) <= MAX_AHEAD_MS + _DATE_MS:
            return None
        relation = "ahead of" if offset > 0 else "behind"
        return f"its clock is {abs(offset) / 1000:.0f} s {relation} ours; check NTP on both"


async def identify_peer(remote: PeerClient) -> AeordbPeer:
    """Identify the AeorDB node behind a peer that does not support clock probes."""
    calls = AeordbRemote(remote.connection)
    try:
        await calls.probe_health()
    except BadRequestError as error:
        raise UnavailableError(
            f"neither aeorsync nor AeorDB answers at {remote.address}; check the address"
        ) from error
    node = await remote.fetch_node_id()
    if node is None:
        return AeordbPeer(calls, "", None)
    return AeordbPeer(calls, str(node), node if is_valid_id(node) else None)


def _http_date_to_ms(date: str) -> int | None:
    try:
        return int(parsedate_to_datetime(date).timestamp() * 1000)
    except ValueError, OverflowError:
        return None
