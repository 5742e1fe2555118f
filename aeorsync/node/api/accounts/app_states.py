"""The stored state of each Nextcloud desktop app, by key.

`adapters.nextcloud.desktop_records` explains the terms and maintains the state. `app_holds` shows
it to the app's user.
"""

import threading
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from aeorsync.core.paths import ROOT, TreePath, are_nested, is_inside
from aeorsync.node.storage.store.local_records import LocalRecordMap, msgpack_encoding
from aeorsync.runtime import randomness

type Progress = Literal["started", "transferring", "unfinished"]
type UploadReason = Literal["deleted", "refused"]


class HeldUpload(msgspec.Struct, frozen=True):
    """A path that is held until its user decides.

    Attributes:
        reason: Whether the path was deleted on the server, or its upload was refused.
        parent_identity: The identity of its folder, whose moves the hold follows.
    """

    reason: UploadReason
    parent_identity: int | None


class SyncedFolder(msgspec.Struct, frozen=True):
    """The runs of one folder that an app syncs.

    Attributes:
        started_ms: When its last run began.
        previous_ms: When the run before that began.
        complete_ms: When the last run began that is proven to have left nothing undone.
    """

    started_ms: int = 0
    previous_ms: int = 0
    complete_ms: int = 0


class AppState(msgspec.Struct, frozen=True):
    """The state of one key. The names of the fields are part of the stored format.

    Attributes:
        id: The random part of the fingerprint.
        grants: Unused, but part of the stored format.
        origin: The other part of the fingerprint, as of the last listing. It identifies the node,
            the copy of its data folder, and the key.
        since_ms: When the fingerprint last changed for the client.
        roots: The identities of the folders that contain what the key may read, and of lost
            ones that may return.
        held: The paths that are held while they are out of the key's reach. The value is True if
            the client may have the only copy.
        held_uploads: The paths that are held until the user decides.
        decisions: For each path that the user has released, whether it may be uploaded.
        revision: A part of each folder's ETag. An increase makes the client list all folders.
        resumed: The shares in which the client may not delete or move anything.
        changed_ms: When a path was last added to ``decisions`` or ``resumed``.
        shares: The key's shares at the last run, each as the origin followed by its grant's id.
        folders: The folders that the client syncs.
        run_folder: The folder of the last run.
        started_ms: When the last run began.
        progress: What the requests of the last run have shown.
    """

    id: str = ""
    grants: frozenset[bytes] = frozenset()
    origin: bytes = b""
    since_ms: int = 0
    roots: dict[TreePath, int] = {}
    held: dict[TreePath, bool] = {}
    held_uploads: dict[TreePath, HeldUpload] = {}
    decisions: dict[TreePath, bool] = {}
    revision: int = 0
    resumed: frozenset[TreePath] = frozenset()
    changed_ms: int = 0
    shares: frozenset[bytes] = frozenset()
    folders: dict[TreePath, SyncedFolder] = {}
    run_folder: TreePath = ROOT
    started_ms: int = 0
    progress: Progress = "unfinished"

    @property
    def returned_shares(self) -> set[TreePath]:
        """The resumed shares, except for those that have ended and were released since."""
        return {one for one in self.resumed if any(are_nested(one, root) for root in self.roots)}

    def has_root_in(self, path: TreePath) -> bool:
        """Whether one of `roots` is at or below a path."""
        return any(is_inside(root, path) for root in self.roots)

    def with_new_fingerprint(self, now_ms: int) -> AppState:
        """Return a state that makes the client upload the files that the listings omit."""
        return replace(self, id=randomness.token_hex(16), since_ms=now_ms)

    def is_complete_since(self, path: TreePath, since_ms: int) -> bool:
        """Whether a run that began at or after a time has left nothing undone at a path."""
        return any(
            is_inside(path, folder) and runs.complete_ms >= since_ms
            for folder, runs in self.folders.items()
        )

    def is_synced_on_its_own(self, share: TreePath) -> bool:
        """Whether a synced folder is a share or a part of it, so that every run lists it."""
        return any(is_inside(folder, share) for folder in self.folders)


# The string is the name under which the states are stored, so it cannot change.
APP_STATES: Final = LocalRecordMap("access periods of apps", msgpack_encoding(AppState))
APP_STATES_LOCK: Final = threading.Lock()
"""Held from reading a state to writing it. An app sends several requests at once."""
