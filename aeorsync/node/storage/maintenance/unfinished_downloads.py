"""Records the files that are arriving from peers, so that garbage collection keeps their chunks.

No entry references a chunk until all files of its page have arrived. On a slow line, or while one
of the two nodes is off, that takes longer than the grace period. A large pull or push therefore
stores a local record of its files, renews it while chunks arrive, and removes it at its end.

A record is named after its largest file. The next attempt thus replaces it, whichever peer sends
the file. A record that nothing replaces expires. Its age is measured in proven time.
"""

from collections.abc import Collection
from typing import Final

import msgspec

from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import Content
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import FULL_DISK_GRACE_MS
from aeorsync.node.storage.store.local_records import LocalRecord, LocalRecordMap, msgpack_encoding
from aeorsync.wire.limits import MIB

MIN_RECORDED_BYTES: Final = 8 * MIB
"""A smaller download is not worth two more flushes of the disk."""
RETENTION_MS: Final = 30 * DAY_MS
"""How long the chunks of an interrupted download are kept, unless space is needed."""
_RENEWAL_MS: Final = FULL_DISK_GRACE_MS // 3


class _RecordedFiles(msgspec.Struct, frozen=True, array_like=True):
    """The stored form of an unfinished download."""

    renewed_ms: int
    contents: list[Content]


_RECORDS: Final = LocalRecordMap("unfinished downloads", msgpack_encoding(_RecordedFiles))


class UnfinishedDownload:
    """The record of one download. Its methods are blocking, and may be called from any thread."""

    def __init__(self, repository: Repository, contents: Collection[Content]) -> None:
        """``contents`` are all files that will be applied together."""
        self.contents = contents
        # If not, the download never has a record, and no method needs to be called.
        self.is_large = sum(content.size for content in contents) >= MIN_RECORDED_BYTES
        self._repository = repository
        self._renewed_ms: int | None = None  # None until this object has written the record

    @property
    def is_recorded(self) -> bool:
        """Whether this download has a record to renew."""
        return self._renewed_ms is not None

    def begin(self, missing_bytes: int) -> None:
        """Write the record if much is missing. May be repeated."""
        if self.is_large and not self.is_recorded and missing_bytes >= MIN_RECORDED_BYTES:
            self._write(self._repository.rate_limited_clock.now_ms())

    def renew(self) -> None:
        """Note that chunks are still arriving."""
        if self._renewed_ms is None:
            return
        now_ms = self._repository.rate_limited_clock.now_ms()
        if abs(now_ms - self._renewed_ms) >= _RENEWAL_MS:
            self._write(now_ms)

    def finish(self) -> None:
        """Remove the record, even if an earlier attempt wrote it."""
        self._renewed_ms = None
        record = self._record()
        if self._repository.get_record(*record.key) is not None:
            record.remove(self._repository)

    def _write(self, now_ms: int) -> None:
        self._renewed_ms = now_ms
        self._record().write(self._repository, _RecordedFiles(now_ms, list(self.contents)))

    def _record(self) -> LocalRecord[_RecordedFiles]:
        largest = max(self.contents, key=lambda content: (content.size, content.hash))
        return _RECORDS.at(largest.hash.hex())


def list_unfinished_files(repository: Repository, max_age_ms: int) -> list[Content]:
    """Return the files of the downloads that were renewed within ``max_age_ms``. Blocking."""
    return [
        content
        for files in _RECORDS.all(repository).values()
        if _age_ms(repository, files) < max_age_ms
        for content in files.contents
    ]


def remove_download_records(repository: Repository, min_age_ms: int) -> None:
    """Remove the records that were not renewed for ``min_age_ms``. Blocking."""
    for name, files in _RECORDS.all(repository).items():
        if _age_ms(repository, files) >= min_age_ms:
            _RECORDS.at(name).remove(repository)


def _age_ms(repository: Repository, files: _RecordedFiles) -> int:
    # Use the absolute difference, in case the clock was ahead at the last renewal.
    return abs(repository.rate_limited_clock.now_ms() - files.renewed_ms)
