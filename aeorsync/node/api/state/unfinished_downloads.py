"""Remembers the unfinished downloads of public links that have a download limit.

Tools such as curl and wget resume a download by requesting the same URL again. That request
continues the download that was already counted, provided that:

- it comes from the same address, for the same path, within a day,
- the node has not yet sent the end of the file, and
- the attempts so far have transferred less than `MAX_COPIES` times the file.

A new attempt ends the previous one. The records exist only in the memory of this process.
"""

from dataclasses import dataclass
from typing import Final, NamedTuple
from uuid import UUID

from aeorsync.core.dicts import BoundedDict

MAX_COPIES: Final = 3
_LIFETIME_S: Final = 86_400
_MAX_RECORDS: Final = 10_000


class DownloadKey(NamedTuple):
    """Identifies the requests that may continue a download."""

    link: UUID
    path_digest: bytes
    address: str


@dataclass(slots=True)
class UnfinishedDownload:
    """A counted download whose end has not been sent."""

    key: DownloadKey
    started_at: float  # monotonic seconds
    copies_sent: float = 0.0  # the bytes sent by all attempts, divided by the file's size
    attempt: object | None = None  # the response that is being sent, if any


class UnfinishedDownloads:
    """The downloads that can be continued. Used on a single event loop."""

    def __init__(self) -> None:
        """Start without downloads."""
        self._downloads = BoundedDict[DownloadKey, UnfinishedDownload](_MAX_RECORDS)

    def add(self, key: DownloadKey, now: float) -> UnfinishedDownload:
        """Record a download that was just counted. It replaces any record with the same key."""
        download = self._downloads[key] = UnfinishedDownload(key, now)
        return download

    def find(self, key: DownloadKey, now: float) -> UnfinishedDownload | None:
        """Return the download that a request may continue, or None."""
        download = self._downloads.get(key)
        if download is None or now - download.started_at >= _LIFETIME_S:
            return None
        return download if download.copies_sent < MAX_COPIES else None

    def finish(self, download: UnfinishedDownload) -> None:
        """Forget a download whose end was sent."""
        download.copies_sent = MAX_COPIES  # for requests that have already found it
        if self._downloads.get(download.key) is download:
            del self._downloads[download.key]
