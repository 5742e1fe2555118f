"""Verifies that a bucket folder belongs to this node and to this exact database.

An empty object ``node/ID`` identifies the node. If a process uploaded to a different folder, the
other processes would not find its uploads.

A *mark* ``node/ID-NUMBER`` identifies a point in the database's history. The database writes one
every hour. A copy of the database, such as one made for a restore drill, knows only the marks that
predate the copy. When the copy finds an unknown mark, it stops deleting from the bucket
(`core.storage_ownership`). A mark is written in three steps:

    1. the number is inserted into the table ``marks``
    2. the object is written, then the row is updated to record that
    3. the previous mark of the same process is deleted

A crash between steps leaves an extra mark or a row without a mark. Both are harmless.

A copy can also be newer than the last mark, if the original database is stopped. A database that
is not at its recorded location (`DatabaseLocation`) therefore recognizes no marks. The new
location is accepted when a process has used the database throughout the move, or when an operator
deletes the marks.

A database is treated as a copy if it starts at another location or finds that its newest mark is
gone. A copy writes no marks and does not affect the original. If a database is at its recorded
location and finds its newest mark next to an unknown mark, either database could be the copy. Both
then write marks, and neither deletes anything until an operator stops one and deletes its marks. A
process leaves its predecessor's last mark in place for `_MARK_RETENTION_DAYS`, so this also works
for a database that was stopped for days.
"""

import socket
import threading
from collections.abc import Collection
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.storage_ownership import (
    StorageOwnership,
    determine_ownership,
    is_garbage,
    retains_writes,
)
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.shared.bucket import Bucket, is_local
from aeorsync.node.storage.shared.database import Postgres
from aeorsync.node.storage.shared.packs import ObjectPacks, list_pack_sizes
from aeorsync.node.storage.store.base import Store
from aeorsync.node.storage.store.local_records import (
    RAW,
    LocalRecord,
    LocalRecordStore,
    msgpack_encoding,
)
from aeorsync.node.storage.store.movable import MOVE, reject_moved_store
from aeorsync.runtime import randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger

_CLAIMED: Final = LocalRecord(MOVE, "bucket", RAW)
"""A local record that is not copied when the data is moved."""
_FOLDER: Final = "node"
_MARK_INTERVAL_S: Final = 3600
_MARK_RETENTION_DAYS: Final = 30
log = get_logger(__name__)


_MAX_ADDRESSES: Final = 20
_MAY_READ_CONTROL_DATA: Final = "SELECT has_function_privilege('pg_control_system()', 'execute')"
_INSTALLATION: Final = "(SELECT system_identifier FROM pg_control_system())"
_SELECT_LOCATION: Final = (
    "SELECT concat_ws('/', {}, (SELECT oid FROM pg_database WHERE datname = current_database()),"
    " current_schema()::regnamespace::oid), extract(epoch from pg_postmaster_start_time())::text"
)


def require_unused(bucket: Bucket) -> None:
    """Refuse to create a store in a bucket folder that another store uses.

    Raises `CorruptError` if the folder contains packs or a node id.
    """
    if any(bucket.list(_FOLDER)) or any(list_pack_sizes(bucket)):
        raise CorruptError(
            "the bucket has the data of another node, but the database is empty; nothing was "
            "changed. Specify the database of that node, restore that database here, or "
            "specify another folder of the bucket"
        )


class BucketClaim:
    """Checks and records the ownership of the bucket folder. Thread-safe."""

    def __init__(self, store: Store, postgres: Postgres, bucket: Bucket, wall: WallClock) -> None:
        # Advice for the operator if the last check found another copy of the database.
        self.copy_warning: str | None = None
        self._store = store
        self._postgres = postgres
        self._bucket = bucket
        self._wall = wall
        self._own: str | None = None
        self._due = 0.0
        self._lock = threading.Lock()

    @property
    def _node_id(self) -> int:
        return self._store.head().node

    def check_ownership(self) -> StorageOwnership:
        """Return the current ownership of the bucket folder."""
        try:
            names = self._list_object_names()
        except UnavailableError:
            return StorageOwnership.UNKNOWN
        return self._determine_ownership(names)

    def _determine_ownership(self, names: Collection[str]) -> StorageOwnership:
        marks = self._filter_node_marks(names)
        return determine_ownership(
            marks,
            self._recognized_marks(marks),
            is_named=bool(marks) or str(self._node_id) in names,
        )

    def removal_blocker(self) -> str | None:
        """Return why deleting from the bucket is unsafe, or None if it is safe."""
        try:
            names = self._list_object_names()
        except UnavailableError as error:
            return error.message
        ownership = self._determine_ownership(names)
        if is_garbage(ownership):
            self.copy_warning = None
            return None
        if ownership is StorageOwnership.FOREIGN:
            return "the bucket does not belong to this node: check --s3"
        marks = self._filter_node_marks(names)
        others = sorted(marks - self._recognized_marks(marks))
        what = (
            "another copy of this node's database uses the same folder of the bucket"
            if marks - self._find_recorded_marks(marks)
            else "this database was at another server or address before, and may be a copy"
        )
        self.copy_warning = (
            f"{what}, so no data is removed from the bucket. Stop the copy that should not "
            "continue, then remove its marks from the bucket: "
            f"{', '.join(f'{_FOLDER}/{name}' for name in others)}"
        )
        return self.copy_warning

    def confirm_upload_target(self) -> None:
        """Check that the latest upload went to the folder that the node claimed.

        Raises `UnavailableError` if it did not, or if that cannot be determined.
        """
        if _CLAIMED.read(self._store) is None:
            return
        if not retains_writes(self.check_ownership()):
            raise self.wrong_bucket_error()

    def wrong_bucket_error(self) -> UnavailableError:
        """Return the error for a bucket that may not be the one used before."""
        return UnavailableError(
            "the bucket lacks expected objects and may be the wrong bucket; nothing was "
            "changed. If it is the right bucket and its objects are lost, put an empty "
            f"object {_FOLDER}/{self._node_id} there"
        )

    def is_mark_due(self) -> bool:
        """Return whether a new mark is due. Returns True once per hour."""
        with self._lock:
            now = self._wall.monotonic()
            if now < self._due:
                return False
            self._due = now + _MARK_INTERVAL_S
        return True

    def renew_mark_or_warn(self) -> None:
        """Write a new mark, and log a warning if another copy of the database has one."""
        if self.renew_mark() is StorageOwnership.COPIED:
            log.warning(
                "removing data from the bucket is suspended", reason=self.removal_blocker()
            )
        else:
            self.copy_warning = None

    def renew_mark(self) -> StorageOwnership:
        """Write a new mark unless this database is a copy. Return the ownership."""
        marks = self._filter_node_marks(self._list_object_names())
        known = self._recognized_marks(marks)
        is_copy = not self._is_at_recorded_location() or self._is_newest_mark_missing(marks)
        if marks - known and self._own is None and is_copy:
            return StorageOwnership.COPIED
        fresh, before = f"{self._node_id}-{randomness.nonzero(63):016x}", self._own
        self._postgres.execute("INSERT INTO marks (name) VALUES (%s)", fresh)
        self._bucket.put(f"{_FOLDER}/{fresh}", b"")
        self._postgres.execute("UPDATE marks SET is_there = true WHERE name = %s", fresh)
        self._own = fresh
        record_location(self._store, self._postgres)
        query = (
            f"SELECT name FROM marks WHERE made < now() - interval '{_MARK_RETENTION_DAYS} days'"  # noqa: S608
        )
        old = set(self._postgres.column(query))
        gone = (known & old) | ({before} if before else set())
        if gone:
            self._bucket.remove([f"{_FOLDER}/{name}" for name in gone])
        if old:
            self._postgres.execute("DELETE FROM marks WHERE name = ANY(%s)", list(old))
        return StorageOwnership.OURS if marks <= known else StorageOwnership.COPIED

    def claim_folder(self, packs: ObjectPacks, known_packs: Collection[int]) -> None:
        """Check that the bucket folder belongs to this node, and claim it.

        If the bucket cannot be listed, the process starts anyway, because the other processes also
        keep working without the bucket.

        Raises `CorruptError` if the folder is the wrong one.
        """
        reject_moved_store(self._store)
        try:
            if not self.is_claimed(packs, known_packs):
                self._bucket.put(f"{_FOLDER}/{self._node_id}", b"")
            if self.is_mark_due():
                self.renew_mark_or_warn()
        except UnavailableError as error:
            log.warning("this process is starting without the bucket", reason=error.message)
            return
        if _CLAIMED.read(self._store) is None:
            _CLAIMED.write(self._store, b"")

    def is_claimed(self, packs: ObjectPacks, known_packs: Collection[int]) -> bool:
        """Return True if the folder has this node's id, and False if it is unclaimed.

        ``known_packs`` lists some packs that must exist, if the database knows any. Raises
        `CorruptError` if the folder is the wrong one.
        """
        node, names = self._node_id, self._list_object_names()
        owners = {name for name in names if name.isdecimal()}
        if str(node) in owners:
            return True
        was_claimed = _CLAIMED.read(self._store) is not None
        has_some = any(map(packs.has, known_packs)) if known_packs else not was_claimed
        if owners or not has_some:
            raise CorruptError(
                "this folder of the bucket does not belong to the node; nothing was changed. "
                "Use the same --s3 in all processes. If it is the right folder and its "
                f"objects are lost, put an empty object {_FOLDER}/{node} there"
            )
        return False

    def _list_object_names(self) -> set[str]:
        return {found["path"].rpartition("/")[2] for found in self._bucket.list(_FOLDER)}

    def _filter_node_marks(self, names: Collection[str]) -> set[str]:
        return {name for name in names if name.startswith(f"{self._node_id}-")}

    def _recognized_marks(self, marks: Collection[str]) -> set[str]:
        return (
            self._find_recorded_marks(marks)
            if marks and self._is_at_recorded_location()
            else set()
        )

    def _find_recorded_marks(self, marks: Collection[str]) -> set[str]:
        query = "SELECT name FROM marks WHERE name = ANY(%s)"
        return set(self._postgres.column(query, list(marks)))

    def _is_at_recorded_location(self) -> bool:
        """Return whether the database has not moved, or moved while this process used it."""
        return self._own is not None or is_at_recorded_location(self._store, self._postgres)

    def _is_newest_mark_missing(self, marks: Collection[str]) -> bool:
        """Return whether this database's newest mark is missing from the bucket."""
        query = "SELECT name FROM marks WHERE is_there ORDER BY made DESC LIMIT 1"
        return any(name not in marks for (name,) in self._postgres.rows(query))


class DatabaseLocation(msgspec.Struct, frozen=True, array_like=True):
    """The location where a database runs. `addresses` lists the newest address first.

    A restored dump or a cloned disk has the same contents as the original database. Only the
    location differs:

        server     the installation, database and schema, which always differ for a dump
        address    how processes reach the server, which differs for a cloned disk
        run        the server's start time, which no copy shares

    A database is at its recorded location if the server matches and either the address is known or
    the start time is unchanged. A new address is therefore learned as long as the server is not
    restarted.
    """

    server: str
    run: str
    addresses: tuple[str, ...]

    def matches(self, found: DatabaseLocation) -> bool:
        """Return whether a detected location matches this recorded location."""
        is_known = self.run == found.run or set(found.addresses) <= set(self.addresses)
        return self.server == found.server and is_known


_RECORDED_LOCATION: Final = LocalRecord(MOVE, "home", msgpack_encoding(DatabaseLocation))
"""A local record that is not copied when the data is moved."""


def is_at_recorded_location(store: LocalRecordStore, postgres: Postgres) -> bool:
    """Return whether the database is at its recorded location, or none is recorded."""
    known = _RECORDED_LOCATION.read(store)
    return known is None or known.matches(_detect_location(postgres))


def record_location(store: LocalRecordStore, postgres: Postgres) -> None:
    """Record the current location of the database."""
    known, now = _RECORDED_LOCATION.read(store), _detect_location(postgres)
    if known is not None and known.server == now.server:
        others = (one for one in known.addresses if one not in now.addresses)
        now = replace(now, addresses=(*now.addresses, *others)[:_MAX_ADDRESSES])
    if now != known:
        _RECORDED_LOCATION.write(store, now)


def _detect_location(postgres: Postgres) -> DatabaseLocation:
    ((may_ask,),) = postgres.rows(
        _MAY_READ_CONTROL_DATA
    )  # some hosting providers forbid this function
    ((server, run),) = postgres.rows(_SELECT_LOCATION.format(_INSTALLATION if may_ask else "NULL"))
    hosts, ports = postgres.address()
    is_here = any(not host or host.startswith("/") or is_local(host) for host in hosts.split(","))
    machine = socket.gethostname() if is_here else ""
    return DatabaseLocation(server, run, (f"{machine} {hosts} {ports}",))
