"""Exchanges files with AeorDB nodes, as `cluster.links.versionless` wants it.

`AeordbPeers.tell` answers their ``POST /sync/diff`` with what they lack, not with what came from
them. This node looked at the files of the AeorDB node a moment ago, and recorded them path by path
(`adapters.aeordb.book`). A page has the paths that changed here since the last request, and those
that the AeorDB node got before but did not take, if they differ from that record.

Before a page is sent, its changes are recorded, too. So when the AeorDB node has them later, they
do not count as changes of its own.
"""

from collections.abc import Mapping
from dataclasses import replace

import msgspec

from aeorsync.adapters.aeordb.adopt import mark_of
from aeorsync.adapters.aeordb.book import AeordbPeerBook, refuse_shared
from aeorsync.adapters.aeordb.pullers import AeordbPullers
from aeorsync.adapters.aeordb.session import AeordbSession, open_aeordb_session
from aeorsync.adapters.aeordb.states import (
    GONE,
    KnownState,
    absolute_target,
    is_private,
    parse_token,
    print_token,
    union,
)
from aeorsync.api.cluster.diff_page import DiffPage
from aeorsync.cluster.feed import ReaderFilter, Step, is_done, is_usable, start, walk
from aeorsync.cluster.links.link import Link
from aeorsync.cluster.links.versionless import StatesRequest
from aeorsync.cluster.peers.records import LinkBook
from aeorsync.cluster.peers.scope import WriteRights
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import from_key
from aeorsync.core.replication.cursors import Cursor, parse_hex
from aeorsync.core.versions import Entry, Kind, covers
from aeorsync.remote.peer import Remote
from aeorsync.runtime import bridge
from aeorsync.runtime.clock import WallClock
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import Head
from aeorsync.wire.sync import Changes, DiffReply

_OWED = 1_000
"""Paths, at most, that a page sends again because the peer did not take them."""


class AeordbPeers:
    """The AeorDB nodes that one node has links to, or that pull from it."""

    def __init__(
        self, repository: Repository, book: AeordbPeerBook, secret: bytes, wall: WallClock
    ) -> None:
        """Exchange the files of ``repository``; ``secret`` is `Node.seal_secret`."""
        self._repository = repository
        self._book = book
        self._secret = secret
        self._wall = wall

    async def connect(self, link: Link, remote: Remote) -> AeordbSession:
        """Find out which AeorDB node answers, and begin a session with it."""
        return await open_aeordb_session(link, remote, self._book)

    async def doubt(self) -> None:
        """Record that an AeorDB node did not get all chunks that it requested."""
        await bridge.run(self._book.doubt)

    async def forget(self, link: int) -> None:
        """Remove all that is stored for a link."""
        await bridge.run(self._book.forget, link)

    async def tell(
        self, links: Mapping[int, Link], rights: WriteRights, request: StatesRequest
    ) -> DiffReply | StatesRequest:
        """Return one page of changes; empty while the peer's files could not be looked at."""
        refuse_shared(self._repository.store)
        since = request.since
        pullers = AeordbPullers(links, rights, self._book, LinkBook(self._repository))
        puller = await pullers.find(request)
        reader_filter = msgspec.structs.replace(request.reader_filter, given=puller.given)
        if not puller.is_ready:
            head = self._repository.head
            root = since or print_token(0, 0, start(self._repository, head))
            return DiffReply(root_hash=root, changes=Changes())
        if puller.link is None:
            return replace(request, since=_plain(since), reader_filter=reader_filter)
        reader_filter = msgspec.structs.replace(reader_filter, shows_graves=True)
        reply = await bridge.run(self.page, puller.link.record.id, since, reader_filter)
        if reply.changes != Changes():
            puller.look_again()
        return reply

    def page(self, link: int, since: str | None, reader_filter: ReaderFilter) -> DiffReply:
        """Return one page of changes for the peer of a link. Blocking."""
        repository, book, mark = self._repository, self._book, reader_filter.given.mark
        token = None if since is None else parse_token(since)
        if token is not None and token.given not in {"", mark}:
            # The link's filters changed, so it may get paths that it never got before.
            since = None
        with repository.view() as view:
            head = view.head
            cursor = _cursor(repository, head, since)
            page = DiffPage(
                repository, self._secret, exact=False, bounds_chunks=True, target=absolute_target
            )
            filler = _PageFiller(repository, book, link, page)
            # Changes that it did not take come first: they are few, and have waited.
            for key in book.owed(link, b"", _OWED):
                step = Step(cursor, key, found=view.entry(key))
                if not page.has_room_for(step):
                    break
                if reader_filter.passes(key):
                    filler.add(step)
            for step in walk(repository, view, cursor, reader_filter):
                if not page.has_room_for(step):
                    break
                cursor = step.cursor
                filler.add(step)
            turn = filler.note(self._wall.now_ms())
        next_token = print_token(link, turn, cursor, mark)
        return page.reply(next_token, more=not is_done(cursor, head), full=False)


def _plain(since: str | None) -> str | None:
    """Return the cursor in a token of `print_token`; any other text unchanged."""
    token = None if since is None else parse_token(since)
    return since if token is None else token.since


def _cursor(repository: Repository, head: Head, since: str | None) -> Cursor:
    token = parse_hex(_plain(since) or "")
    if token is not None and is_usable(token, head, repository):
        return token
    return start(repository, head)


class _PageFiller:
    """Adds paths to a page if one peer has something else there."""

    def __init__(
        self, repository: Repository, book: AeordbPeerBook, link: int, page: DiffPage
    ) -> None:
        self._repository = repository
        self._book = book
        self._link = link
        self._page = page
        self._sent: dict[bytes, KnownState] = {}
        self._in_sync: list[bytes] = []

    def add(self, step: Step) -> None:
        """Add a path, unless the peer has the same state."""
        key, entry = step.key, step.entry
        if key is None or key in self._sent or is_private(from_key(key)):
            return
        had = self._book.had(self._link, [key]).get(key)
        state = self._state(key, entry, had)
        if state is None or state.mark == (GONE if had is None else had.mark):
            self._in_sync.append(key)
            return
        self._sent[key] = state
        self._page.add_for(key, entry, 0 if had is None else had.kind)

    def note(self, now_ms: int) -> int:
        """Record what the page sends to the peer; returns the number of this answer."""
        self._book.clear_pending(self._link, self._in_sync)
        return self._book.give(self._link, self._sent, now_ms)

    def _state(self, key: bytes, entry: Entry | None, had: KnownState | None) -> KnownState | None:
        """Return our state of a path, as an AeorDB node would have it; None if it has that."""
        sight = None if entry is None else visible_versions(entry)
        if entry is None or sight is None or not sight.is_live:
            return KnownState(0, GONE, () if entry is None else entry.context)
        version = sight.winner
        if version.kind == Kind.DIRECTORY:
            return KnownState(0, GONE, entry.context)
        is_alone = len(entry.versions) == 1
        if is_alone and had is not None and covers(had.context, version.dot):
            return None
        context = union(version.vector, (version.dot,))
        return KnownState(version.kind, mark_of(self._repository, from_key(key), version), context)
