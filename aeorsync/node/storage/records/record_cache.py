"""Reads and writes small records, and caches a folder's records until one changes."""

from collections.abc import Callable, Iterable
from typing import Final

from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Content
from aeorsync.errors import AeorError, CorruptError
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.store.base import Change

_MAX_RECORD: Final = 1 << 16


class RecordCache[T]:
    """A cached value derived from the records in a folder. Blocking and thread-safe."""

    def __init__(
        self,
        repository: PlainRepository,
        folder: TreePath,
        read: Callable[[], T],
        default: T,
        *,
        also: Iterable[TreePath] = (),
        private_folders: bool = False,
    ) -> None:
        """Read the records and subscribe to their changes.

        ``read`` reads all the records, and may also read the folders in ``also``. With
        ``private_folders``, it may also check which paths are private folders. ``default`` is the
        value to use while no record exists or the tree is damaged.
        """
        self._read = read
        self._generation = 1
        self._default = default
        self._known = (0, default)
        repository.watch_records(self._on_change, folder, *also)
        if private_folders:
            repository.watch_private_folders(self._on_change)
        self.current()

    @property
    def is_fresh(self) -> bool:
        """Whether `current` can return the cached value."""
        return self._known[0] == self._generation

    @property
    def has_read(self) -> bool:
        """Whether the records have ever been read successfully."""
        return self._known[1] is not self._default

    def invalidate(self) -> None:
        """Invalidate the cache, so that the next call of `current` reads the records again."""
        self._known = (0, self._known[1])

    def current(self) -> T:
        """Return the value derived from the records as of the last commit."""
        known_age, value = self._known
        # Read the age first, so that the next call picks up any concurrent change.
        if known_age != (age := self._generation):
            try:
                value = self._read()
            except CorruptError:
                # Repairing the tree requires peer connections, which depend on these records.
                return value
            self._known = (age, value)
        return value

    def _on_change(self, _: list[Change]) -> None:
        self._generation += 1


def read_record[T](
    repository: PlainRepository,
    content: Content,
    parse: Callable[[bytes], T],
    max_size: int = _MAX_RECORD,
) -> T | None:
    """Parse a record; return None if it is damaged or a peer wrote invalid data."""
    if content.size > max_size:
        return None
    # All nodes store all records, so a missing chunk is lost. `PlainRepository.read` would consult
    # the policies about it, which would recurse while the policies are being read.
    reader = FileReader(repository.chunk_source)
    try:
        return parse(b"".join(reader.read(content)))
    except AeorError:
        return None


def put_record(repository: PlainRepository, draft: Draft, path: TreePath, json: bytes) -> None:
    """Write a record, replacing all its versions."""
    put_file(draft, path, FileState(repository.store_bytes(json), "application/json"))


def delete_record(draft: Draft, path: TreePath) -> None:
    """Delete all versions of a record or of a change in a fork, if it exists."""
    visible = draft.live(path)
    if visible is not None:
        draft.write(path, state_of(visible.winner, deleted=True, base=b""))
