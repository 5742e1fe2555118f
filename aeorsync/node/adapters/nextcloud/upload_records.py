"""Keeps track of the uploads that arrive in parts.

The parts are stored as chunks, which garbage collection keeps for a day. Local records list them,
so an upload resumes after a restart. Every part that an account has sent counts toward its limit
until the upload is completed or a day has passed, because a cancelled part still takes space.
"""

import hashlib
import threading
from collections.abc import Iterable
from typing import Final

import msgspec
from blake3 import blake3
from msgspec.structs import replace

from aeorsync.core.hashing import hasher
from aeorsync.core.versions import Content
from aeorsync.errors import DiskFullError, NotFoundError
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.problems import MethodError
from aeorsync.node.storage.store.local_records import LocalRecordMap, msgpack_encoding
from aeorsync.wire import limits
from aeorsync.wire.file_limit import check_file_size
from aeorsync.wire.limits import MAX_FILE

LIFETIME_MS: Final = 23 * 3_600_000
MAX_UPLOADS: Final = 100
MAX_PARTS: Final = 25_000
"""Enough for the largest file in parts of 5 MB, the smallest that the apps send."""
MAX_BYTES: Final = 2 * MAX_FILE
"""The limits are for each account. Its parts may also take at most half of the free space."""


class _Upload(msgspec.Struct, frozen=True):
    account: bytes  # `Caller.quota_account`
    began_ms: int
    total: int | None = None  # the size that the client has announced
    sent_bytes: int = 0
    sent_parts: int = 0


class RunningChecksum:
    """The hashes of the parts in the order of their arrival, which is usually that of the file.

    They save reading the parts again, and are kept in memory only.
    """

    def __init__(self, earlier: RunningChecksum | None = None) -> None:
        self.sha1: hashlib._Hash = (
            hashlib.sha1(usedforsecurity=False) if earlier is None else earlier.sha1.copy()
        )
        self.part_hashes: blake3 = blake3() if earlier is None else earlier.part_hashes.copy()
        self.content: blake3 = hasher() if earlier is None else earlier.content.copy()

    def covers(self, parts: Iterable[Content]) -> bool:
        """Whether this is the checksum of exactly these parts, in this order."""
        expected = blake3(b"".join(part.hash for part in parts))
        return self.part_hashes.digest() == expected.digest()


class _SharedState:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.checksums: dict[str, RunningChecksum] = {}


_UPLOADS: Final = LocalRecordMap("uploads in parts", msgpack_encoding(_Upload))


def _parts_of(name: str) -> LocalRecordMap[Content]:
    return LocalRecordMap(f"parts of {name}", msgpack_encoding(Content))


class PartedUpload:
    """One upload of one key. Blocking and thread-safe."""

    def __init__(self, node: Node, caller: Caller, upload_id: str) -> None:
        self._store, self._account = node.repository, caller.quota_account
        self._now_ms = node.wall.now_ms()
        shared = node.feature_state(_SharedState)
        self._lock, self._checksums = shared.lock, shared.checksums
        self._name = blake3(caller.owner + upload_id.encode()).hexdigest(16)
        self._record, self._parts = _UPLOADS.at(self._name), _parts_of(self._name)

    def begin(self, total: int | None) -> None:
        """Start the upload, and remove those that have expired."""
        check_file_size(None, total or 0)
        with self._lock:
            for name, upload in _UPLOADS.all(self._store).items():
                if self._has_expired(upload):
                    self._remove(name)
            if self._record.read(self._store) is not None:
                raise MethodError("MKCOL", ("PROPFIND", "DELETE"))
            if len(self._own_uploads()) >= MAX_UPLOADS:
                raise DiskFullError(
                    f"this app has {MAX_UPLOADS} unfinished uploads, which expire within a day"
                )
            self._require_space(total or 0)
            self._record.write(self._store, _Upload(self._account, self._now_ms, total))

    def reserve_part(self, name: str, size: int, total: int | None) -> None:
        """Count a part before it arrives. ``total`` is the file size that the part announces."""
        with self._lock:
            upload = self._require_upload()
            if upload.sent_parts >= MAX_PARTS:
                raise DiskFullError(f"an upload may have at most {MAX_PARTS} parts")
            check_file_size(None, total or 0)
            self._check_running_total(upload, name, size)
            self._require_space(size, upload.sent_bytes)
            sent = replace(
                upload, sent_bytes=upload.sent_bytes + size, sent_parts=upload.sent_parts + 1
            )
            self._record.write(self._store, sent)

    def checksum(self) -> RunningChecksum:
        """Return a copy of the checksum of the parts so far. Never blocks."""
        return RunningChecksum(self._checksums.get(self._name))

    def add_part(self, name: str, content: Content, checksum: RunningChecksum) -> None:
        """List a part that has arrived completely. Android resumes after the listed ones.

        ``checksum`` has been fed the bytes of the part.
        """
        self._store.flush()
        checksum.part_hashes.update(content.hash)
        with self._lock:
            self._require_upload()
            self._parts.at(name).write(self._store, content)
            self._checksums[self._name] = checksum

    def read(self) -> tuple[dict[str, Content], int | None]:
        """Return the parts by name, and the size that the client has announced."""
        with self._lock:
            total = self._require_upload().total
            return self._parts.all(self._store), total

    def finish(self) -> None:
        """Remove an upload whose file was stored."""
        with self._lock:
            self._remove(self._name)

    def cancel(self) -> None:
        """Remove the upload, but keep counting its parts."""
        with self._lock:
            if sent_bytes := self._require_upload().sent_bytes:
                record = _UPLOADS.at(f"cancelled {self._account.hex()}")
                earlier = record.read(self._store)
                if earlier is None or self._has_expired(earlier):
                    earlier = _Upload(self._account, self._now_ms)
                record.write(
                    self._store, replace(earlier, sent_bytes=earlier.sent_bytes + sent_bytes)
                )
            self._remove(self._name)

    def _has_expired(self, upload: _Upload) -> bool:
        return abs(self._now_ms - upload.began_ms) >= LIFETIME_MS

    def _own_uploads(self) -> list[_Upload]:
        return [
            upload
            for upload in _UPLOADS.all(self._store).values()
            if upload.account == self._account and not self._has_expired(upload)
        ]

    def _require_upload(self) -> _Upload:
        upload = self._record.read(self._store)
        if upload is None or self._has_expired(upload):
            raise NotFoundError("this upload has expired or was not begun; send the file again")
        return upload

    def _check_running_total(self, upload: _Upload, name: str, size: int) -> None:
        """Raise `TooLargeError` if a part would take the file over the limit."""
        at_most = upload.sent_bytes + size  # counts a part each time that it was sent
        if at_most > limits.MAX_FILE:
            parts = self._parts.all(self._store)
            check_file_size(
                None, size + sum(parts[other].size for other in parts if other != name)
            )

    def _require_space(self, size: int, sent_bytes: int = 0) -> None:
        """Raise `DiskFullError` unless an upload that has ``sent_bytes`` may grow by ``size``."""
        held = sum(upload.sent_bytes for upload in self._own_uploads())
        free_after = self._store.store.disk_space.available_bytes() - size
        held_by_others = held - sent_bytes
        if sent_bytes + size > free_after + held_by_others:  # even after the others have expired
            raise DiskFullError(
                "an upload in parts needs twice its size in free space, and the server has less; "
                "nothing was stored"
            )
        if held + size > min(MAX_BYTES, free_after):
            raise DiskFullError(
                "the server has no room for more unfinished uploads of this app; nothing was "
                "stored. They expire within a day"
            )

    def _remove(self, name: str) -> None:
        self._checksums.pop(name, None)
        parts = _parts_of(name)
        for part in self._store.list_records(parts.space):
            parts.at(part).remove(self._store)
        _UPLOADS.at(name).remove(self._store)
