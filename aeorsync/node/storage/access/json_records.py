"""Reads and writes JSON records in the system namespace: API keys, users, login sessions.

    /.aeordb-system/api-keys/<uuid>.json

Records replicate like ordinary files, so two nodes may change a record concurrently.
`RecordSchema.join` then merges all versions, not only the winner, into one record. A permission
that one node revoked stays revoked, regardless of what the other node changed. If any version is a
deletion, the record is deleted. Changes are applied to the merged record in the writer thread, so
a later change does not restore a revoked permission either.
"""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from uuid import UUID

from aeorsync.core.auth.api_keys import JsonRecord
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import SYSTEM, TreePath, from_key, join, name, to_key
from aeorsync.core.versions import Content, Entry, decode_entry, encode_entry
from aeorsync.errors import BadRequestError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.records.record_cache import delete_record, put_record

_SUFFIX = ".json"


@dataclass(frozen=True, slots=True)
class RecordSchema[R: JsonRecord]:
    """Describes the records of one folder."""

    folder: str
    read: Callable[[bytes], R]
    # Merges several concurrent versions into one record. The winner is passed first.
    join: Callable[[Sequence[R]], R]
    limit: int  # maximum size of a record in bytes

    @property
    def path(self) -> TreePath:
        """Path of the folder."""
        return join(SYSTEM, self.folder)

    def record_path(self, record: str | UUID) -> TreePath:
        """Return the path of a record."""
        return join(self.path, f"{record}{_SUFFIX}")


class RecordStore[R: JsonRecord]:
    """The records in one folder. Blocking and thread-safe."""

    def __init__(self, repository: PlainRepository, schema: RecordSchema[R]) -> None:
        self.repository = repository
        self.schema = schema
        # The result of the last complete listing, by tree key and encoded entry.
        self._listed: dict[tuple[bytes, bytes], tuple[str, R]] = {}

    def get(self, record: str | UUID) -> R | None:
        """Return a record by name; None when it does not exist or cannot be read."""
        path = self.schema.record_path(record)
        with self.repository.view() as view:
            entry = view.live_entry(path)
        return self.read_entry(to_key(path), entry)

    def read_entry(self, key: bytes, entry: Entry | None) -> R | None:
        """Return the record of a tree entry, from the last listing if it has not changed since."""
        named = entry and self._listed.get((key, encode_entry(entry)))
        return named[1] if named else self.merge_versions(entry)

    def all(self, start: str = "") -> Iterator[tuple[str, R]]:
        """Yield the names and records whose names begin with ``start``, in order."""
        prefix = to_key(self.schema.path) + b"\0" + start.encode()
        with self.repository.view() as view:
            items = list(view.live_items(prefix, prefix + b"\xff"))
        listed = {}
        for item in items:
            if named := self._listed.get(item) or self._read_named(*item):
                listed[item] = named
                yield named
        if not start:
            self._listed = listed

    def _read_named(self, key: bytes, data: bytes) -> tuple[str, R] | None:
        path = from_key(key)
        own = name(path).removesuffix(_SUFFIX)
        if path != self.schema.record_path(own):
            return None
        record = self.merge_versions(decode_entry(data))
        return None if record is None else (own, record)

    def is_empty(self) -> bool:
        """Whether there are no records at all."""
        with self.repository.view() as view:
            return not view.has_inside(to_key(self.schema.path))

    def commit[T](
        self, operation: Callable[[RecordEditor[R]], T], by: Intent = NODE_INTENT
    ) -> Future[T]:
        """Change records in one commit. The future completes when the commit is durable.

        The operation must have no side effects, because the writer may run it again on a newer
        head.
        """
        return self.repository.commit(lambda draft: operation(self.edit(draft)), by)

    def edit(self, draft: Draft) -> RecordEditor[R]:
        """Return an editor for the records in a draft. Only the writer thread may call this."""
        return RecordEditor(self, draft)

    def merge_versions(self, entry: Entry | None) -> R | None:
        """Return the record merged from all versions, including hidden versions."""
        if entry is None or any(version.deleted for version in entry.versions):
            return None
        winner = visible_versions(entry).winner
        others = [version for version in entry.versions if version is not winner]
        versions = [self._read(v.content) for v in (winner, *others)]
        known = [record for record in versions if record is not None]
        # An unreadable version may have revoked a permission, so the record is not used.
        return self.schema.join(known) if len(known) == len(versions) else None

    def _read(self, content: Content) -> R | None:
        if content.size > self.schema.limit:
            return None
        try:
            return self.schema.read(b"".join(self.repository.read(content)))
        except BadRequestError:
            return None


@dataclass(frozen=True, slots=True)
class RecordEditor[R: JsonRecord]:
    """Reads and changes the records of one folder in a draft."""

    _store: RecordStore[R]
    draft: Draft

    def get(self, record: str | UUID) -> R | None:
        """Return a record by name; see `RecordStore.get`."""
        key = to_key(self._store.schema.record_path(record))
        return self._store.read_entry(key, self.draft.entry(key))

    def names(self, start: str = "") -> list[str]:
        """Return all names of records that begin with ``start``, in order."""
        paths = map(from_key, self.draft.keys_inside(self._store.schema.path))
        names = (name(path).removesuffix(_SUFFIX) for path in paths)
        return [one for one in names if one.startswith(start)]

    def all(self, start: str = "") -> list[R]:
        """Return the readable records whose names begin with ``start``."""
        return [record for record in map(self.get, self.names(start)) if record is not None]

    def changed_at(self, record: str) -> int:
        """Return when a record was last changed; milliseconds since the Unix epoch."""
        visible = self.draft.live(self._store.schema.record_path(record))
        return 0 if visible is None else visible.winner.updated

    def put(self, record: str | UUID, state: R) -> None:
        """Write a record."""
        store = self._store
        put_record(store.repository, self.draft, store.schema.record_path(record), state.to_json())

    def remove(self, record: str | UUID) -> None:
        """Delete a record with all its versions."""
        delete_record(self.draft, self._store.schema.record_path(record))
