"""Keeps the index in sync with the tree, in small steps.

    a new index                   walk the whole tree, 1000 paths per step
    changes since the last step   read the feed
    feed truncated or replaced    compare the trees, or walk if the old tree is gone
    otherwise                     extract the next texts, then delete unreferenced texts

Each step records the current state of some paths, so steps are idempotent. Damaged content is
quarantined, as after any read. Missing content is not fetched.
"""

from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from typing import Final

import msgspec

from aeorsync.core import paths
from aeorsync.core.merge import decode_winner
from aeorsync.core.versions import Content, Version
from aeorsync.errors import CorruptError
from aeorsync.node.search import formats
from aeorsync.node.search.changes import IndexChanges
from aeorsync.node.search.database import DUE_SLOW_RETRY, Counts, ExtractionState, PendingText
from aeorsync.node.search.worker import IndexerProcess
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.worker import CPU_LIMIT_S, WorkerExitedError
from aeorsync.wire.limits import MIB

PATHS_PER_STEP: Final = 1000
"""The number of paths per step."""
TEXTS_PER_STEP: Final = 256
"""The maximum number of texts extracted per step."""
STEP_BYTES: Final = 4 * MIB
"""Bytes of files after which a step ends."""
STEP_S: Final = 0.2
"""Seconds of extracting texts after which a step ends."""
RETRY_DELAY_MS: Final = 3_600_000
"""The retry delay for a file whose content is not available on this node."""
FIRST_ATTEMPT_S: Final = 1.0
"""CPU seconds allowed for the first extraction of a text. A text that needs more is retried once
no new texts remain, with `SLOW_ATTEMPT_S` seconds plus the same again per MiB."""
SLOW_ATTEMPT_S: Final = 5.0
HIDDEN_PREFIX: Final = b".aeordb-"
"""Top-level names with this prefix are neither listed nor searchable."""


class IndexPosition(msgspec.Struct, frozen=True, array_like=True):
    """The progress of indexing through the tree and its change feed."""

    epoch: int  # epoch of `seq`
    seq: int  # sequence number of the last indexed change
    # Root hash of the tree that the index matches exactly, or empty if there is none.
    root: bytes = b""
    # The last key walked, or None once the walk is complete.
    walked: bytes | None = None


class IndexUpdater:
    """Indexes the changes to one node's tree. Blocking, and for one thread at a time."""

    def __init__(self, repository: Repository, worker: IndexerProcess, wall: WallClock) -> None:
        self._repository = repository
        self._worker = worker
        self._wall = wall
        self._reader = FileReader(repository.store, may_lack=lambda: True)
        self.position: IndexPosition | None = None  # as of the last step
        self.counts = Counts()  # index totals as of the last count
        # Whether all paths and texts have been indexed at least once since startup.
        self.was_fully_indexed = False
        self.changes = IndexChanges()  # what the steps have changed; the service empties it
        self.has_new_content = False  # whether content may have arrived without a change

    def step(self) -> bool:
        """Perform one step of indexing. Return False if no work remains."""
        self._worker.stop_if_file_is_lost()
        # Queried on every step, because the indexer replaces an unusable index with a new one.
        kept = self._worker.call("load_position")
        position = (
            self._initial_position()
            if kept is None
            else msgspec.msgpack.decode(kept, type=IndexPosition)
        )
        self.position = position
        if position.walked is not None:
            self._walk(position, position.walked)
        elif not self._repository.has_feed_since(position.epoch, position.seq):
            self._resync_with_tree(position)
        elif position.seq < self._repository.head.seq:
            self._index_next_changes(position)
        elif self.has_new_content:
            self.has_new_content = False
            self._worker.call("retry_postponed")
        else:
            return self._extract_due_texts(position.seq) or bool(
                self._worker.call("delete_unused_texts")
            )
        return True

    def refresh_counts(self) -> None:
        """Refresh the index totals."""
        self.counts = msgspec.convert(self._worker.call("counts"), Counts)

    def _initial_position(self) -> IndexPosition:
        self.was_fully_indexed = False
        return IndexPosition(self._repository.epoch, self._repository.head.seq, walked=b"")

    def _walk(self, position: IndexPosition, after: bytes) -> None:
        """Index the next paths of the tree, and remove paths that no longer exist."""
        with self._repository.view() as view:
            items = list(islice(view.walk(after=after), PATHS_PER_STEP))
        last = items[-1][0] if len(items) == PATHS_PER_STEP else None
        is_whole = last is None and view.head.seq == position.seq
        reached = IndexPosition(
            position.epoch, position.seq, view.head.root if is_whole else b"", last
        )
        rows = [_index_row(key, data) for key, data in items if _is_searchable(key)]
        self.changes.add(key for key, _ in rows)
        self.changes.needs_full_search |= last is None  # only the indexer knows the removed paths
        self._worker.call("put", rows, (), (after, last), msgspec.msgpack.encode(reached))

    def _index_next_changes(self, position: IndexPosition) -> None:
        """Index the next changes from the feed."""
        with self._repository.view() as view:
            # The feed may be ahead of the view's head, so read only changes that the view
            # contains.
            number = min(PATHS_PER_STEP, view.head.seq - position.seq)
            changes = self._repository.changes(position.seq, number)
            last = changes[-1].seq
            # The index has exactly this tree only if nothing was changed since.
            root = view.head.root if view.head.seq == last else b""
            self._index_paths(view, (change.key for change in changes), (last, root))

    def _resync_with_tree(self, position: IndexPosition) -> None:
        """Index the differences between the indexed tree and the current tree."""
        if position.root:
            with suppress(CorruptError):  # the old tree is not kept any more
                self._index_differences(position.root)
                return
        self._walk(self._initial_position(), b"")

    def _index_differences(self, old: bytes) -> None:
        with self._repository.view() as view:
            differences = self._repository.diff_trees(old, view.head.root)
            keys = (key for key, _, _ in differences)
            while part := list(islice(keys, PATHS_PER_STEP)):
                # If interrupted here, the index matches neither tree and is walked again.
                self._index_paths(view, part, (-1, b""))
            self._index_paths(view, (), (view.head.seq, view.head.root))

    def _index_paths(self, view: View, keys: Iterable[bytes], reached: tuple[int, bytes]) -> None:
        """Index the current state of the given paths."""
        rows, gone = [], []
        for key in dict.fromkeys(filter(_is_searchable, keys)):
            data = view.live_data(key)
            if data is None:
                gone.append(key)
            else:
                rows.append(_index_row(key, data))
        position = IndexPosition(self._repository.epoch, *reached)
        self.changes.add([*gone, *(key for key, _ in rows)])
        self._worker.call("put", rows, gone, None, msgspec.msgpack.encode(position))

    def _extract_due_texts(self, seq: int) -> bool:
        """Extract the next texts, given an index current to ``seq``.

        Return whether any were due.
        """
        rows = self._worker.call("due_texts", self._wall.now_ms(), TEXTS_PER_STEP)
        wanted = msgspec.convert(rows, list[PendingText])
        read = 0
        self.was_fully_indexed = self.was_fully_indexed or not wanted
        if not wanted:
            return False
        deadline = self._wall.monotonic() + STEP_S
        for one in wanted:
            self.changes.add(texts=[one.text])
            read += self._extract_text(one, seq)
            if read >= STEP_BYTES or self._wall.monotonic() > deadline:
                break
        self._worker.call("commit_texts")
        return True

    def _extract_text(self, wanted: PendingText, seq: int) -> int:
        """Extract one text. Return its cost in bytes, which is inflated if it was slow."""
        with self._repository.view() as view:
            visible = view.visible_at(paths.from_key(wanted.key))
        version = None if visible is None else visible.winner
        kind = None if version is None else _kind_of(wanted.key, version)
        if version is None or kind is None or _text_hash(version, kind) != wanted.hash:
            if view.head.seq == seq:  # else the next step finds the change in the feed
                self._postpone(wanted)
        elif kind in formats.unavailable_extractors():
            self._worker.call("record_failure", wanted.text, kind, ExtractionState.LIBRARY)
        elif (
            version.content.size > formats.max_bytes(kind)
            and kind not in formats.TRUNCATABLE_KINDS
        ):
            self._worker.call(
                "record_failure", wanted.text, f"over {formats.MAX_FILE_BYTES // MIB} MiB"
            )
        else:
            return self._send_to_indexer(wanted, kind, version.content)
        return 0

    def _send_to_indexer(
        self, wanted: PendingText, kind: formats.ExtractorKind, content: Content
    ) -> int:
        size = min(content.size, formats.max_bytes(kind))
        is_hard = wanted.due == DUE_SLOW_RETRY
        work_s = (
            min(CPU_LIMIT_S, SLOW_ATTEMPT_S * (1 + size / MIB)) if is_hard else FIRST_ATTEMPT_S
        )
        try:
            at = 0
            for piece in self._reader.read(content, 0, size):
                self._worker.call("buffer_file_bytes", at, piece)
                at += len(piece)
            self._worker.call("extract_text", wanted.text, kind, work_s=work_s)
        except CorruptError:
            self._postpone(wanted)
            return 0
        except WorkerExitedError as error:
            if self._worker.is_closed:
                raise
            if is_hard:
                self._worker.call("record_failure", wanted.text, error.message)
            else:
                self._worker.call("postpone", wanted.text, DUE_SLOW_RETRY)
            return STEP_BYTES
        return STEP_BYTES if is_hard else size

    def _postpone(self, wanted: PendingText) -> None:
        self._worker.call("postpone", wanted.text, self._wall.now_ms() + RETRY_DELAY_MS)


def _is_searchable(key: bytes) -> bool:
    return not key.startswith(HIDDEN_PREFIX) and not is_system_key(key)


def _index_row(key: bytes, data: bytes) -> tuple[bytes, bytes]:
    """Return the row of a path for `search.index.SearchIndex.put`."""
    version = decode_winner(data)
    kind = _kind_of(key, version)
    return key, b"" if kind is None else _text_hash(version, kind)


def _kind_of(key: bytes, version: Version) -> formats.ExtractorKind | None:
    if not version.is_file or not version.content.size:
        return None
    return formats.extractor_for(key.rpartition(b"\0")[2].decode(), version.media_type)


def _text_hash(version: Version, kind: formats.ExtractorKind) -> bytes:
    """Return the key shared by files with identical text: content hash plus extractor kind."""
    return version.content.hash + kind.encode()
