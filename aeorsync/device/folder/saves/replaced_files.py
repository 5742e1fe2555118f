"""Rescues what programs write to a file after a sync has replaced or deleted it.

Other systems tell whether a program has a file open for writing, and the sync then waits. macOS
does not. There the client keeps such a file open itself. If the file changes, its content becomes
an edited conflict copy, which the next pass uploads as a further version (`conflicts`).

The copy follows the file's directory if that has moved. If the directory is gone, it is created
again, unless a part of its path is in use. That part may have other readers now, so the copy is
then withheld at the top of the folder.

The files that were used last are kept, for `MAX_UNUSED_NS` after their last write. They occupy at
most a quarter of the free space, because the disk cannot reuse their blocks.
"""

import logging
import os
import threading
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Final

from aeorsync.core.copy_names import conflict_copy_name
from aeorsync.core.hashing import hasher
from aeorsync.core.times import DAY_S, NS_PER_S
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.file_content import hash_unchanged_file
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger import withheld_paths
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Event, Noted, Problem, ProblemReason, Report
from aeorsync.device.folder.model.local import ConflictCopy, Fingerprint
from aeorsync.errors import AeorError
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files

MAX_FILES: Final = 64
MAX_UNUSED_NS: Final = DAY_S * NS_PER_S
MIN_RESCUE_INTERVAL_S: Final = 10.0
_MAX_VERSION_WAIT_S: Final = 60.0
_INTERVAL_TO_WORK_RATIO: Final = 10
_FREE_TO_KEPT_RATIO: Final = 4
_COPY_BLOCK_SIZE: Final = 1 << 20


@dataclass(slots=True)
class _KeptFile:
    """An open file that has lost its name.

    Attributes:
        path: The path to whose versions its content belongs.
        parent_id: The ID of that path's directory, if it has one (`disk.directory_ids`).
        saved: Its fingerprint when its content was last synced or rescued.
        used_ns: When it was replaced, or last rescued.
        copy: The path and content hash of its last rescue.
    """

    path: str
    parent_id: int | None
    handle: int
    saved: Fingerprint
    used_ns: int
    copy: tuple[str, bytes] | None = None
    next_rescue_s: float = 0.0

    def changed_fingerprint(self) -> Fingerprint | None:
        """Return the fingerprint if the file was written, and nothing else can show that."""
        with suppress(OSError):
            found = files.fstat(self.handle)
            now = Fingerprint.from_stat(found)
            if now is None or found.st_nlink:
                return None
            if (now.size, now.mtime_ns) != (self.saved.size, self.saved.mtime_ns):
                return now
        return None


class ReplacedFiles:
    """The replaced and deleted files that programs may still write. Blocking and thread-safe."""

    def __init__(self, root: SafeRoot, ledger: Ledger, clock: WallClock) -> None:
        # A network disk keeps an open file under a hidden name, which blocks its directory.
        self.is_needed = not (root.volume.detects_writers or root.volume.is_network)
        self._root = root
        self._ledger = ledger
        self._clock = clock
        self._files: dict[int, _KeptFile] = {}  # by inode
        self._lock = threading.Lock()

    def __len__(self) -> int:
        return len(self._files)

    def keep(self, folder: Directory, name: str, fingerprint: Fingerprint, path: str) -> None:
        """Open a file that is about to be replaced or deleted. It is a version of ``path``."""
        if not (self.is_needed and fingerprint.is_file):
            return
        with self._lock:
            self._drop([fingerprint.inode] if fingerprint.inode in self._files else [])
            parent_id = self._read_directory_id(local.parent(path))
            kept = _KeptFile(path, parent_id, folder.open(name), fingerprint, self._clock.now_ns())
            self._files[fingerprint.inode] = kept
            if len(self._files) > MAX_FILES:
                self._drop(self._list_unchanged()[:1])

    def find_due(self) -> list[str]:
        """Return the paths of the files to rescue now, and close those that are not needed."""
        with self._lock:
            self._drop_surplus()
            return [kept.path for kept in self._files.values() if self._is_due(kept)]

    def rescue(self, report: Report) -> set[str]:
        """Copy the changed files into the folder before a scan. Return the paths of the copies."""
        with self._lock:
            due = filter(self._is_due, self._files.values())
            return {copy for kept in due if (copy := self._rescue_file(kept, report))}

    def close_unchanged(self) -> None:
        """Close the files that have nothing to rescue, so that their disk can be ejected."""
        with self._lock:
            self._drop(self._list_unchanged())

    def close(self) -> None:
        """Rescue the changed files for the next run, and close all."""
        with self._lock:
            for kept in self._files.values():
                self._rescue_file(kept, self._log_problem)
            self._drop(list(self._files))

    def _log_problem(self, event: Event) -> None:
        """Stand in for the report of a pass. Without a log, the message goes to stderr."""
        if isinstance(event, Problem):
            path = local.printable(str(self._root.path / event.path))
            logging.getLogger(__name__).error("%s: %s", path, event.message)

    def _is_due(self, kept: _KeptFile) -> bool:
        overdue_s = self._clock.monotonic() - kept.next_rescue_s
        if overdue_s < 0 or kept.changed_fingerprint() is None:
            return False
        return overdue_s > _MAX_VERSION_WAIT_S or not self._awaits_version(kept)

    def _awaits_version(self, kept: _KeptFile) -> bool:
        """Whether the last copy is uploaded, but cannot be replaced until its ID is known."""
        copy = None if kept.copy is None else self._ledger.copies_of(kept.path).get(kept.copy[0])
        return copy is not None and bool(copy.content) and not copy.version

    def _list_unchanged(self) -> list[int]:
        """Return the files that have nothing to rescue, the least recently written first."""
        inodes = (inode for inode, kept in self._files.items() if not kept.changed_fingerprint())
        return sorted(inodes, key=lambda inode: self._files[inode].saved.ctime_ns)

    def _drop_surplus(self) -> None:
        now_ns, size = self._clock.now_ns(), 0
        for inode in reversed(self._list_unchanged()):
            kept = self._files[inode]
            is_recent = now_ns - kept.used_ns < MAX_UNUSED_NS
            needed = _FREE_TO_KEPT_RATIO * (size + kept.saved.size)
            if is_recent and self._root.has_free_space(needed):
                size += kept.saved.size
            else:
                self._drop([inode])

    def _drop(self, inodes: list[int]) -> None:
        for inode in inodes:
            os.close(self._files.pop(inode).handle)

    def _rescue_file(self, kept: _KeptFile, report: Report) -> str | None:
        if (fingerprint := kept.changed_fingerprint()) is None:
            return None
        began, before = self._clock.monotonic(), kept.copy
        try:
            self._follow_directory(kept)
            copy, _ = kept.copy = self._write_copy(kept, fingerprint)
        except AeorError as error:
            text = (
                "a program has written to the version that the sync replaced, and that cannot be "
                f"copied ({error.message}). Save it in that program under another name"
            )
            report(Problem(kept.path, ProblemReason.DISK, text))
            return None
        finally:
            now = self._clock.monotonic()
            pause = max(MIN_RESCUE_INTERVAL_S, _INTERVAL_TO_WORK_RATIO * (now - began))
            kept.next_rescue_s = now + pause
        kept.saved, kept.used_ns = fingerprint, self._clock.now_ns()
        if before is None or before[0] != copy:
            text = f"a program still writes the version that the sync replaced; see {copy}"
            report(Noted(kept.path, local.printable(text)))
        return copy

    def _read_directory_id(self, path: str) -> int | None:
        return directory_ids.read_ids(self._root, [path]).get(path) if path else None

    def _is_in_place(self, kept: _KeptFile) -> bool:
        """Whether the directory at the file's path is the one that it was in."""
        parent = local.parent(kept.path)
        exists = not parent or self._root.exists(parent)
        return exists and self._read_directory_id(parent) == kept.parent_id

    def _follow_directory(self, kept: _KeptFile) -> None:
        """Update the file's path if its directory has moved, or create that directory again."""
        if self._is_in_place(kept):
            return
        ids = [] if kept.parent_id is None else [kept.parent_id]
        for moved in directory_ids.find_by_ids(self._root, self._ledger, ids):
            if self._read_directory_id(moved) == kept.parent_id:
                kept.path = local.join(moved, local.name(kept.path))
                return
        directories = local.paths_down_to(local.parent(kept.path))
        if not self._root.exists(directories[0]):
            for directory in directories:
                with self._root.open_parent(directory) as (folder, name):
                    folder.make_folder(name)
            kept.parent_id = self._read_directory_id(directories[-1])

    def _write_copy(self, kept: _KeptFile, fingerprint: Fingerprint) -> tuple[str, bytes]:
        """Write a conflict copy or a withheld one, and return its path and content hash."""
        is_in_place = self._is_in_place(kept)
        beside = kept.path if is_in_place else local.name(kept.path)
        with (
            self._root.open_parent(beside) as (folder, original),
            closing(folder.create_staged_file()) as staged,
        ):
            content = hasher()
            while data := files.read_at(
                kept.handle, min(_COPY_BLOCK_SIZE, fingerprint.size - staged.size), staged.size
            ):
                staged.write(data)
                content.update(data)
            staged.set_times_and_mode(
                fingerprint.mtime_ns,
                executable=fingerprint.executable,
                inherited=files.read_metadata(kept.handle),
            )
            staged.sync()
            name, earlier = self._find_earlier_copy(folder, kept) or ("", None)
            if earlier is None:
                taken = {entry.name for entry in files.list_entries(folder.handle)}
                now_ms = self._clock.now_ms()
                name = conflict_copy_name(original, str(fingerprint.inode), now_ms, taken)
            path = local.sibling(beside, name)
            if not is_in_place:
                withheld_paths.add_left_behind(self._ledger, [path])
            installed = folder.install_staged(staged, name, earlier)
            folder.sync()
        if earlier is None and is_in_place:
            # Without content and ctime, the scan finds the copy edited.
            unsent = ConflictCopy(kept.path, "", "", b"", installed._replace(ctime_ns=0))
            self._ledger.add_copy(path, unsent)
        return path, content.digest()

    def _find_earlier_copy(
        self, folder: Directory, kept: _KeptFile
    ) -> tuple[str, Fingerprint] | None:
        """Return the name and fingerprint of the last rescue, unless the user has changed it."""
        if kept.copy is None:
            return None
        name, content = local.name(kept.copy[0]), kept.copy[1]
        path, ledger = local.join(folder.path, name), self._ledger
        if path not in ledger.copies_of(kept.path) and path not in ledger.journal.left_behind:
            return None
        found = folder.fingerprint(name)
        if found is None or not found.is_file:
            return None
        return (name, found) if hash_unchanged_file(folder, name, found) == content else None
