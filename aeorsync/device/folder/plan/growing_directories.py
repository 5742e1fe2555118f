"""Postpones the upload of a new directory until it has stopped growing.

``cp -r``, ``tar`` and ``git clone`` write files in any order, so a secret may arrive before the
ignore file that covers it. A directory is *new* if nothing in it was ever synced. It waits

    while entries are added to it    until none was added for `QUIET_PERIOD_S`, and at most
                                     `MAX_WAIT_S` in total
    while a file in it is written    at most `MAX_WRITING_S` after the last entry was added

A renamed directory, or one with synced entries that were moved into it, is no copy and does not
wait: the server learns of a move only if both of its halves arrive together. Nor does a new
directory inside a synced ``.git``: the references and the deletions of ``git gc`` must not arrive
before the objects.

A directory that was moved into the folder whole is complete, and does not wait either. A move sets
the change time of that directory alone. A copy can backdate the directory's modification time, but
not the change times of the files that it has just written.

A single run waits only for a directory that changes during the run. A mount does not wait
while its disk is full, because only uploads can free it.
"""

import os
from collections import defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import Final

from aeorsync.core.times import NS_PER_S
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.local import Fingerprint, LocalChanges
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.scan.program_files import GIT
from aeorsync.device.folder.scan.same_file import is_same_file
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files

QUIET_PERIOD_S: Final = 2.0
MAX_WRITING_S: Final = 30.0
MAX_WAIT_S: Final = 600.0

_Entries = dict[str, Fingerprint]


class GrowingDirectories:
    """Remembers which new directories of one folder are waiting. For one thread at a time."""

    def __init__(self) -> None:
        self._waiting_since: dict[str, float] = {}

    def find_waits(
        self,
        context: PassContext,
        clock: WallClock,
        local_changes: LocalChanges,
        scanned: Collection[str] | None,
        *,
        is_watching: bool,
    ) -> list[Wait]:
        """Return a wait for each new directory that is still growing.

        ``scanned`` are the paths that were scanned, or None for all. Blocking.
        """

        def is_whole(top: str) -> bool:
            return scanned is None or any(
                ancestor in scanned for ancestor in local.path_and_ancestors(top)
            )

        directories = _group_by_new_directory(context.ledger, local_changes)
        moves = _MoveDetector(context.root, local_changes if directories else {})
        growing, now = dict[str, Wait](), clock.monotonic()
        for top, entries in directories.items():
            seconds = 0.0
            if now - self._waiting_since.get(top, now) < MAX_WAIT_S:
                is_strict = is_watching or top in self._waiting_since
                seconds = _seconds_to_wait(context, clock, top, entries, is_strict=is_strict)
                if top in self._waiting_since and not is_whole(top):
                    seconds = QUIET_PERIOD_S  # it may be growing elsewhere
            if seconds > 0 and not moves.any_moved_into(entries):
                self._waiting_since.setdefault(top, now)
                growing[top] = Wait(waits.STILL_WRITTEN, top, covers=entries, seconds=seconds)
        for top in self._waiting_since.keys() - growing.keys():
            if is_whole(top):
                del self._waiting_since[top]
        return list(growing.values())


class _MoveDetector:
    """Recognizes synced files and directories under new paths."""

    def __init__(self, root: SafeRoot, local_changes: LocalChanges) -> None:
        synced = {
            path: change.synced
            for path, change in local_changes.items()
            if change.synced is not None
        }
        self._root = root
        self._files = {
            state.fingerprint.inode: (path, state.fingerprint)
            for path, state in synced.items()
            if not state.is_folder
        }
        self._ids = set(map(directory_ids.stored_directory_id, synced.values())) - {
            directory_ids.UNKNOWN
        }

    def any_moved_into(self, entries: _Entries) -> bool:
        """Whether any of these new entries was synced under another path. Blocking."""
        folders = (
            [path for path, fingerprint in entries.items() if is_folder(fingerprint)]
            if self._ids
            else []
        )
        return any(
            is_same_file(self._root, old=self._files[fingerprint.inode], new=(path, fingerprint))
            for path, fingerprint in entries.items()
            if fingerprint.inode in self._files
        ) or not self._ids.isdisjoint(directory_ids.read_ids(self._root, folders).values())


def _group_by_new_directory(ledger: Ledger, local_changes: LocalChanges) -> dict[str, _Entries]:
    """Return the new entries of each outermost new directory, the directory itself included."""
    tops: dict[str, str] = {"": ""}
    directories: dict[str, _Entries] = defaultdict(dict)
    for path, change in local_changes.items():
        if change.fingerprint is None or not change.is_untracked:
            continue
        folder = path if is_folder(change.fingerprint) else local.parent(path)
        for ancestor in () if folder in tops else local.paths_down_to(folder):
            if ancestor not in tops:
                tops[ancestor] = tops[local.parent(ancestor)] or (
                    "" if ledger.has_entries(ancestor) else ancestor
                )
        if (top := tops[folder]) and GIT not in top.split("/")[:-1]:
            directories[top][path] = change.fingerprint
    return directories


def _seconds_to_wait(
    context: PassContext, clock: WallClock, top: str, entries: _Entries, *, is_strict: bool
) -> float:
    """Return how long a directory still has to be quiet; 0 or less if it has been.

    Without ``is_strict``, only changes since the pass began count.
    """
    # A time in the future comes from before the clock was set back.
    latest_ns = clock.now_ns() + QUIET_PERIOD_S * NS_PER_S

    def newest(times_ns: Iterable[int]) -> int:
        return max((time_ns for time_ns in times_ns if time_ns <= latest_ns), default=0)

    directories = _stat_directories(context.root, top, entries)
    touched = added = newest(status.st_ctime_ns for status in directories.values())
    if top in directories and _may_be_moved_in(context, directories[top], entries):
        inner = (status.st_ctime_ns for path, status in directories.items() if path != top)
        added = newest([min(directories[top].st_mtime_ns, directories[top].st_ctime_ns), *inner])
    written = newest(fingerprint.ctime_ns for fingerprint in entries.values())
    is_written_too_long = written - touched >= MAX_WRITING_S * NS_PER_S
    last = touched if is_written_too_long else max(added, written)
    if not is_strict and last <= context.began_ns:
        return 0.0
    return min(QUIET_PERIOD_S, QUIET_PERIOD_S + (last - context.began_ns) / NS_PER_S)


def _stat_directories(root: SafeRoot, top: str, entries: _Entries) -> dict[str, os.stat_result]:
    """Return the metadata of a new directory and of those in it, unless they have vanished."""
    paths = {top}.union(
        path if is_folder(fingerprint) else local.parent(path)
        for path, fingerprint in entries.items()
    )
    statuses = {}
    with root.open_directory() as directory:
        for path in paths:
            with suppress(OSError):
                statuses[path] = files.stat(path, directory.handle)
    return statuses


def _may_be_moved_in(context: PassContext, top: os.stat_result, entries: _Entries) -> bool:
    """Whether a new directory's own change time may be ignored, as that of a move.

    Its files must be able to reveal a copy instead. So the disk must record change times, and the
    scan must have seen the directory as it is now.
    """
    has_files = not all(map(is_folder, entries.values()))
    is_unchanged_since_scan = top.st_ctime_ns <= context.began_ns
    return has_files and is_unchanged_since_scan and bool(context.root.volume.has_change_time)
