"""Stores WebDAV locks as local records of this node, which survive a restart.

A lock applies only among WebDAV clients. Synced folders, the console and `/files` ignore it. Other
nodes ignore it too, so two nodes may each grant a lock. The two clients' edits then become a
conflict, based on the version that each has read, and nothing is lost.

A lock expires after at most an hour unless its client refreshes it. A laptop may be asleep for
longer, so an expired lock remains valid for its own client until someone else locks or writes the
path.

Locks follow key rules. A lock protects only the paths that its key may currently change, so it
ends when the key is revoked. It never blocks a caller that can neither see nor change the locked
path, because the error would reveal that path.
"""

from collections.abc import Collection, Iterator
from typing import Final
from uuid import UUID

import msgspec
from msgspec.structs import replace

from aeorsync.core.auth import tokens as bearer_tokens
from aeorsync.core.auth.access import EVERYTHING, NOTHING, Access, Op
from aeorsync.core.paths import ROOT, TreePath, ancestors, is_inside, parent
from aeorsync.errors import BadRequestError, DiskFullError, LockedError
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.state.path_index import IndexEntry, PathIndex
from aeorsync.node.storage.store.local_records import LocalRecordMap, msgpack_encoding
from aeorsync.wire.limits import KIB

MAX_TIMEOUT_S: Final = 3600
MAX_LOCKS: Final = 20_000
MAX_LOCKS_PER_CALLER: Final = 2_500
"""Both limits count a lock once more for each KiB of its path and owner."""
EXPIRED_RETENTION_MS: Final = 30 * 86_400_000
"""How long an expired lock is kept across restarts."""


class Lock(msgspec.Struct, frozen=True):
    """A WebDAV write lock on a file or folder."""

    token: str  # the URI that names it
    path: TreePath
    holder: bytes  # the key that locked it, as `Caller.owner` names it
    owner: str  # the client's description of its user, as XML
    is_shared: bool  # whether others may also have such a lock
    is_deep: bool  # whether it covers everything in a folder
    timeout_s: int  # seconds for which it was granted
    until_ms: int  # when it expires, in milliseconds since the Unix epoch
    payer: bytes = b""  # `Caller.quota_account`; empty in records of versions without quotas

    def covers(self, path: TreePath) -> bool:
        """Whether a path is in its scope."""
        return path == self.path or (self.is_deep and is_inside(path, self.path))


_RECORDS: Final = LocalRecordMap("webdav locks", msgpack_encoding(Lock))


class Locks:
    """The locks, as they affect one request of a caller. Blocking."""

    def __init__(self, node: Node, caller: Caller) -> None:
        self._node = node
        self._caller = caller
        self._now_ms = node.wall.now_ms()
        self._access_by_holder: dict[bytes, Access] = {caller.owner: caller.access}
        self._index: PathIndex[Lock] = node.limits.dav_locks
        self._index.load(self._read_all)

    def active_at(self, path: TreePath) -> Iterator[Lock]:
        """Yield the locks that currently protect a path, the caller's own first."""
        locks = sorted(
            self._locks_covering(path), key=lambda one: one.holder != self._caller.owner
        )
        return (
            one for one in locks if not self._is_expired(one) and self._protects_path(one, path)
        )

    def get(self, token: str) -> Lock | None:
        """Return the lock with a token, even if it has expired."""
        entry = self._index.get(token)
        return None if entry is None else entry.value

    def find_covering(self, token: str, path: TreePath) -> Lock | None:
        """Return the lock with a token if it covers this path, even if it has expired."""
        lock = self.get(token)
        return lock if lock is not None and lock.covers(path) else None

    def require_unlocked(
        self, path: TreePath, tokens: Collection[str], *, is_new: bool, is_deep: bool = False
    ) -> None:
        """Reject a change that another client's lock forbids, and remove expired locks.

        With ``is_new``, the parent folder gains or loses an entry. With ``is_deep``, everything
        below the path changes too.
        """
        overlapping = self._locks_overlapping(path, is_deep=is_deep)
        if is_new and path != ROOT:
            overlapping += [
                one.value
                for one in self._index.entries_at([parent(path)])
                if not one.value.is_deep
            ]
        own = self._caller.owner
        presented = {
            one.token: one for one in overlapping if one.token in tokens and one.holder == own
        }
        # A client with one of several shared locks may write.
        is_sharing = any(one.is_shared for one in presented.values())
        for lock in overlapping:
            if lock.token in presented:
                continue
            if self._is_expired(lock):
                self._remove_expired(lock)
            elif not (lock.is_shared and is_sharing) and self._protects_path(lock, path):
                raise _locked_error(lock, path)

    def add(self, lock: Lock) -> None:
        """Grant a lock to the caller, if no other conflicts with it; durable on return."""
        self._check_conflicts(lock)  # may be slow, so first run it without the mutex
        with self._index.write_lock:
            self._check_conflicts(lock)
            self._evict_expired(_to_index_entry(lock))
            self._write(lock)

    def refresh(self, token: str, path: TreePath, timeout_s: int) -> Lock | None:
        """Extend a lock of the caller that covers a path; None if it has no such lock."""
        with self._index.write_lock:
            lock = self.find_covering(token, path)
            if lock is None or lock.holder != self._caller.owner:
                return None
            if not self._protects_path(lock, lock.path):
                return None
            until_ms = self._now_ms + 1000 * timeout_s
            refreshed = replace(lock, timeout_s=timeout_s, until_ms=until_ms)
            self._write(refreshed)
            return refreshed

    def remove(self, lock: Lock) -> None:
        """Remove a lock; durable on return."""
        with self._index.write_lock:
            _RECORDS.at(lock.token).remove(self._node.repository)
            self._index.remove(lock.token)

    def remove_inside(self, path: TreePath) -> None:
        """Remove the locks of an entry that the caller has deleted or moved away."""
        for entry in self._index.entries_under(path):
            if not self._is_hidden(entry.path):
                self.remove(entry.value)

    def _locks_covering(self, path: TreePath) -> list[Lock]:
        if not self._index.total_cost:
            return []
        entries = self._index.entries_at(
            {path: None, **dict.fromkeys(ancestors(path)), ROOT: None}
        )
        return [one.value for one in entries if one.value.covers(path)]

    def _locks_overlapping(self, path: TreePath, *, is_deep: bool) -> list[Lock]:
        """Return the visible locks that cover a path or, with ``is_deep``, are inside it."""
        above = [one for one in self._locks_covering(path) if one.path != path]
        entries = self._index.entries_under(path) if is_deep else self._index.entries_at([path])
        return above + [one.value for one in entries if not self._is_hidden(one.path)]

    def _is_hidden(self, path: TreePath) -> bool:
        """Whether the caller can neither see nor change the entry at a path."""
        access = self._caller.access
        return not (
            _may_change(access, path) or access.may_know_exists(path) or access.may_list(path)
        )

    def _is_expired(self, lock: Lock) -> bool:
        return lock.until_ms <= self._now_ms or not self._protects_path(lock, lock.path)

    def _protects_path(self, lock: Lock, path: TreePath) -> bool:
        """Whether the key of a lock may change a path, or the locked path if that lies in it."""
        if lock.holder not in self._access_by_holder:
            self._access_by_holder[lock.holder] = self._access_of_key(UUID(bytes=lock.holder))
        access = self._access_by_holder[lock.holder]
        inner = lock.path if is_inside(lock.path, path) else path
        # A key that may only create can lock the file that it is about to upload.
        is_uploading = inner == lock.path and access.may(inner, Op.CREATE)
        return is_uploading or _may_change(access, inner)

    def _access_of_key(self, key_id: UUID) -> Access:
        accounts = self._node.accounts
        record = accounts.by_id(key_id)
        if record is None:
            return EVERYTHING if key_id == bearer_tokens.ROOT else NOTHING
        try:
            return (accounts.access(record) if record.is_usable(self._now_ms) else None) or NOTHING
        except BadRequestError:
            return NOTHING  # this node cannot read its rules, and refuses its requests

    def _check_conflicts(self, new: Lock) -> None:
        """Reject a lock that conflicts with another, or remove the expired locks in its scope."""
        expired = []
        for other in self._locks_overlapping(new.path, is_deep=new.is_deep):
            if self._is_expired(other):
                expired.append(other)
            elif not (new.is_shared and other.is_shared) and self._protects_path(other, new.path):
                raise _locked_error(other, new.path)
        for other in expired:
            self._remove_expired(other)

    def _evict_expired(self, new: IndexEntry[Lock]) -> None:
        """Remove expired locks, oldest first, until a new lock is within the limits."""
        index = self._index

        def is_over_quota() -> bool:
            return index.cost_of(new.quota_account) + new.cost > MAX_LOCKS_PER_CALLER

        def fits() -> bool:
            return not is_over_quota() and index.total_cost + new.cost <= MAX_LOCKS

        if fits():
            return
        expired = [one for one in index.entries_under(ROOT) if one.value.until_ms <= self._now_ms]
        for entry in sorted(expired, key=lambda one: one.value.until_ms):
            if entry.quota_account == new.quota_account or not is_over_quota():
                self.remove(entry.value)
            if fits():
                return
        raise DiskFullError("there are too many locks; nothing was changed; unlock some files")

    def _remove_expired(self, lock: Lock) -> None:
        with self._index.write_lock:
            if self.get(lock.token) is lock:  # otherwise it was refreshed a moment ago
                self.remove(lock)

    def _write(self, lock: Lock) -> None:
        _RECORDS.at(lock.token).write(self._node.repository, lock)
        self._index.put(_to_index_entry(lock))

    def _read_all(self) -> Iterator[IndexEntry[Lock]]:
        for lock in _RECORDS.all(self._node.repository).values():
            if lock.until_ms + EXPIRED_RETENTION_MS < self._now_ms:
                self.remove(lock)
            else:
                yield _to_index_entry(lock)


def _may_change(access: Access, path: TreePath) -> bool:
    return access.may(path, Op.UPDATE) or access.may(path, Op.DELETE)


def _to_index_entry(lock: Lock) -> IndexEntry[Lock]:
    cost = 1 + len(f"{lock.path}{lock.owner}".encode()) // KIB
    return IndexEntry(lock.token, lock.path, lock.payer or lock.holder, cost, lock)


def _locked_error(lock: Lock, requested: TreePath) -> LockedError:
    """Return the error. It never names a path below the requested one, which may be hidden."""
    path = lock.path if is_inside(requested, lock.path) else requested
    return LockedError(f"{path} is locked by another WebDAV client")
