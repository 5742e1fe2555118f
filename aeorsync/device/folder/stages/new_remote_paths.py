"""Recognizes the pending changes that only add a file or directory. See `stages.set_aside`.

Blocking.
"""

from collections.abc import Collection
from collections.abc import Set as AbstractSet
from typing import Final

from aeorsync.core.copy_names import looks_like_copy, original_name
from aeorsync.core.versions import Kind
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChanges
from aeorsync.device.folder.model.remote import PendingChanges, RemoteState, is_folder
from aeorsync.device.folder.pair import SyncPair

_GIT_MERGE_NAMES: Final = ("HEAD", "packed-refs")
"""`plan.git_merge` may merge a repository in which the server has changed one of these."""


class NewRemotePaths:
    """Distinguishes the server's additions from the changes that the current pass has to plan.

    Attributes:
        repositories: The directories that may be git repositories on both sides.
    """

    def __init__(self, pair: SyncPair, changes: LocalChanges, wanted: AbstractSet[str]) -> None:
        """The pass plans the paths of the local ``changes``, and the ``wanted`` ones."""
        self._ledger = ledger = pair.ledger
        self._needed = {*wanted, *changes, *pair.shares, *ledger.conflicted_paths()}
        self._needed.update(partial.path for partial in ledger.partial_downloads())
        for path in changes:
            if looks_like_copy(name := local.name(path)):
                self._needed.add(local.sibling(path, original_name(name)))
        references = (path for name in _GIT_MERGE_NAMES for path in ledger.pending_named(name))
        self.repositories = {local.parent(path) for path in references if pair.root.exists(path)}
        files = [path for path, change in changes.items() if not is_folder(change.fingerprint)]
        self._needed_directories = self.repositories | ledger.pending_among(files)

    def select_plain(self, rows: PendingChanges) -> dict[str, RemoteState]:
        """Return the states of the additions among some rows that the pass does not need."""
        paths = [path for path, _ in rows]
        known = {*self._ledger.synced_states(paths), *self._find_deleted_before(paths)}
        plain = {}
        for path, row in rows:
            if path in known or path in self._needed or self._is_in_needed_directory(path):
                continue
            state = remote.decode(row)
            if state is not None and state.kind != Kind.SYMLINK and not state.losers:
                plain[path] = state
        return plain

    def _is_in_needed_directory(self, path: str) -> bool:
        directories = self._needed_directories
        if not directories:
            return False
        return WHOLE_FOLDER in directories or local.is_within(path, directories)

    def _find_deleted_before(self, paths: Collection[str]) -> list[str]:
        """Return the paths that both sides have deleted earlier, alone or with a directory."""
        tombstones = self._ledger.journal.tombstones
        if not tombstones:
            return []
        directories = set(filter(tombstones.has_folder, local.ancestor_folders(paths)))
        return [
            path
            for path in paths
            if local.is_within(path, directories)
            or tombstones.get(path)
            or tombstones.has_folder(path)
        ]
