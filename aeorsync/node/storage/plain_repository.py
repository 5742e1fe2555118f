"""Opens views, stores data and commits operations. `Repository` adds policies and replication.

Folder settings and node metadata are stored as records in the tree. To read them, open a `view`.
To write them, pass an operation to `commit`, which is `Writer.submit`. All methods are blocking
and thread-safe.
"""

from collections.abc import Callable, Iterator
from functools import partial

from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Content
from aeorsync.node.storage.commit.writer import Writer
from aeorsync.node.storage.content import small_uploads
from aeorsync.node.storage.content.files import FileReader, Upload
from aeorsync.node.storage.content.remote_chunks import ContentPlacement, RemoteChunkCache
from aeorsync.node.storage.content.small_uploads import SmallUploads
from aeorsync.node.storage.random_ids import database_id
from aeorsync.node.storage.store.base import Change, Head, Store, last_seq_of_epoch
from aeorsync.node.storage.store.movable import reject_moved_store
from aeorsync.node.storage.tree.views import NodeCache, View
from aeorsync.runtime.clock import WallClock


class PlainRepository:
    """The base of `storage.repository.Repository`, sufficient to read and write records."""

    def __init__(
        self,
        store: Store,
        wall: WallClock,
        placement: Callable[[], ContentPlacement],
        keeps_versions_s: Callable[[TreePath], int],
    ) -> None:
        """Open the repository in a store.

        ``placement`` is not called before the first commit. ``keeps_versions_s`` returns the
        retention period in seconds for the replaced versions of a path.
        """
        self.store = store
        self._wall = wall
        self.now_ms = wall.now_ms
        # The next two calls fail if the store is damaged or read-only, so they run before any
        # thread starts. The id is random and assigned at creation, and copies of the database
        # share it.
        self.database_id = database_id(store)
        store.begin_run()
        reject_moved_store(store)  # only now, when a move can no longer start
        self._cache = NodeCache(store)
        # The chunks of the store, plus chunks borrowed from other nodes for reading.
        self.chunk_source = RemoteChunkCache(store)
        self._reader = FileReader(self.chunk_source, lambda: placement().may_lack_chunks)
        self.collected_chunks = self._reader.collected
        self._writer = Writer(store, self._cache, wall, placement, keeps_versions_s)
        self._small_uploads = SmallUploads(store, self._writer.sweep_guard.register_upload)
        # Methods delegated to the writer, and documented there.
        self.commit = self._writer.submit
        self.dry_run = self._writer.dry_run
        self.run_detached = self._writer.run_detached
        self.add_commit_listener = self._writer.add_commit_listener
        self.add_closing_step = self._writer.add_closing_step
        self.watch_records = self._writer.watch_records
        self.watch_private_folders = self._writer.watch_private_folders

    @property
    def head(self) -> Head:
        """The current head."""
        return self.store.head()

    def view(self) -> View:
        """Open a consistent view of the current trees; use it in a ``with`` block."""
        return self._cache.view()

    def read(
        self, content: Content, start: int = 0, stop: int | None = None
    ) -> Iterator[bytes | memoryview]:
        """Yield the checked bytes of a file; see `storage.content.files.FileReader.read`."""
        return self._reader.read(content, start, stop)

    # Writing

    def begin_upload(self, *, is_ours: bool = False) -> Upload:
        """Start storing a file; the caller commits the content that ``finish`` returns."""
        return Upload(
            self.store,
            self._writer.sweep_guard.register_upload(),
            self._space_checker(is_ours=is_ours),
        )

    def store_bytes(self, data: bytes, *, is_ours: bool = True) -> Content:
        """Store a file whose bytes are all in memory; see `upload`."""
        upload = self.begin_upload(is_ours=is_ours)
        upload.feed(data)
        return upload.finish()

    def store_bytes_later(self, data: bytes) -> Callable[[], Content]:
        """Return a function with which an operation stores a user's file; see `SmallUploads`."""
        if self.store.is_shared or not 0 < len(data) <= small_uploads.MAX_SIZE:
            return partial(self.store_bytes, data, is_ours=False)
        return self._small_uploads.add(data)

    def _space_checker(self, *, is_ours: bool) -> Callable[[int], None]:
        """Return the free-space check for an upload. The node's own records are not checked."""
        return (lambda _: None) if is_ours else self.store.disk_space.claim_bytes

    # The feed

    def changes(self, after: int, limit: int) -> list[Change]:
        """Return feed rows with a ``seq`` greater than ``after``, ascending."""
        return self.store.changes(after, limit)

    @property
    def epoch(self) -> int:
        """The random id of this run of the database. It is part of the cursors issued."""
        return self.store.epochs[-1][0]

    def has_feed_since(self, epoch: int, seq: int) -> bool:
        """Whether a reader at ``seq`` in ``epoch`` can continue without a gap.

        A database restored from a backup reuses sequence numbers for different changes. The epochs
        identify which numbers this database issued.
        """
        return self.has_issued_seq(epoch, seq) and self.has_changes_after(seq)

    def has_issued_seq(self, epoch: int, seq: int) -> bool:
        """Whether this database holds the change that had the number ``seq`` in ``epoch``."""
        return seq <= last_seq_of_epoch(self.store.epochs, self.head, epoch)

    def has_changes_after(self, seq: int) -> bool:
        """Whether the feed still holds every row after ``seq``."""
        return self.store.first_seq() - 1 <= seq <= self.head.seq

    # Local records

    def get_record(self, space: str, name: str) -> bytes | None:
        """Return one local record, or None."""
        return self.store.get_record(space, name)

    def list_records(self, space: str) -> dict[str, bytes]:
        """Return all local records of one space, by name."""
        return self.store.list_records(space)

    def set_record(self, space: str, name: str, value: bytes | None) -> None:
        """Write (or, with None, remove) a local record; durable on return."""
        self.store.set_record(space, name, value)
