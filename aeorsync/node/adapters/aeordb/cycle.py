"""Runs one pull cycle with an AeorDB node, and creates versions for its clients' changes.

    observe    request the changes since the last response's root          one response, not paged
    plan       find the changes that its clients made (`adapters.aeordb.states`)
    fetch      download and verify the missing chunks of changed files     in batches
    hash       read each file to compute its content hash, which AeorDB does not send
    adopt      create versions for the changes, in the writer thread       `adapters.aeordb.adopt`
    record     store the peer's current states, so that changes are not adopted again after a crash
    advance    store the peer's root, last

If the peer no longer knows the root, it responds with all its files but no deletions.
`_is_listing` detects that case, and a full listing is then requested explicitly. A path that the
peer was known to have and that is missing from the listing was deleted on the peer. If none of the
known paths remain, the peer has lost its data, and everything is sent to it again.

Memory use is bounded by the size of a batch and of the responses that carry its chunks.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

import msgspec

from aeorsync.core.batches import batched, split_into_batches
from aeorsync.core.globs import Filter
from aeorsync.core.hashing import chunk_id, parse_hash
from aeorsync.core.paths import ROOT, TreePath, from_key, parse, to_key
from aeorsync.core.versions import MAX_CONTENT_TYPE, MAX_TARGET, Kind
from aeorsync.errors import AeorError, BadRequestError, ConflictError, CorruptError
from aeorsync.node.adapters.aeordb.adopt import (
    ReportedState,
    adopt_reported_state,
    aeordb_mark_of_version,
    assemble_content,
)
from aeorsync.node.adapters.aeordb.remote import AeordbDiff, AeordbFile, AeordbLink, AeordbRemote
from aeorsync.node.adapters.aeordb.state_store import AeordbStateStore, PullProgress, SentState
from aeorsync.node.adapters.aeordb.states import (
    ABSENT_MARK,
    KnownState,
    file_mark,
    find_state_context,
    is_aeordb_internal,
    symlink_mark,
    union_vectors,
)
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.pull.cycle import MAX_PROBLEMS, CycleReport
from aeorsync.node.cluster.pull.plan import Problem
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.compression import compress_chunk
from aeorsync.node.storage.store.disk_space import no_space_message
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.redact import redact
from aeorsync.wire.limits import MAX_AEORDB_FILE, MAX_CHUNK, MAX_FILE_CHUNKS, MIB

MAX_BATCH_PATHS: Final = 500
"""The maximum number of paths in a batch."""
MAX_BATCH_FILE_BYTES: Final = 1024 * MIB
"""The maximum total file size of a batch, unless a single file is larger."""
_MAX_ROOT: Final = 4096
_MAX_REPORTED_PATH: Final = 4096
_GLOB_SPECIAL_CHARACTERS: Final = re.compile(r"[*?\[\]{}!\\]")


DEFER_MS: Final = 90_000
"""Longest time to wait until a peer acknowledges the changes it got from this node."""
BATCH_IDS: Final = 1000
BATCH_BYTES: Final = 16 * MIB
_log = get_logger(__name__)


@dataclass(slots=True)
class AeordbContext:
    """The context of one cycle with an AeorDB node. Belongs to one task."""

    repository: Repository
    state_store: AeordbStateStore
    remote: AeordbRemote
    connection: PeerConnectionRecord
    node: str  # the peer's node id, as text; another id means another database
    now_ms: int  # milliseconds since the Unix epoch
    is_first: bool = False  # whether this is the first cycle of the connection
    # Number of this node's last response that the peer had processed before this cycle.
    acked: int = 0
    # Paths deferred to a later cycle. The peer was just sent a state, and its current state could
    # be older or newer than that state.
    deferred: set[bytes] = field(default_factory=set)

    @property
    def filters(self) -> str:
        """The filters of the peer connection, as comparable text."""
        return repr((self.connection.sync_paths, self.connection.excludes))


@dataclass(frozen=True, slots=True)
class AeordbChange:
    """One changed path, as the peer reports it."""

    path: str  # the path as it was sent
    kind: Kind | None  # its kind; None if it was deleted
    item: AeordbFile | AeordbLink | None = None


@dataclass(frozen=True, slots=True)
class _FileChunks:
    ids: list[bytes]
    size: int


@dataclass(slots=True)
class AeordbBatch:
    """The classified changes of one batch, and their results."""

    # States that the peer has, by key; None if it has nothing there.
    seen: dict[bytes, KnownState | None] = field(default_factory=dict)
    new_changes: list[ReportedState] = field(
        default_factory=list
    )  # changes that clients made on the peer
    # The chunks of the files in `new_changes`, by key.
    ids: dict[bytes, _FileChunks] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)  # changes that cannot be applied
    changed: int = 0  # number of versions made here
    conflicts: int = 0  # number of paths that are now in conflict
    chunks: int = 0  # number of chunks fetched


async def run_aeordb_cycle(context: AeordbContext) -> CycleReport:
    """Pull and apply all changes since the last cycle."""
    if context.connection.start_time is not None:
        text = "an AeorDB node does not report when its files were written"
        raise ConflictError(f"{text}; remove the start_time from this peer connection")
    progress = await blocking.run(_load_progress, context)
    # Read before the request, so that the response reflects everything acknowledged so far.
    context.acked = await blocking.run(
        context.state_store.last_acknowledged_response, context.connection.id
    )
    response, is_listing = await request_changes(context, progress)
    if is_listing:
        progress = msgspec.structs.replace(progress, listing=progress.listing + 1)
        # The number is stored before the listing starts and is never reused, because an
        # interrupted listing proves nothing about missing paths.
        await blocking.run(_save_progress, context, progress)
    change, problems = merge_changes(response)
    report = CycleReport(entries_sent=len(change), root=response.root_hash, is_comparable=False)
    report = _with_problems(report, problems)
    wanted = context.connection.filter
    for group in split_into_batches(
        ((one, _file_size(one)) for one in change), MAX_BATCH_FILE_BYTES, MAX_BATCH_PATHS
    ):
        report = await _apply_batch(context, group, wanted, progress, report)
        if is_listing:
            await blocking.run(_record_listed_paths, context, group, progress.listing)
    if is_listing:
        report = await _apply_unlisted_deletions(context, wanted, progress, report)
    report = await _apply_unreported_deletions(context, wanted, progress, response, report)
    if not report.is_partial and not context.deferred:
        progress = msgspec.structs.replace(
            progress, cursor=response.root_hash, synced_at=context.now_ms
        )
        await blocking.run(_save_progress, context, progress)
    return report


async def _apply_batch(
    context: AeordbContext,
    group: Sequence[AeordbChange],
    wanted: Filter,
    progress: PullProgress,
    report: CycleReport,
) -> CycleReport:
    part = await blocking.run(make_batch, context, group, wanted)
    await _fetch_missing_chunks(context, part)
    await blocking.run(_hash_files, context, part)
    await _adopt_all(context, part)
    await blocking.run(_record_states, context, part.seen, progress)
    report = msgspec.structs.replace(
        report,
        changed=report.changed + part.changed,
        conflicts=report.conflicts + part.conflicts,
        chunks=report.chunks + part.chunks,
    )
    return _with_problems(report, part.problems)


async def _apply_unlisted_deletions(
    context: AeordbContext, wanted: Filter, progress: PullProgress, report: CycleReport
) -> CycleReport:
    """Apply deletions for known paths that are missing from a full listing."""
    after = b""
    while keys := await blocking.run(
        context.state_store.keys_missing_from_listing,
        context.connection.id,
        progress.listing,
        after,
        MAX_BATCH_PATHS,
    ):
        after = keys[-1]
        gone = [AeordbChange(from_key(key), None) for key in keys]
        report = await _apply_batch(context, gone, wanted, progress, report)
    return report


async def _apply_unreported_deletions(
    context: AeordbContext,
    wanted: Filter,
    progress: PullProgress,
    response: AeordbDiff,
    report: CycleReport,
) -> CycleReport:
    """Apply deletions of paths that the peer received and deleted since the last cycle.

    The peer does not report these deletions, because it did not have the paths at the last cycle
    either.
    """
    changes = response.changes
    live = {*_added_paths(response), *(x.path for x in changes.files_modified)}
    live.update(x.path for x in changes.symlinks_modified)
    after, book, connection_id = b"", context.state_store, context.connection.id
    while keys := await blocking.run(
        book.keys_sent_up_to, connection_id, context.acked, after, MAX_BATCH_PATHS
    ):
        after = keys[-1]
        observed = await blocking.run(book.observed_states, connection_id, keys)
        gone = [key for key in keys if key not in observed and from_key(key) not in live]
        changes_made = [AeordbChange(from_key(key), None) for key in gone]
        report = await _apply_batch(context, changes_made, wanted, progress, report)
    return report


# Observe


async def request_changes(
    context: AeordbContext, progress: PullProgress
) -> tuple[AeordbDiff, bool]:
    """Request the changes. Return the response, and whether it is a full listing."""
    current = context.repository.head.root.hex()
    response = _validate_response(context, await context.remote.diff(progress.cursor, current))
    if progress.cursor is not None:
        if not await _is_listing(context, progress, response, current):
            return response, False
        response = _validate_response(context, await context.remote.diff(None, current))
    if progress.listing and not await blocking.run(_lists_known_path, context, response):
        _log.warning("peer has lost its data; sending it again", peer=context.connection.address)
        await blocking.run(context.state_store.reset_peer, context.connection.id)
    return response, True


def _validate_response(context: AeordbContext, response: AeordbDiff) -> AeordbDiff:
    root = response.root_hash
    if len(root) > _MAX_ROOT or not root.isascii() or not root.isalnum():
        raise BadRequestError(f"{context.connection.address} sent an invalid root hash")
    return response


def merge_changes(response: AeordbDiff) -> tuple[list[AeordbChange], list[Problem]]:
    """Merge the lists of a response into one change per path.

    A path that is listed as both deleted and present counts as present.
    """
    changes = response.changes
    found: dict[str, AeordbChange] = {}
    problems: list[Problem] = []
    files = [
        AeordbChange(x.path, Kind.FILE, x) for x in (*changes.files_added, *changes.files_modified)
    ]
    connections = (*changes.symlinks_added, *changes.symlinks_modified)
    for change in (*files, *(AeordbChange(x.path, Kind.SYMLINK, x) for x in connections)):
        if is_aeordb_internal(change.path):
            continue
        if change.path in found:
            problems.append(
                Problem(redact(change.path[:_MAX_REPORTED_PATH]), "the peer listed the path twice")
            )
        else:
            found[change.path] = change
    for gone in (*changes.files_deleted, *changes.symlinks_deleted):
        if not is_aeordb_internal(gone.path):
            found.setdefault(gone.path, AeordbChange(gone.path, None))
    return list(found.values()), problems


async def _is_listing(
    context: AeordbContext, progress: PullProgress, response: AeordbDiff, current: str
) -> bool:
    """Return whether a peer sent a full listing because it did not know the old root.

    Such a response has no modified or deleted paths, and lists known paths as new. If it lists no
    known path, the peer may have lost them all. One known path is therefore queried in the first
    cycle of a connection, and whenever the root changed without any listed change.
    """
    changes = response.changes
    if response.root_hash == progress.cursor or any(
        (
            changes.files_modified,
            changes.symlinks_modified,
            changes.files_deleted,
            changes.symlinks_deleted,
        )
    ):
        return False
    if await blocking.run(_lists_known_path, context, response):
        return True
    is_odd = context.is_first or all(map(is_aeordb_internal, _added_paths(response)))
    sample = (
        await blocking.run(context.state_store.any_observed_key, context.connection.id)
        if is_odd
        else None
    )
    if sample is None:
        return False
    path = from_key(sample)
    there = await context.remote.diff(
        None, current, [_GLOB_SPECIAL_CHARACTERS.sub(r"\\\g<0>", path)]
    )
    return path not in _added_paths(there)


def _added_paths(response: AeordbDiff) -> list[str]:
    """Return the paths that a response lists as new."""
    changes = response.changes
    return [x.path for x in changes.files_added] + [x.path for x in changes.symlinks_added]


def _lists_known_path(context: AeordbContext, response: AeordbDiff) -> bool:
    """Return whether a response lists as new any path that the peer had or was sent."""
    paths = _added_paths(response)
    for batch in batched(paths, MAX_BATCH_PATHS):
        keys = [_raw_key(path) for path in batch]
        if context.state_store.observed_states(
            context.connection.id, keys
        ) or context.state_store.sent_states(context.connection.id, keys):
            return True
    return False


def _raw_key(path: str) -> bytes:
    return b"" if "\0" in path else to_key(TreePath(path))


# Plan


def make_batch(
    context: AeordbContext, group: Sequence[AeordbChange], wanted: Filter
) -> AeordbBatch:
    """Classify changes as known states, new changes or problems. Blocking and read-only."""
    part = AeordbBatch()
    keyed: dict[bytes, tuple[AeordbChange, TreePath]] = {}
    for change in group:
        try:
            path = _parse_path(change.path)
        except AeorError as error:
            part.problems.append(_to_problem(change.path, error))
            continue
        if wanted.passes(path):
            keyed[to_key(path)] = (change, path)
    observed = context.state_store.observed_states(context.connection.id, keyed)
    sent = context.state_store.sent_states(context.connection.id, keyed)
    with context.repository.view() as view:
        for key, (change, path) in keyed.items():
            try:
                _classify_change(
                    context, view, part, (key, path, change), observed.get(key), sent.get(key, [])
                )
            except AeorError as error:
                part.problems.append(_to_problem(change.path, error))
    return part


def _parse_path(text: str) -> TreePath:
    path = parse(text)
    if path == ROOT or path != text:
        raise BadRequestError("the path is not in its normal form")
    return path


def _classify_change(
    context: AeordbContext,
    view: View,
    part: AeordbBatch,
    what: tuple[bytes, TreePath, AeordbChange],
    observed: KnownState | None,
    sent: Sequence[SentState],
) -> None:
    """Classify one change as a known state, a new change or a deferred path.

    Raises:
        AeorError: The change is invalid.
    """
    key, path, change = what
    observed = _last_certain_state(context, observed, sent)
    if change.kind is None:
        if observed is None or find_state_context(ABSENT_MARK, observed, sent) is not None:
            part.seen[key] = None
        elif not _is_deferred(context, key, sent):
            part.new_changes.append(ReportedState(path, ABSENT_MARK, previous=observed))
        return
    reported, file = _to_reported_state(path, change, observed)
    size = 0 if file is None else file.size
    ours = _local_states(context.repository, view, reported, size)
    known = find_state_context(reported.mark, observed, [*sent, *ours])
    if known is not None:
        part.seen[key] = KnownState(change.kind, reported.mark, known)
        return
    if _is_deferred(context, key, sent):
        return
    part.new_changes.append(reported)
    if file is not None:
        part.ids[key] = file


def _to_reported_state(
    path: TreePath, change: AeordbChange, observed: KnownState | None
) -> tuple[ReportedState, _FileChunks | None]:
    """Validate a change. Return its state, and its chunks if it is a file."""
    item = change.item
    if isinstance(item, AeordbFile):
        file = _to_file_chunks(item)
        kind = (item.content_type or "")[:MAX_CONTENT_TYPE]
        shown = kind if kind.isprintable() else ""
        mark = file_mark(file.ids)
        return ReportedState(path, mark, Kind.FILE, content_type=shown, previous=observed), file
    target = "" if item is None else item.target
    if not 0 < len(target) <= MAX_TARGET or not target.isprintable():
        raise BadRequestError("the target of the symlink is empty, too long or not printable")
    return ReportedState(
        path, symlink_mark(path, target), Kind.SYMLINK, target=target, previous=observed
    ), None


def _last_certain_state(
    context: AeordbContext, observed: KnownState | None, sent: Sequence[SentState]
) -> KnownState | None:
    """Return the last state that the peer certainly had."""
    sure = [one for one in sent if one.turn <= context.acked and not one.is_doubtful]
    if not sure:
        return observed
    last = sure[-1]
    known = union_vectors(last.context, () if observed is None else observed.context)
    return KnownState(last.kind, last.mark, known)


def _is_deferred(context: AeordbContext, key: bytes, sent: Sequence[SentState]) -> bool:
    """Defer a path if the peer may not have applied a sent state yet. Return whether it was."""
    is_young = any(
        one.turn > context.acked and not one.is_doubtful and context.now_ms - one.at < DEFER_MS
        for one in sent
    )
    if is_young:
        context.deferred.add(key)
    return is_young


def _to_file_chunks(item: AeordbFile) -> _FileChunks:
    if item.size > MAX_AEORDB_FILE or len(item.chunk_hashes) > MAX_FILE_CHUNKS:
        raise BadRequestError(
            f"the file is larger than {MAX_AEORDB_FILE} bytes, or in too many chunks"
        )
    return _FileChunks([parse_hash(text) for text in item.chunk_hashes], item.size)


def _local_states(
    repository: Repository, view: View, reported: ReportedState, size: int
) -> Iterator[KnownState]:
    """Yield the states of local versions that may equal the reported state."""
    entry = view.entry_at(reported.path)
    for version in entry.versions if entry is not None else ():
        if version.deleted or version.kind != reported.kind:
            continue
        if reported.kind == Kind.FILE and version.content.size != size:
            continue
        mark = aeordb_mark_of_version(repository, reported.path, version)
        yield KnownState(version.kind, mark, version.context)


# Fetch, hash, adopt


async def _fetch_missing_chunks(context: AeordbContext, part: AeordbBatch) -> None:
    """Fetch the missing chunks of a batch. Changes with unavailable chunks become problems."""
    lost: dict[bytes, str] = {}
    sizes = {name: _estimated_chunk_size(file) for file in part.ids.values() for name in file.ids}
    missing = await blocking.run(context.repository.store.touch, sizes)
    await blocking.run(_drop_oversized, context.repository, part, sizes, missing)
    missing.intersection_update(
        name for reported in part.new_changes for name in _chunk_ids(part, reported)
    )
    wanted = ((name, size) for name, size in sizes.items() if name in missing)
    for batch in split_into_batches(wanted, BATCH_BYTES, BATCH_IDS):
        chunks = await context.remote.chunks(batch)
        lost.update((name, f"the peer does not hold chunk {name.hex()}") for name in batch)
        good = {name: data for name, data in chunks.items() if _is_valid_chunk(name, data)}
        for name in chunks.keys() - good.keys():
            lost[name] = f"chunk {name.hex()} does not match its name"
        await blocking.run(_store_chunks, context.repository, good)
        for name in good:
            del lost[name]
        part.chunks += len(good)
    if lost:
        _reject_changes(part, lambda file: next((lost[x] for x in file.ids if x in lost), None))


def _hash_files(context: AeordbContext, part: AeordbBatch) -> None:
    """Read each changed file in full and compute its content hash. Blocking."""
    proven: list[ReportedState] = []
    for reported in part.new_changes:
        file = part.ids.get(to_key(reported.path))
        if file is None:
            proven.append(reported)
            continue
        try:
            content = assemble_content(context.repository, file.ids, file.size)
        except CorruptError as error:
            part.problems.append(_to_problem(reported.path, error))
        else:
            proven.append(replace(reported, content=content))
    part.new_changes = proven


async def _adopt_all(context: AeordbContext, part: AeordbBatch) -> None:
    """Create versions for the new changes of a batch. Durable on return."""
    futures = [
        (reported, context.repository.commit(partial(adopt_reported_state, reported=reported)))
        for reported in part.new_changes
    ]
    for reported, future in futures:
        try:
            adopted = await blocking.await_result(future)
        except AeorError as error:
            if error.status >= 500:  # noqa: PLR2004 - an error of the disk, not of this path
                raise
            part.problems.append(_to_problem(reported.path, error))
            continue
        part.seen[to_key(reported.path)] = adopted.peer_state
        part.changed += adopted.changed
        part.conflicts += adopted.conflict


def _chunk_ids(part: AeordbBatch, reported: ReportedState) -> Sequence[bytes]:
    file = part.ids.get(to_key(reported.path))
    return () if file is None else file.ids


def _drop_oversized(
    repository: Repository, part: AeordbBatch, sizes: dict[bytes, int], missing: set[bytes]
) -> None:
    """Report files that exceed the free disk space as problems, and skip them."""
    spare = repository.store.disk_space.available_bytes()

    def why(file: _FileChunks) -> str | None:
        nonlocal spare
        need = sum(sizes[name] for name in missing.intersection(file.ids))
        if need > spare:
            return no_space_message(need, spare)
        spare -= need
        return None

    _reject_changes(part, why)


def _is_valid_chunk(name: bytes, data: bytes) -> bool:
    return len(data) <= MAX_CHUNK and chunk_id(data) == name


def _store_chunks(repository: Repository, chunks: dict[bytes, bytes]) -> None:
    if chunks:
        repository.receive_chunks([compress_chunk(name, data) for name, data in chunks.items()])


def _reject_changes(part: AeordbBatch, why: Callable[[_FileChunks], str | None]) -> None:
    kept: list[ReportedState] = []
    for reported in part.new_changes:
        file = part.ids.get(to_key(reported.path))
        reason = None if file is None else why(file)
        if reason is None:
            kept.append(reported)
        else:
            part.problems.append(Problem(reported.path, reason))
    part.new_changes = kept


def _estimated_chunk_size(file: _FileChunks) -> int:
    return min(MAX_CHUNK, file.size // max(1, len(file.ids)) + 1)


# Record and advance


def _load_progress(context: AeordbContext) -> PullProgress:
    """Return the stored pull progress, or a fresh start if it is no longer valid."""
    book, connection = context.state_store, context.connection
    progress = book.pull_progress(connection.id)
    if progress is not None and (
        progress.node != context.node
        or not context.repository.has_issued_seq(progress.epoch, progress.seq)
    ):
        # The peer has a different database, or this node was restored from an older copy and lacks
        # changes that it had pulled.
        book.reset_peer(connection.id)
        progress = None
    if progress is None:
        return PullProgress(node=context.node, filters=context.filters)
    if progress.filters != context.filters:
        progress = msgspec.structs.replace(progress, cursor=None, filters=context.filters)
    return progress


def _save_progress(context: AeordbContext, progress: PullProgress) -> None:
    repository = context.repository
    place = msgspec.structs.replace(progress, epoch=repository.epoch, seq=repository.head.seq)
    stored = context.state_store.pull_progress(context.connection.id)
    # A new time alone is not stored, so that an idle node writes nothing.
    if stored is None or place != msgspec.structs.replace(stored, synced_at=place.synced_at):
        context.state_store.save_pull_progress(context.connection.id, place)


def _record_states(
    context: AeordbContext, seen: Mapping[bytes, KnownState | None], progress: PullProgress
) -> None:
    # The position of this node's feed is stored first. If this node is restored from an older
    # copy, `_load_progress` then detects that the recorded states are invalid.
    _save_progress(context, progress)
    context.state_store.record_observed_states(context.connection.id, seen, progress.listing)


def _record_listed_paths(
    context: AeordbContext, group: Sequence[AeordbChange], listing: int
) -> None:
    keys = [_raw_key(change.path) for change in group]
    context.state_store.record_listed_keys(context.connection.id, keys, listing)


def _file_size(change: AeordbChange) -> int:
    return change.item.size if isinstance(change.item, AeordbFile) else 0


def _with_problems(report: CycleReport, problems: Sequence[Problem]) -> CycleReport:
    room = MAX_PROBLEMS - len(report.problems)
    return msgspec.structs.replace(
        report,
        problems=(*report.problems, *problems[:room]),
        problem_count=report.problem_count + len(problems),
    )


def _to_problem(path: str, error: AeorError) -> Problem:
    """Return the problem that explains why a path was not applied."""
    return Problem(redact(path[:_MAX_REPORTED_PATH]), error.message)
