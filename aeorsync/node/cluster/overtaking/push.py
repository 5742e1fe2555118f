"""Offers this node's feed ahead of a slow push. The peer selects what goes first (`offers`).

Each round offers the changes since the last one, and uploads some of the chunks that the peer
then asks for. An upload takes about a second, so a revocation waits no longer for a file.

If the push is a listing, the reader lists only the records. It then follows the feed from the
position at which the listing began, and also offers the directories above each change.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from msgspec.structs import replace

from aeorsync.core.batches import batched
from aeorsync.core.chunks.packed import IdIndex
from aeorsync.core.replication.cursors import Cursor, format_cursor
from aeorsync.errors import UnavailableError
from aeorsync.node.cluster.feed import (
    PAGE_ITEMS,
    FeedPage,
    chunks_in_scope,
    entry_frames,
    last_listed_key,
    read_page,
)
from aeorsync.node.cluster.overtaking.groups import ancestor_keys
from aeorsync.node.cluster.overtaking.start import ONLY_RECORDS, Overtaking
from aeorsync.node.cluster.overtaking.waiting import SMALLER_BY
from aeorsync.node.cluster.peers.records import PushRecord
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.node.cluster.push import PushCycle, parse_chunk_ids, read_push_position
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking, randomness
from aeorsync.wire.peers import PositionAhead, SyncAcknowledgement
from aeorsync.wire.push import OfferHeader, OfferReply, OvertakingOffer, OvertakingResult
from aeorsync.wire.sync import KeyedEntry

_MAX_INDEXED_PAGES: Final = 1024
"""On a connection with filters, the pages whose chunks the peer may ask for."""

Acknowledge = Callable[[int, SyncAcknowledgement], Awaitable[None]]
"""Records the acknowledgement of the peer with a node id."""


async def overtake_push(
    overtaking: Overtaking,
    *,
    began_at: Cursor,
    ahead: str | None,
    sent: set[bytes],
    acknowledge: Acknowledge,
) -> None:
    """Offer changes ahead of a push, until cancelled or until the peer needs no pushes.

    ``began_at`` is this node's position when the push began, and ``ahead`` is as in `run_push`.
    The ids of the uploaded chunks are added to ``sent``.
    """
    mark = await read_push_position(overtaking.cycle)
    reader = _PushReader(overtaking, mark, ahead, sent)
    try:
        await reader.run(began_at, None if ahead else acknowledge)
    except _UnnecessaryPushError:
        return
    finally:
        overtaking.cycle.progress.set_yielding(is_yielding=False)


class _UnnecessaryPushError(Exception):
    """The peer pulls by itself, or accepts nothing."""


class _PushReader:
    """Offers changes ahead of one push. Used by one task."""

    def __init__(
        self, overtaking: Overtaking, mark: PushRecord | None, ahead: str | None, sent: set[bytes]
    ) -> None:
        self._overtaking = overtaking
        self._context = overtaking.make_context()
        self._mark = mark
        self._push = PushCycle(self._context, mark, ahead, is_asked_for=False)
        self._cursor = self._push.cursor
        self._position = OvertakingOffer(
            randomness.bits(63), listed_key=last_listed_key(self._cursor)
        )
        self._takes_files = True
        self._sent = sent
        self._missing: set[bytes] = set()
        self._offered_directories: set[bytes] = set()
        self._offered_chunks: deque[IdIndex] = deque(maxlen=_MAX_INDEXED_PAGES)

    async def run(self, began_at: Cursor, acknowledge: Acknowledge | None) -> None:
        """Run rounds until cancelled."""
        if self._position.listed_key is not None:
            start = self._cursor or began_at
            await self._list_records()
            self._cursor = Cursor(start.epoch, start.seq)
        news, progress = self._overtaking.news, self._overtaking.cycle.progress
        while True:
            news.clear()
            header, reply, result = await self._offer_feed()
            if acknowledge is not None and (taken := self._read_acknowledgement(reply, result)):
                await acknowledge(self._context.connection.peer_id, taken)
            progress.set_yielding(is_yielding=result.is_large)
            if reply.lacking:
                await self._upload(header, parse_chunk_ids(reply.lacking))
            else:
                await news.wait()

    async def _list_records(self) -> None:
        only_records = replace(self._push.reader_filter, wanted=ONLY_RECORDS)
        cursor, has_more = None, True
        while has_more:
            page = await blocking.run(read_page, self._context.repository, cursor, only_records)
            await self._offer(page, page.items, has_more=True)
            cursor, has_more = page.cursor, page.has_more

    async def _offer_feed(self) -> tuple[OfferHeader, OfferReply, OvertakingResult]:
        """Offer the entries up to the latest change; return the last exchange."""
        while True:
            wanted = self._push.reader_filter
            if not self._takes_files:
                wanted = replace(wanted, wanted=ONLY_RECORDS)
            page = await blocking.run(read_page, self._context.repository, self._cursor, wanted)
            self._cursor = page.cursor
            directories = await blocking.run(self._read_directories, page.items)
            for some in batched(directories, PAGE_ITEMS):
                await self._offer(page, list(some), has_more=True)
            # The directories may be newer than the page, so the feed is read once more.
            has_more = page.has_more or bool(directories)
            exchange = await self._offer(page, page.items, has_more=has_more)
            if not has_more:
                return exchange

    def _read_directories(self, items: Sequence[KeyedEntry]) -> list[KeyedEntry]:
        """Return the directories above some entries that a listing may not have sent. Blocking.

        A share is suspended by the identity of its directory, so no file may precede that.
        """
        if self._position.listed_key is None:
            return []
        above = {one for key, _ in items if not is_system_key(key) for one in ancestor_keys(key)}
        above -= self._offered_directories
        self._offered_directories |= above
        keys = sorted(filter(self._push.reader_filter.allows_key, above))
        with self._context.repository.view() as view:
            return [(key, data) for key in keys if (data := view.live_data(key))]

    async def _offer(
        self, page: FeedPage, items: list[KeyedEntry], *, has_more: bool
    ) -> tuple[OfferHeader, OfferReply, OvertakingResult]:
        context, progress = self._context, self._overtaking.cycle.progress
        if items and context.connection.has_local_filter:
            in_scope = await blocking.run(chunks_in_scope, context.repository, items)
            self._offered_chunks.append(await blocking.run(IdIndex, in_scope))
        self._position = replace(
            self._position,
            number=self._position.number + 1,
            has_more=has_more,
            remaining_bytes=progress.remaining_bytes,
            total_bytes=progress.total_bytes,
        )
        header = replace(self._push.make_header(page), overtaking=self._position)
        largest_file = progress.total_bytes // SMALLER_BY
        reply = await context.remote.push_entries(
            header, entry_frames(items), self._missing, largest_file
        )
        context.check_peer(reply.node_id, reply.database)
        if self._push.is_unnecessary(reply):
            raise _UnnecessaryPushError
        if reply.overtaking is None or not self._push.can_resume(reply):
            raise UnavailableError(f"{context.connection.address} must be offered everything")
        self._takes_files = reply.overtaking.takes_files
        self._overtaking.count(
            CycleReport(changed=reply.applied, files=reply.files or 0, conflicts=reply.conflicts)
        )
        return header, reply, reply.overtaking

    def _read_acknowledgement(
        self, reply: OfferReply, result: OvertakingResult
    ) -> SyncAcknowledgement | None:
        if self._mark is None or self._cursor is None:
            return None
        if reply.standing is None or result.waiting is None or reply.lacks_content:
            return None
        ahead = PositionAhead(format_cursor(self._cursor), result.waiting)
        filters = reply.sync_paths, reply.excludes
        return SyncAcknowledgement(self._mark.cursor, *filters, reply.standing, ahead=ahead)

    async def _upload(self, header: OfferHeader, wanted: list[bytes]) -> None:
        """Send the first of the wanted chunks."""
        if self._context.connection.has_local_filter:
            # A peer may request a chunk of a file that the filters hide from it.
            indexes = self._offered_chunks
            self._missing.update(one for one in wanted if not any(one in ids for ids in indexes))
            wanted = [name for name in wanted if name not in self._missing]
        batch = await self._push.read_batch(wanted)
        self._missing.update(await self._push.upload(header, batch))
        self._sent.update(name for name in wanted[: batch.read] if name not in self._missing)
        self._overtaking.count(CycleReport(chunks=batch.read, bytes=batch.bytes))
