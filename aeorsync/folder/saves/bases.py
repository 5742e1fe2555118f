"""Bases a save on the version that the program had open, not on the one that was on the disk.

When a download replaces a version that a program may have open, the journal keeps that version
(`OpenVersion`). Further downloads leave it there. The next save of the path is then judged:

    the download was                         the save is based on
    ----------------                         --------------------
    read before the save                     the download
    not read                                 the open version, so the server keeps both
    perhaps read, and replaced at once       the open version: nobody reopens and edits that fast
    perhaps read otherwise                   the download

A save that loses nothing is always based on the download: one that only appends to it or changes
its metadata, and one that puts the content of a conflict copy in its place. While the path is
in conflict, a save that would be based on the open version gets no base, and replaces nothing.

A watching client assumes that a program may have a file open for a week after its last use. A
single run requires a read since the last write, so that scripts can overwrite their own files
between runs. `saves.reads` supplies the evidence.

A download waits briefly for a program that is reading the file. KeePassXC keeps a database open
while it unlocks it, and then reads it again for the checksum with which it detects later changes.

The record is written together with the download's synced state. After a crash between the rename
and that record, a save is based on the download.
"""

import heapq
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError
from aeorsync.folder.disk.file_content import hash_file
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.ledger.journal import OpenVersion
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import remote
from aeorsync.folder.model.local import SyncedState
from aeorsync.folder.model.steps import Upload
from aeorsync.folder.saves.reads import MAX_WATCHED_FILES, DiskReads, ReadEvidence
from aeorsync.folder.scan.program_files import is_git_bookkeeping
from aeorsync.runtime.clock import WallClock

_SECOND_NS: Final = 1_000_000_000
_MAX_OPEN_NS: Final = 7 * 86_400 * _SECOND_NS
_MIN_REOPEN_NS: Final = 5 * _SECOND_NS
"""A person needs longer than this to reopen, edit and save a file."""
MAX_READER_WAIT_S: Final = 5.0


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

    def prepare_replacement(
        self, path: str, synced: SyncedState | None, content: bytes, location: str
    ) -> bool:
        """Prepare to replace the synced version with ``content``, which is at ``location``.

        Return False if the replacement has to wait for a reader.
        """
        self._unrecorded.pop(path, None)
        if synced is None or synced.kind is not Kind.FILE or synced.content == content:
            return True
        if is_git_bookkeeping(path):  # it keeps one version in any case
            return True
        now_ns, record = self._clock.now_ns(), self._records.get(path)
        if not (
            record is not None
            and record.downloaded == synced.content
            and self._reads.was_read(path, synced) is False
        ):
            used_ns = (
                self._reads.last_use_ns(path, synced, now_ns)
                if self.is_watching
                else self._reads.last_read_ns(path, synced)
            )
            record = OpenVersion(synced.base, synced.content, synced.fingerprint.size, used_ns)
        if not record.base or record.content == content or now_ns - record.used_ns > _MAX_OPEN_NS:
            return True
        if self.is_watching and self._waits_for_reader(path):
            return False
        is_unobserved = self.is_watching and not self._reads.watch(path, location)
        self._unrecorded[path] = replace(
            record, downloaded=content, unread_until_ns=is_unobserved * (now_ns + _MIN_REOPEN_NS)
        )
        return True

    def record_replacements(self, states: Mapping[str, SyncedState | None]) -> None:
        """Store the open versions of installed downloads, in the transaction of their states."""
        if not self._unrecorded:
            return
        changed = {path: self._unrecorded.pop(path) for path in self._unrecorded.keys() & states}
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
        return [
            replace(upload, base=self._safe_base(upload.path, record), is_conflict=True)
            if upload.base
            and upload.fingerprint.kind is Kind.FILE
            and (record := self._checked_record(upload.path, upload.synced))
            and record.is_overwritten
            and not self._loses_nothing(upload, record)
            else upload
            for upload in uploads
        ]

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

    def _safe_base(self, path: str, record: OpenVersion) -> str:
        """Return the base of a save, or none if it could replace one side of a conflict.

        That the program had the version open is only a guess, and must not cost that version.
        """
        pending = remote.decode(self._ledger.pending_at(path) or b"")
        is_in_conflict = path in self._ledger.journal.conflicts or (pending and pending.losers)
        return "" if is_in_conflict else record.base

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

    def _loses_nothing(self, upload: Upload, record: OpenVersion) -> bool:
        """Whether a save contains the whole download, or chooses a conflict copy instead."""
        size = 0 if upload.synced is None else upload.synced.fingerprint.size
        # If the download removed lines at the end, a save of the open version starts with it too.
        may_be_appended = upload.fingerprint.size == size or size >= record.size
        copies = {copy.content for copy in self._ledger.copies_of(upload.path).values()}
        with (
            suppress(AeorError),
            self._root.open_parent(upload.path) as (folder, name),
            folder.open(name) as handle,
        ):
            return (may_be_appended and hash_file(handle, size) == record.downloaded) or (
                bool(copies) and hash_file(handle) in copies
            )
        return False
