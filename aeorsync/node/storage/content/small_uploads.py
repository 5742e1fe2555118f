"""Stores small files that are uploaded concurrently with one index lookup and one write."""

import weakref
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from aeorsync.core.chunks.chunking import MIN_CHUNK
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.versions import Content, pack_references
from aeorsync.errors import AeorError
from aeorsync.node.storage.content.files import store_chunks
from aeorsync.node.storage.store.base import Store, StoredChunk
from aeorsync.node.storage.store.compression import PLAIN

MAX_SIZE: Final = MIN_CHUNK
"""A file of at most this size is always one chunk."""
_MAX_WAITING: Final = 64


class _SmallUpload:
    __slots__ = ("__weakref__", "content", "data")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.content: Content | None = None  # set once the file is stored


class SmallUploads:
    """The files that wait for the writer thread. Any thread may add one."""

    def __init__(
        self, store: Store, register_upload: Callable[[], Callable[[Content], None]]
    ) -> None:
        """``register_upload`` is `SweepGuard.register_upload`."""
        self._store = store
        self._register_upload = register_upload
        # The references are weak, so that the file of a request that has ended is not stored.
        self._waiting: deque[weakref.ref[_SmallUpload]] = deque(maxlen=_MAX_WAITING)

    def add(self, data: bytes) -> Callable[[], Content]:
        """Return a function that stores a file of 1 to `MAX_SIZE` bytes in the writer thread.

        That function also stores the other waiting files. If one of those is not committed,
        garbage collection removes its chunk.
        """
        upload = _SmallUpload(data)
        self._waiting.append(weakref.ref(upload))
        return partial(self._get_content, upload)

    def _get_content(self, upload: _SmallUpload) -> Content:
        if upload.content is None:
            waiting = [self._waiting.popleft()() for _ in range(len(self._waiting))]
            others = [one for one in waiting if one and one is not upload and one.content is None]
            if others:
                with suppress(AeorError):  # this file may fit on the disk without the others
                    self._store_files([upload, *others])
        return upload.content or self._store_files([upload])[0]

    def _store_files(self, uploads: list[_SmallUpload]) -> list[Content]:
        on_finished = self._register_upload()
        chunks = [
            StoredChunk(chunk_id(one.data), PLAIN, len(one.data), one.data) for one in uploads
        ]
        store_chunks(self._store, chunks, self._store.disk_space.claim_bytes)
        contents = []
        for upload, chunk in zip(uploads, chunks, strict=True):
            refs = pack_references([(chunk.id, chunk.size)])
            upload.content = Content(content_hash(upload.data), chunk.size, 0, refs)
            on_finished(upload.content)
            contents.append(upload.content)
        return contents
