"""Pushes changes to a peer that cannot reach this node. `cluster.push_receiver` receives them.

    read      read the local changes since the peer's last receipt         a page of the feed
    offer     send the page; the peer lists the chunks that it lacks       one round trip or more
    send      upload those chunks, several batches at a time
    offer     send the page again; the peer now applies it
    record    store the peer's position last, so that any step can be repeated

A rejected entry becomes a problem in the sender's report, and the position is not recorded past
it. Each response has a *receipt*. A peer that does not recognize its own receipt was restored from
an older copy, and is offered everything again.
"""

from collections import deque
from collections.abc import Container, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from aeorsync import __version__
from aeorsync.core.chunks.packed import IdIndex, fills_window
from aeorsync.core.hashing import Buffer, parse_hash
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.replication.cursors import Cursor, format_cursor, parse_cursor
from aeorsync.core.replication.knowledge import Knowledge, to_vector
from aeorsync.core.versions import Content, Vector, contents_of, decode_entry
from aeorsync.core.write_permissions import Filters
from aeorsync.errors import (
    BadRequestError,
    CorruptError,
    UnavailableError,
)
from aeorsync.node.cluster.feed import (
    FeedPage,
    ReaderFilter,
    chunks_in_scope,
    entry_frames,
    read_page,
)
from aeorsync.node.cluster.peers.records import PeerConnectionStore, PushRecord
from aeorsync.node.cluster.peers.scope import intersect_scopes
from aeorsync.node.cluster.pull.cycle import (
    MAX_FAILED_KEYS,
    MAX_PROBLEMS,
    CycleReport,
    PeerContext,
)
from aeorsync.node.cluster.pull.plan import (
    Problem,
)
from aeorsync.node.cluster.pull.transfer import BATCH_IDS, BATCH_TARGET_S, MAX_BATCHES_IN_FLIGHT
from aeorsync.node.storage.maintenance.offered import offered_vector
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.outgoing import compress_cloned
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time, task_group
from aeorsync.runtime.redact import redact
from aeorsync.wire import limits
from aeorsync.wire.framing import (
    Codec,
    encode_chunk_head,
)
from aeorsync.wire.limits import GIB, KIB, MIB
from aeorsync.wire.peers import SyncAcknowledgement
from aeorsync.wire.protocol import PROTOCOL
from aeorsync.wire.push import OfferedChunksReply, OfferHeader, OfferReply

MAX_PAGE_CONTENT_BYTES: Final = GIB
"""Maximum total file size per page, so that the peer acknowledges progress regularly."""
UPLOAD_BATCH_BYTES: Final = 4 * MIB
_FIRST_BATCH_BYTES: Final = 512 * KIB
_MIN_BATCH_BYTES: Final = 128 * KIB
_MAX_RESTARTS: Final = 2
_MAX_RECEIPT: Final = 16_384


class PushReport(CycleReport, frozen=True):
    """The result of a push cycle, including whether the peer needs pushes."""

    peer_pulls: bool = False  # whether the peer pulls from this node by itself
    peer_accepts: bool = True  # whether the peer accepts any changes from this node
    peer_names_failures: bool = False  # whether the last response had `failed_paths`
    # The peer's acknowledgement of this node's changes; None if it sends none.
    acknowledgement: SyncAcknowledgement | None = None


async def run_push(
    context: PeerContext,
    ahead: str | None = None,
    *,
    is_asked_for: bool = False,
    sent_ahead: Container[bytes] = (),
) -> PushReport:
    """Send every change that the peer lacks.

    ``ahead`` is the cursor that an earlier, partial cycle reached. This cycle then resumes from it
    and records no position, because the entries that the peer rejected must be offered again. A
    push that a user requested runs even if the peer pulls by itself. ``sent_ahead`` has the
    chunks that `cluster.overtaking` uploads meanwhile.
    """
    mark = await read_push_position(context)
    push = PushCycle(context, mark, ahead, is_asked_for=is_asked_for, sent_ahead=sent_ahead)
    reply: OfferReply | None = None
    has_more = True
    while has_more:
        # Read the knowledge vector before the page, so that the trees contain all that it covers.
        known = await blocking.run(context.repository.known_versions)
        offered = None
        if context.wants_knowledge:
            offered = await blocking.run(offered_vector, context.repository)
        page = await blocking.run(
            read_page, context.repository, push.cursor, push.reader_filter, MAX_PAGE_CONTENT_BYTES
        )
        has_more = page.has_more
        if has_more and not page.items:
            push.cursor = page.cursor
            continue
        reply = await push.offer_page(page, known, offered)
        if push.is_unnecessary(reply):
            break
        if push.must_restart(reply):
            has_more = True
        else:
            await push.record_page(page, reply)
    # The last page is offered even if it is empty, to learn whether the peer pulls by itself.
    if reply is None:
        return push.report
    return replace(
        push.report,
        peer_pulls=reply.linked,
        peer_accepts=reply.takes,
        peer_names_failures=reply.failed_paths is not None,
        acknowledgement=push.peer_acknowledgement(reply),
    )


async def read_push_position(context: PeerContext) -> PushRecord | None:
    """Return the position that the peer has acknowledged; None if it cannot be resumed."""
    mark = await blocking.run(
        PeerConnectionStore(context.repository).push_position, context.connection
    )
    return mark if mark and mark.can_resume(context.connection, context.database) else None


class PushCycle:
    """A running push cycle. Used only by one task and its child tasks."""

    def __init__(
        self,
        context: PeerContext,
        mark: PushRecord | None,
        ahead: str | None,
        *,
        is_asked_for: bool,
        sent_ahead: Container[bytes] = (),
    ) -> None:
        begin = ahead or (None if mark is None else mark.cursor)
        self.cursor = None if begin is None else parse_cursor(begin)  # where the next page begins
        self.reader_filter = ReaderFilter(
            peer_scope=intersect_scopes([context.connection]),
            shows_system=True,
            reader_id=0 if context.own_node_id is None else context.connection.peer_id,
            includes_tombstones=True,
        )
        self.report = PushReport()
        self._context = context
        self._is_user_request = is_asked_for
        self._sent_ahead = sent_ahead
        self._receipt = None if mark is None else mark.receipt
        self._peer_filters = None if mark is None else mark.taken
        self._records_position = ahead is None
        self._restarts = 0
        self._batch_bytes = min(_FIRST_BATCH_BYTES, UPLOAD_BATCH_BYTES)
        self._chunks = self._bytes = 0  # sent for the page that is being offered

    def make_header(self, page: FeedPage) -> OfferHeader:
        """Return the header of an offer, without a knowledge vector."""
        context = self._context
        connection = context.connection
        return OfferHeader(
            node_id=page.head.node,
            database=context.repository.database_id,
            root_hash=page.head.root.hex(),
            version=__version__,
            protocol=PROTOCOL,
            receipt=self._receipt,
            sync_paths=connection.sync_paths,
            excludes=connection.effective_excludes,
            kept_back=page.has_hidden_changes,
            said_filters=connection.said_filters,
            skips_rejected=self.report.is_partial or not self._records_position,
        )

    async def offer_page(
        self, page: FeedPage, known: Knowledge, offered: Vector | None
    ) -> OfferReply:
        """Offer a page and send its chunks; return the last response."""
        context = self._context
        connection = context.connection
        header = self._header_with_vectors(page, known, offered)
        frames = entry_frames(page.items)
        files = await blocking.run(_page_file_keys, page) if page.items else {}
        file_bytes = sum(file.size for file in files)
        sent: set[bytes] = set()  # about the last window of chunks
        sent_count = 0
        missing: set[bytes] = set()
        allowed: IdIndex | None = None
        while True:
            reply = await context.remote.push_entries(header, frames, missing, file_bytes)
            context.check_peer(reply.node_id, reply.database)
            wanted = parse_chunk_ids(reply.lacking)
            if not wanted or self.is_unnecessary(reply):
                self._chunks = sent_count
                return reply
            if not sent_count:
                context.progress.start_files(files)
            if not (sent | missing).isdisjoint(wanted):
                text = (
                    f"{connection.address} requested chunks again that it was already sent; the "
                    "data it received is kept"
                )
                raise UnavailableError(text)
            if connection.has_local_filter:
                # A peer may request a chunk of a file that the filters hide from it.
                if allowed is None:
                    in_scope = await blocking.run(
                        chunks_in_scope, context.repository, page.items, with_history=True
                    )
                    allowed = await blocking.run(IdIndex, in_scope)
                missing |= {name for name in wanted if name not in allowed}
                wanted = [name for name in wanted if name in allowed]
            lost = await self._upload_chunks(header, wanted)
            missing |= lost
            if fills_window(len(sent)):
                sent.clear()
            delivered = [name for name in wanted if name not in lost]
            sent.update(delivered)
            sent_count += len(delivered)

    def _header_with_vectors(
        self, page: FeedPage, known: Knowledge, offered: Vector | None
    ) -> OfferHeader:
        """Return the header of a page. Only the last page of a complete cycle has the vectors."""
        header = self.make_header(page)
        if not self._records_position or self.report.is_partial or page.has_more:
            return header
        return replace(
            header,
            knowledge=self._knowledge_to_send(known),
            offered=offered,
            taken_filters=None if offered is None else self._peer_filters,
        )

    def _knowledge_to_send(self, known: Knowledge) -> Vector | None:
        """Return the knowledge vector that the peer has after the last page, if it gains one."""
        context = self._context
        is_asked = context.wants_knowledge and not context.connection.has_local_filter
        # A peer with filters has not received everything. If it removes them, `must_restart`
        # offers everything again.
        was_narrow = any(self._peer_filters or ())
        return to_vector(known) if is_asked and not was_narrow else None

    def peer_acknowledgement(self, reply: OfferReply) -> SyncAcknowledgement | None:
        """Return the peer's acknowledgement after the last page; None if it sends none."""
        if reply.standing is None or self.is_unnecessary(reply):
            return None
        is_whole = self._records_position and not (self.report.is_partial or reply.lacks_content)
        cursor = self.report.final_cursor if is_whole else None
        return SyncAcknowledgement(cursor, reply.sync_paths, reply.excludes, reply.standing)

    def is_unnecessary(self, reply: OfferReply) -> bool:
        """Return whether the peer accepts nothing, or pulls itself and no user asked to push."""
        return not reply.takes or (reply.linked and not self._is_user_request)

    def can_resume(self, reply: OfferReply) -> bool:
        """Return whether the peer has neither lost data nor changed its filters."""
        has_changed = self._receipt is not None and _accepted_filters(reply) != self._peer_filters
        return reply.known and not has_changed

    def must_restart(self, reply: OfferReply) -> bool:
        """Return whether everything must be offered again; if so, reset the cursor."""
        if self.can_resume(reply):
            return False
        self._restarts += 1
        if self._restarts > _MAX_RESTARTS or self._receipt is None:
            text = (
                f"{self._context.connection.address} keeps losing track of the changes pushed to "
                "it; the push will be retried"
            )
            raise UnavailableError(text)
        self.cursor, self._receipt, self._peer_filters, self._records_position = (
            None,
            None,
            None,
            True,
        )
        self.report = PushReport()
        return True

    async def record_page(self, page: FeedPage, reply: OfferReply) -> None:
        """Add an acknowledged page to the report, and record the peer's position."""
        if reply.receipt is None or len(reply.receipt) > _MAX_RECEIPT:
            raise BadRequestError(f"{self._context.connection.address} sent no receipt")
        report, sent_count = self.report, len(page.items)
        problems = (Problem(redact(p.path), redact(p.text)) for p in reply.problems)
        failed_keys = (to_key(TreePath(path)) for path in reply.failed_paths or ())
        self.report = replace(
            report,
            entries_sent=report.entries_sent + sent_count,
            skipped=report.skipped + max(0, sent_count - reply.applied - len(reply.problems)),
            files=report.files + (reply.applied if reply.files is None else reply.files),
            changed=report.changed + reply.applied,
            conflicts=report.conflicts + reply.conflicts,
            problems=(*report.problems, *problems)[:MAX_PROBLEMS],
            problem_count=report.problem_count + max(reply.problem_count, len(reply.problems)),
            failed_keys=(*report.failed_keys, *failed_keys)[:MAX_FAILED_KEYS],
            chunks=report.chunks + self._chunks,
            bytes=report.bytes + self._bytes,
            final_cursor=format_cursor(page.cursor),
            root=page.head.root.hex(),
        )
        self._bytes = 0
        has_moved = page.cursor != self.cursor
        self.cursor = page.cursor
        self._receipt, self._peer_filters = reply.receipt, _accepted_filters(reply)
        if self._records_position and has_moved and not self.report.is_partial:
            await blocking.run(_save_push_position, self._context, reply, page.cursor)

    async def _upload_chunks(self, header: OfferHeader, wanted: Sequence[bytes]) -> set[bytes]:
        """Send chunks; return those that are missing here, or that the peer refused as damaged."""
        waiting = deque(wanted)
        lost: set[bytes] = set()

        async def work() -> None:
            while waiting:
                await self._context.progress.wait_for_line()
                count = min(BATCH_IDS, -(-len(waiting) // MAX_BATCHES_IN_FLIGHT))
                taken = (waiting.popleft() for _ in range(count))
                names = [name for name in taken if name not in self._sent_ahead]
                batch = await self.read_batch(names)
                waiting.extendleft(reversed(names[batch.read :]))
                lost.update(await self.upload(header, batch))

        await task_group(*(work() for _ in range(MAX_BATCHES_IN_FLIGHT)))
        return lost

    async def read_batch(self, names: Sequence[bytes]) -> ChunkBatch:
        """Read the first of some chunks: as many as the line takes in about `BATCH_TARGET_S`."""
        return await blocking.run(_read_batch, self._context.repository, names, self._batch_bytes)

    async def upload(self, header: OfferHeader, batch: ChunkBatch) -> list[bytes]:
        """Send one batch; return its chunks that are missing here, or were refused as damaged."""
        if not batch.frames:
            return batch.missing
        context = self._context
        self._bytes += batch.bytes
        began_at = loop_time()
        reply = await context.remote.push_chunks(header, batch.frames)
        self._adjust_batch_size(batch.bytes, loop_time() - began_at)
        context.progress.record_transfer(batch.size, batch.bytes)
        refused = await blocking.run(_check_rejected_chunks, context.repository, reply)
        return batch.missing + refused

    def _adjust_batch_size(self, sent_bytes: int, seconds: float) -> None:
        """Keep batches short, so that the push can soon leave the line to a smaller file."""
        if seconds > BATCH_TARGET_S:
            size = max(self._batch_bytes // 2, _MIN_BATCH_BYTES)
        elif seconds < BATCH_TARGET_S / 2:
            size = max(self._batch_bytes, 2 * sent_bytes)
        else:
            return
        self._batch_bytes = min(size, UPLOAD_BATCH_BYTES)


@dataclass(slots=True)
class ChunkBatch:
    """Chunks to send together."""

    frames: list[Buffer]  # in parts, to be joined once
    missing: list[bytes]
    read: int = 0  # number of requested ids that were processed
    bytes: int = 0  # size as transferred
    size: int = 0  # uncompressed size


def _read_batch(repository: Repository, names: Sequence[bytes], max_bytes: int) -> ChunkBatch:
    """Read chunks, ``max_bytes`` or a little more. Blocking."""
    count = max(1, max_bytes // limits.MAX_CHUNK)
    batch = ChunkBatch([], [])
    while batch.read < len(names) and batch.bytes < max_bytes:
        part = names[batch.read : batch.read + count]
        chunks = compress_cloned(repository.store, repository.stored_chunks(part))
        found = {chunk.id: chunk for chunk in chunks}
        batch.missing += (name for name in part if name not in found)
        for chunk in (found[name] for name in part if name in found):
            head = encode_chunk_head(chunk.id, Codec(chunk.codec), chunk.size, len(chunk.data))
            batch.frames += (head, chunk.data)
            batch.bytes += len(chunk.data)
            batch.size += chunk.size
        batch.read += len(part)
    return batch


def _page_file_keys(page: FeedPage) -> dict[Content, bytes]:
    """Return the files of a page, each with one of its tree keys. Blocking."""
    entries = ((key, decode_entry(data)) for key, data in page.items)
    return {file: key for key, entry in entries for file in contents_of(entry.versions)}


def _check_rejected_chunks(repository: Repository, reply: OfferedChunksReply) -> list[bytes]:
    """Return the chunks that a peer rejected, and read each to detect local corruption."""
    names = parse_chunk_ids(reply.refused)
    for name in names:
        with suppress(CorruptError):
            repository.plain_chunk(name)
    return names


def parse_chunk_ids(texts: Sequence[str]) -> list[bytes]:
    """Parse the chunk ids that a peer sent."""
    if len(texts) > limits.MAX_MISSING_CHUNKS:
        raise BadRequestError(
            f"a peer requested more than {limits.MAX_MISSING_CHUNKS} chunks at a time"
        )
    return list(dict.fromkeys(map(parse_hash, texts)))


def _accepted_filters(reply: OfferReply) -> Filters:
    return reply.sync_paths, reply.excludes


def _save_push_position(context: PeerContext, reply: OfferReply, cursor: Cursor) -> None:
    """Store the peer's position. Blocking; durable on return."""
    mark = PushRecord(
        node_id=context.connection.peer_id,
        database=context.database,
        offered=(context.connection.sync_paths, context.connection.effective_excludes),
        taken=_accepted_filters(reply),
        cursor=format_cursor(cursor),
        receipt=reply.receipt,
        pushed_at=context.now_ms,
    )
    PeerConnectionStore(context.repository).save_push_position(context.connection, mark)
