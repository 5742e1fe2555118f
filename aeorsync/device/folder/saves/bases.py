"""Records the versions that programs may still have open, and whether a download was read.

When a download replaces a version that a program has used, the journal keeps that version
(`OpenVersion`), and `stages.stale_saves` judges the next save with it. A further download adds the
version that it replaces, unless nobody has read that one. A record has no text, only checksums
(`saves.texts`), so a download costs little more. It ends when:

    a save replaces the download, unless it only appends
    the computer has restarted since a program can have loaded the version
    `_MAX_RECORD_AGE_NS` have passed since the download, unless the file is still observed.
    If it has checksums, it only stops requiring a read then

A single run requires a read since the last write before it counts a version as used, so that
scripts can overwrite their own files between runs. It still compares their texts.

A download waits briefly for a program that is reading the file. KeePassXC keeps a database open
while it unlocks it, and then reads it again for the checksum with which it detects later changes.
"""

import heapq
from collections.abc import Container, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from aeorsync.core.text_origin import MAX_EARLIER_VERSIONS, MAX_TEXT_SIZE
from aeorsync.core.thinning import KEEP_VERSIONS_S
from aeorsync.core.times import DAY_S, NS_PER_S
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.journal import OpenVersion
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import Fingerprint, SyncedState
from aeorsync.device.folder.model.steps import DeleteLocal
from aeorsync.device.folder.saves.reads import MAX_WATCHED_FILES, DiskReads, ReadEvidence
from aeorsync.device.folder.saves.texts import read_checksums
from aeorsync.device.folder.scan.program_files import is_git_bookkeeping
from aeorsync.errors import AeorError
from aeorsync.runtime.clock import WallClock
from aeorsync.system import processes

_DAY_NS: Final = DAY_S * NS_PER_S
_MAX_RECORD_AGE_NS: Final = KEEP_VERSIONS_S * NS_PER_S
"""By then the server has dropped the version with which a save would be compared."""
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
        self.reads = reads or DiskReads(root)
        self._root = root
        self._ledger = ledger
        self._records = ledger.journal.open_versions
        self._clock = clock
        self._unrecorded: dict[str, OpenVersion] = {}
        self._has_new_downloads = False
        self._checksummed_count = 0  # since the last `update`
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
        if synced is None or synced.content == content:
            return True
        record = self._record_after_replacement(path, synced, content)
        if record is None:
            return True
        if self.is_watching and record.is_used:
            if self._waits_for_reader(path):
                return False
            record = replace(record, is_observed=self.reads.watch(path, location))
            self._has_new_downloads = True
        is_bulk = self._checksummed_count >= MAX_WATCHED_FILES
        if record.is_used and record.content == synced.content and not is_bulk:
            checksums = read_checksums(self._root, path, synced.fingerprint)
            record = replace(record, checksums=checksums)
            self._checksummed_count += 1
        self._unrecorded[path] = record
        return True

    def record_replacements(self, states: Mapping[str, SyncedState | None]) -> None:
        """Store the open versions of installed downloads, in the transaction of their states."""
        if self._unrecorded and (paths := self._unrecorded.keys() & states):
            now_ns = self._clock.now_ns()
            self._records.update(
                {path: replace(self._unrecorded.pop(path), replaced_ns=now_ns) for path in paths}
            )

    def record_recovered(self, downloads: Mapping[str, SyncedState]) -> None:
        """Store the open versions of downloads that a killed client had installed."""
        now_ns = self._clock.now_ns()
        self._records.update(
            {
                path: replace(record, replaced_ns=now_ns)
                for path, synced in self._ledger.synced_states(downloads).items()
                if synced.content != (content := downloads[path].content)
                if (record := self._record_after_replacement(path, synced, content, now_ns))
            }
        )

    def record_deletions(self, deletes: Sequence[DeleteLocal]) -> None:
        """Store the open versions of files about to be deleted, whose names may be used again."""
        if len(deletes) > MAX_WATCHED_FILES:
            return  # nobody has that many open
        now_ns = self._clock.now_ns()
        self._store(
            {
                path: replace(record, is_used=False, replaced_ns=now_ns)
                for path, synced in self._ledger.synced_states(s.path for s in deletes).items()
                if (record := self._record_after_replacement(path, synced, b""))
            }
        )

    def record_save(self, path: str, record: OpenVersion | None) -> None:
        """Store what a save has changed about a record, or remove it."""
        self._store({path: record})

    def checked_record(self, path: str, synced: SyncedState | None) -> OpenVersion | None:
        """Return a path's record according to the current evidence, or None if it has ended."""
        record = self._valid_record(path, synced)
        if record is None or synced is None or not record.awaits_read:
            return record
        try:
            fingerprint = self._root.fingerprint(path)
        except AeorError:  # the scan reports it
            return record
        # While the file is missing, a program may be about to create it again.
        is_changed = _is_changed(fingerprint, synced)
        if record.is_overwritten and (is_changed or fingerprint is None):
            return record
        was_read = self.reads.was_read(path, synced)
        return replace(
            record, is_read=bool(was_read), is_overwritten=is_changed and was_read is False
        )

    def is_closed_by_restart(self, record: OpenVersion, saved_ns: int) -> bool:
        """Whether the computer has restarted between the loading of a version and a save."""
        return 0 < (record.loaded_before_ns or 0) < self._booted_ns < saved_ns

    def update(self, paths: Iterable[str] | None) -> None:
        """Store the evidence about these paths, or about all, and release what is not needed.

        The evidence would be lost if the client stopped before the server is reachable again.
        """
        self._checksummed_count = 0
        if paths is None:
            # Other records gather no evidence. An outdated one is removed by the next save.
            recorded = [path for path, one in self._records.all().items() if one.awaits_read]
        else:
            recorded = [path for path in paths if path in self._records]
        checked = {
            path: self.checked_record(path, self._ledger.synced_state(path)) for path in recorded
        }
        if not (checked or paths is None or self._has_new_downloads):
            return
        self._store(checked)
        self._unrecorded.clear()
        self._has_new_downloads = False
        records = self._records.all()
        observed = self._select_observed(records)
        self.reads.retain(observed)
        if paths is None:
            now_ns = self._clock.now_ns()
            self._store(
                {
                    path: aged
                    for path, record in records.items()
                    if (aged := self._age(path, record, now_ns, observed)) != record
                    if not self._has_unsent_save(path)
                }
            )
            for path, synced in observed.items():  # the client may have been restarted
                with suppress(AeorError):
                    if not _is_changed(self._root.fingerprint(path), synced):
                        self.reads.watch(path, path)
            self.reads.retain(observed)

    def close(self) -> None:
        """Store all evidence if the ledger can be written, and stop observing files."""
        try:
            with suppress(AeorError):
                self.update(None)
        finally:
            self.reads.retain({})

    def _store(self, records: Mapping[str, OpenVersion | None]) -> None:
        if records:
            with self._ledger.transaction(durable=False):
                self._records.update(records)

    def _valid_record(self, path: str, synced: SyncedState | None) -> OpenVersion | None:
        record = self._records.get(path)
        if record is None or not record.downloaded:
            return record
        return record if synced is not None and synced.content == record.downloaded else None

    def _record_after_replacement(
        self, path: str, synced: SyncedState, content: bytes, used_ns: int = 0
    ) -> OpenVersion | None:
        """Return the record that a path needs once ``content`` has replaced its synced version."""
        if not synced.is_file or is_git_bookkeeping(path):  # git keeps one version in any case
            return None
        now_ns, record = self._clock.now_ns(), self._valid_record(path, synced)
        if record is not None and self.is_closed_by_restart(record, now_ns):
            record = None
        is_unread = (
            record is not None
            and record.awaits_read
            and self.reads.was_read(path, synced) is False
        )
        if not is_unread and (replaced := self._open_version(path, synced, now_ns, used_ns)):
            older = () if record is None else record.versions[1 - MAX_EARLIER_VERSIONS :]
            record = replace(replaced, older=older)
        if record is None:
            return None
        is_used = record.is_used and record.content != content
        if not is_used and all(
            one.content == content or one.size > MAX_TEXT_SIZE for one in record.versions
        ):
            return None
        return replace(
            record,
            downloaded=content,
            is_used=is_used,
            is_observed=False,
            is_read=False,
            is_overwritten=False,
            appended_to=None,
        )

    def _open_version(
        self, path: str, synced: SyncedState, now_ns: int, used_ns: int
    ) -> OpenVersion | None:
        """Describe the synced version, unless no program can have it."""
        read_ns = 0
        if not used_ns:
            used_ns, read_ns = self.reads.last_use(path, synced, now_ns)
        if not used_ns:
            return None
        record = OpenVersion(
            synced.base,
            synced.content,
            synced.fingerprint.size,
            used_ns,
            version=synced.version,
            path=path,
            is_used=self.is_watching or read_ns > 0,
            # For a day after a read, further reads do not change the access time.
            loaded_before_ns=min(now_ns, max(used_ns, read_ns + _DAY_NS)),
        )
        return None if self.is_closed_by_restart(record, now_ns) else record

    def _select_observed(self, records: Mapping[str, OpenVersion]) -> dict[str, SyncedState]:
        """Return the unread downloads of the files that were used most recently."""
        if not self.is_watching:
            return {}
        unread = (at for at, one in records.items() if one.awaits_read and not one.is_overwritten)
        latest = heapq.nlargest(MAX_WATCHED_FILES, unread, key=lambda at: records[at].used_ns)
        return self._ledger.synced_states(latest)

    def _age(
        self, path: str, record: OpenVersion, now_ns: int, observed: Container[str]
    ) -> OpenVersion | None:
        """Return what is left of a record by now."""
        if self.is_closed_by_restart(record, now_ns):
            return None
        is_old = now_ns - (record.replaced_ns or record.used_ns) > _MAX_RECORD_AGE_NS
        if not is_old or path in observed:
            return record
        synced = self._ledger.synced_state(path)
        is_current = synced is not None and synced.content == record.downloaded
        return replace(record, is_used=False) if is_current and record.checksums else None

    def _has_unsent_save(self, path: str) -> bool:
        synced = self._ledger.synced_state(path)
        with suppress(AeorError):
            return synced is not None and _is_changed(self._root.fingerprint(path), synced)
        return True

    def _waits_for_reader(self, path: str) -> bool:
        now = self._clock.monotonic()
        since = self._waiting_since.pop(path, now)
        if now - since >= MAX_READER_WAIT_S or not self.reads.is_open(path):
            return False
        self._waiting_since[path] = since
        return True


def _is_changed(fingerprint: Fingerprint | None, synced: SyncedState) -> bool:
    return fingerprint is not None and not fingerprint.equals_ignoring_ctime(synced.fingerprint)
