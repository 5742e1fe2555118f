"""Keeps the locks of WebDAV clients: local records of this node, which a restart does not end.

A lock holds among WebDAV clients. Synced folders, the console and `/files` do not ask for it, nor
do other nodes: two of them may each grant one. Then what clients have read (`LastRead`)
makes a conflict of their edits, and nothing is lost.

A lock ends after an hour at most, unless its client refreshes it. But a laptop may have been
closed for longer. So an ended lock is still good for its own client, until somebody else locks or
writes there.
"""

from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from aeorsync.core.paths import ROOT, TreePath, is_inside, parent
from aeorsync.errors import FullError, LockedError
from aeorsync.storage.store.notes import Notes, NoteStore, packed

LONGEST_S: Final = 3600
MAX_LOCKS: Final = 10_000
FORGOTTEN_MS: Final = 30 * 86_400_000
"""How long an ended lock may still be good."""


class Lock(msgspec.Struct, frozen=True):
    """One lock."""

    token: str  # the URI that names it
    path: TreePath
    holder: bytes  # the key that locked it, as `Caller.owner` names it
    owner: str  # what the client says of its user, as XML
    is_shared: bool  # whether others may also have such a lock
    is_deep: bool  # whether it covers all that is in a folder
    timeout_s: int  # seconds for which it was granted
    until_ms: int  # when it ends, in milliseconds since the Unix epoch

    def covers(self, path: TreePath) -> bool:
        """Whether it protects what is at a path."""
        return path == self.path or (self.is_deep and is_inside(path, self.path))

    def meets(self, other: "Lock") -> bool:
        """Whether something is protected by both."""
        return self.covers(other.path) or other.covers(self.path)


_RECORDS: Final = Notes("webdav locks", packed(Lock))


class Locks:
    """All locks, as they were when this was made. Blocking."""

    def __init__(self, store: NoteStore, now_ms: int) -> None:
        self._store = store
        self._now_ms = now_ms
        self.all = _RECORDS.all(store)  # also those that have ended, by token

    def at(self, path: TreePath) -> list[Lock]:
        """Return those that protect a path now."""
        return [one for one in self._valid() if one.covers(path)]

    def find(self, token: str, path: TreePath) -> Lock | None:
        """Return the lock with a token, if it is about this path; also one that has ended."""
        lock = self.all.get(token)
        return lock if lock is not None and lock.covers(path) else None

    def require(
        self,
        path: TreePath,
        tokens: Collection[str],
        holder: bytes,
        *,
        is_new: bool,
        is_deep: bool = False,
    ) -> None:
        """Refuse a change that a lock of somebody else forbids, and end locks that have run out.

        With ``is_new`` the folder above gets or loses a name; with ``is_deep`` all that is in the
        path changes, too.
        """
        above = parent(path) if is_new and path != ROOT else None
        met = [
            lock
            for lock in self.all.values()
            if lock.covers(path) or lock.path == above or (is_deep and is_inside(lock.path, path))
        ]
        shown = [one for one in met if one.token in tokens and one.holder == holder]
        others = [one for one in met if one not in shown]
        # Who has one of several shared locks may write.
        is_sharing = any(one.is_shared for one in shown)
        for lock in others:
            if lock.until_ms <= self._now_ms:
                self.remove([lock])
            elif not (lock.is_shared and is_sharing):
                raise _locked(lock, path)

    def add(self, lock: Lock) -> None:
        """Grant a lock, if no other contradicts it; durable on return."""
        for other in self._valid():
            if other.meets(lock) and not (lock.is_shared and other.is_shared):
                raise _locked(other, lock.path)
        old = [one for one in self.all.values() if one.until_ms <= self._now_ms]
        self.remove(
            one for one in old if one.meets(lock) or one.until_ms + FORGOTTEN_MS < self._now_ms
        )
        if len(self.all) >= MAX_LOCKS:
            first = min(self.all.values(), key=lambda one: one.until_ms)
            self.remove([first] if first.until_ms <= self._now_ms else [])
        if len(self.all) >= MAX_LOCKS:
            raise FullError("there are too many locks; nothing was changed")
        self._write(lock)

    def refresh(self, lock: Lock, timeout_s: int) -> Lock:
        """Grant a lock for longer; durable on return."""
        until_ms = self._now_ms + 1000 * timeout_s
        fresh = msgspec.structs.replace(lock, timeout_s=timeout_s, until_ms=until_ms)
        self._write(fresh)
        return fresh

    def remove(self, locks: Iterable[Lock]) -> None:
        """End locks for good."""
        for lock in list(locks):
            _RECORDS.at(lock.token).remove(self._store)
            self.all.pop(lock.token, None)

    def remove_inside(self, path: TreePath) -> None:
        """End the locks of what was deleted or moved away."""
        self.remove([one for one in self.all.values() if is_inside(one.path, path)])

    def _write(self, lock: Lock) -> None:
        _RECORDS.at(lock.token).write(self._store, lock)
        self.all[lock.token] = lock

    def _valid(self) -> list[Lock]:
        return [one for one in self.all.values() if one.until_ms > self._now_ms]


def _locked(lock: Lock, asked: TreePath) -> LockedError:
    """Return the error; it names nothing inside what was asked for, which may be hidden."""
    path = lock.path if is_inside(asked, lock.path) else asked
    return LockedError(f"{path} is locked by another WebDAV client")
