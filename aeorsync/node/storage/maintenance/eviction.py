"""Selects the replaced versions that garbage collection evicts, and reports the result.

Versions are evicted only from a full disk, least recently replaced first, until a twentieth of the
disk is free. Garbage counts as free space even if it is too new to be swept, so a failed upload
never causes an eviction.

Only expendable versions are evicted (`storage.maintenance.thinning`), and only an hour after they
were replaced. All others are *protected*: a full node rejects uploads instead.

Only content is evicted. The list of versions remains, and a restore fetches the content from
another node that still has it (`api.snapshots.restores`). The node records its evictions so that
it does not fetch the evicted content again automatically (`cluster.placement.history_fetcher`).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from aeorsync.core.chunks.packed import in_windows
from aeorsync.core.plurals import format_count, format_size
from aeorsync.core.times import DAY_MS, HOUR_MS, utc_datetime
from aeorsync.node.storage.chunk_access import file_chunk_ids
from aeorsync.node.storage.maintenance.awaited_history import AwaitedHistory
from aeorsync.node.storage.maintenance.marking import GarbageMarker
from aeorsync.node.storage.maintenance.thinning import BATCH, replaced_by_path
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import retained_roots
from aeorsync.node.storage.store.base import MAINTENANCE_NOTES
from aeorsync.node.storage.store.local_records import DECIMAL, LocalRecord, as_json
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import randomness
from aeorsync.runtime.log import get_logger

_FREE_SPACE_DIVISOR: Final = 20
"""On a full disk, eviction frees the size of the disk divided by this."""
_REPORT_MS: Final = 7 * DAY_MS
"""Time for which the status reports an eviction."""
_DELETED: Final = LocalRecord(MAINTENANCE_NOTES, "deleted since", DECIMAL)
_REPLACED: Final = LocalRecord(MAINTENANCE_NOTES, "replaced since", DECIMAL)
_log = get_logger(__name__)


class RetentionCutoffs(NamedTuple):
    """The cutoff times before which a node no longer retains content.

    Times are in milliseconds since the Unix epoch. A value of 0 means that all content is
    retained.
    """

    deleted: int  # earliest deletion time of retained files
    replaced: int  # earliest replacement time of retained versions


def read_cutoffs(repository: Repository) -> RetentionCutoffs:
    """Return the cutoff times that previous garbage collections have applied."""
    return RetentionCutoffs(_DELETED.read(repository) or 0, _REPLACED.read(repository) or 0)


def record_cutoffs(repository: Repository, now: RetentionCutoffs) -> None:
    """Record the cutoff times of a garbage collection before it removes anything."""
    before = read_cutoffs(repository)
    if now.deleted > before.deleted:
        _DELETED.write(repository, now.deleted)
    if now.replaced > before.replaced:
        _REPLACED.write(repository, now.replaced)


class _StoredVersion(NamedTuple):
    """A replaced version with chunks that no higher-priority version references."""

    replaced_ms: int
    size: int  # stored size of those bytes
    chunk: bytes  # id of one of their chunks


@dataclass(frozen=True, slots=True)
class EvictionPlan:
    """The replaced versions that one garbage collection evicts."""

    recent_since: int = 0  # versions that were replaced at or after this time always stay
    replaced_since: int = 0  # expendable versions that were replaced before this time are evicted
    keys: frozenset[bytes] = frozenset()  # their tree keys
    evicted: Sequence[_StoredVersion] = ()
    # The protected versions that occupy space, if the disk is still low on space.
    blocking: Sequence[_StoredVersion] = ()


NO_EVICTION: Final = EvictionPlan()


def plan_eviction(
    repository: Repository, now_ms: int, check: Callable[[], None], pack_garbage: float
) -> EvictionPlan:
    """Choose the versions to evict. Blocking; reads all tree nodes, but only if space is short.

    ``pack_garbage`` is what the collection will pass to `Store.compact`.

    Raises `CorruptError` if the current tree is damaged.
    """
    disk_space = repository.store.disk_space
    lacking = disk_space.total() // _FREE_SPACE_DIVISOR - disk_space.available_bytes()
    if not disk_space.is_low or lacking <= 0:
        return NO_EVICTION
    recent_since, awaited = now_ms - HOUR_MS, AwaitedHistory(repository)
    marks = GarbageMarker(
        repository.store, randomness.bits(64), check, replaced_since=recent_since
    )
    with repository.view() as view:
        marks.add_head_tree(view.head.root)
        for root, name in retained_roots(repository).items():
            marks.add_snapshot_tree(root, name)
        protected, expendable = _split_protected_versions(view, awaited, check)
        blocking = _mark_and_measure_versions(repository, view, protected, marks, check)
        versions = _mark_and_measure_versions(repository, view, [*expendable], marks, check)
    swept = repository.store.compact(pack_garbage, lambda: True, dry_run=True).freed_bytes
    lacking = max(0, lacking - swept - _unused_bytes(repository, marks, check))
    since = _cutoff_for_budget(versions, sum(one.size for one in versions) - lacking)
    since = min(since, recent_since)
    keys = frozenset(key for key, replaced_ms in expendable.items() if replaced_ms < since)
    evicted = [one for one in versions if one.replaced_ms < since]
    is_short = sum(one.size for one in evicted) < lacking
    return EvictionPlan(recent_since, since, keys, evicted, blocking if is_short else ())


def _split_protected_versions(
    view: View, awaited: AwaitedHistory, check: Callable[[], None]
) -> tuple[list[bytes], dict[bytes, int]]:
    """Return the keys of the protected versions, and the expendable ones.

    The latter map to the time of their replacement, newest first.
    """
    protected: list[bytes] = []
    times: dict[bytes, int] = {}
    for _, versions in replaced_by_path(view):
        check()
        for one in versions:
            if one.is_expendable and not one.is_awaited(awaited):
                times[one.key] = one.past.until
            else:
                protected.append(one.key)
    return protected, dict(sorted(times.items(), key=itemgetter(1), reverse=True))


def _mark_and_measure_versions(
    repository: Repository,
    view: View,
    keys: Sequence[bytes],
    marks: GarbageMarker,
    check: Callable[[], None],
) -> list[_StoredVersion]:
    """Mark the chunks of replaced versions, and return the versions that had unmarked chunks."""
    stored = []
    for key in keys:
        check()
        entry = view.entry(key)
        for version in () if entry is None else entry.versions:
            size, lowest_ids = 0, []
            for names in in_windows(file_chunk_ids(repository, version.content)):
                unmarked = [one for one in names if one not in marks.chunks]
                sizes = repository.store.chunk_sizes(unmarked)
                for name in sizes:
                    marks.chunks.add(name)
                if sizes:
                    size += sum(sizes.values())
                    lowest_ids.append(min(sizes))
            if lowest_ids:
                stored.append(_StoredVersion(version.updated, size, min(lowest_ids)))
    return stored


def _cutoff_for_budget(versions: Sequence[_StoredVersion], budget: int) -> int:
    """Return the earliest full hour whose later versions fit into ``budget`` bytes.

    ``versions`` is sorted newest first.
    """
    for one in versions:
        budget -= one.size
        if budget < 0:
            return (one.replaced_ms // HOUR_MS + 1) * HOUR_MS
    return 0


def _unused_bytes(repository: Repository, marks: GarbageMarker, check: Callable[[], None]) -> int:
    """Return the stored size of unreferenced chunks. ``marks`` covers all but the trash."""
    repository.store.flush()
    with repository.view() as view:
        marks.add_head_tree(view.head.tombstone_root)
    after, unused = b"", 0
    while rows := repository.store.chunk_rows(after, BATCH):
        check()
        after = rows[-1].id
        unused += sum(row.stored for row in rows if row.id not in marks.chunks)
    return unused


class _EvictionReport(msgspec.Struct, frozen=True):
    """The results of recent garbage collections; times are milliseconds since the Unix epoch."""

    evicted: int = 0  # versions, counted until `_REPORT_MS` pass without an eviction
    evicted_bytes: int = 0
    evicted_at: int = 0
    blocking: int = 0  # see `EvictionPlan`; as of the last collection
    blocking_bytes: int = 0
    blocking_at: int = 0


_REPORT: Final = LocalRecord(MAINTENANCE_NOTES, "eviction", as_json(_EvictionReport))


def record_eviction(repository: Repository, plan: EvictionPlan, now_ms: int) -> None:
    """Log and store what a collection actually evicted and what it protected. Blocking."""
    missing = repository.missing_chunks([one.chunk for one in plan.evicted])
    sizes = [one.size for one in plan.evicted if one.chunk in missing]
    report = before = _REPORT.read(repository) or _EvictionReport()
    if sizes:
        _log.warning("old versions evicted to free space", versions=len(sizes), bytes=sum(sizes))
        recent = before if now_ms - before.evicted_at < _REPORT_MS else _EvictionReport()
        report = _EvictionReport(
            recent.evicted + len(sizes), recent.evicted_bytes + sum(sizes), now_ms
        )
    count, size = len(plan.blocking), sum(one.size for one in plan.blocking)
    if count:
        _log.warning("the disk is full; protected versions are kept", versions=count, bytes=size)
    report = replace(
        report, blocking=count, blocking_bytes=size, blocking_at=now_ms if count else 0
    )
    if report != before:
        _REPORT.write(repository, report)


def describe_blocked_uploads(repository: Repository, now_ms: int) -> str | None:
    """Describe the old versions that are kept although uploads fail, or return None. Blocking."""
    disk_space = repository.store.disk_space
    if disk_space.available_bytes() >= disk_space.total() // _FREE_SPACE_DIVISOR:
        return None
    report = _REPORT.read(repository) or _EvictionReport()
    if not report.blocking or now_ms - report.blocking_at >= _REPORT_MS:
        return None
    return (
        "The disk is too full for some uploads. It keeps "
        f"{format_count(report.blocking, 'protected old version')} "
        f"({format_size(report.blocking_bytes)}), such as the last good version of each file. If "
        "files were damaged, restore them first: aeorsync history FOLDER. If they are "
        "rewritten on purpose, as backups are, discard their old versions: aeorsync "
        'policies set FOLDER --keep-versions 0. For other options, see "The disk is '
        'full" in docs/guide/troubleshooting.md.'
    )


def describe_evictions(repository: Repository, now_ms: int) -> str | None:
    """Describe how low disk space recently affected old versions, or return None. Blocking."""
    report, sentences = _REPORT.read(repository) or _EvictionReport(), []
    if blocked := describe_blocked_uploads(repository, now_ms):
        sentences.append(blocked)
    if report.evicted and now_ms - report.evicted_at < _REPORT_MS:
        day = utc_datetime(report.evicted_at).date()
        sentences.append(
            f"To free space, this node evicted {format_count(report.evicted, 'old version')} "
            f"({format_size(report.evicted_bytes)}), most recently on {day}. Only a node that "
            "still has an evicted version can restore it."
        )
    return " ".join(sentences) or None
