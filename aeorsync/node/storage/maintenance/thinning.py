"""Removes the replaced versions that `core.thinning` does not retain.

These versions cannot resurrect a deleted file, so each node removes them independently. A removed
version is not fetched again from a peer, because this node has already seen it
(`cluster.pull.plan`).

A version that a restore replaced may be the only copy of an edit, so it is retained until it
expires. The same applies to the restored version, which is the only record of that restore.
"""

from collections.abc import Iterator
from itertools import groupby, islice
from typing import Final, NamedTuple

from aeorsync.core.paths import from_key, parent_key
from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.thinning import Span, removable_versions
from aeorsync.core.versions import Entry, decode_entry
from aeorsync.node.storage.commit.replaced_versions import parse
from aeorsync.node.storage.commit.resolved_conflicts import PastVersion
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.snapshot_records import REPLACED, REPLACED_PATH
from aeorsync.node.storage.tree.views import View

BATCH: Final = 1000
"""Number of versions removed per commit."""


class ReplacedVersion(NamedTuple):
    """A replaced version, with the key and encoded entry of the tombstone that stores it."""

    key: bytes
    data: bytes
    past: PastVersion
    is_replaced_by_restore: bool


def replaced_by_path(view: View) -> Iterator[tuple[bytes, list[ReplacedVersion]]]:
    """Yield each path key that has replaced versions, with those versions, oldest first."""
    rows = view.tombstones(REPLACED_PATH, system=True)
    for folder, of_path in groupby(rows, key=lambda row: parent_key(row[0])):
        path_key, since = folder[len(REPLACED) :], 0
        found: list[tuple[bytes, bytes, PastVersion]] = []
        for key, data in of_path:
            if past := parse(key, data, since):
                since = max(since, past.until)
                found.append((key, data, past))
        if found:
            entry = view.entry(path_key)
            restored = [past.version.base == RESTORED_BASE for _, _, past in found[1:]]
            restored.append(
                bool(entry and any(one.base == RESTORED_BASE for one in entry.versions))
            )
            pairs = zip(found, restored, strict=True)
            yield path_key, [ReplacedVersion(*row, is_restored) for row, is_restored in pairs]


def remove_surplus_versions(repository: Repository) -> int:
    """Remove the surplus replaced versions of all paths and return their number. Blocking."""
    removed = 0
    repository.policies.retry_unreadable()
    with repository.view() as view:
        found = _find_surplus_tombstones(repository, view)
        while batch := list(islice(found, BATCH)):
            removed += repository.remove_tombstones(batch).result()
    return removed


def _find_surplus_tombstones(repository: Repository, view: View) -> Iterator[tuple[bytes, Entry]]:
    """Yield the tombstones that store the surplus replaced versions."""
    now_ms = repository.rate_limited_clock.now_ms()
    for path_key, versions in replaced_by_path(view):
        spans = [
            Span(one.past.arrived_ms, one.past.until, one.past.end == "deleted")
            for one in versions
        ]
        keep_ms = 1000 * repository.version_retention_s(from_key(path_key))
        gone = removable_versions(set(spans), now_ms, keep_ms)
        for one, span in zip(versions, spans, strict=True):
            is_of_restore = one.is_replaced_by_restore or one.past.version.base == RESTORED_BASE
            if span in gone and not (is_of_restore and now_ms - span.replaced < keep_ms):
                yield one.key, decode_entry(one.data)
