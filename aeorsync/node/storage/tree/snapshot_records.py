"""Reads the records of snapshots and forks.

Each record is a JSON file in the system namespace, so the record and its deletion replicate like
any other file:

    /.aeordb-system/snapshots/<id>.json      a snapshot
    /.aeordb-system/forks/<id>.json          a fork and its base tree
    /.aeordb-system/forks/<id>/...           the changes made in the fork
    /.aeordb-system/forks/given-up/...       discarded versions
    /.aeordb-system/forks/settled/...        resolved conflicts
    /.aeordb-system/forks/replaced/...       replaced versions

`storage.commit.resolved_conflicts` and `storage.commit.replaced_versions` describe the last three.

Past versions are not forks, but are stored under ``forks/`` because peer filters exclude anything
there along with the path that it belongs to, whereas the rest of the system namespace is sent to
every peer.

Ids are random, so two nodes that use the same name concurrently create two records, and both are
kept.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress

import msgspec

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import SYSTEM, TreePath, from_key, join, parent_key, to_key
from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.core.versions import Content
from aeorsync.errors import DECODE_ERRORS, AeorError, CorruptError
from aeorsync.node.storage.tree.views import View

SNAPSHOTS = join(SYSTEM, "snapshots")
FORKS = join(SYSTEM, "forks")
MAX_RECORD = 64 * 1024
"""Maximum size of a record in bytes. A larger file is not a record."""
_FOLDERS = tuple(to_key(folder) + b"\0" for folder in (SNAPSHOTS, FORKS))
_FORKS = to_key(FORKS) + b"\0"
DISCARDED = to_key(join(FORKS, "given-up")) + b"\0"
"""Key prefix of discarded versions. No fork has this id."""
RESOLVED = to_key(join(FORKS, "settled")) + b"\0"
"""Key prefix of the records of resolved conflicts. No fork has this id."""
REPLACED_PATH = join(FORKS, "replaced")
REPLACED = to_key(REPLACED_PATH) + b"\0"
"""Prefix of the keys of replaced versions; no fork has this id."""
HISTORY_PREFIXES = DISCARDED, RESOLVED, REPLACED
"""Key prefixes of history records. Each is followed by the path and then a name."""
PURGES = join(SYSTEM, "purges")
"""Folder of the purge records (`storage.records.purges`)."""
DAV_READS = join(SYSTEM, "webdav-reads")
"""Folder of the records of what WebDAV clients have read (`storage.records.dav_reads`)."""
_PURGES = to_key(PURGES) + b"\0"
_EMPTY = EMPTY_ROOT.hex()

_MAX_PARSED = 4096
_parsed: dict[bytes, Snapshot | Fork] = BoundedDict(_MAX_PARSED)
"""Cached records by the content hash of their file; all repositories of this process share it."""

ReadContent = Callable[[Content], Iterator[bytes | memoryview]]


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """The record of a snapshot, which preserves a past state of the tree."""

    id: str  # permanent random id, in hex
    name: str  # display name; not unique if two nodes chose it concurrently
    root: str  # hex root of its live tree
    graves: str = _EMPTY  # hex root of its tree of tombstones
    created_at: int  # milliseconds since the Unix epoch
    metadata: dict[str, str] = {}
    kind: str = "manual"  # `manual`, or `auto` for an automatic snapshot
    node: int = 0
    # The operation that an automatic snapshot preceded: `restore`, `promote` or `delete`.
    reason: str = ""
    # Name and root of the snapshot to which the tree was then restored.
    restored: tuple[str, str] | None = None

    @property
    def path(self) -> TreePath:
        """Path of the record."""
        return join(SNAPSHOTS, f"{self.id}.json")

    @property
    def trees(self) -> tuple[bytes, bytes]:
        """Roots of the live tree and of the tree of tombstones."""
        return bytes.fromhex(self.root), bytes.fromhex(self.graves)


class Fork(msgspec.Struct, frozen=True, kw_only=True):
    """The record of a fork: a writable branch, visible only to requests that select it."""

    id: str  # permanent random id, in hex
    name: str  # display name; not unique if two nodes chose it concurrently
    root: str  # hex root of the base live tree
    graves: str = _EMPTY  # hex root of the base tombstone tree
    base: str = ""  # name of the base snapshot; empty if based on the current tree
    created_at: int  # milliseconds since the Unix epoch
    node: int = 0
    is_promoted: bool = False  # in a deleted record: promoted, not abandoned

    @property
    def path(self) -> TreePath:
        """Path of the record."""
        return join(FORKS, f"{self.id}.json")

    @property
    def folder(self) -> TreePath:
        """Path of the folder that holds its changes."""
        return join(FORKS, self.id)

    @property
    def trees(self) -> tuple[bytes, bytes]:
        """Roots of the base live tree and the base tombstone tree."""
        return bytes.fromhex(self.root), bytes.fromhex(self.graves)


def is_record_key(key: bytes) -> bool:
    """Whether a key is that of a record, not of a change inside a fork."""
    return any(key.startswith(folder) and b"\0" not in key[len(folder) :] for folder in _FOLDERS)


def path_in_fork(key: bytes) -> TreePath | None:
    """Return the client-visible path of a fork change or history record, or None."""
    if not key.startswith(_FORKS):
        return None
    own = (
        history_owner_key(key)
        if key.startswith(HISTORY_PREFIXES)
        else key[len(_FORKS) :].partition(b"\0")[2]
    )
    return from_key(own) if own else None


def path_in_purge(key: bytes) -> TreePath | None:
    """Return the path that the record of a purge is about; None for any other key."""
    path = key[len(_PURGES) :].partition(b"\0")[2] if key.startswith(_PURGES) else b""
    return from_key(path) if path else None


def history_owner_key(key: bytes) -> bytes:
    """Return the key of the path that a history record belongs to, or any other key as is."""
    for prefix in HISTORY_PREFIXES:
        if key.startswith(prefix):
            return parent_key(key[len(prefix) :])
    return key


def read_snapshots(view: View, read: ReadContent) -> list[Snapshot]:
    """Return all snapshots whose records can be read, oldest first."""
    return _read_all(view, read, SNAPSHOTS, Snapshot)[0]


def read_forks(view: View, read: ReadContent) -> list[Fork]:
    """Return all forks whose records can be read, oldest first."""
    return _read_all(view, read, FORKS, Fork)[0]


def read_snapshots_and_forks(view: View, read: ReadContent) -> list[Snapshot | Fork]:
    """Return all snapshots and forks, for garbage collection and tree retention.

    Raises `CorruptError` if the bytes of a record are missing here, so its trees are unknown.
    """
    snapshots, are_all = _read_all(view, read, SNAPSHOTS, Snapshot)
    forks, are_all_forks = _read_all(view, read, FORKS, Fork)
    if not (are_all and are_all_forks):
        raise CorruptError(
            "the record of a snapshot or a fork is damaged; all data is kept until it is repaired"
        )
    return [*snapshots, *forks]


def parse[Record: (Snapshot, Fork)](data: bytes, shape: type[Record]) -> Record | None:
    """Decode an untrusted record, or return None if it is invalid."""
    try:
        record = msgspec.json.decode(data, type=shape)
    except DECODE_ERRORS:
        return None
    is_valid = all(len(root) == len(_EMPTY) for root in (record.root, record.graves))
    with suppress(ValueError):
        return record if is_valid and record.trees else None
    return None


def read_record[Record: (Snapshot, Fork)](
    content: Content, read: ReadContent, shape: type[Record]
) -> Record | None:
    """Return the record in a file, or None if it is invalid or its content is missing."""
    with suppress(AeorError):
        return _read_record(content, read, shape)
    return None


def read_trees(key: bytes, data: bytes, read: ReadContent) -> tuple[bytes, bytes] | None:
    """Return the trees referenced by the record with this key and encoded entry, or None."""
    content = decode_winner(data).content
    if key.startswith(_FORKS):
        fork = read_record(content, read, Fork)
        return None if fork is None else fork.trees
    snapshot = read_record(content, read, Snapshot)
    return None if snapshot is None else snapshot.trees


def _read_record[Record: (Snapshot, Fork)](
    content: Content, read: ReadContent, shape: type[Record]
) -> Record | None:
    """Return the record in a file, or None if it is invalid.

    Raises `AeorError` if its content is missing on this node.
    """
    if content.size > MAX_RECORD:
        return None
    known = _parsed.get(content.hash)
    if isinstance(known, shape):
        return known
    record = parse(b"".join(read(content)), shape)
    if record is not None:
        _parsed[content.hash] = record
    return record


def _read_all[Record: (Snapshot, Fork)](
    view: View, read: ReadContent, folder: TreePath, shape: type[Record]
) -> tuple[list[Record], bool]:
    """Return all records of a kind, oldest first, and whether all could be read."""
    found: list[Record] = []
    are_all = True
    for child in view.children(folder, system=True):
        if child.version is None or not child.path.endswith(".json"):
            continue
        try:
            record = _read_record(child.version.content, read, shape)
        except AeorError:
            are_all = False
            continue
        # A record whose id is not its file's name could not be renamed or deleted.
        if record is not None and record.path == child.path:
            found.append(record)
    return sorted(found, key=lambda record: (record.created_at, record.id)), are_all
