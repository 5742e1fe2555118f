"""Translates between files and the DNS records that dnsplane nodes exchange.

A record is a JSON object, stored as a file in the folder `FOLDER`:

    /dnsrecords/www.example.com-A-3f0c9a51b7d2.json

*Users may choose any file name* that ends in ``.json``. A record is identified by its name, type
and value, so a node that sends it back updates the existing file instead of creating another.

*A snapshot deletes only records that its own node wrote*, and only if nobody has changed them
since. Each node has its own author mark (`core.dots`), so every node of the cluster knows the
author of every version.

`SnapshotTracker` tracks the last snapshot of each dnsplane node, and numbers the snapshots that
this node sends.
"""

import re
from codecs import BOM_UTF8
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any, Final

import msgspec
from blake3 import blake3

from aeorsync.core.batches import batched
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, join
from aeorsync.core.versions import Entry, Vector, Version, decode_entry
from aeorsync.errors import DECODE_ERRORS, BadRequestError, CorruptError, OverloadedError
from aeorsync.node.adapters.dnsplane.messages import Snapshot
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import FileState, delete_entry, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.local_records import LocalRecord, LocalRecordMap, msgpack_encoding
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.log import get_logger
from aeorsync.wire.limits import KIB, MAX_COMMIT

FOLDER: Final = TreePath("/dnsrecords")
MAX_RECORD: Final = 64 * KIB
MAX_CACHED_RECORDS: Final = 50_000
"""The maximum number of cached records."""
_SUFFIX: Final = ".json"
_MAX_NAME_STEM: Final = 200
"""The maximum number of characters that a record's name and type take in a file name."""
_UNSAFE_NAME_CHARACTERS: Final = re.compile(r"[^a-zA-Z0-9.-]+")
"""Characters that are replaced in file names, because some systems cannot store them."""
_IDENTITY_FIELDS: Final = ("name", "type", "value")
MAX_SENDERS: Final = 1_000
MAX_NAME: Final = 200
"""The maximum length of a node ID."""
_SENDERS: Final = LocalRecordMap("cluster port senders", msgpack_encoding(tuple[int, int]))
"""The number and the time of the last snapshot of each node."""
_OWN_LAST_SNAPSHOT: Final = LocalRecord(
    "cluster port own", "last", msgpack_encoding(tuple[bytes, int])
)
"""The folder mark and sequence number of this node's last snapshot."""
_log = get_logger(__name__)

Edit = Callable[[Draft], object]


@dataclass(frozen=True, slots=True)
class RecordFile:
    """A file that holds a record."""

    path: TreePath
    text: bytes  # the record as compact JSON
    identity: bytes  # the key that identifies the record
    entry: Entry
    version: Version  # the winning version: dnsplane nodes never see conflicting versions


def parse_record(text: bytes | msgspec.Raw) -> tuple[bytes, bytes, str]:
    """Return a record's compact JSON, its identity and a name for its file."""
    try:
        fields = msgspec.json.decode(text, type=dict[str, Any])
        plain = msgspec.json.format(bytes(text), indent=-1)
    except DECODE_ERRORS as error:
        raise BadRequestError(f"a record is not a JSON object: {error}") from error
    if len(plain) > MAX_RECORD:
        raise BadRequestError(f"a record has at most {MAX_RECORD} bytes; one has {len(plain)}")
    identity_values = [fields.get(fact) for fact in _IDENTITY_FIELDS]
    identity = plain if identity_values[-1] is None else msgspec.json.encode(identity_values)
    words = [
        _UNSAFE_NAME_CHARACTERS.sub("_", one).strip("._")
        for one in identity_values[:2]
        if isinstance(one, str)
    ]
    start = "-".join(word for word in words if word)[:_MAX_NAME_STEM] or "record"
    return plain, identity, f"{start}-{blake3(identity).hexdigest(6)}{_SUFFIX}"


def author_mark_for_sender(node_id: str) -> int:
    """Return the author mark of a dnsplane node. See `core.dots`."""
    name = blake3(node_id.encode(), derive_key_context="aeorsync 2026 cluster port sender")
    return int.from_bytes(name.digest(4)) or 1


class RecordFiles:
    """Reads the files that hold records. Blocking, and for one caller at a time.

    Parsed records are cached by content hash, so only changed files are read again.
    """

    def __init__(self, repository: Repository) -> None:
        self.repository = repository
        self._known: dict[bytes, tuple[bytes, bytes]] = {}

    def read(self, view: View) -> Iterator[RecordFile]:
        """Yield the records of a view. An invalid file yields its last valid record, if any."""
        known, self._known = self._known, {}
        for key, data in view.walk(FOLDER):
            entry, path = decode_entry(data), from_key(key)
            version = visible_versions(entry).winner
            if not version.is_file or not path.endswith(_SUFFIX):
                continue
            found: tuple[bytes, bytes] | None
            try:
                found = known.get(version.content.hash) or self._read_record(version)
            except BadRequestError as error:
                _log.warning("file is not a valid DNS record", path=path, reason=error.message)
                found = self._last_valid_record(view, path)
            else:
                if len(self._known) < MAX_CACHED_RECORDS:
                    self._known[version.content.hash] = found
            if found is not None:
                yield RecordFile(path, *found, entry, version)

    def _last_valid_record(self, view: View, path: TreePath) -> tuple[bytes, bytes] | None:
        """Return a file's last valid record, because dnsplane nodes delete omitted records."""
        for past in sorted(past_versions(view, path), key=lambda one: one.until)[::-1]:
            if past.end == "deleted":
                break
            with suppress(BadRequestError, CorruptError):
                return self._read_record(past.version)
        return None

    def _read_record(self, version: Version) -> tuple[bytes, bytes]:
        if version.content.size > 2 * MAX_RECORD:
            raise BadRequestError(f"it has more than {2 * MAX_RECORD} bytes")
        data = b"".join(self.repository.read(version.content))
        text, identity, _ = parse_record(data.removeprefix(BOM_UTF8))
        return text, identity


def last_change_time_s(view: View) -> int:
    """Return when a file in `FOLDER` last changed, in seconds since the Unix epoch."""
    entries = (decode_entry(data) for _, data in (*view.walk(FOLDER), *view.tombstones(FOLDER)))
    return max(entry.updated for entry in entries) // 1000


def import_snapshot(
    files: RecordFiles, node_id: str, records: Sequence[msgspec.Raw], at_s: int | None
) -> int:
    """Write a node's records, and delete records that it wrote earlier and no longer has.

    Blocking, and durable on return.

    ``at_s`` is the time of their last change, in seconds since the Unix epoch. If it is missing or
    not positive, the current time is used. Returns the number of changed files.

    Raises:
        BadRequestError: A record is invalid. Nothing was changed.
    """
    sent = {identity: (plain, name) for plain, identity, name in map(parse_record, records)}
    mark, repository = author_mark_for_sender(node_id), files.repository
    with repository.view() as view:
        held = list(files.read(view))
        known = {record.identity: record for record in reversed(held)}
        edits: list[Edit] = [
            _make_write_edit(
                repository, *_target_path(view, known.get(identity), name), plain, at_s
            )
            for identity, (plain, name) in sent.items()
            if identity not in known or _should_replace(known[identity], plain, mark, at_s)
        ]
    own = [one for one in held if one.version.author == mark]
    edits += [partial(_delete, one) for one in own if one.identity not in sent]
    for batch in batched(edits, MAX_COMMIT):
        some = partial(_apply_edits, batch)
        repository.commit(some, Intent(author=mark)).result()
    return len(edits)


def _should_replace(known: RecordFile, plain: bytes, mark: int, at_s: int | None) -> bool:
    """Whether a received record differs from the stored one and is not outdated."""
    version = known.version
    changed_s = min(version.mtime // 1_000_000_000, version.updated // 1000)
    is_stale = version.author != mark and 0 < (at_s or 0) < changed_s
    return known.text != plain and not is_stale


def _target_path(view: View, known: RecordFile | None, name: str) -> tuple[TreePath, Vector]:
    """Return the path for a record, and the versions that it replaces there."""
    if known is not None:
        return known.path, _seen_context(known)
    path, numbers = join(FOLDER, name), count(2)
    # The file with that name may hold another record or unrelated content.
    while (entry := view.entry_at(path)) is not None and visible_versions(entry).is_live:
        path = join(FOLDER, f"{name.removesuffix(_SUFFIX)}-{next(numbers)}{_SUFFIX}")
    return path, () if entry is None else entry.context


def _seen_context(record: RecordFile) -> Vector:
    """Return the context that a dnsplane node has seen, which excludes conflict losers."""
    is_disputed = visible_versions(record.entry).losers
    return record.version.context if is_disputed else record.entry.context


def _make_write_edit(
    repository: Repository, path: TreePath, seen: Vector, plain: bytes, at_s: int | None
) -> Edit:
    text = msgspec.json.format(plain, indent=2) + b"\n"
    content = repository.store_bytes(text, is_ours=False)
    mtime = at_s * 1_000_000_000 if at_s is not None and at_s > 0 else None
    state = FileState(content, "application/json", mtime=mtime)
    return lambda draft: put_file(draft, path, state, Conditions(base=seen))


def _delete(record: RecordFile, draft: Draft) -> None:
    # Keep the file if someone has changed it since it was read.
    if draft.entry_at(record.path) == record.entry:
        delete_entry(draft, record.path, _seen_context(record))


def _apply_edits(edits: Sequence[Edit], draft: Draft) -> None:
    for edit in edits:
        edit(draft)


class SnapshotTracker:
    """Tracks the sequence numbers of snapshots. Blocking, and for one caller at a time."""

    def __init__(self, files: RecordFiles) -> None:
        self._files = files
        self._repository = files.repository

    def is_newer(self, snapshot: Snapshot) -> bool:
        """Whether a snapshot is newer than the previous snapshot from its node.

        A node that has lost its counter restarts with low numbers, but with a later timestamp.

        Raises:
            OverloadedError: The maximum number of senders has been reached.
        """
        name = snapshot.node_id
        if not name or len(name) > MAX_NAME:
            return False
        last = _SENDERS.at(name).read(self._repository)
        if last is None:
            if len(_SENDERS.all(self._repository)) >= MAX_SENDERS:
                raise OverloadedError(
                    f"the maximum of {MAX_SENDERS} nodes that may send records has been reached"
                )
            return True
        last_seq, last_time_s = last
        seq = max(snapshot.seq, 1)
        if seq < last_seq:
            return (snapshot.timestamp_unix or 0) > last_time_s
        return seq > last_seq

    def record_import(self, snapshot: Snapshot) -> None:
        """Record that a snapshot was imported. Durable on return."""
        last = max(snapshot.seq, 1), snapshot.timestamp_unix or 0
        _SENDERS.at(snapshot.node_id).write(self._repository, last)

    def own_snapshot(self, now_ms: int) -> Snapshot:
        """Return all records of this node.

        If this node has never had records, the snapshot has no node ID. Other nodes then ignore it
        instead of deleting all their records.

        The sequence number is a timestamp, so it keeps increasing after the data folder is
        restored from a copy.
        """
        with self._repository.view() as view:
            records: dict[bytes, bytes] = {}
            for one in self._files.read(view):
                records.setdefault(one.identity, one.text)  # the file that a snapshot changes
            deleted = (from_key(key) for key, _ in view.tombstones(FOLDER))
            if not (records or any(path.endswith(_SUFFIX) for path in deleted)):
                return Snapshot("", 0, 0, ())
            at_s, mark, node = last_change_time_s(view), view.folder_digest(FOLDER), view.head.node
        known, seq = _OWN_LAST_SNAPSHOT.read(self._repository) or (b"", 0)
        if known != mark:
            seq = max(seq + 1, now_ms)
            _OWN_LAST_SNAPSHOT.write(self._repository, (mark, seq))
        return Snapshot(str(node), seq, at_s, tuple(map(msgspec.Raw, records.values())))
