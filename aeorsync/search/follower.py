"""Keeps the index in step with the tree, in small steps.

    a new index                   walk the whole tree, 1000 paths a step
    changes since the last step   read the feed
    the feed was cut or replaced  compare the trees; if the old one is gone, walk
    nothing of these              read the next texts, then remove what nobody has any more

Each step states the present of some paths, whatever changed there, so a step that is done twice
does no harm. Reading has no effect on the store: what is damaged or missing here is neither
quarantined nor fetched.
"""

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Any, Final

import msgspec

from aeorsync.core import paths
from aeorsync.core.merge import visible_versions
from aeorsync.core.versions import Content, Kind, Version, decode_entry
from aeorsync.errors import CorruptError
from aeorsync.runtime.clock import WallClock
from aeorsync.search import kinds
from aeorsync.search.database import HARD, Counts, State, Wanted
from aeorsync.search.worker import WORK_S, LostWorkerError, Worker
from aeorsync.storage.content.files import FileReader, Peeking
from aeorsync.storage.repository import Repository
from aeorsync.storage.tree.views import View, is_system_key
from aeorsync.wire.limits import MIB

STEP: Final = 1000
"""Paths of one step."""
TEXTS: Final = 16
"""Texts that are read in one step, at most."""
STEP_BYTES: Final = 4 * MIB
"""Bytes of files after which a step ends."""
LATER_MS: Final = 3_600_000
"""After this time, a file is looked at again whose content is not here."""
SOON_MS: Final = 10_000
"""The same for a file that changes just now."""
GLANCE_S: Final = 1.0
"""Seconds of processor time that a new text gets. If it needs more, it is read again when no new
one is left, for `HARD_S` and as long again for each MiB."""
HARD_S: Final = 5.0
EDITION: Final = 2
"""Goes up when more kinds of files have a text; then the whole tree is looked at again."""
HIDDEN: Final = b".aeordb-"
"""Names at the root that begin like this are not listed, nor found."""


class Position(msgspec.Struct, frozen=True, array_like=True):
    """How much of the tree the index has."""

    epoch: int  # epoch of `seq`
    seq: int  # number of the last change that was taken in
    # Root of exactly the tree that the index has; empty if it never had one whole.
    root: bytes = b""
    # Key up to which the tree was walked; None once it was walked to its end.
    walked: bytes | None = None
    edition: int = 0  # the `EDITION` of the program that took all of this in


class Follower:
    """Follows the tree of one node. Blocking; used by one thread at a time."""

    def __init__(self, repository: Repository, worker: Worker, wall: WallClock) -> None:
        self._repository = repository
        self._worker = worker
        self._wall = wall
        self._reader = FileReader(Peeking(repository.store))
        # How much of the tree the index has; None before the first step.
        self.position: Position | None = None
        self.counts = Counts()  # what there is in the index, as of the last time it was counted
        # Whether all paths and texts have been taken in once, since the start.
        self.was_whole = False

    def step(self) -> bool:
        """Do a small part of what there is to do; return False if there is nothing."""
        if self._worker.has_lost_file():
            self.position = None
        position = self.position or self._known() or self._begin()
        head = self._repository.head
        if position.walked is not None:
            self._walk(position, position.walked)
        elif not self._repository.has_feed_since(position.epoch, position.seq):
            self._compare(position)
        elif position.seq < head.seq:
            self._follow(position)
        else:
            return self._read_texts() or bool(self._worker.call("tidy"))
        return True

    def count(self) -> None:
        """Count what there is in the index."""
        self.counts = msgspec.convert(self._worker.call("counts"), Counts)

    def _known(self) -> Position | None:
        """Return the position that an earlier run reached."""
        kept = self._worker.call("position")
        if kept is None:
            return None
        position = msgspec.msgpack.decode(kept, type=Position)
        if position.edition != EDITION:
            return None
        self.position = position
        self.count()
        return self.position

    def _begin(self) -> Position:
        self.was_whole = False
        return Position(self._repository.epoch, self._repository.head.seq, walked=b"")

    def _walk(self, position: Position, after: bytes) -> None:
        """Take in the next paths of the tree, and remove those that are gone."""
        with self._repository.view() as view:
            items = list(islice(view.walk(after=after), STEP))
        last = items[-1][0] if len(items) == STEP else None
        is_whole = last is None and view.head.seq == position.seq
        reached = Position(position.epoch, position.seq, view.head.root if is_whole else b"", last)
        rows = [_row(key, data) for key, data in items if _is_found(key)]
        self._put(rows, (), reached, (after, last))

    def _follow(self, position: Position) -> None:
        """Take in the next changes of the feed."""
        with self._repository.view() as view:
            # The feed may be ahead of the head, and the view would lack what is new in it.
            number = min(STEP, view.head.seq - position.seq)
            changes = self._repository.changes(position.seq, number)
            last = changes[-1].seq
            # The index has exactly this tree only if nothing was changed since.
            root = view.head.root if view.head.seq == last else b""
            self._state(view, (change.key for change in changes), (last, root))

    def _compare(self, position: Position) -> None:
        """Take in what differs from the tree that the index has."""
        if position.root:
            try:
                self._take_differences(position.root)
            except CorruptError:  # the old tree is not kept any more
                pass
            else:
                return
        self.position = self._begin()

    def _take_differences(self, old: bytes) -> None:
        with self._repository.view() as view:
            differences = self._repository.differences(old, view.head.root)
            keys = (key for key, _, _ in differences)
            while part := list(islice(keys, STEP)):
                # Interrupted here, the index has neither tree, and begins to walk.
                self._state(view, part, (-1, b""))
            self._state(view, (), (view.head.seq, view.head.root))

    def _state(self, view: View, keys: Iterable[bytes], reached: tuple[int, bytes]) -> None:
        """Take in what is at some paths."""
        rows, gone = [], []
        for key in dict.fromkeys(filter(_is_found, keys)):
            data = view.live_data(key)
            if data is None:
                gone.append(key)
            else:
                rows.append(_row(key, data))
        self._put(rows, gone, Position(self._repository.epoch, *reached), None)

    def _put(
        self,
        rows: Sequence[tuple[bytes, bytes]],
        gone: Sequence[bytes],
        position: Position,
        span: tuple[bytes, bytes | None] | None,
    ) -> None:
        position = msgspec.structs.replace(position, edition=EDITION)
        is_kept = self._worker.call("put", rows, gone, span, msgspec.msgpack.encode(position))
        self.position = position if is_kept else None  # else begin anew

    def _read_texts(self) -> bool:
        """Read the next texts; return whether there were any."""
        rows: list[Any] = self._worker.call("wanted", self._wall.now_ms(), TEXTS)
        wanted = msgspec.convert(rows, list[Wanted])
        read = 0
        self.was_whole = self.was_whole or not wanted
        for one in wanted:
            read += self._read_text(one)
            if read >= STEP_BYTES:
                break
        return bool(wanted)

    def _read_text(self, wanted: Wanted) -> int:
        """Have one text read; return the bytes that this took, or more if it took long."""
        path = paths.from_key(wanted.key)
        with self._repository.view() as view:
            sight = view.sight(path)
        version = None if sight is None else sight.winner
        kind = None if version is None else kinds.kind_of(paths.name(path), version.media_type)
        if version is None or kind is None or version.content.hash != wanted.hash:
            self._postpone(wanted, SOON_MS)  # the feed tells of it in a moment
        elif kind in kinds.missing():
            self._worker.call("fail", wanted.text, kind, State.LIBRARY)
        elif version.content.size > kinds.most_bytes(kind) and kind not in kinds.BY_PARTS:
            self._worker.call("fail", wanted.text, f"over {kinds.MAX_WHOLE // MIB} MiB")
        else:
            return self._send(wanted, kind, version.content)
        return 0

    def _send(self, wanted: Wanted, kind: kinds.Kind, content: Content) -> int:
        size = min(content.size, kinds.most_bytes(kind))
        is_hard = wanted.due == HARD
        work_s = min(WORK_S, HARD_S * (1 + size / MIB)) if is_hard else GLANCE_S
        try:
            for piece in self._reader.read(content, 0, size):
                self._worker.call("take", wanted.text, piece)
            self._worker.call("read", wanted.text, kind, work_s=work_s)
        except CorruptError:
            self._postpone(wanted, LATER_MS)
            return 0
        except LostWorkerError as error:
            if self._worker.is_closed:
                raise
            if is_hard:
                self._worker.call("fail", wanted.text, error.message)
            else:
                self._worker.call("postpone", wanted.text, HARD)
            return STEP_BYTES
        return STEP_BYTES if is_hard else size

    def _postpone(self, wanted: Wanted, pause_ms: int) -> None:
        self._worker.call("postpone", wanted.text, self._wall.now_ms() + pause_ms)


def _is_found(key: bytes) -> bool:
    return not key.startswith(HIDDEN) and not is_system_key(key)


def _row(key: bytes, data: bytes) -> tuple[bytes, bytes]:
    """Return a path for `search.index.Index.put`."""
    version = visible_versions(decode_entry(data)).winner
    return key, version.content.hash if _has_text(key, version) else b""


def _has_text(key: bytes, version: Version) -> bool:
    if version.kind != Kind.FILE or not version.content.size:
        return False
    return kinds.kind_of(key.rpartition(b"\0")[2].decode(), version.media_type) is not None
