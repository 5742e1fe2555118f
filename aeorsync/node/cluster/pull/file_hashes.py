"""Computes the content hashes of large files while their chunks arrive.

A file is accepted only if its bytes match its content hash. If most of its chunks come from the
peer, the file is hashed as they arrive. The next chunk in file order is hashed immediately. A
chunk that arrives early is buffered in memory or, if the buffer is full, read back from the store
later. Almost no work remains when the last chunk arrives.

If this node already had most chunks, the file is instead read in one pass at the end
(`Repository.check_content`), which is faster for long ranges.

Only one window of a file's chunk ids is held (`core.chunks.packed`). `FileHashes.follow` moves it.
"""

import threading
from collections.abc import Iterable
from contextlib import suppress
from itertools import dropwhile
from typing import Final

from aeorsync.core.chunks.packed import first_window
from aeorsync.core.hashing import Buffer, hasher
from aeorsync.core.versions import REF_SIZE, Content
from aeorsync.errors import CorruptError
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.limits import MIB

MAX_BUFFERED: Final = 24 * MIB
"""Maximum total size of the out-of-order chunks that are buffered in memory."""
_MAX_FILES: Final = 1_000


def has_multiple_chunks(content: Content) -> bool:
    """Return whether a file has several chunks."""
    return content.depth > 0 or len(content.refs) > REF_SIZE


class _HashState:
    """The hash state of the first ``size`` bytes of a file. ``names[at]`` is the next chunk."""

    def __init__(self, content: Content, names: list[bytes]) -> None:
        self.content = content
        self.names = names
        self.at = 0
        self.size = 0
        self.hasher = hasher()
        self.waiting: dict[bytes, Buffer] = {}
        self.left_out: set[bytes] = set()
        self.lock = threading.Lock()


class FileHashes:
    """Hashes the large files of one fetch. Blocking; safe from any thread."""

    def __init__(
        self, repository: Repository, contents: Iterable[Content], wanted: dict[bytes, int]
    ) -> None:
        """Track the files that mostly consist of ``wanted`` chunks; manifests must be stored."""
        self._repository = repository
        self._lock = threading.Lock()
        self._buffered_bytes = 0
        self._states: list[_HashState] = []
        self._by_chunk: dict[bytes, list[_HashState]] = {}
        for content in filter(has_multiple_chunks, contents):
            if len(self._states) < _MAX_FILES:
                self._track_file(content, wanted)

    def follow(self, content: Content, wanted: dict[bytes, int]) -> None:
        """Track only this file, whose next window is about to be fetched.

        All chunks before the first ``wanted`` one must be stored. They are hashed now.
        """
        earlier = next((state for state in self._states if state.content == content), None)
        state = _HashState(content, [])
        if earlier is not None:
            state.hasher, state.size = earlier.hasher, earlier.size
        self._states, self._by_chunk, self._buffered_bytes = [], {}, 0
        with suppress(CorruptError):  # reading the whole file finds and reports the damage
            following = self._repository.references(content, state.size)
            coming = first_window(dropwhile(lambda chunk: chunk[1] not in wanted, following))
            if coming:
                self._hash_stored(state, stop=coming[0][0])
                state.names = [name for _, name, _ in coming]
            self._add_state(state)

    def _track_file(self, content: Content, wanted: dict[bytes, int]) -> None:
        references = self._repository.references
        with suppress(CorruptError):  # the next chunk lookup finds and reports the damage
            coming = sum(size for _, name, size in references(content) if name in wanted)
            if coming * 2 > content.size:
                names = first_window(name for _, name, _ in references(content))
                self._add_state(_HashState(content, names))

    def _add_state(self, state: _HashState) -> None:
        self._states.append(state)
        for name in dict.fromkeys(state.names):
            self._by_chunk.setdefault(name, []).append(state)

    def _hash_stored(self, state: _HashState, stop: int) -> None:
        """Read a file from the store up to byte ``stop``, and hash it."""
        if state.size < stop:
            for data in self._repository.read(state.content, state.size, stop):
                state.hasher.update(data)
                state.size += len(data)

    def add_chunk(self, name: bytes, plain: Buffer) -> None:
        """Add a verified and stored chunk to all files that contain it."""
        for state in self._by_chunk.get(name, ()):
            with self._lock:
                is_next = state.at < len(state.names) and state.names[state.at] == name
                if is_next or self._buffered_bytes + len(plain) <= MAX_BUFFERED:
                    state.waiting[name] = plain
                    self._buffered_bytes += len(plain)
                else:
                    state.left_out.add(name)

    def advance(self) -> None:
        """Hash all chunks that are next in order, except in files that another thread hashes."""
        for state in self._states:
            if state.waiting and state.lock.acquire(blocking=False):
                try:
                    self._hash_ready_chunks(state)
                except CorruptError:
                    state.at = -1  # damaged since; reading the whole file finds out where
                    with self._lock:
                        self._buffered_bytes -= sum(map(len, state.waiting.values()))
                        state.waiting.clear()
                finally:
                    state.lock.release()

    def verified_files(self) -> list[Content]:
        """Hash the rest of all files; return those that match their content hashes."""
        self.advance()
        return [state.content for state in self._states if self._is_verified(state)]

    def _is_verified(self, state: _HashState) -> bool:
        if state.at < 0 or not state.size:
            return False
        with state.lock:
            try:
                self._hash_stored(state, state.content.size)
            except CorruptError:
                return False
            is_whole = state.size == state.content.size
            return is_whole and state.hasher.digest() == state.content.hash

    def _hash_ready_chunks(self, state: _HashState) -> None:
        while 0 <= state.at < len(state.names):
            name = state.names[state.at]
            plain = state.waiting.get(name)
            if plain is None:
                if name not in state.left_out:
                    return
                plain = self._repository.plain_chunk(name)
            state.hasher.update(plain)
            state.size += len(plain)
            with self._lock:
                state.at += 1
                if state.waiting.pop(name, None) is not None:
                    self._buffered_bytes -= len(plain)
                    # If the file contains the chunk again, it is read back from the store.
                    state.left_out.add(name)
