"""Remembers, for each key, what keeps the desktop client from deleting files that it cannot see.

A new *fingerprint* makes the client upload every file that a listing omits, also those that were
deleted on purpose. It applies to the whole account, so it is only for files that may be lost.

A *held* path affects nothing else. It is listed as a folder, and its own listing is refused. The
client then leaves its file or folder of that name alone, and counts the run as a success.

A *resumed* path is a share that has returned. Whoever cleared it out did not mean to delete its
owner's files, so the client may not delete or move there, and downloads what it lacks. It never
says that it has finished, but it lists a folder again until everything in it has succeeded. The
protection therefore ends after a run, other than the first, that has read nothing in the share.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.api.dav.resources import resource_at
from aeorsync.api.web.endpoint import Call
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath, are_nested, is_inside
from aeorsync.errors import UnavailableError
from aeorsync.runtime import randomness
from aeorsync.storage.store.local_records import LocalRecordMap, msgpack_encoding
from aeorsync.storage.store.startup_checks import COPY_MARK
from aeorsync.storage.tree import items
from aeorsync.storage.tree.views import View

_ADOPTION_MS: Final = 7 * 86_400_000
"""How long a client may need to store a new fingerprint. It never says that it has."""


class _State(msgspec.Struct, frozen=True):
    id: str = ""  # the random part of the fingerprint
    grants: frozenset[bytes] = frozenset()  # unused, but older versions require it
    origin: bytes = b""  # the other part, when the client last asked
    since_ms: int = 0  # when the fingerprint last changed for the client
    roots: dict[TreePath, int] = {}  # the identities of the folders that the key has or has lost
    held: dict[TreePath, bool] = {}  # with True, the client may have the only copy
    revision: int = 0  # part of each folder's ETag
    resumed: frozenset[TreePath] = frozenset()  # protected in the current run
    pending: dict[TreePath, set[TreePath]] = {}  # by synced folder: to resume in its next run
    shares: frozenset[bytes] = frozenset()  # at the last run: the origin and id of each grant
    started_ms: int = 0  # when the last run began


_STATES: Final = LocalRecordMap("access periods of apps", msgpack_encoding(_State))
_LOCK: Final = threading.Lock()


class DesktopRecord:
    """The record of a request's key. Blocking. Change it only inside `locked_record`."""

    def __init__(self, call: Call) -> None:
        self._store, self._access = call.node.repository, call.caller.access
        self._now_ms = call.node.wall.now_ms()
        self._record = _STATES.at(call.caller.owner.hex())
        self._copy_mark = COPY_MARK.read(self._store) or b""
        self._origin = self._store.head.node.to_bytes(8) + self._copy_mark + call.caller.owner
        self._caller = call.caller
        self.state = self._record.read(self._store) or _State()

    @property
    def fingerprint(self) -> bytes:
        """A value that changes whenever files may have vanished without being deleted."""
        return self._origin + self.state.id.encode()

    @property
    def is_adopting(self) -> bool:
        """Whether the client may still be uploading what the listings omit."""
        return self._now_ms < self.state.since_ms + _ADOPTION_MS

    @property
    def is_recovering(self) -> bool:
        """Whether those uploads may be files that a restore has lost."""
        return self.is_adopting and bool(self._copy_mark)

    def refresh(self, view: View) -> None:
        """Hold the folders that the key has lost."""
        access = self._access
        if self.state.origin != self._origin:
            held = dict.fromkeys(self.state.held, True)
            self.update(origin=self._origin, since_ms=self._now_ms, held=held)
        roots = {
            root: identity
            for root in map(TreePath, access.allowed_roots(Op.READ))
            if (identity := items.identity_at(view, root)) is not None
        }
        for root, identity in self.state.roots.items() - roots.items():
            location = items.locate(view, items.Reference(root, identity))
            # A deletion, and a move that the key can follow, must reach the client.
            if location.fate is not items.Fate.LIVE:
                continue
            if not access.may_list(location.reference.path):
                self.hold(root)
                if self.is_out_of_reach(view, root):
                    roots[root] = identity  # it may return under another name
            elif root in self.state.held:
                self.hold(location.reference.path)  # the client recognizes it by its id
        self.update(roots=roots)

    def start_run(self, view: View, folder: TreePath) -> None:
        """Release what the client can sync again. It syncs each folder in a run of its own."""
        held = {}
        for path, is_lost in self.state.held.items():
            if not are_nested(path, folder) or self.is_out_of_reach(view, path):
                held[path] = is_lost
            elif is_lost:
                self.renew_fingerprint()
        released = self.state.held.keys() - held
        shares = {
            self._origin + grant.bytes: path
            for grant, path in self._caller.granted_folders.items()
            if not (self._caller.login and grant == self._caller.top_grant)  # the own folder
        }
        # A share can end and return between two runs, and a restored node forgets that it ended.
        if self.state.shares.difference(shares) or self.is_recovering:
            released |= {shares[new] for new in shares.keys() - self.state.shares}
        # Several synced folders can have parts of one share, and each of them must resume it.
        pending = {
            synced: earlier | {path for path in released if are_nested(path, synced)}
            for synced, earlier in self.state.pending.items()
        }
        resumed = frozenset(pending.get(folder, released))
        pending[folder] = released
        self.update(held=held, resumed=resumed, pending=pending, shares=frozenset(shares))
        with suppress(UnavailableError):  # downloads must work on a full disk
            self.update(started_ms=self._now_ms)

    def resumed_around(self, path: TreePath) -> set[TreePath]:
        """Return the resumed paths at or above a path."""
        return {share for share in self.state.resumed if is_inside(path, share)}

    def is_out_of_reach(self, view: View, path: TreePath) -> bool:
        """Whether the key can neither see nor create a path."""
        return not (resource_at(view, path, self._access) or self._access.may(path, Op.CREATE))

    def hold(self, path: TreePath) -> None:
        """Make the client leave a path alone."""
        self.update(held={path: self.is_recovering} | self.state.held)

    def renew_fingerprint(self) -> None:
        """Make the client offer its files again."""
        self.update(id=randomness.token_hex(16), since_ms=self._now_ms)

    def update(self, **changes: object) -> None:
        """Store new values of some fields."""
        state = replace(self.state, **changes)
        if state != self.state:
            self._record.write(self._store, state)
            self.state = state


@contextmanager
def locked_record(call: Call) -> Iterator[DesktopRecord]:
    """Yield the current record for a change. The client sends several requests at once."""
    with _LOCK:
        yield DesktopRecord(call)


def hold_ended_shares(call: Call) -> None:
    """Record the ended shares after a refusal, because the client may get no listing at all."""
    with call.node.tree.view() as view, locked_record(call) as record:
        record.refresh(view)


def protect_returning_share(call: Call, path: TreePath) -> None:
    """Make the next run repair a share. After a refused move, the client moves it back as is."""
    with locked_record(call) as record:
        record.update(held={path: False} | record.state.held, revision=record.state.revision + 1)


def prolong_protection(call: Call, path: TreePath) -> bool:
    """Return whether a requested path is resumed. If so, resume it in the next run too."""
    with locked_record(call) as record:
        shares = record.resumed_around(path)
        # Every run lists its synced folder, so that request is no sign of unfinished work.
        record.update(
            pending={
                synced: earlier | shares if path != synced and is_inside(path, synced) else earlier
                for synced, earlier in record.state.pending.items()
            }
        )
    return bool(shares)
