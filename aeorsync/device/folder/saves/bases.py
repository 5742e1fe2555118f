"""Bases a save on the version that the program had open, not on the one that was on the disk.

When a download replaces a version that a program may have open, the journal keeps that version
(`OpenVersion`). Further downloads leave it there. The next save of the path is then judged:

    the download was                         the save is based on
    ----------------                         --------------------
    read before the save                     the download
    not read                                 the open version, so the server keeps both
    perhaps read, and replaced at once       the open version: nobody reopens and edits that fast
    perhaps read otherwise                   the download

A write that cannot come from the open version is always based on the download:

    it only appends to the download, or changes its metadata
    it puts the content of a conflict copy in its place
    git has written it (`saves.git_writes`)
    it is dated before the open version arrived, as a file from an archive is
    the computer has restarted since a program can have loaded the open version
    in a mount, its program started after the download, and no earlier reader was running

While the path is in conflict, a save that would be based on the open version gets no base, and
replaces nothing.

A watching client assumes that a program may have a file open for a week after its last use. A
single run requires a read since the last write, so that scripts can overwrite their own files
between runs. `saves.reads` supplies the evidence.

A download waits briefly for a program that is reading the file. KeePassXC keeps a database open
while it unlocks it, and then reads it again for the checksum with which it detects later changes.

The record is written together with the download's synced state. After a crash between the rename
and that record, a save is based on the download.

A save from the open version is also mistaken for an edit of the download in these rare cases. The
history keeps the download.

- The save rewrites only the last lines of the file, and the download had removed those lines.
- Another program has appended to the download.
- The file is in a mount, and its directory was renamed.
- Downloads have replaced `reads.MAX_WATCHED_FILES` other files that were used more recently.
- The file was deleted and created again while the program had it open.
- The client was killed right after it put the download in place.
- The program overwrites the file and at once reads it back, while the client is reading the
  download too, as it does after a ``chmod``.
"""

import heapq
import zlib
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from aeorsync.core.times import DAY_S, NS_PER_S
from aeorsync.device.folder.disk.file_content import hash_file
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.journal import OpenVersion
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.model.steps import Upload
from aeorsync.device.folder.saves.git_writes import is_written_by_git
from aeorsync.device.folder.saves.reads import MAX_WATCHED_FILES, DiskReads, ReadEvidence
from aeorsync.device.folder.scan.program_files import is_git_bookkeeping
from aeorsync.errors import AeorError
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files, processes

_DAY_NS: Final = DAY_S * NS_PER_S
_MAX_OPEN_NS: Final = 7 * _DAY_NS
_MIN_REOPEN_NS: Final = 5 * NS_PER_S
"""A person needs longer than this to reopen, edit and save a file."""
MAX_READER_WAIT_S: Final = 5.0
_MTIME_PRECISION_NS: Final = 2 * NS_PER_S
_COMPARED_BYTES: Final = 64 * 1024
_COMPARED_LINES: Final = 32


class SaveBases:
    """Tracks the versions that programs may have open. Blocking; for one thread at a time.

    Attributes:
        is_watching: Whether the client keeps running, and so can observe files.
    """

    def __init__(
        self, root: SafeRoot, ledger: Ledger, clock: WallClock, reads: ReadEvidence | None = None
    ) -> None:
        self.is_watching = False
        self._root = root
        self._ledger = ledger
        self._records = ledger.journal.open_versions
        self._clock = clock
        self._reads = reads or DiskReads(root)
        self._unrecorded: dict[str, OpenVersion] = {}
        self._waiting_since: dict[str, float] = {}
        uptime_s = processes.uptime_s()
        self._booted_ns = 0 if uptime_s is None else clock.now_ns() - int(uptime_s * NS_PER_S)

    def prepare_replacement(
        self, path: str, synced: SyncedState | None, content: bytes, location: str
    ) -> bool:
        """Prepare to replace the synced version with ``content``, which is at ``location``.

        Return False if the replacement has to wait for a reader.
        """
        self._unrecorded.pop(path, None)
        if synced is None or not synced.is_file or synced.content == content:
            return True
        if is_git_bookkeeping(path):  # it keeps one version in any case
            return True
        now_ns, record = self._clock.now_ns(), self._records.get(path)
        if not (
            record is not None
            and record.downloaded == synced.content
            and self._reads.was_read(path, synced) is False
        ):
            record = self._open_version(path, synced, now_ns)
        if record is None or record.content == content or now_ns - record.used_ns > _MAX_OPEN_NS:
            return True
        if self.is_watching and self._waits_for_reader(path):
            return False
        is_unobserved = self.is_watching and not self._reads.watch(path, location)
        self._unrecorded[path] = replace(
            record,
            downloaded=content,
            unread_until_ns=is_unobserved * (now_ns + _MIN_REOPEN_NS),
        )
        return True

    def record_replacements(self, states: Mapping[str, SyncedState | None]) -> None:
        """Store the open versions of installed downloads, in the transaction of their states."""
        if not self._unrecorded:
            return
        changed = {
            path: replace(self._unrecorded.pop(path), replaced_ns=self._clock.now_ns())
            for path in self._unrecorded.keys() & states
        }
        if not changed:
            return
        records = self._records.all() | changed
        excess = max(len(records) - MAX_WATCHED_FILES, 0)
        dropped = heapq.nsmallest(excess, records, key=lambda path: records[path].used_ns)
        self._records.update({**changed, **dict.fromkeys(dropped)})

    def correct_uploads(self, uploads: list[Upload]) -> list[Upload]:
        """Return the uploads, each based on the version that its program had open."""
        if not self._records:
            return uploads
        return [self._corrected(upload) for upload in uploads]

    def update(self, paths: Iterable[str] | None) -> None:
        """Store the evidence about these paths, or about all, and release what is not needed.

        The evidence would be lost if the client stopped before the server is reachable again.
        """
        recorded = self._records.all() if paths is None else filter(self._records.get, paths)
        checked = {
            path: self._checked_record(path, self._ledger.synced_state(path)) for path in recorded
        }
        if checked:
            with self._ledger.transaction(durable=False):
                self._records.update(checked)
        elif paths is not None and not self._unrecorded:
            return
        self._unrecorded.clear()
        self._reads.retain(
            {
                path: synced.fingerprint.inode
                for path, record in self._records.all().items()
                if not record.is_overwritten and (synced := self._ledger.synced_state(path))
            }
        )

    def close(self) -> None:
        """Store all evidence if the ledger can be written, and stop observing files."""
        try:
            with suppress(AeorError):
                self.update(None)
        finally:
            self._reads.retain({})

    def _open_version(self, path: str, synced: SyncedState, now_ns: int) -> OpenVersion | None:
        """Describe the synced version, unless no program has used it recently."""
        read_ns = self._reads.last_read_ns(path, synced)
        used_ns = self._reads.last_use_ns(path, synced, now_ns) if self.is_watching else read_ns
        if now_ns - used_ns > _MAX_OPEN_NS:
            return None
        file = synced.fingerprint
        lines = self._last_lines(path, 0, file.size)[-_COMPARED_LINES:]
        return OpenVersion(
            synced.base,
            synced.content,
            file.size,
            used_ns,
            # For a day after a read, further reads do not change the access time.
            loaded_before_ns=min(now_ns, max(used_ns, read_ns + _DAY_NS)),
            last_lines=tuple((len(line), zlib.crc32(line)) for line in lines),
            mtime_ns=file.mtime_ns,
            ctime_ns=file.ctime_ns,
        )

    def _corrected(self, upload: Upload) -> Upload:
        synced = upload.synced
        is_edit = upload.base or upload.edited_from
        if synced is None or not is_edit or not upload.fingerprint.is_file:
            return upload
        record = self._checked_record(upload.path, synced)
        if record is None or not record.is_overwritten:
            return upload
        with suppress(AeorError):
            if self._is_independent(upload, synced.fingerprint, record):
                return upload
        stale = replace(upload, base="", edited_from=b"", is_conflict=True)
        pending = self._ledger.pending_state(upload.path)
        if upload.path in self._ledger.journal.conflicts or (pending and pending.losers):
            return stale  # the open version is only a guess, and must not cost a side
        if not record.base:  # a move or a new signing key has made its ETag invalid
            return replace(stale, edited_from=record.content)
        return replace(stale, base=record.base)

    def _waits_for_reader(self, path: str) -> bool:
        now = self._clock.monotonic()
        since = self._waiting_since.pop(path, now)
        if now - since >= MAX_READER_WAIT_S or not self._reads.is_open(path):
            return False
        self._waiting_since[path] = since
        return True

    def _checked_record(self, path: str, synced: SyncedState | None) -> OpenVersion | None:
        """Return a path's record according to the current evidence, or None if it has ended."""
        record = self._records.get(path)
        if record is None or synced is None or synced.content != record.downloaded:
            return None
        try:
            fingerprint = self._root.fingerprint(path)
        except AeorError:  # the scan reports it
            return record
        # While the file is missing, a program may be about to create it again.
        is_changed = fingerprint is not None and not fingerprint.equals_ignoring_ctime(
            synced.fingerprint
        )
        if record.is_overwritten and (is_changed or fingerprint is None):
            return record
        if self.is_watching and not is_changed and not record.unread_until_ns:
            self._reads.watch(path, path)  # after a restart
        was_read = self._reads.was_read(path, synced)
        if fingerprint is not None and is_changed:
            if was_read is None:
                was_read = fingerprint.ctime_ns >= record.unread_until_ns
            return None if was_read else replace(record, is_overwritten=True)
        if self._clock.now_ns() < record.unread_until_ns:
            return record  # the read may have been this client's own
        is_expired = self._clock.now_ns() - record.used_ns > _MAX_OPEN_NS
        return None if was_read or is_expired else replace(record, is_overwritten=False)

    def _is_independent(self, upload: Upload, download: Fingerprint, record: OpenVersion) -> bool:
        """Whether a write cannot come from the open version. See the module docstring."""
        path = upload.path
        saved = upload.fingerprint
        if record.loaded_before_ns and record.loaded_before_ns < self._booted_ns < saved.ctime_ns:
            return True
        if record.replaced_ns and self._reads.is_written_afresh(
            path, saved.inode, record.replaced_ns
        ):
            return True
        if self._is_appended(upload, download, record):
            return True
        content = self._hash(path)
        if any(copy.content == content for copy in self._ledger.copies_of(path).values()):
            return True
        is_undo = content == record.content
        # Some editors give a changed document the date that it had.
        has_kept_date = not is_undo and abs(saved.mtime_ns - record.mtime_ns) < _MTIME_PRECISION_NS
        if saved.mtime_ns < min(record.ctime_ns, saved.ctime_ns) and not has_kept_date:
            return True
        return saved.inode != download.inode and is_written_by_git(
            self._root, path, saved, is_undo=is_undo
        )

    def _is_appended(self, upload: Upload, download: Fingerprint, record: OpenVersion) -> bool:
        """Whether a save starts with the download, and brings back no line that it removed."""
        saved = upload.fingerprint
        if self._hash(upload.path, download.size) != record.downloaded:
            return False
        if saved.size == download.size or download.size >= record.size:
            return True
        if saved.inode != download.inode or saved.size - download.size > _COMPARED_BYTES:
            return False
        added = self._last_lines(upload.path, download.size, saved.size)
        return bool(added and record.last_lines) and not any(
            zlib.crc32(line[:length]) == checksum
            for line in added
            for length, checksum in record.last_lines
        )

    def _hash(self, path: str, max_bytes: int | None = None) -> bytes:
        with self._root.open_parent(path) as (folder, name), folder.open(name) as handle:
            return hash_file(handle, max_bytes)

    def _last_lines(self, path: str, start: int, end: int) -> list[bytes]:
        """Return the non-empty lines at the end of a range, or none unless it is readable text."""
        start = max(start, end - _COMPARED_BYTES)
        with (
            suppress(AeorError),
            self._root.open_parent(path) as (folder, name),
            folder.open(name) as handle,
        ):
            data = files.read_at(handle, end - start, start)
            if b"\0" not in data:
                return [line for line in data.splitlines() if line]
        return []
