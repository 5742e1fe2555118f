"""Creates, finds, renames and deletes snapshots and forks, on request or by cluster rules.

Functions that take a draft run in the writer thread. They need a separate commit (`commit` below),
because they record the state of ``draft.view`` as the current tree.
"""

from collections.abc import Callable, Iterable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from aeorsync.core.hlc import EARLIEST_MS
from aeorsync.core.paths import TreePath
from aeorsync.core.schedule import months_before
from aeorsync.core.times import utc_datetime
from aeorsync.core.tree.merkle import EditResult
from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.core.versions import Version
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError, UnavailableError
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.node.storage.commit.replaced_versions import find_past_version
from aeorsync.node.storage.records.record_cache import delete_record, put_record
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import forks as forking
from aeorsync.node.storage.snapshots.forks import PromotionResult
from aeorsync.node.storage.snapshots.retention import read_lifecycle, require_snapshots_enabled
from aeorsync.node.storage.tree.snapshot_records import (
    SNAPSHOTS,
    Fork,
    Snapshot,
    read_forks,
    read_snapshots,
    read_snapshots_and_forks,
)
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import randomness

__all__ = ("SNAPSHOTS", "Fork", "Snapshot")


MAX_NAME = 255
"""Maximum length of a name, in bytes."""
MAX_METADATA = 16 * 1024
"""Maximum total size of the keys and values in a snapshot's metadata, in bytes."""
DELETE_SNAPSHOT_INTERVAL_MS: Final = 60_000
"""Minimum interval between two snapshots that are created before deletions."""


def snapshots(repository: Repository) -> list[Snapshot]:
    """Return all snapshots, oldest first."""
    with repository.view() as view:
        return read_snapshots(view, repository.read)


def forks(repository: Repository) -> list[Fork]:
    """Return all forks, oldest first."""
    with repository.view() as view:
        return read_forks(view, repository.read)


def find_record[Record: (Snapshot, Fork)](
    records: Iterable[Record], text: str, what: str
) -> Record:
    """Find a record by id, then by name, then by root (the latest record with that root).

    ``what`` names the kind of record in error messages. Raises `NotFoundError` if no record
    matches, and `ConflictError` if several records have the name.
    """
    known = list(records)
    for record in known:
        if record.id == text:
            return record
    named = [record for record in known if record.name == text]
    if len(named) > 1:
        ids = ", ".join(record.id for record in named)
        raise ConflictError(f"{len(named)} {what}s are called {text[:100]}; use an id: {ids}")
    found = named or [record for record in known if record.root == text.lower()]
    if not found:
        raise NotFoundError(f"there is no {what} {text[:100]}")
    return found[-1]


def check_name(name: str) -> str:
    """Check that a name is readable and can be part of a URL.

    Raises `BadRequestError` if the name is empty, exceeds 255 bytes, contains a slash or an
    unprintable character, has surrounding whitespace, or could be mistaken for an id or a root.
    """
    if not name or not name.isprintable() or "/" in name or name != name.strip():
        raise BadRequestError(
            "a name must not be empty, contain a slash or an unprintable character, or begin "
            "or end with a space"
        )
    if len(name.encode()) > MAX_NAME or name in {".", ".."}:
        raise BadRequestError(
            f"a name must be at most {MAX_NAME} bytes long and must not be . or .."
        )
    is_hex = set("0123456789abcdef").issuperset(name.lower())
    if is_hex and len(name) in {16, 32, 64}:
        raise BadRequestError("a name of 16, 32 or 64 hex digits could be mistaken for an id")
    return name


def check_metadata(metadata: dict[str, str]) -> None:
    """Check the size of a snapshot's metadata."""
    size = sum(len(key.encode()) + len(value.encode()) for key, value in metadata.items())
    if size > MAX_METADATA:
        raise BadRequestError(f"metadata is over {MAX_METADATA} bytes")


# Operations


def make_snapshot(
    repository: Repository, draft: Draft, name: str, metadata: dict[str, str]
) -> tuple[Snapshot, bool]:
    """Create a snapshot of the current tree, in constant time.

    Returns the snapshot and whether it already existed. An existing snapshot is returned if it has
    this name and the tree has not changed since. Raises `ConflictError` if a snapshot of a
    different state has the name, and `DeniedError` if snapshots are disabled.
    """
    require_snapshots_enabled(repository, draft)
    for known in read_snapshots(draft.view, repository.read):
        if known.name != name:
            continue
        if matches_current_tree(repository, draft, known):
            return known, True
        raise ConflictError(f"a snapshot named {name} already exists")
    return _write_snapshot(repository, draft, name=name, metadata=metadata), False


def auto_snapshot(
    repository: Repository, draft: Draft, reason: str, by: Snapshot | None = None
) -> Snapshot:
    """Create an automatic snapshot of the current tree.

    ``reason`` is the operation that follows the snapshot: ``restore``, ``promote`` or ``delete``.
    It is empty for a scheduled snapshot. ``by`` is the snapshot to which the whole tree is about
    to be restored, if any. Raises `DeniedError` if snapshots are disabled.
    """
    require_snapshots_enabled(repository, draft)
    when = utc_datetime(draft.now_ms).isoformat(" ", "milliseconds")
    before = f"pre-{reason} " if reason else ""
    name = f"auto-{before}{when.removesuffix('+00:00')}"
    restored = None if by is None else (by.name, by.root)
    return _write_snapshot(
        repository, draft, name=name, kind="auto", reason=reason, restored=restored
    )


def rename_snapshot(repository: Repository, draft: Draft, text: str, name: str) -> Snapshot:
    """Rename a snapshot; return it with its old name.

    Raises `ConflictError` if another snapshot has the new name.
    """
    known = read_snapshots(draft.view, repository.read)
    chosen = find_record(known, text, "snapshot")
    if any(other.name == name and other.id != chosen.id for other in known):
        raise ConflictError(f"a snapshot named {name} already exists")
    _save(repository, draft, replace(chosen, name=name))
    return chosen


def replace_trees(
    repository: Repository,
    draft: Draft,
    record: Snapshot | Fork,
    live: EditResult,
    dead: EditResult,
) -> None:
    """Replace the trees of a snapshot or fork, unless its record has changed."""
    known = read_snapshots(draft.view, repository.read), read_forks(draft.view, repository.read)
    if not any(record in records for records in known):
        return
    # Done in this commit, so that garbage collection cannot remove the still unreferenced nodes.
    repository.retain_all_tree_nodes()
    repository.trees.put({**live.new_bodies, **dead.new_bodies})
    root, tombstone_root = live.root.hex(), dead.root.hex()
    _save(repository, draft, replace(record, root=root, graves=tombstone_root))


def delete_snapshot(repository: Repository, draft: Draft, text: str) -> Snapshot:
    """Delete a snapshot on all nodes. Garbage collection later frees its unshared content."""
    chosen = find_record(read_snapshots(draft.view, repository.read), text, "snapshot")
    delete_record(draft, chosen.path)
    return chosen


def make_fork(repository: Repository, draft: Draft, name: str, base: str) -> Fork:
    """Create a fork of the current tree or of a snapshot, in constant time.

    Raises `ConflictError` if another fork has the name.
    """
    if any(known.name == name for known in read_forks(draft.view, repository.read)):
        raise ConflictError(f"a fork named {name} already exists")
    head = draft.view.head
    root, tombstone_root, based_on = head.root.hex(), head.tombstone_root.hex(), ""
    if base:
        snapshot = find_record(read_snapshots(draft.view, repository.read), base, "snapshot")
        root, tombstone_root, based_on = snapshot.root, snapshot.graves, snapshot.name
    repository.retain_all_tree_nodes()
    fork = Fork(
        id=randomness.token_hex(8),  # short, since every path of the fork contains it
        name=name,
        root=root,
        graves=tombstone_root,
        base=based_on,
        created_at=draft.now_ms,
        node=draft.node,
    )
    _save(repository, draft, fork)
    return fork


def promote_fork(
    repository: Repository, draft: Draft, text: str
) -> tuple[Fork, Snapshot | None, PromotionResult]:
    """Apply the changes of a fork to the current tree, and delete the fork.

    Returns the fork, the pre-promotion snapshot (None if the fork has no changes), and the result.
    Raises `UnavailableError` if the fork's base tree is incomplete on this node.
    """
    fork = find_record(read_forks(draft.view, repository.read), text, "fork")
    if not repository.has_trees(fork.trees):
        raise not_replicated_error(f"the base tree of the fork {fork.name}")
    before = (
        auto_snapshot(repository, draft, "promote") if draft.keys_inside(fork.folder) else None
    )
    promoted = forking.promote(draft, fork)
    if promoted.private:  # deleting the fork would lose its changes to private folders
        return fork, before, promoted
    # The record's tombstone shows that the fork was promoted, not abandoned.
    _save(repository, draft, replace(fork, is_promoted=True))
    forking.discard(draft, fork)
    return fork, before, promoted


def abandon_fork(repository: Repository, draft: Draft, text: str) -> Fork:
    """Delete a fork and its changes."""
    fork = find_record(read_forks(draft.view, repository.read), text, "fork")
    forking.discard(draft, fork)
    return fork


# Shared functions


def not_replicated_error(what: str) -> UnavailableError:
    """Return the error for a tree or file that has not been fetched from other nodes yet."""
    text = f"{what} is incomplete on this node; use the node that created it, or try later"
    return UnavailableError(text)


def find_version(
    repository: Repository, path: TreePath, version_id: str
) -> tuple[Version, Snapshot | None] | None:
    """Find a version of a path by id in the current tree, version history or snapshots.

    Returns the version and, if it was found only in snapshots, the latest snapshot that contains
    it. Returns None if there is no such version.
    """
    with repository.view() as view:
        entry = view.entry_at(path)
        version = None if entry is None else entry.version(version_id)
        if version is None or version.deleted:
            version = find_past_version(view, path, version_id) or version
        if version is not None:
            return version, None
        for snapshot in reversed(read_snapshots(view, repository.read)):
            if repository.has_trees(snapshot.trees):
                entry = view.for_trees(*snapshot.trees).live_entry(path)
                version = None if entry is None else entry.version(version_id)
                if version is not None:
                    return version, snapshot
    return None


def commit[T](
    repository: Repository, operation: Callable[[Draft], T], by: Intent = NODE_INTENT
) -> Future[T]:
    """Run an operation that may create snapshots or forks, in a separate commit."""

    def report(future: Future[T]) -> None:
        if future.exception() is not None:
            # The operation may have called `retain_all_nodes` for a record that was not written.
            repository.recheck_trees()

    future = repository.commit(operation, by, alone=True)
    future.add_done_callback(report)
    return future


def matches_current_tree(repository: Repository, draft: Draft, snapshot: Snapshot) -> bool:
    """Whether nothing has changed since a snapshot, except in the system namespace."""
    if not repository.has_trees(snapshot.trees):
        return False
    changed = repository.diff_trees(snapshot.trees[0], draft.view.head.root)
    return all(is_system_key(key) for key, _, _ in changed)


def _write_snapshot(repository: Repository, draft: Draft, **fields: Any) -> Snapshot:  # noqa: ANN401
    """Write a snapshot of the current tree, with the given additional fields."""
    snapshot = Snapshot(
        id=randomness.token_hex(16),
        root=draft.view.head.root.hex(),
        graves=draft.view.head.tombstone_root.hex(),
        created_at=draft.now_ms,
        node=draft.node,
        **fields,
    )
    # Before the commit, since the snapshot also needs the tree nodes that this commit replaces.
    repository.retain_all_tree_nodes()
    _save(repository, draft, snapshot)
    return snapshot


def _save(repository: Repository, draft: Draft, record: Snapshot | Fork) -> None:
    put_record(repository, draft, record.path, msgspec.json.encode(record))


def scheduled_snapshot(repository: Repository, draft: Draft) -> Snapshot | None:
    """Create a scheduled snapshot, or return None if nothing changed since the latest one.

    Raises `DeniedError` if snapshots are disabled.
    """
    known = read_snapshots(draft.view, repository.read)
    if known and matches_current_tree(repository, draft, known[-1]):
        return None
    return auto_snapshot(repository, draft, "")


def wants_snapshot_before_delete(repository: Repository, now_ms: int) -> bool:
    """Whether the rules require a snapshot before a deletion made now. Blocking."""
    rules = read_lifecycle(repository)
    if not (rules.snapshot_before_delete and rules.snapshot_writes_enabled):
        return False
    return not any(
        known.reason == "delete"
        and known.node == repository.head.node
        and abs(now_ms - known.created_at) < DELETE_SNAPSHOT_INTERVAL_MS
        for known in snapshots(repository)
    )


def prune_snapshots(repository: Repository, now_ms: int) -> int:
    """Delete the snapshots whose retention has expired, and return their number. Blocking."""
    retention = read_lifecycle(repository).snapshot_retention
    months = {"auto": retention.auto_months, "manual": retention.manual_months}
    found = [
        snapshot
        for snapshot in snapshots(repository)
        if (kept := months.get(snapshot.kind, 0))
        and max(snapshot.created_at, EARLIEST_MS) < months_before(now_ms, kept)
    ]
    for snapshot in found:
        with suppress(NotFoundError):  # deleted meanwhile
            commit(repository, partial(delete_snapshot, repository, text=snapshot.id)).result()
    return len(found)


class RetainedTree(NamedTuple):
    """A tree of a snapshot, or the base tree of a fork."""

    root: bytes
    name: str  # display name, such as `snapshot monday`
    is_tombstone_tree: bool  # whether it is a tree of tombstones
    node: int  # id of the node that made the snapshot or fork


def retained_trees(repository: Repository) -> list[RetainedTree]:
    """Return all trees of snapshots and forks.

    Raises `CorruptError` if a record is damaged on this node, because its trees are then unknown.
    """
    with repository.view() as view:
        records = read_snapshots_and_forks(view, repository.read)
    kinds = {Snapshot: "snapshot", Fork: "base of fork"}
    return [
        RetainedTree(root, f"{kinds[type(record)]} {record.name}", is_tombstone_tree, record.node)
        for record in records
        for root, is_tombstone_tree in zip(record.trees, (False, True), strict=True)
        if root != EMPTY_ROOT
    ]


def retained_roots(repository: Repository) -> dict[bytes, str]:
    """Return the names of all `retained_trees`, indexed by root.

    Raises `CorruptError` if a record is damaged on this node, because its trees are then unknown.
    """
    return {kept.root: kept.name for kept in retained_trees(repository)}
