"""Finds the local paths that differ from their synced state.

A scan lists every directory and calls `stat` for every entry, since nothing else reveals what a
program did. It reads only files whose fingerprint has changed. Names are sorted, with a directory
before its contents, so two scans of the same state give the same result.

    the directory's listing         action
    -----------------------         ------
    has the digest in the ledger    none: its rows are not read (`Ledger.listing_digest`)
    has another digest              it is compared with its rows, slice by slice

    the entry                       action
    ---------                       ------
    matches its row                 none, unless the row is racy: then as below
    a file, new times or inode      it is read. The same content means it was only touched
    a new file, or a new size       it is read when it is uploaded (`LocalChange.is_unread`)
    a symlink, new times            its target is read
    missing, or of another kind     everything that was synced below it is missing too

A file that changes while it is read is skipped and reported, and the next scan finds it. Invalid
names, special files, unreadable entries, cloud placeholders, and links on a disk that cannot sync
them are also skipped and reported. Automatic exclusions, such as another file system, are skipped
and collected (`Scan.exclusions`). A skipped path never counts as deleted.

Memory use is bounded by the largest single directory: its names, and the stats of one slice.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core import internal_files
from aeorsync.core.batches import batched
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.model.local import (
    Fingerprint,
    LocalChange,
    SyncedState,
)
from aeorsync.device.folder.scan import listing
from aeorsync.device.folder.scan.comparison import DirectoryComparison
from aeorsync.device.folder.scan.ignore import Ignore
from aeorsync.device.folder.scan.same_file import MAX_DUPLICATES
from aeorsync.device.folder.scan.spellings import Spellings
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files
from aeorsync.system.interface.files import FileInUseError

DISK_EXCLUSION: Final = "disk"
"""The exclusion kind of a separate file system. See `Scan.exclusions`."""
PRIVATE_EXCLUSION: Final = "private folder"
"""The exclusion kind of a folder that only its own encrypted sync may upload."""
_FLUSH_BATCH_SIZE: Final = 512
_MAX_SINGLE_LOOKUPS: Final = 4096
"""After this many lookups of a content, one query for all duplicates is cheaper."""
_MAX_OPEN_DEPTH: Final = 64
"""Levels of folders that are held open; deeper ones are opened again from the root."""


class _DirectoryFrame(msgspec.Struct):
    """An open directory on the scan's stack."""

    folder: Directory
    rules: Ignore
    subdirectories: Iterator[str] = msgspec.field(default_factory=lambda: iter(()))

    def close(self) -> None:
        if self.folder.handle >= 0:
            os.close(self.folder.handle)
        self.folder.handle = -1


class Scan:
    """A scan of the whole folder or of some paths. Blocking. For one thread at a time.

    Attributes:
        temp_files: Paths of the temporary files found.
        exclusions: Paths to exclude automatically (`local_checks.exclusions`), each with its kind:
            `DISK_EXCLUSION`, `PRIVATE_EXCLUSION` or an `InternalFileKind`.
        ignore_texts: The ignore files found. See `Ignore.texts`.
        unread: Paths that could not be read or listed, or that changed while they were read.
        invalid_name_parents: The directories in which invalid names were skipped.
        refreshed: Paths with a new fingerprint but unchanged content and mtime, each with the new
            fingerprint and whether it is racy.
        remote_names: By directory, the server's spellings of entries that have no synced state.
            They are set before a full scan of a disk that does not preserve names.
    """

    def __init__(
        self,
        root: SafeRoot,
        ledger: Ledger,
        rules: Ignore,
        clock: WallClock,
        on_problem: Callable[[Problem], None],
    ) -> None:
        """Prepare the scan. ``on_problem`` is called for each skipped path."""
        self._root = root
        self.ignore_texts: dict[str, list[str]] = {}
        self._rules = replace(rules, texts=self.ignore_texts)
        self._on_problem = on_problem
        self._clean_digests: list[tuple[str, bytes]] = []
        self._aliases: set[str] = set()
        self._duplicate_lookups = 0
        self._duplicated_contents: set[bytes] | None = None
        self.ledger = ledger
        self.clock = clock
        self.has_copies = bool(ledger.conflict_copies())
        self.temp_files: list[str] = []
        self.exclusions: dict[str, str] = {}
        self.unread: set[str] = set()
        self.invalid_name_parents: set[str] = set()
        self.refreshed: list[tuple[str, Fingerprint, bool]] = []
        self.remote_names: dict[str, list[str]] = {}

    def all_changes(self) -> Iterator[LocalChange]:
        """Yield all local changes.

        Raises:
            RootGoneError: The folder no longer exists. Changes yielded earlier are invalid.
            UnavailableError: The folder itself or the ledger cannot be accessed.
        """
        self._root.require_present()
        yield from self._walk(self._open_root())
        self._root.require_present()
        self._flush_to_ledger()

    def changes_at(
        self, paths: Iterable[str], *, with_contents: bool = True
    ) -> Iterator[LocalChange]:
        """Yield the local changes at the given paths, and ``with_contents`` those below them.

        Raises the same errors as `all_changes`.
        """
        self._root.require_present()
        done: set[str] = set()
        if self._root.may_conflate_names:
            spellings = Spellings(self._root, self.ledger)
            paths, self._aliases = spellings.paths_to_scan(paths), spellings.aliases
        for path, named in sorted(self._group_by_folder(paths).items()):
            if local.is_within(path, done):
                continue
            frame = self._open_path(path)
            if frame is None:
                continue
            if with_contents:
                yield from self._walk(frame, named)
                done.update(local.join(path, name) for name in named)
            else:
                with closing(frame):
                    yield from self._compare_named_entries(frame, named)
        self._root.require_present()
        self._flush_to_ledger()

    def has_new_mode(self, synced: SyncedState, mode: int) -> bool:
        """Whether the read permissions of a file, which has ``mode`` now, were changed."""
        permissions = synced.permissions
        return permissions is not None and permissions.is_changed(mode) and self._root.has_modes

    def is_moved_duplicate(self, synced: SyncedState, now: Fingerprint) -> bool:
        """Whether an equal synced file has left its own path to replace this one."""
        if synced.fingerprint.inode == now.inode or synced.fingerprint[:3] != now[:3]:
            return False
        if not self._may_have_duplicate(synced.content):
            return False
        for path, duplicate in self.ledger.find_by_content(synced.content, MAX_DUPLICATES):
            if duplicate.fingerprint.inode == now.inode:
                remaining = self._root.fingerprint(path)
                return remaining is None or remaining.inode != now.inode  # else it is a hard link
        return False

    def report_skipped(self, path: str, reason: ProblemReason, message: str) -> None:
        """Report a path that is left out."""
        shown = local.printable(path)
        if reason in {ProblemReason.UNREADABLE, ProblemReason.DISK, ProblemReason.CHANGING}:
            self.unread.add(path)
        elif reason is ProblemReason.NAME:
            self.invalid_name_parents.add(local.parent(path))
        self._on_problem(Problem(shown, reason, f"{shown or 'the folder'} {message}"))

    def report_os_error(self, path: str, error: OSError) -> None:
        """Report a path for which the system returned an error."""
        if isinstance(error, FileInUseError):
            text = "is in use by another program; it will be checked again"
            self.report_skipped(path, ProblemReason.CHANGING, text)
        elif isinstance(error, PermissionError):
            self.report_skipped(
                path, ProblemReason.UNREADABLE, "may not be read; change its permissions"
            )
        elif isinstance(error, FileNotFoundError | NotADirectoryError):
            self.report_skipped(
                path, ProblemReason.CHANGING, "changed during the scan; it will be checked again"
            )
        else:
            reason = error.strerror or str(error)
            self.report_skipped(
                path, ProblemReason.DISK, f"cannot be read ({reason}); it was left as it is"
            )

    def _may_have_duplicate(self, content: bytes) -> bool:
        """Whether other files may have a content. A copied folder calls this for every file."""
        self._duplicate_lookups += 1
        if self._duplicate_lookups <= _MAX_SINGLE_LOOKUPS:
            return True
        if self._duplicated_contents is None:
            self._duplicated_contents = self.ledger.duplicated_contents()
        return content in self._duplicated_contents

    def _group_by_folder(self, paths: Iterable[str]) -> dict[str, set[str]]:
        """Return the folders to compare, each with the names in it that are to be walked."""
        folders: dict[str, set[str]] = {}
        gone: dict[str, str] = {"": ""}
        for path in paths:
            # If a folder above the path is gone, compare where the topmost missing one was.
            first = self._topmost_missing_folder(local.parent(path), gone) or path
            folders.setdefault(local.parent(first), set()).update({local.name(first)} - {""})
        return folders

    def _topmost_missing_folder(self, folder: str, known: dict[str, str]) -> str:
        """Return the topmost missing folder on the way to a folder; empty when none is missing."""
        ancestors: list[str] = []
        while folder not in known:
            ancestors.append(folder)
            folder = local.parent(folder)
        for one in reversed(ancestors):
            is_there = known[folder] or self._root.fingerprint(one) == local.FOLDER_FINGERPRINT
            known[one] = known[folder] or ("" if is_there else one)
            folder = one
        return known[folder]

    def _open_root(self) -> _DirectoryFrame:
        with self._root.open_directory() as top, translate_disk_errors(""):
            rules = self._rules.with_ignore_file(top)
            return _DirectoryFrame(Directory(top.settings, os.dup(top.handle), ""), rules)

    def _open_path(self, path: str) -> _DirectoryFrame | None:
        """Open a directory by its path. Return None if it is ignored or cannot be opened."""
        frame = self._open_root()
        for name in path.split("/") if path else ():
            below = None
            if not frame.rules.ignores(name, is_folder=True):
                below = self._open_subfolder(frame, name)
            frame.close()
            if below is None:
                return None
            frame = below
        return frame

    def _walk(self, top: _DirectoryFrame, named: set[str] | None = None) -> Iterator[LocalChange]:
        """Compare a folder and all below it, or only some entries and what is below these."""
        stack = [top]
        try:
            if named:
                yield from self._compare_named_entries(top, named)
            else:
                yield from self._compare_directory(top, len(stack))
            while stack:
                name = next(stack[-1].subdirectories, None)
                if name is None:
                    stack.pop().close()
                elif (below := self._open_subfolder(stack[-1], name)) is not None:
                    stack.append(below)
                    yield from self._compare_directory(below, len(stack))
        finally:
            for frame in stack:
                frame.close()

    def _open_subfolder(self, frame: _DirectoryFrame, name: str) -> _DirectoryFrame | None:
        """Open a folder in a folder; None, and a report, when that is not possible."""
        path = local.join(frame.folder.path, name)
        try:
            if frame.folder.handle < 0:
                handle: int = self._root.open_descriptor(path)
            else:
                handle = files.open_subdirectory(name, frame.folder.handle)
        except OSError as error:
            self.report_os_error(path, error)
            return None
        folder = Directory(frame.folder.settings, handle, path)
        is_other_disk = files.fstat(handle).st_dev != folder.settings.device
        if is_other_disk or frame.rules.is_private(handle):
            os.close(handle)
            self.exclusions[path] = DISK_EXCLUSION if is_other_disk else PRIVATE_EXCLUSION
            return None
        return _DirectoryFrame(folder, frame.rules.for_subdirectory(name, folder))

    def _compare_named_entries(
        self, frame: _DirectoryFrame, named: set[str]
    ) -> Iterator[LocalChange]:
        """Compare some entries of a folder."""
        if self._report_if_locked(frame):
            return
        below: list[str] = []
        names, path = sorted(named), frame.folder.path
        aliases = {local.name(one) for one in self._aliases if local.parent(one) == path}
        for some in map(set, batched(names, listing.STAT_BATCH_SIZE)):
            try:
                if not internal_files.TRIGGER_NAMES.isdisjoint(some) and self._exclude_own_files(
                    frame
                ):
                    return
                since = self.clock.now_ns()
                found = listing.read_named(frame.folder.handle, some - aliases)
            except OSError as error:
                self.report_os_error(frame.folder.path, error)
                return
            comparison = DirectoryComparison(self, frame.folder, frame.rules, since)
            yield from comparison.run_for_names(found, some)
            below += [name for name in found.folders if name not in comparison.skipped_folders]
            self._flush_to_ledger(_FLUSH_BATCH_SIZE)
        frame.subdirectories = iter(self._not_ignored(frame, below))

    def _compare_directory(self, frame: _DirectoryFrame, depth: int) -> Iterator[LocalChange]:
        """Compare one directory, and queue its subdirectories."""
        blocking.raise_if_cancelled()
        folder, rules = frame.folder, frame.rules
        if self._report_if_locked(frame):
            return
        since = self.clock.now_ns()
        try:
            known = None if self._root.preserves_names else self.ledger.entry_names(folder.path)
            if known is not None:
                known += self.remote_names.get(folder.path, ())
            found = listing.read(folder.handle, known)
            digest = listing.digest(found, folder.handle, rules.salt)
        except OSError as error:
            self.report_os_error(folder.path, error)
            return
        if not internal_files.TRIGGER_NAMES.isdisjoint(
            found.non_folders
        ) and self._exclude_own_files(frame, found):
            return
        below = found.folders
        self.temp_files += [local.join(folder.path, name) for name in found.temp_files]
        if digest != self.ledger.listing_digest(folder.path):
            comparison = DirectoryComparison(self, folder, rules, since)
            yield from comparison.run(found)
            below = [name for name in below if name not in comparison.skipped_folders]
            if comparison.is_clean:
                self._clean_digests.append((folder.path, digest))
            self._flush_to_ledger(_FLUSH_BATCH_SIZE)
        frame.subdirectories = iter(self._not_ignored(frame, below))
        if depth > _MAX_OPEN_DEPTH:
            frame.close()

    def _report_if_locked(self, frame: _DirectoryFrame) -> bool:
        """Whether a directory is encrypted and locked. If so, report it."""
        if not files.is_encrypted_and_locked(frame.folder.handle):
            return False
        message = "is encrypted and locked; until you unlock it, nothing there is sent or deleted"
        self.report_skipped(frame.folder.path, ProblemReason.UNREADABLE, message)
        return True

    def _exclude_own_files(
        self, frame: _DirectoryFrame, found: listing.Listing | None = None
    ) -> bool:
        """Exclude aeorsync's own files in a directory. Return whether all of it is excluded."""
        folder = frame.folder
        found = found or listing.read(folder.handle)
        names = {*found.folders, *found.non_folders}

        def head(name: str) -> bytes:
            return folder.read_first_bytes(name, internal_files.HEAD_SIZE)

        whole = internal_files.classify_folder(names, head)
        if whole is not None:
            included = {name for name in names if not frame.rules.ignores(name, is_folder=False)}
            paths = [folder.path] if folder.path else included  # the top cannot be left out itself
            self.exclusions.update(dict.fromkeys(paths, whole.value))
            return True
        for name in internal_files.TRIGGER_NAMES.intersection(found.non_folders):
            own = internal_files.classify_file(name, head)
            if own is not None and not frame.rules.ignores(name, is_folder=False):
                self.exclusions[local.join(folder.path, name)] = own.value
        return False

    def _not_ignored(self, frame: _DirectoryFrame, folders: list[str]) -> list[str]:
        """Return the directories that are not ignored."""
        return [name for name in folders if not frame.rules.ignores(name, is_folder=True)]

    def _flush_to_ledger(self, minimum: int = 1) -> None:
        if len(self._clean_digests) + len(self.refreshed) < minimum:
            return
        with self.ledger.transaction(durable=False):
            for path, fingerprint, is_racy in self.refreshed:
                self.ledger.update_fingerprint(path, fingerprint, is_racy=is_racy)
            self.ledger.store_digests(self._clean_digests)
        self._clean_digests, self.refreshed = [], []
