"""Receives the changes that a peer pushes (`cluster.push`).

The receiver treats an *offer* like a page that it pulled. The same functions plan it, and invalid
entries are rejected individually. The other entries are applied in one commit that names the
sender as their origin, so that they are not sent back. Between two offers, the receiver remembers
how far it has come, and which chunks it requested from each peer. It accepts no other chunks,
because no entry would ever refer to them. Sending anything twice is harmless. Peers that push the
same files are asked for different chunks (`cluster.push_claims`).
"""

from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.globs import Filter
from aeorsync.core.paths import from_key
from aeorsync.core.replication.cursors import Cursor, format_cursor, parse_cursor
from aeorsync.core.replication.knowledge import is_valid_knowledge
from aeorsync.core.versions import Content
from aeorsync.errors import (
    DECODE_ERRORS,
    BadRequestError,
    ConflictError,
    StaleError,
    TooLargeError,
)
from aeorsync.node.cluster.pull.downloads import Downloads, FailedFiles
from aeorsync.node.cluster.pull.fetch import (
    exempt_large_files,
    group_by_size,
    store_received_chunks,
    verify_contents,
)
from aeorsync.node.cluster.pull.lookup import ChunkLookup, SpaceCheck
from aeorsync.node.cluster.pull.plan import (
    MAX_RECORD_BYTES,
    ApplicablePlan,
    PullPlan,
    exclude_failed_files,
    make_plan,
)
from aeorsync.node.cluster.pull.pushed_history import is_history, list_history_chunks
from aeorsync.node.cluster.push_claims import PushClaims
from aeorsync.node.storage.maintenance.offered import record_offer
from aeorsync.node.storage.maintenance.unfinished_downloads import UnfinishedDownload
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.framing import (
    Chunk,
    Frame,
    Kind,
    parse_chunk,
    parse_missing,
)
from aeorsync.wire.limits import MIB
from aeorsync.wire.push import OfferedChunksReply, OfferHeader, OfferProblem, OfferReply

STORE_BATCH_BYTES: Final = 2 * MIB
"""Minimum number of chunk bytes per write to the store, except for the last write."""
_MAX_REPORTED_PROBLEMS: Final = 20
_MAX_PATH: Final = 1000
_MAX_TEXT: Final = 500


class PushPolicy(msgspec.Struct, frozen=True):
    """The rules for accepting pushed changes from a peer."""

    # Whether this node has an active connection to the peer, and so pulls by itself.
    pulls_from_peer: bool = False
    accepts_changes: bool = True  # whether this node accepts any changes from the peer
    sync_paths: tuple[str, ...] | None = None  # globs of the paths it accepts; None for all
    excludes: tuple[str, ...] | None = None  # globs of exceptions


@dataclass(frozen=True, slots=True)
class Offer:
    """One page as it was sent."""

    header: OfferHeader
    parts: Sequence[bytes]  # msgpack arrays of `wire.sync.KeyedEntry`, not decoded yet
    missing: Collection[bytes] = ()  # ids of requested chunks that the sender does not have


class PushReceiver:
    """Receives offers and their chunks from all peers. Belongs to one event loop."""

    def __init__(self, downloads: Downloads | None = None) -> None:
        self._downloads = downloads or Downloads()
        self._claims = PushClaims(self._downloads)
        # By `_stream_of`. A peer whose request is evicted offers its page again.
        self._expected = BoundedDict[tuple[int, bool], frozenset[bytes]](limits.MAX_PUSHING_PEERS)
        # Both by sender, until its offer is applied.
        self._lookups = BoundedDict[int, ChunkLookup](limits.MAX_PUSHING_PEERS)
        self._unfinished = BoundedDict[int, UnfinishedDownload](limits.MAX_PUSHING_PEERS)

    async def receive_offer(
        self, repository: Repository, offer: Offer, policy: PushPolicy
    ) -> OfferReply:
        """Apply an offer, or request the missing chunks first.

        If the offer was applied, that is durable on return.
        """
        sender = offer.header.node_id
        reply = begin_reply(repository, offer.header, policy)
        if not (reply.takes and reply.known):
            return reply
        plan = await plan_offer(repository, offer, policy)
        complete, lacking = await self._request_or_complete(repository, plan, offer, policy)
        if not (lacking or policy.pulls_from_peer) and any(map(is_history, complete.new_entries)):
            old = await blocking.run(
                list_history_chunks, repository, complete.new_entries, offer.missing
            )
            lacking = old[: limits.MAX_MISSING_CHUNKS]
        if lacking:
            self.expect_chunks(offer.header, lacking)
            return replace(reply, lacking=[name.hex() for name in lacking])
        items = [(item.key, item.entry) for item in complete.new_entries]
        applied = await blocking.await_result(repository.merge_peer_entries(items, sender))
        self.expect_chunks(offer.header, ())
        self._lookups.pop(sender, None)
        unfinished = self._unfinished.pop(sender, None)
        if unfinished is not None and unfinished.is_large:
            await blocking.run(unfinished.finish)
        if not complete.problems:
            await _record_vectors(repository, offer, policy)
        failed_paths = [from_key(key) for key in complete.failed_keys[: limits.MAX_WAITING_PATHS]]
        return replace(
            reply,
            receipt=format_cursor(Cursor(repository.epoch, repository.head.seq)),
            applied=applied.changed,
            files=applied.files,
            conflicts=applied.conflicts,
            problems=[
                OfferProblem(problem.path[:_MAX_PATH], problem.text[:_MAX_TEXT])
                for problem in complete.problems[:_MAX_REPORTED_PROBLEMS]
            ],
            problem_count=len(complete.problems),
            failed_paths=None if repository.placement.has_missing_content else failed_paths,
        )

    async def receive_chunks(
        self, repository: Repository, frames: AsyncIterator[list[Frame]]
    ) -> OfferedChunksReply:
        """Check and store chunks while they arrive.

        StaleError for a chunk that was not requested. After any error, chunks stored before stay.
        """
        buffer: _ChunkBuffer | None = None
        sender = 0
        async for batch in frames:
            for frame in batch:
                if buffer is None:
                    stream = _stream_of(parse_header([frame]))
                    expected = self._expected.get(stream, frozenset())
                    sender = stream[0]
                    unfinished = self._unfinished.get(sender)
                    buffer = _ChunkBuffer(repository, self._downloads, expected, unfinished)
                elif frame.kind is Kind.CHUNK:
                    buffer.add(parse_chunk(frame.payload))
                    self._claims.record_received(sender, len(frame.payload))
                elif frame.kind is not Kind.END:
                    raise BadRequestError("unexpected frame type in a chunk upload")
            if buffer is not None and buffer.size >= STORE_BATCH_BYTES:
                await buffer.store()
        if buffer is None:
            raise BadRequestError("the chunks have no header")
        await buffer.store()
        return OfferedChunksReply(buffer.stored, [name.hex() for name in buffer.refused])

    async def _request_or_complete(
        self, repository: Repository, plan: PullPlan, offer: Offer, policy: PushPolicy
    ) -> tuple[ApplicablePlan, list[bytes]]:
        """Return the applicable part of a plan, or the chunks that the sender is to upload."""
        sender = offer.header.node_id
        source = self._claims.end(sender)
        lookup = self._lookups.setdefault(sender, ChunkLookup())
        unfinished = self._track_files(repository, sender, plan.needed_contents.keys())
        while True:
            with self._downloads.begin() as download:
                complete, wanted = await self.split_plan(repository, plan, offer.missing, lookup)
                # A peer that is pulled from uploads nothing unless a user asked for the push, so
                # a claim for it would only delay the pull.
                if not wanted or policy.pulls_from_peer:
                    return complete, list(islice(wanted, limits.MAX_MISSING_CHUNKS))
                if unfinished.is_large:
                    await blocking.run(unfinished.begin, sum(wanted.values()))
                download.expect(wanted)
                offer_bytes = sum(map(len, offer.parts))
                if claimed := await self._claims.claim(sender, download, source, offer_bytes):
                    return complete, claimed

    def _track_files(
        self, repository: Repository, sender: int, contents: Collection[Content]
    ) -> UnfinishedDownload:
        """Return the download of an offer's files, which lasts while the offer is repeated."""
        unfinished = self._unfinished.get(sender)
        if unfinished is None or unfinished.contents != contents:
            unfinished = self._unfinished[sender] = UnfinishedDownload(repository, contents)
        return unfinished

    async def split_plan(
        self,
        repository: Repository,
        plan: PullPlan,
        missing: Collection[bytes],
        lookup: ChunkLookup,
    ) -> tuple[ApplicablePlan, dict[bytes, int]]:
        """Return the applicable part of a plan, or an empty plan and the missing chunks."""
        lost = {name: f"the sender does not hold chunk {name.hex()}" for name in missing}
        failed: FailedFiles = {}
        whole: list[Content] = []
        space = SpaceCheck(repository, plan.cluster_record_contents)
        on_stored = repository.register_upload()
        for group in group_by_size(plan.needed_contents):
            found = await blocking.run(lookup.find, repository, group, lost, space)
            if found.wanted:
                return ApplicablePlan([], []), found.wanted
            failed.update(found.failed)
            whole += found.completable
        held = plan.local_contents
        # Reading a large file can outlast the sender's timeout. Its next offer awaits the result.
        failed |= await self._downloads.verify_once(
            [content for content in whole if content not in held],
            partial(verify_contents, repository),
        )
        if again := list(plan.cluster_record_contents.intersection(failed)):
            # A purge may have swept a record that had just arrived. Files must not precede it.
            found = await blocking.run(ChunkLookup().find, repository, again, lost, space)
            if found.wanted:
                return ApplicablePlan([], []), found.wanted
        exempt_large_files(on_stored, (content for content in whole if content not in failed))
        return await blocking.run(exclude_failed_files, repository, plan, failed), {}

    def expect_chunks(self, header: OfferHeader, names: Sequence[bytes]) -> None:
        """Set the chunks that the sender of an offer may upload."""
        self._expected.pop(_stream_of(header), None)
        if names:
            self._expected[_stream_of(header)] = frozenset(names)


async def _record_vectors(repository: Repository, offer: Offer, policy: PushPolicy) -> None:
    """Record what this node knows, and was offered, once an offer has been applied in full."""
    header = offer.header
    knowledge, offered = header.knowledge, header.offered
    takes_everything = not (policy.sync_paths or policy.excludes)
    if knowledge is not None and takes_everything and is_valid_knowledge(knowledge):
        await blocking.run(repository.add_knowledge, dict(knowledge))
    if offered is not None and is_valid_knowledge(offered):
        ours, theirs = (policy.sync_paths, policy.excludes), (header.sync_paths, header.excludes)
        earlier = header.taken_filters or ours
        await blocking.run(
            record_offer, repository, header.node_id, offered, ours, theirs, earlier
        )


def _stream_of(header: OfferHeader) -> tuple[int, bool]:
    """Return the sender of an offer, and whether it overtakes that sender's push."""
    return header.node_id, header.overtaking is not None


def begin_reply(repository: Repository, header: OfferHeader, policy: PushPolicy) -> OfferReply:
    """Return the response to an offer of which nothing is applied yet."""
    if header.node_id == repository.head.node:
        raise ConflictError("this node cannot push to itself; nothing was changed")
    return OfferReply(
        node_id=repository.head.node,
        database=repository.database_id,
        linked=policy.pulls_from_peer,
        takes=policy.accepts_changes,
        known=is_valid_receipt(repository, header.receipt),
        sync_paths=policy.sync_paths,
        excludes=policy.excludes,
    )


async def plan_offer(repository: Repository, offer: Offer, policy: PushPolicy) -> PullPlan:
    """Classify the entries of an offer."""
    filters = policy.sync_paths, policy.excludes
    return await blocking.run(lambda: make_plan(repository, offer.parts, Filter.parse(*filters)))


async def read_offer(frames: AsyncIterator[list[Frame]]) -> Offer:
    """Collect the frames of an offer."""
    found: list[Frame] = []
    size = 0
    async for batch in frames:
        found += batch
        size += sum(limits.FRAME_MEMORY_OVERHEAD + len(frame.payload) for frame in batch)
        if size > limits.MAX_PAGE_BYTES:
            raise TooLargeError(f"an offer may have at most {limits.MAX_PAGE_BYTES} bytes")
    header, between = parse_header(found), found[1:-1]
    if any(frame.kind not in {Kind.ENTRIES, Kind.MISSING} for frame in between):
        raise BadRequestError("unexpected frame type in an offer")
    parts = [frame.payload for frame in between if frame.kind is Kind.ENTRIES]
    lost = (parse_missing(frame.payload) for frame in between if frame.kind is Kind.MISSING)
    return Offer(header, parts, {name for names in lost for name in names})


def parse_header(frames: Sequence[Frame]) -> OfferHeader:
    """Decode the first of some frames as a header."""
    if not frames or frames[0].kind is not Kind.HEADER:
        raise BadRequestError("the frames do not begin with a header")
    try:
        return msgspec.msgpack.decode(frames[0].payload, type=OfferHeader)
    except DECODE_ERRORS as error:
        raise BadRequestError(f"the header is malformed: {error}") from error


def is_valid_receipt(repository: Repository, receipt: str | None) -> bool:
    """Return whether this database still has everything it had when it issued a receipt."""
    if receipt is None:
        return True
    mark = parse_cursor(receipt)
    return mark is not None and repository.has_feed_since(mark.epoch, mark.seq)


@dataclass(slots=True)
class _ChunkBuffer:
    """Collects the chunks of one request. Belongs to one task."""

    repository: Repository
    downloads: Downloads
    expected: frozenset[bytes]
    unfinished: UnfinishedDownload | None
    size: int = 0  # bytes that wait to be stored
    stored: int = 0
    refused: list[bytes] = field(default_factory=list)  # ids of chunks whose bytes were wrong
    _seen: set[bytes] = field(default_factory=set)
    _waiting: list[Chunk] = field(default_factory=list)

    def add(self, chunk: Chunk) -> None:
        """Add a chunk to those that wait to be stored."""
        if chunk.id not in self.expected:
            raise StaleError("a chunk was not requested; offer the entries that need it first")
        if chunk.id in self._seen:
            raise BadRequestError("a chunk was sent twice")
        self._seen.add(chunk.id)
        self._waiting.append(chunk)
        self.size += len(chunk.stored)

    async def store(self) -> None:
        """Check and store the waiting chunks."""
        ready, self._waiting, size, self.size = self._waiting, [], self.size, 0
        if not ready:
            return
        # Free space was checked when the chunks were requested. A small batch may use the reserved
        # space, because it can belong to a cluster record.
        received = await blocking.run(
            partial(store_received_chunks, are_plain=False, is_ours=size <= MAX_RECORD_BYTES),
            self.repository,
            ready,
            {},
        )
        self.refused += received.bad
        self.stored += len(ready) - len(received.bad)
        self.downloads.record_stored([chunk.id for chunk in ready if chunk.id not in received.bad])
        if self.unfinished is not None and self.unfinished.is_recorded:
            await blocking.run(self.unfinished.renew)
