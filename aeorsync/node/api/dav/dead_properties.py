"""Stores dead properties: those that only WebDAV clients understand.

The properties of each file or folder are stored in one local record of this node. The name of the
record contains the path and its creation time. Edits and moves preserve the creation time. A new
file at an old path has a different creation time, so it never inherits the properties of a deleted
file.

A move copies the records before its commit, and removes the old records afterwards. If the node is
killed at any point, the file keeps its properties and no other file gets them. A temporary file
that is saved over a document takes the document's creation time, so its properties are transferred
only after the commit.

Other routes delete and move files without removing their records. Each write therefore checks
whether a few records are still in use, and takes those of moved files along. When a caller's quota
is full, all its records are checked.

A person's mark as a favorite is a property whose name no XML element can have. Nobody else reads
it, and a copy does not get it.

A record counts against the quota of the caller who last enlarged it. A second record names that
caller. Records with no named caller count against root, including records from versions that had
no quotas.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from aeorsync.core.auth.access import not_found_error
from aeorsync.core.dicts import without_none
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.errors import DiskFullError
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.state.path_index import IndexEntry
from aeorsync.node.storage.store.local_records import RAW, LocalRecordMap, as_json
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.directory_moves import rebase
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.limits import KIB, MIB

Properties = dict[str, str]
"""Properties by name (`xml_documents`), each serialized as XML."""
type PropertyRecord = IndexEntry[int]
"""A record in the index; its value is the creation time of its path."""

MAX_LENGTH_PER_PATH: Final = 64 * KIB
"""Maximum total length of the properties of one path, in characters."""
MAX_BYTES_PER_CALLER: Final = 16 * MIB
"""Maximum size of one caller's records in bytes, including their paths."""
MAX_TOTAL_BYTES: Final = 128 * MIB
"""Maximum size of all records in bytes."""
_RECORD_OVERHEAD: Final = 128
_MOVE_QUOTA_FACTOR: Final = 3
"""A move may exceed a quota by this factor: it needs two copies, and may make paths longer."""
_RECORDS_CHECKED_PER_WRITE: Final = 4
_ROOT_ACCOUNT: Final = b""
_FAVORITE_PREFIX: Final = "favorite of "
_RECORDS: Final = LocalRecordMap("webdav properties", as_json(Properties))
_QUOTA_ACCOUNTS: Final = LocalRecordMap("webdav property payers", RAW)


class QuotaError(DiskFullError):
    """The properties of a caller, or those of all callers, take too much space."""


class DeadProperties:
    """The dead properties, as one caller may use them. Blocking."""

    def __init__(self, node: Node, caller: Caller) -> None:
        self._node = node
        self._store = node.repository
        self._access = caller.access
        self.favorite_name = _FAVORITE_PREFIX + caller.user.hex
        self._account = _ROOT_ACCOUNT if caller.is_root else caller.quota_account
        self._index = node.limits.dav_properties
        self._index.load(self._read_all)

    def get(self, path: TreePath, created: int) -> Properties:
        """Return the properties of the entry with this path and creation time, if readable."""
        record = self._index.get(_record_name(path, created))
        stored = self._read(record) if record and self._access.may_read(path) else {}
        return {name: xml for name, xml in stored.items() if not name.startswith(_FAVORITE_PREFIX)}

    def is_favorite(self, path: TreePath, created: int) -> bool:
        """Whether the caller's person has marked an entry."""
        record = self._index.get(_record_name(path, created))
        return record is not None and self.favorite_name in self._read(record)

    def records_under(self, path: TreePath) -> list[PropertyRecord]:
        """Return the records of a path and of everything below it."""
        return self._index.entries_under(path)

    def update(self, path: TreePath, changes: Mapping[str, str | None]) -> None:
        """Set properties of a path, and remove those whose value is None; durable on return.

        Raises:
            QuotaError: The quota is used up; `reclaim_quota` may help.
            DiskFullError: The properties of the path would exceed their size limit.
        """
        self.remove_unused(self._index.next_round_robin(_RECORDS_CHECKED_PER_WRITE))
        with self._index.write_lock:
            with self._node.tree.view() as view:
                created = _creation_time(view, path)
            if created is None:
                raise not_found_error(path)
            old = self._index.get(_record_name(path, created))
            merged = {**(self._read(old) if old else {}), **changes}
            properties = without_none(merged)
            if not properties:
                if old is not None:
                    self._remove(old)
                return
            if (
                sum(len(name) + len(text) for name, text in properties.items())
                > MAX_LENGTH_PER_PATH
            ):
                raise DiskFullError(
                    f"a file or folder may have at most {MAX_LENGTH_PER_PATH // KIB} KiB of "
                    "properties; nothing was changed"
                )
            data = _RECORDS.encoding.encode(properties)
            cost = _record_cost(path, data)
            if old is not None and cost <= old.cost:
                self._write(path, created, data, old.quota_account)
            elif self.fits_quota(
                cost - (old.cost if old and old.quota_account == self._account else 0)
            ):
                self._write(path, created, data, self._account)
            else:
                raise _quota_error()

    def fits_quota(self, cost: int) -> bool:
        """Whether the caller may store this many more bytes."""
        is_within_quota = self._index.cost_of(self._account) + cost <= MAX_BYTES_PER_CALLER
        return is_within_quota and self._index.total_cost + cost <= MAX_TOTAL_BYTES

    def reclaim_quota(self) -> None:
        """Remove the caller's unused records, or everyone's if the total quota is nearly full."""
        is_nearly_full = self._index.total_cost + MAX_BYTES_PER_CALLER > MAX_TOTAL_BYTES
        records = self._index.entries_under(ROOT)
        self.remove_unused(
            one for one in records if is_nearly_full or one.quota_account == self._account
        )

    def prepare_move(
        self, records: Iterable[PropertyRecord], path: TreePath, to: TreePath
    ) -> None:
        """Copy the records below a path to the reserved destination of a move."""
        for record in self._records_in_use(records):
            with self._index.write_lock:
                used = self._index.cost_of(record.quota_account)
                if (
                    record.quota_account != _ROOT_ACCOUNT
                    and used > _MOVE_QUOTA_FACTOR * MAX_BYTES_PER_CALLER
                ):
                    raise _quota_error()
                if data := self._store.get_record(_RECORDS.space, record.name):
                    self._write(
                        rebase(record.path, path, to),
                        record.value,
                        data,
                        record.quota_account,
                    )

    def finish_move(self, records: Iterable[PropertyRecord], path: TreePath, to: TreePath) -> None:
        """Reassign the properties of moved files whose creation time changed, as in a save."""
        for record in records:
            target = rebase(record.path, path, to)
            with self._index.write_lock, self._node.tree.view() as view:
                created = _creation_time(view, target)
                has_left = _creation_time(view, record.path) != record.value
                if has_left and created is not None and created != record.value:
                    prepared = self._store.get_record(
                        _RECORDS.space, _record_name(target, record.value)
                    )
                    if prepared:
                        self._write(target, created, prepared, record.quota_account)

    def copy(self, records: Iterable[PropertyRecord], path: TreePath, to: TreePath) -> None:
        """Copy the properties that the caller may read to a new copy, within the quota."""
        for record in self._records_in_use(records):
            if not (properties := self.get(record.path, record.value)):
                continue
            target = rebase(record.path, path, to)
            with self._index.write_lock, self._node.tree.view() as view:
                created = _creation_time(view, target)
                data = _RECORDS.encoding.encode(properties)
                if created is not None and self.fits_quota(_record_cost(target, data)):
                    self._write(target, created, data, self._account)

    def remove_unused(self, records: Iterable[PropertyRecord]) -> None:
        """Remove the given records if their entry is gone, or move them to where it went."""
        with self._node.tree.view() as view:
            unused = [one for one in records if _creation_time(view, one.path) != one.value]
        for record in unused:
            with self._index.write_lock:
                # In this order: a move ends its reservation only after its commit.
                if not self._index.is_reserved(record.path) and not self._records_in_use([record]):
                    self._follow_move(record)
                    self._remove(record)

    def _follow_move(self, record: PropertyRecord) -> None:
        with self._node.tree.view() as view:
            target, fate, _ = items.locate(view, items.Reference(record.path, record.value))
        data = self._store.get_record(_RECORDS.space, record.name)
        if data and fate is items.Fate.LIVE and not self._index.get(_record_name(*target)):
            self._write(*target, data, record.quota_account)

    def _records_in_use(self, records: Iterable[PropertyRecord]) -> list[PropertyRecord]:
        with self._node.tree.view() as view:
            return [one for one in records if _creation_time(view, one.path) == one.value]

    def _read(self, record: PropertyRecord) -> Properties:
        return _RECORDS.at(record.name).read(self._store) or {}

    def _write(self, path: TreePath, created: int, data: bytes, account: bytes) -> None:
        name = _record_name(path, created)
        old = self._index.get(name)
        # The quota account is written first and removed last, so that a crash cannot charge a
        # record to root.
        if account != (old.quota_account if old else _ROOT_ACCOUNT):
            self._store.set_record(_QUOTA_ACCOUNTS.space, name, account or None)
        self._store.set_record(_RECORDS.space, name, data)
        self._index.put(IndexEntry(name, path, account, _record_cost(path, data), created))

    def _remove(self, record: PropertyRecord) -> None:
        _RECORDS.at(record.name).remove(self._store)
        self._index.remove(record.name)
        if record.quota_account != _ROOT_ACCOUNT:
            _QUOTA_ACCOUNTS.at(record.name).remove(self._store)

    def _read_all(self) -> Iterator[PropertyRecord]:
        accounts = _QUOTA_ACCOUNTS.all(self._store)
        for name, data in self._store.list_records(_RECORDS.space).items():
            created, _, rest = name.partition("/")
            path, account = TreePath(f"/{rest}"), accounts.pop(name, _ROOT_ACCOUNT)
            yield IndexEntry(name, path, account, _record_cost(path, data), int(created, 16))
        for name in accounts:  # left by a crash, or by an older version
            _QUOTA_ACCOUNTS.at(name).remove(self._store)


def _quota_error() -> QuotaError:
    return QuotaError("the property quota is full; nothing was changed. Remove some properties")


def _record_name(path: TreePath, created: int) -> str:
    return f"{created:x}{path}"


def _record_cost(path: TreePath, data: bytes) -> int:
    return _RECORD_OVERHEAD + len(path.encode()) + len(data)


def _creation_time(view: View, path: TreePath) -> int | None:
    """Return the creation time of the entry at a path, or None if there is no entry."""
    entry = view.live_entry(path)
    if entry is None:
        return 0 if view.is_folder(path) else None
    return visible_versions(entry).winner.created
