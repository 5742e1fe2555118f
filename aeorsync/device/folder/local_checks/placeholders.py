"""Detects placeholders: local entries that represent a file or directory that is missing.

    placeholder                                     created by
    -----------                                     ----------
    a small file (`scan.program_files`)             another sync client that keeps the real file
                                                    in its cloud
    the name in another encoding (`disk.names`)     a disk mounted with different options, or a
                                                    program that renames files
    the file itself, without its content            OneDrive or iCloud. The scan skips it, and
                                                    remote changes wait until its content is back

The real file was not deleted, so it stays on the server and is not downloaded again. The ledger
records the path until one of these happens:

    the real file is back      syncing continues as if it had never been away
    both are gone              it is unknown whether the placeholder was deleted or renamed, so the
                               file stays on the server and is downloaded again
"""

from contextlib import suppress

from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChange, LocalChanges
from aeorsync.device.folder.model.remote import RemoteState
from aeorsync.device.folder.scan import program_files
from aeorsync.errors import AeorError


class PlaceholderDetector:
    """Finds the current placeholders in a folder. Create one for each scan. Blocking."""

    def __init__(self, root: SafeRoot) -> None:
        """Prepare the search. The disk is only accessed for relevant names."""
        self._root = root
        self._missing: dict[str, bool] = {}
        """For each missing directory, whether it has a placeholder."""
        self._misencoded_names: dict[str, frozenset[str]] = {}
        """The names in folders that may be in another encoding."""

    def blocks_change(self, path: str, state: RemoteState | None) -> bool:
        """Whether a remote change concerns a placeholder, or a path that has one."""
        parent, _, name = path.rpartition("/")
        may_be_one = program_files.is_placeholder(name, 0)
        if not may_be_one and self._missing.get(parent) is False:
            return False  # the parent is just missing, as in a first download
        if names.path_error(path) is not None:
            return False  # the download reports the invalid name
        if self._root.is_cloud_placeholder(path):
            return True
        if may_be_one:
            remote_size = state.size if state is not None and state.is_file else None
            sizes = (self._root.file_size(path), remote_size)
            if any(
                size is not None and program_files.is_placeholder(name, size) for size in sizes
            ):
                return True
        return self.has_placeholder(path)

    def has_placeholder(self, path: str) -> bool:
        """Whether a missing path or one of its parent directories has a placeholder."""
        missing, parent = [], local.parent(path)
        for folder in local.path_and_ancestors(parent):
            if folder in self._missing or self._root.exists(folder):
                break
            missing.append(folder)
        for folder in reversed(missing):
            above = self._missing.get(local.parent(folder))
            self._missing[folder] = self._has_own_placeholder(folder) if above is None else above
        above = self._missing.get(parent)
        return self._has_own_placeholder(path) if above is None else above

    def _has_own_placeholder(self, path: str) -> bool:
        if self._root.exists(path):
            return False
        for name in program_files.placeholder_names(local.name(path)):
            size = self._root.file_size(local.sibling(path, name))
            if size is not None and program_files.is_placeholder(name, size):
                return True
        return not path.isascii() and self._is_in_another_encoding(path)

    def _is_in_another_encoding(self, path: str) -> bool:
        folder = local.parent(path)
        if folder not in self._misencoded_names:
            self._misencoded_names[folder] = frozenset()
            with (
                suppress(AeorError),
                self._root.open_directory(folder) as opened,
                translate_disk_errors(folder),
            ):
                self._misencoded_names[folder] = names.list_misencoded_names(opened.handle)
        misencoded = self._misencoded_names[folder]
        return bool(misencoded) and not misencoded.isdisjoint(
            names.legacy_encoded_spellings(local.name(path))
        )


def without_new_placeholders(local_changes: LocalChanges) -> dict[str, LocalChange]:
    """Return the changes without the new files that are placeholders."""
    remaining = dict(local_changes)
    for path, change in local_changes.items():
        now = change.fingerprint
        is_new_file = now is not None and change.synced is None and now.kind is Kind.FILE
        if now and is_new_file and program_files.is_placeholder(local.name(path), now.size):
            del remaining[path]
    return remaining


def filter_local_changes(
    root: SafeRoot, ledger: Ledger, local_changes: LocalChanges
) -> tuple[dict[str, LocalChange], bool]:
    """Filter out placeholders and the paths that they represent. Blocking.

    Returns:
        The other local changes, and whether synced state was dropped, so that a full listing is
        needed.
    """
    remaining = without_new_placeholders(local_changes)
    recorded = ledger.journal.placeholders.all().keys()
    with_placeholder, lost = set[str](), set[str]()
    placeholders = PlaceholderDetector(root)
    for path, change in local_changes.items():
        if change.fingerprint is not None:
            continue
        if change.copy is None and placeholders.has_placeholder(path):
            with_placeholder.add(path)
        elif path in recorded:
            lost.add(path)
    for path in with_placeholder | lost:
        del remaining[path]
    returned = {
        path for path in recorded - with_placeholder - lost if root.fingerprint(path) is not None
    }
    if with_placeholder - recorded or lost or returned:
        with ledger.transaction():
            ledger.journal.placeholders.remove(lost | returned)
            ledger.journal.placeholders.update(dict.fromkeys(with_placeholder, True))
            ledger.forget(lost)
    return remaining, bool(lost)
