"""Stores purge records and each node's progress on them.

    /.aeordb-system/purges/<id>/<path>      msgpack [[incarnation, n], ...], or `_OldVersionsPurge`
    /.aeordb-system/purges/<id>.<node id>   text: that node's remaining work, if any

The version of the purge record identifies who purged the path, when, and on which node. Each node
writes only its own status record. A node without a status record has not received the purge
yet. Both records are kept, because a node may return after months. A peer connection's filter
passes the purge record if it passes the path or anything below it.

The record of a purge of old versions is a map.

A purge of a folder can reach a node that has files in that folder which the purging node never
saw. The purge's vector may cover their versions, because a node uses one counter for its writes in
all folders. `PurgeScope` excludes these files.

A node restored from a backup receives its own later status records from its peers, although the
restored data does not reflect that work. A node therefore trusts its own status record only if a
local record names that exact version.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import TreePath, from_key, is_inside, join, to_key
from aeorsync.core.replication.knowledge import Knowledge, is_valid_knowledge
from aeorsync.core.versions import Dot, Entry, Vector, Version
from aeorsync.errors import (
    DECODE_ERRORS,
    AeorError,
    BadRequestError,
    PreconditionError,
    TooLargeError,
)
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.changes.purge import (
    PreservedVersions,
    find_late_deletions,
    has_content,
    has_purged_version,
    is_version_purged,
    purge,
    purge_old_versions,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.plain_repository import PlainRepository
from aeorsync.node.storage.store.local_records import TEXT, LocalRecordMap
from aeorsync.node.storage.tree.snapshot_records import (
    HISTORY_PREFIXES,
    PURGES,
    path_in_fork,
    path_in_purge,
)
from aeorsync.node.storage.tree.views import View

_MAX_RECORD: Final = 1 << 23
_MAX_TEXT: Final = 1000
_DIGITS: Final = 32
_OWN_STATUS_VERSIONS: Final = LocalRecordMap("purges", TEXT)
"""Maps a purge id to the id of the last status version that this database wrote."""
_RESTORED_STATUS: Final = "the node's data may predate the purge, so the node is checking again"


class _OldVersionsPurge(msgspec.Struct, frozen=True):
    """The record of a purge of old versions."""

    seen: Vector
    current: frozenset[Dot]


_RECORD: Final = msgspec.msgpack.Decoder(Vector | _OldVersionsPurge)


class Purge(msgspec.Struct, frozen=True):
    """A path that was purged."""

    id: str
    path: TreePath
    seen: Mapping[int, int]  # the versions to erase at the path
    written: Version  # the record's version: who purged, when and on which node
    # The remaining work by node id; empty if the node is done. Nodes that have not reported are
    # absent.
    remaining_work: Mapping[int, str]
    current: PreservedVersions = None


class PurgeScope(msgspec.Struct, frozen=True):
    """Decides which paths a purge applies to on this node."""

    purge: Purge
    view: View  # the current tree
    # Whether this node's peer connection filters let a path replicate from the purging node.
    passes: Callable[[TreePath], bool] = lambda _: True

    def is_filtered_out(self, key: bytes) -> bool:
        """Whether a peer connection filter excludes the path of an entry from the purge."""
        path = path_in_fork(key) or from_key(key)
        return not (self.passes(path) or self._is_at_or_after_purge(self.view.entry_at(path)))

    def is_undeleted_local_file(self, key: bytes, entry: Entry) -> bool:
        """Whether an entry's file still exists on this node despite the purge.

        Either the deletion has not replicated yet, or the purging node never had the file.
        """
        if self.purge.current is not None:
            return self._is_in_current_tree(key, entry)
        present = self.view.entry_at(path_in_fork(key) or from_key(key))
        if present is None or self._is_at_or_after_purge(present):
            return False
        created = {one.created for one in present.versions if has_content(one)}
        return any(one.created in created for one in entry.versions)

    def applies_to(self, key: bytes, entry: Entry) -> bool:
        """Whether the purge removes the versions of an entry that its vector covers."""
        return not (self.is_filtered_out(key) or self.is_undeleted_local_file(key, entry))

    def _is_in_current_tree(self, key: bytes, entry: Entry) -> bool:
        """Whether a version of an entry is still in the current tree, and thus not old here."""
        present = None if key.startswith(HISTORY_PREFIXES) else self.view.entry(key)
        if present is None or find_late_deletions(present):
            return False
        return not {one.dot for one in present.versions}.isdisjoint(x.dot for x in entry.versions)

    def _is_at_or_after_purge(self, present: Entry | None) -> bool:
        """Whether an entry is the purge's deletion, or was written after it."""
        written = self.purge.written
        if written.node == self.view.head.node:
            return True
        latest = dict(present.context).get(written.incarnation, 0) if present else 0
        return latest > self.purge.seen.get(written.incarnation, 0)


def read_purges(repository: PlainRepository, view: View) -> list[Purge]:
    """Return all purges that are readable on this node, newest first."""
    records: list[tuple[str, TreePath, Vector, PreservedVersions, Version]] = []
    remaining_work: dict[str, dict[int, str]] = {}
    own = _OWN_STATUS_VERSIONS.all(repository)
    for key, entry in view.walk(PURGES, system=True):
        version = decode_winner(entry)
        path = path_in_purge(key)
        text = key[len(to_key(PURGES)) + 1 :].partition(b"\0")[0].decode()
        purge_id, _, node = text.partition(".")
        if not version.is_file or version.content.size > _MAX_RECORD:
            continue
        with suppress(AeorError):  # damaged locally, or invalid data from a peer
            data = b"".join(repository.read(version.content))
            if path is not None:
                records.append((purge_id, path, *parse_purge(data), version))
            elif node.isdecimal():
                text = data[:_MAX_TEXT].decode("utf-8", "replace")
                if int(node) == view.head.node and own.get(purge_id) != version.id:
                    text = _RESTORED_STATUS
                remaining_work.setdefault(purge_id, {})[int(node)] = text
    found = [
        Purge(one, path, dict(seen), version, remaining_work.get(one, {}), current)
        for one, path, seen, current, version in records
    ]
    return sorted(found, key=lambda one: (-one.written.stamp, one.id))


def vector_digest(seen: Knowledge) -> str:
    """Return a short digest that changes whenever ``seen`` changes."""
    return content_hash(msgspec.msgpack.encode(sorted(seen.items()))).hex()[:_DIGITS]


def purge_and_record(
    repository: PlainRepository,
    draft: Draft,
    purge_id: str,
    path: TreePath,
    seen: Knowledge,
    *,
    is_exact: bool = False,
    in_snapshots: Mapping[Dot, bytes] | None = None,
) -> None:
    """Purge a path in a draft, and record it for all nodes; see `storage.changes.purge`.

    With ``is_exact``, raises `PreconditionError` if the path now has versions that were not seen.
    With ``in_snapshots`` (`PurgePreview.in_snapshots`), only old versions are purged.
    """
    record: Vector | _OldVersionsPurge
    if in_snapshots is None:
        known = purge(draft, path, seen)
        record = tuple(sorted(known.items()))
    else:
        known, current = purge_old_versions(draft, path, seen, in_snapshots)
        record = _OldVersionsPurge(tuple(sorted(known.items())), frozenset(current))
    if is_exact and known != seen:
        raise changed_since_preview_error(path)
    data = msgspec.msgpack.encode(record, order="deterministic")
    if len(data) > _MAX_RECORD:
        raise TooLargeError(f"{path} has too many files; nothing was removed. Purge it in parts")
    content = repository.store_bytes(data)
    record_path = TreePath(join(PURGES, purge_id) + path)
    # Parent folders would be separate records, which could reveal more than a filter allows.
    put_file(draft, record_path, FileState(content, "application/msgpack"), has_folder=True)


def changed_since_preview_error(path: TreePath) -> PreconditionError:
    """Return the error for a path that has changed since its purge was previewed."""
    return PreconditionError(
        f"{path} was changed since the preview; nothing was removed: preview the purge again"
    )


def report_purge_status(repository: PlainRepository, one: Purge, text: str) -> None:
    """Publish this node's remaining work for a purge to all nodes; durable on return."""
    content = repository.store_bytes(text.encode())
    path = join(PURGES, f"{one.id}.{repository.head.node}")

    def operation(draft: Draft) -> Version:
        state = FileState(content, "text/plain")
        return put_file(draft, path, state, Conditions(force_new_version=True))

    _OWN_STATUS_VERSIONS.at(one.id).write(repository, repository.commit(operation).result().id)


def purges_covering(
    purges: Sequence[Purge], key: bytes, entry: Entry, view: View | None = None
) -> list[Purge]:
    """Return the purges that cover a version of an entry.

    If ``view``, the current tree, is given, return only the purges that apply to the entry on this
    node.
    """
    if not purges:
        return []
    path = path_in_fork(key) or from_key(key)
    found = (
        one
        for one in purges
        if is_inside(path, one.path) and has_purged_version((key, entry), one.seen, one.current)
    )
    return [one for one in found if view is None or PurgeScope(one, view).applies_to(key, entry)]


def without_purged(
    purges: Sequence[Purge], key: bytes, entry: Entry, view: View | None = None
) -> Entry | None:
    """Return an entry without its purged versions, or None if no version remains."""
    for one in purges_covering(purges, key, entry, view):
        rest = (
            each
            for each in entry.versions
            if not is_version_purged(key, each, one.seen, one.current)
        )
        entry = Entry(tuple(rest))
    return entry if entry.versions else None


def parse_purge(data: bytes) -> tuple[Vector, PreservedVersions]:
    """Parse an untrusted purge record into the versions seen and the versions to keep."""
    try:
        record = _RECORD.decode(data)
    except DECODE_ERRORS as error:
        raise BadRequestError("the record of a purge cannot be read") from error
    seen, current = (record, None) if isinstance(record, tuple) else (record.seen, record.current)
    if not is_valid_knowledge(seen):
        raise BadRequestError("the record of a purge lists no valid versions")
    return seen, current
