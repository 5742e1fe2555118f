"""Stores, for each key, the state that keeps the desktop client from deleting files by mistake.

The client syncs each of its folders in a *run* of its own. It deletes the local files that a
listing omits, and it deletes on the server the files that are missing locally. There are three
protections.

A new *fingerprint* makes the client upload every file that a listing omits, including those that
were deleted on purpose. It applies to the whole account, so it changes only if files may be lost.

A *held* path is listed as a folder, and its own listing is refused. The client then leaves its
file or folder of that name alone, and counts the run as a success. No other path is affected.

A *resumed* path is a share that has ended and returned. A person who emptied it in the meantime
did not mean to delete its owner's files. The client therefore may not delete or move anything
there, and downloads what it lacks. It never reports that it has finished, but it lists a folder
again until everything in it has succeeded. The protection therefore ends after a run, other than
the first, that has read nothing in the share. A share is also resumed after the client has tried
to move or delete it.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath, are_nested, is_inside
from aeorsync.core.times import DAY_MS
from aeorsync.errors import UnavailableError
from aeorsync.node.api.dav.resources import resource_at
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.store.local_records import LocalRecordMap, msgpack_encoding
from aeorsync.node.storage.store.startup_checks import COPY_MARK
from aeorsync.node.storage.tree import items
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import randomness

_ADOPTION_MS: Final = 7 * DAY_MS
"""How long a client may need to store a new fingerprint. It never reports that it has done so."""


class _State(msgspec.Struct, frozen=True):
    """The stored state of one key. The names of the fields are part of the stored format.

    Attributes:
        id: The random part of the fingerprint.
        grants: Unused, but part of the stored format.
        origin: The other part of the fingerprint, as of the last `refresh`. It identifies
            the node, the copy of its data folder, and the key.
        since_ms: When the fingerprint last changed for the client.
        roots: The identities of the folders that contain what the key may read, and of lost
            ones that may return.
        held: The held paths. The value is True if the client may have the only copy.
        revision: A part of each folder's ETag. An increase makes the client list all folders.
        resumed: The paths that are resumed in the current run.
        pending: For each synced folder, the paths to resume in its next run.
        shares: The key's shares at the last run, each as the origin followed by its grant's id.
        started_ms: When the last run began.
    """

    id: str = ""
    grants: frozenset[bytes] = frozenset()
    origin: bytes = b""
    since_ms: int = 0
    roots: dict[TreePath, int] = {}
    held: dict[TreePath, bool] = {}
    revision: int = 0
    resumed: frozenset[TreePath] = frozenset()
    pending: dict[TreePath, set[TreePath]] = {}
    shares: frozenset[bytes] = frozenset()
    started_ms: int = 0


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
        """Whether the client may still be uploading files that a restore of this node has lost."""
        return self.is_adopting and bool(self._copy_mark)

    def refresh(self, view: View) -> None:
        """Record a change of the origin, and hold the folders that the key has lost."""
        if self.state.origin != self._origin:
            # This is another node, or a copy of its data. It may lack the files of any held path.
            held = dict.fromkeys(self.state.held, True)
            self.update(origin=self._origin, since_ms=self._now_ms, held=held)
        roots = self._readable_roots(view)
        former_roots = self.state.roots.items() - roots.items()
        for root, identity in former_roots:
            location = items.locate(view, items.Reference(root, identity))
            # A deletion, and a move that the key can follow, must reach the client.
            if location.fate is not items.Fate.LIVE:
                continue
            if not self._access.may_list(location.reference.path):
                self.hold(root)
                if self.is_out_of_reach(view, root):
                    roots[root] = identity  # it may return under another name
            elif root in self.state.held:
                self.hold(location.reference.path)  # the client recognizes it by its id
        self.update(roots=roots)

    def _readable_roots(self, view: View) -> dict[TreePath, int]:
        """Return the identities of the existing folders that contain what the key may read."""
        roots = {}
        for root in map(TreePath, self._access.allowed_roots(Op.READ)):
            identity = items.identity_at(view, root)
            if identity is not None:
                roots[root] = identity
        return roots

    def start_run(self, view: View, folder: TreePath) -> None:
        """Begin a run of a synced folder: release and resume the paths that it can sync again."""
        still_held = {}
        for path, may_be_only_copy in self.state.held.items():
            if not are_nested(path, folder) or self.is_out_of_reach(view, path):
                still_held[path] = may_be_only_copy
            elif may_be_only_copy:
                self.renew_fingerprint()
        released = self.state.held.keys() - still_held

        # A share can end and return between two runs, and a restored node forgets that it ended.
        # In both cases it is not held, and any new share may be one that has returned.
        shares = self._current_shares()
        has_share_ended = bool(self.state.shares.difference(shares))
        if has_share_ended or self.is_recovering:
            released |= {shares[new] for new in shares.keys() - self.state.shares}

        # Several synced folders can have parts of one share, and each of them must resume it.
        pending = {}
        for synced_folder, earlier in self.state.pending.items():
            overlapping = {path for path in released if are_nested(path, synced_folder)}
            pending[synced_folder] = earlier | overlapping
        resumed = frozenset(pending.get(folder, released))
        pending[folder] = released  # the protection never ends with the first run

        self.update(held=still_held, resumed=resumed, pending=pending, shares=frozenset(shares))
        with suppress(UnavailableError):  # downloads must work on a full disk
            self.update(started_ms=self._now_ms)

    def _current_shares(self) -> dict[bytes, TreePath]:
        """Return the paths of the key's shares, by their names in `_State.shares`."""
        caller = self._caller
        own_folder_grant = caller.top_grant if caller.login else None
        return {
            self._origin + grant.bytes: path
            for grant, path in caller.granted_folders.items()
            if grant != own_folder_grant
        }

    def resumed_around(self, path: TreePath) -> set[TreePath]:
        """Return the resumed paths at or above a path."""
        return {share for share in self.state.resumed if is_inside(path, share)}

    def is_out_of_reach(self, view: View, path: TreePath) -> bool:
        """Whether the key can neither see nor create a path."""
        return not (resource_at(view, path, self._access) or self._access.may(path, Op.CREATE))

    def hold(self, path: TreePath) -> None:
        """Make the client leave a path alone. A path that is already held keeps its value."""
        self.update(held={path: self.is_recovering} | self.state.held)

    def renew_fingerprint(self) -> None:
        """Make the client upload the files that the listings omit."""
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
    """Hold a share whose move or deletion was refused, so that the next run resumes it.

    After a refused move, the client moves its folder back with whatever that contains by then.
    """
    with locked_record(call) as record:
        held = {path: False} | record.state.held  # a path that is already held keeps its value
        record.update(held=held, revision=record.state.revision + 1)


def prolong_protection(call: Call, path: TreePath) -> bool:
    """Return whether a requested path is resumed. If so, resume it in the next run too."""
    with locked_record(call) as record:
        shares = record.resumed_around(path)
        pending = dict(record.state.pending)
        for synced_folder, earlier in record.state.pending.items():
            # Every run lists its synced folder, so that request is no sign of unfinished work.
            if path != synced_folder and is_inside(path, synced_folder):
                pending[synced_folder] = earlier | shares
        record.update(pending=pending)
    return bool(shares)
