"""Finds cluster keys that are stored as ordinary files, where other users may read them.

Earlier clients did not exclude a node's data folder. If it was inside a synced folder, the node's
signing key was uploaded too. Anyone who can read that folder can then read and change everything.

All paths are scanned once by name. After that, the change feed reports new paths. A local record
stores the scan position, so a restart does not repeat the scan.
"""

import re
from collections.abc import Iterator
from itertools import islice
from typing import Final

import msgspec

from aeorsync.core import internal_files, paths
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Content
from aeorsync.errors import CorruptError
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.content.files import FileReader, NonQuarantiningSource
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.store.local_records import LocalRecord, msgpack_encoding
from aeorsync.node.storage.tree.views import NodeCache, View
from aeorsync.wire.status import ExposedKey

STEP: Final = 5000
"""Number of paths scanned per step."""
_NAMES: Final = (b"signing.key", b"root.key", b"join.json")
_CACHED_BYTES: Final = 1 << 20
_MAX_BYTES: Final = 4096
_MAX_NAMES: Final = 1000
_SEED: Final = re.compile(rb"[A-Za-z0-9+/]{43}=")
_ROOT_KEY: Final = re.compile(rb"aeor_k_[0-9a-f]{16}_[0-9a-f]{64}")


class _ScanPosition(msgspec.Struct, array_like=True):
    """The scan position, and the paths that have contained a key."""

    epoch: int
    seq: int
    keys: set[bytes]


_SCAN_POSITION: Final = LocalRecord("exposed keys", "position", msgpack_encoding(_ScanPosition))


class ExposedKeyScanner:
    """Scans a node's stored files for cluster keys that were uploaded by mistake.

    Blocking. Only one thread at a time may use it.
    """

    def __init__(self, repository: PlainRepository, accounts: Accounts, key: SigningKey) -> None:
        self._repository = repository
        self._accounts = accounts
        self._cluster = key.fingerprint
        self._reader = FileReader(NonQuarantiningSource(repository.store))
        self._position: _ScanPosition | None = None
        self._walked: bytes | None = None
        self._saved_seq: int | None = None
        self.found: tuple[ExposedKey, ...] = ()

    def scan_next_batch(self) -> bool:
        """Scan the next batch of paths; return False if none remain."""
        position = self._position or self._load_position()
        if not self._repository.has_feed_since(position.epoch, position.seq):
            position = self._start_scan()
        with self._repository.view() as view:
            if self._walked is not None:
                more = self._scan_next_paths(view, position, self._walked)
            else:
                more = self._scan_next_changes(view, position)
            self._position = position
            if not more:
                self.found = tuple(self._find_exposed(view, position))
                self._save_position(position)
        return more

    def _load_position(self) -> _ScanPosition:
        """Return the position that an earlier run saved."""
        position = _SCAN_POSITION.read(self._repository)
        if position is None:
            return self._start_scan()
        self._saved_seq = position.seq
        return position

    def _start_scan(self) -> _ScanPosition:
        self._walked = b""
        return _ScanPosition(self._repository.epoch, self._repository.head.seq, set())

    def _scan_next_paths(self, view: View, position: _ScanPosition, after: bytes) -> bool:
        """Scan the next paths of the tree, and the deleted paths after the last batch."""
        # Use a separate cache, because a full scan would evict other readers' data from the shared
        # one.
        view = View(view.head, NodeCache(self._repository.store, _CACHED_BYTES), lambda _: None)
        items = [key for key, _ in islice(view.walk(after=after), STEP)]
        position.keys.update(filter(_has_key_file_name, items))
        if len(items) == STEP:
            self._walked = items[-1]
            return True
        position.keys.update(filter(_has_key_file_name, (key for key, _ in view.tombstones())))
        self._walked = None
        return True

    def _scan_next_changes(self, view: View, position: _ScanPosition) -> bool:
        """Scan the next changes in the feed."""
        number = min(STEP, view.head.seq - position.seq)
        if number <= 0:
            return False
        changes = self._repository.changes(position.seq, number)
        position.keys.update(filter(_has_key_file_name, (change.key for change in changes)))
        position.epoch, position.seq = self._repository.epoch, changes[-1].seq
        return position.seq < view.head.seq

    def _find_exposed(self, view: View, position: _ScanPosition) -> Iterator[ExposedKey]:
        """Yield the keys that still exist, and stop tracking the other paths."""
        for key in sorted(position.keys):
            path, entry = paths.from_key(key), view.entry(key)
            contents = [] if entry is None else [one.content for one in entry.versions]
            small = [one for one in contents if 0 < one.size <= _MAX_BYTES]
            texts = [
                text for text in map(self._read_small_file, small) if _contains_key(path, text)
            ]
            if not (texts or small):
                position.keys.discard(key)
            elif texts:
                is_live = view.live_data(key) is not None
                is_valid = any(map(self._contains_valid_key, texts))
                if is_live or is_valid:
                    yield ExposedKey(path, _data_folder(view, path), is_valid, not is_live)

    def _read_small_file(self, content: Content) -> bytes:
        """Return the content of a small file, or empty bytes if it is unavailable."""
        try:
            return b"".join(self._reader.read(content))
        except CorruptError:
            return b""

    def _contains_valid_key(self, text: bytes) -> bool:
        """Whether any key in a text is currently valid for this cluster."""
        seeds = (SigningKey.from_text(seed.decode()) for seed in _SEED.findall(text))
        if any(seed.fingerprint == self._cluster for seed in seeds):
            return True
        records = (self._accounts.find(key.decode()) for key in _ROOT_KEY.findall(text))
        return any(record is not None and not record.is_revoked for record in records)

    def _save_position(self, position: _ScanPosition) -> None:
        """Save the scan position if a restart would otherwise repeat a lot of work."""
        if self._saved_seq is None or position.seq - self._saved_seq >= STEP:
            _SCAN_POSITION.write(self._repository, position)
            self._saved_seq = position.seq


def _has_key_file_name(key: bytes) -> bool:
    return key.endswith(_NAMES) and key.rpartition(b"\0")[2] in _NAMES


def _contains_key(path: TreePath, text: bytes) -> bool:
    return internal_files.classify_file(paths.name(path), lambda _: text) is not None


def _data_folder(view: View, path: TreePath) -> TreePath | None:
    """Return the data folder that contains a path, or None if it is not in one."""
    folder = paths.parent(path)
    names = {paths.name(one.path) for one in islice(view.children(folder), _MAX_NAMES)}
    return folder if len(names & {"lock", "meta.sqlite3", "packs"}) > 1 else None
