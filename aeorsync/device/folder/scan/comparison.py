"""Compares the entries of one directory with their synced state, for a `scan.Scan`."""

import stat
from bisect import bisect_left
from collections.abc import Callable, Iterator
from collections.abc import Set as AbstractSet
from itertools import groupby
from typing import Any, Protocol

from msgspec.structs import replace

from aeorsync.core.temporary_names import find_other_tool_data
from aeorsync.core.versions import Kind
from aeorsync.device.folder import transfers
from aeorsync.device.folder.disk import file_content, names
from aeorsync.device.folder.disk.directory import IN_CLOUD, Directory
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import (
    FOLDER_FINGERPRINT,
    ConflictCopy,
    Fingerprint,
    LocalChange,
    SyncedState,
)
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME, Ignore
from aeorsync.device.folder.scan.listing import Listing
from aeorsync.errors import StaleError
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files
from aeorsync.system.interface.files import MISSING_STAT, StatFields

type Row = tuple[Any, ...]
"""A row of `Ledger.fingerprints_in_range` without its name."""
type RowsByName = dict[str, Row]


class ScanState(Protocol):
    """The parts of a `scan.Scan` that the comparisons of its directories share."""

    ledger: Ledger
    clock: WallClock
    has_copies: bool
    refreshed: list[tuple[str, Fingerprint, bool]]

    def has_new_mode(self, synced: SyncedState, mode: int) -> bool:
        """Whether the read permissions of a file were changed."""

    def is_moved_duplicate(self, synced: SyncedState, now: Fingerprint) -> bool:
        """Whether an equal synced file has left its own path to replace this one."""

    def report_skipped(self, path: str, reason: ProblemReason, message: str) -> None:
        """Report a path that is left out."""

    def report_os_error(self, path: str, error: OSError) -> None:
        """Report a path for which the system returned an error."""


class DirectoryComparison:
    """Compares one directory with its rows in the ledger.

    Attributes:
        is_clean: Whether all entries are in sync and none is racy. If so, later scans may skip the
            directory while its listing stays the same.
        skipped_folders: Names of subdirectories that must not be entered.
    """

    def __init__(self, scan: ScanState, folder: Directory, rules: Ignore, since_ns: int) -> None:
        """Prepare to compare an open directory, whose listing began at ``since_ns``."""
        self._scan = scan
        self._ledger = scan.ledger
        self._folder = folder
        self._volume = folder.settings.volume
        self._rules = rules
        self._since = since_ns
        has_copies = scan.has_copies and not rules.is_closed
        self._copies = scan.ledger.copies_in(folder.path) if has_copies else {}
        self.is_clean = True
        self.skipped_folders: set[str] = set()

    def run(self, found: Listing) -> Iterator[LocalChange]:
        """Yield the changes in the directory, sorted by name, slice by slice."""
        for name in found.non_utf8_names:
            if not self._rules.ignores(name, is_folder=False):
                self._report_skipped(name, ProblemReason.NAME, "is skipped: the name is not UTF-8")
        start, first, left = 0, "", len(found.non_folders)
        for some, stats in found.stat_batches(self._folder.handle):
            left -= len(some)
            last = some[-1] if left else None
            rows = self._ledger.fingerprints_in_range(self._folder.path, first, last)
            known = {row[0]: row[1:] for row in rows}
            yield from self._compare_non_directories(some, stats, known)
            stop = bisect_left(found.folders, last) if last else len(found.folders)
            yield from self._compare_subdirectories(found.folders[start:stop], known)
            yield from self._scan_removed_entries(known)
            # A very recent entry may change again without getting a new fingerprint.
            if self.is_clean and any(
                local.is_recent_timestamp(fields[3], self._since) for fields in stats
            ):
                self.is_clean = False
            start, first = stop, f"{last}\0"
        yield from self._deleted_conflict_copies(found)

    def run_for_names(self, found: Listing, names: AbstractSet[str]) -> Iterator[LocalChange]:
        """Yield the changes among some entries. ``found`` lists those that exist."""
        known = {
            row[0]: row[1:] for row in self._ledger.fingerprints_by_name(self._folder.path, names)
        }
        yield from self._compare_non_directories(found.non_folders, found.stats or [], known)
        yield from self._compare_subdirectories(found.folders, known)
        yield from self._scan_removed_entries(known)
        yield from self._deleted_conflict_copies(found, names)

    def _compare_non_directories(
        self, some: list[str], stats: list[StatFields], known: RowsByName
    ) -> Iterator[LocalChange]:
        has_patterns = bool(self._rules.salt)
        ignored: list[tuple[str, Row]] = []
        for name, fields in zip(some, stats, strict=True):
            row = known.pop(name, None)
            if row is not None and _matches_row(row, fields):
                if has_patterns and self._rules.ignores(name, is_folder=False):
                    ignored.append((name, row))
                continue
            path = local.join(self._folder.path, name)
            if path not in self._copies and self._rules.ignores(name, is_folder=False):
                self._forget_ignored(name, row)
            else:
                yield from self._compare_non_directory(path, name, fields, row)
        if ignored and not self._rules.is_closed:
            with self._ledger.transaction():
                for name, row in ignored:
                    self._forget_ignored(name, row)

    def _compare_non_directory(
        self, path: str, name: str, fields: StatFields, row: Row | None
    ) -> Iterator[LocalChange]:
        """Yield the change for a non-directory entry that has no row or differs from it."""
        copy = self._copies.pop(path, None)
        if fields == MISSING_STAT:
            self._report_missing_stat(name)
            return
        fingerprint = Fingerprint.from_stat_fields(*fields)
        if fingerprint is None:
            self._report_skipped(
                name, ProblemReason.SPECIAL, "is skipped: it is not a file, folder or link"
            )
            return
        if self._skip_if_unsupported(path, name, fingerprint, is_new=row is None):
            return
        if copy is not None and fingerprint == copy.fingerprint:  # an unchanged conflict copy
            return
        is_synced_path = row is not None and copy is None
        synced = self._ledger.synced_state(path) if is_synced_path else None
        if synced is not None and synced.fingerprint == fingerprint and not synced.is_racy:
            return
        if self._volume.has_placeholders and self._skip_if_in_cloud(name, fingerprint, synced):
            return

        if synced is not None and synced.is_folder:  # the entry has replaced a directory
            yield from self._deletions_below(path)
        mode = fields[0]
        try:
            if change := self._read_if_changed(path, name, mode, fingerprint, synced, copy):
                yield self._mark_dirty(change)
        except OSError as error:
            self._report_os_error(name, error)
        except StaleError:
            self._report_skipped(
                name, ProblemReason.CHANGING, "is changing; the next scan will check it"
            )

    def _skip_if_unsupported(
        self, path: str, name: str, fingerprint: Fingerprint, *, is_new: bool
    ) -> bool:
        """Whether a file or symlink cannot be synced. If so, report it as skipped."""
        name_error = names.path_error(path) if is_new else None
        if name_error is not None:
            self._report_skipped(name, ProblemReason.NAME, f"is skipped: {name_error}")
            return True
        if fingerprint.kind is Kind.SYMLINK and self._volume.has_symlinks is False:
            text = "is skipped: links are not synced from this disk; nothing is deleted"
            self._report_skipped(name, ProblemReason.SPECIAL, text)
            return True
        return False

    def _report_missing_stat(self, name: str) -> None:
        """Report why a listed entry has no stat."""
        if impossible := names.find_impossible_name(name):
            self._report_skipped(name, ProblemReason.NAME, f"is skipped: {impossible[1]}")
            return
        try:
            self._folder.stat(name)
        except OSError as error:
            self._report_os_error(name, error)
        else:
            text = "is being changed; the next scan will check it"
            self._report_skipped(name, ProblemReason.CHANGING, text)

    def _skip_if_in_cloud(self, name: str, now: Fingerprint, synced: SyncedState | None) -> bool:
        """Whether a file is a cloud placeholder. Report it unless it looks like the synced one."""
        try:
            found = self._folder.stat(name)
        except OSError:
            return False  # reading it reports the error
        if found is None or not files.is_placeholder(found):
            return False
        self.is_clean = False
        if synced is None or synced.fingerprint[:3] != now[:3]:
            self._report_skipped(name, ProblemReason.UNREADABLE, f"is skipped: {IN_CLOUD}")
        return True

    def _read_if_changed(
        self,
        path: str,
        name: str,
        mode: int,
        fingerprint: Fingerprint,
        synced: SyncedState | None,
        copy: ConflictCopy | None,
    ) -> LocalChange | None:
        """Read what may have changed, and return it if it did."""
        is_link = stat.S_ISLNK(mode)
        has_new_mode = synced is not None and not is_link and self._scan.has_new_mode(synced, mode)
        is_duplicate = synced is not None and self._scan.is_moved_duplicate(synced, fingerprint)
        must_read = copy is not None or is_link or is_duplicate
        if not must_read and self._can_defer_read(name, synced, fingerprint):
            racy = fingerprint.is_racy(self._since)
            return LocalChange(
                path, fingerprint, synced, is_racy=racy, is_unread=True, has_new_mode=has_new_mode
            )
        now = self._scan.clock.now_ns()
        if is_link:
            target = self._folder.read_link(name)
            if self._folder.fingerprint(name) != fingerprint:
                raise StaleError("it was replaced")
            if (name_error := names.link_target_error(target)) is not None:
                self._report_skipped(name, ProblemReason.NAME, f"is skipped: {name_error}")
                return None
            found = LocalChange(
                path, fingerprint, synced, None, target, copy, fingerprint.is_racy(now)
            )
            value = target.encode()
        else:
            fingerprint, data = file_content.read_file(self._folder, name)
            found = LocalChange(
                path, fingerprint, synced, data, "", copy, fingerprint.is_racy(now)
            )
            value = data.hash
        if copy is not None and copy.content == value:
            self._ledger.add_copy(path, replace(copy, fingerprint=fingerprint))
            self.is_clean = False
            return None
        if copy is not None and copy.is_provisional:
            self._ledger.drop_copy(path)
            found = replace(found, copy=None)
        if has_new_mode or is_duplicate:
            return replace(found, has_new_mode=has_new_mode, is_duplicate_moved_in=is_duplicate)
        if (
            synced is not None
            and value == synced.content
            and has_synced_metadata(synced, fingerprint)
        ):
            self._scan.refreshed.append((path, fingerprint, found.is_racy))
            self.is_clean &= not found.is_racy
            return None
        return found

    def _can_defer_read(self, name: str, synced: SyncedState | None, now: Fingerprint) -> bool:
        """Whether to defer reading a file to the upload: it certainly changed or is large."""
        is_alike = synced is not None and (synced.kind, synced.fingerprint.size) == (
            now.kind,
            now.size,
        )
        if is_alike and now.size <= transfers.MAX_REQUEST_BYTES:
            return False
        return files.is_readable(name, self._folder.handle)

    def _compare_subdirectories(self, some: list[str], known: RowsByName) -> Iterator[LocalChange]:
        for name in some:
            row = known.pop(name, None)
            if self._rules.ignores(name, is_folder=True):
                self._forget_ignored(name, row)
            elif self._rules.is_traversed_only(name):
                self._forget_ignored(name, row, below=False)
            elif row is None or row[0] != Kind.DIRECTORY:
                yield from self._new_folder_change(name)

    def _new_folder_change(self, name: str) -> Iterator[LocalChange]:
        path = local.join(self._folder.path, name)
        name_error = names.path_error(path)
        if name_error is not None:
            self.skipped_folders.add(name)
            self._report_skipped(
                name, ProblemReason.NAME, f"is skipped with all its contents: {name_error}"
            )
            return
        yield self._mark_dirty(
            LocalChange(path, FOLDER_FINGERPRINT, self._ledger.synced_state(path))
        )

    def _scan_removed_entries(self, known: RowsByName) -> Iterator[LocalChange]:
        for name, row in known.items():
            is_folder = row[0] == Kind.DIRECTORY
            if self._rules.ignores(name, is_folder=is_folder):
                self._forget_ignored(name, row)
                continue
            if not self._confirm_missing(name):
                continue
            path = local.join(self._folder.path, name)
            if is_folder and self._rules.is_traversed_only(name):
                self._forget_ignored(name, row, below=False)
            else:
                yield self._record_missing_path(path, self._ledger.synced_state(path))
            if is_folder:
                yield from self._deletions_below(path)

    def _confirm_missing(self, name: str) -> bool:
        """Confirm with `stat` that an unlisted name is missing. Report it if it exists."""
        if names.find_impossible_name(name):  # it cannot be looked up
            self._report_missing_stat(name)
            return False
        try:
            present = self._folder.stat(name)
            if present is None:
                return True
            if names.find_listed_variant(self._folder.handle, name):
                return True  # ``Docs`` became ``docs`` on a case-insensitive disk
        except OSError as error:
            self._report_os_error(name, error)
            return False
        if local.is_recent_timestamp(present.st_ctime_ns, self._since):  # it has just arrived
            self._report_missing_stat(name)
        else:
            text = "exists, but is missing from its folder's listing; nothing is deleted"
            self._report_skipped(name, ProblemReason.DISK, text)
        return False

    def _deletions_below(self, path: str) -> Iterator[LocalChange]:
        """Yield the synced paths below a deleted directory, and drop those now ignored."""
        ledger, ignored = self._ledger, list[str]()
        for folder, entries in groupby(
            ledger.synced_below(path), lambda one: local.parent(one[0])
        ):
            includes = self._inclusion_test(folder)
            for below, synced in entries:
                if includes(local.name(below), synced.is_folder):
                    yield self._record_missing_path(below, synced)
                else:
                    ignored.append(below)
        if ignored and not self._rules.is_closed:
            ledger.forget(ignored)
        for below, copy in ledger.conflict_copies().items():
            if local.is_inside(below, path):
                yield from self._handle_missing_copy(below, copy)

    def _inclusion_test(self, gone: str) -> Callable[[str, bool], bool]:
        """Return a test of whether a name in a deleted directory would be synced."""
        rules, path = self._rules, self._folder.path
        if not rules.salt:
            return lambda *_: True
        for name in gone.removeprefix(path).removeprefix("/").split("/"):
            if rules.ignores(name, is_folder=True):
                return lambda *_: False
            rules, path = rules.for_subdirectory(name, None), local.join(path, name)
            if self._ledger.synced_state(local.join(path, IGNORE_FILE_NAME)) is not None:
                # Its ignore file is gone too, and may have re-included the synced paths.
                return lambda *_: True
        return lambda name, is_folder: rules.includes(name, is_folder=is_folder)

    def _deleted_conflict_copies(
        self, found: Listing, names: AbstractSet[str] | None = None
    ) -> Iterator[LocalChange]:
        """Yield the conflict copies that the listing lacks, among ``names`` or among all."""
        for path, copy in self._copies.items():
            name = local.name(path)
            if names is not None and name not in names:
                continue
            # Something else may have their name by now.
            if name in found.folders or name in found.non_folders or self._confirm_missing(name):
                yield from self._handle_missing_copy(path, copy)

    def _handle_missing_copy(self, path: str, copy: ConflictCopy) -> Iterator[LocalChange]:
        """Yield a copy that the user has deleted; forget one that was never written."""
        if copy.is_provisional:
            self._ledger.drop_copy(path)
            self.is_clean = False
        else:
            yield self._mark_dirty(LocalChange(path, None, copy=copy))

    def _forget_ignored(self, name: str, row: Row | None, *, below: bool = True) -> None:
        """Drop the synced state of an ignored entry, so that it never appears deleted."""
        # In a closed directory it is ignored only until the ignore file is readable again.
        if row is None or self._rules.is_closed:
            return
        path = local.join(self._folder.path, name)
        if find_other_tool_data(path) and self._ledger.pending_at(path) is None:
            # It stays on the server. Like any ignored entry there, it is pending, for the status.
            self._ledger.add_pending({path: remote.encode(remote.RemoteState(Kind(row[0])))})
        if below:
            self._ledger.forget_below(path)
        else:
            self._ledger.forget([path])

    def _record_missing_path(self, path: str, synced: SyncedState | None) -> LocalChange:
        return self._mark_dirty(LocalChange(path, None, synced, was_looked_up=True))

    def _mark_dirty(self, found: LocalChange) -> LocalChange:
        self.is_clean = False
        return found

    def _report_os_error(self, name: str, error: OSError) -> None:
        self.is_clean = False
        self._scan.report_os_error(local.join(self._folder.path, name), error)

    def _report_skipped(self, name: str, reason: ProblemReason, message: str) -> None:
        self.is_clean = False
        self._scan.report_skipped(local.join(self._folder.path, name), reason, message)


def _matches_row(row: Row, fields: StatFields) -> bool:
    """Whether a file or symlink matches its row, and the row is not racy."""
    mode = fields[0]
    if row[6] or row[1:5] != fields[1:]:
        return False
    if stat.S_ISREG(mode):
        return (row[0], row[5]) == (Kind.FILE, bool(mode & stat.S_IXUSR))
    return stat.S_ISLNK(mode) and bool(row[0] == Kind.SYMLINK)


def has_synced_metadata(synced_state: SyncedState, now: Fingerprint) -> bool:
    """Whether kind, mtime and executable bit equal the synced ones, given equal content."""
    synced = synced_state.fingerprint
    return (synced.kind, synced.mtime_ns, synced.executable) == (
        now.kind,
        now.mtime_ns,
        now.executable,
    )
