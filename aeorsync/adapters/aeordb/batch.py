"""Takes over one batch of the changes of an AeorDB node; `adapters.aeordb.cycle` has the steps.

Memory is bounded by the size of a batch, and by that of the answers that bring its chunks.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from aeorsync.adapters.aeordb.adopt import Finding, adopt, assemble, mark_of
from aeorsync.adapters.aeordb.book import AeordbPeerBook, Given
from aeorsync.adapters.aeordb.remote import AeordbFile, AeordbLink, AeordbRemote
from aeorsync.adapters.aeordb.states import (
    GONE,
    KnownState,
    file_mark,
    link_mark,
    recognise,
    union,
)
from aeorsync.cluster.peers.records import LinkRecord
from aeorsync.cluster.pull.fetch import batches
from aeorsync.cluster.pull.plan import Problem
from aeorsync.core.globs import Filter
from aeorsync.core.hashing import chunk_id, parse_hash
from aeorsync.core.paths import ROOT, TreePath, parse, to_key
from aeorsync.core.versions import MAX_CONTENT_TYPE, MAX_TARGET, Kind
from aeorsync.errors import AeorError, BadRequestError, CorruptError
from aeorsync.runtime import bridge
from aeorsync.runtime.redact import redact
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.compression import pack
from aeorsync.storage.store.disk_space import no_room
from aeorsync.storage.tree.views import View
from aeorsync.wire.limits import MAX_CHUNK, MAX_FILE, MAX_FILE_CHUNKS, MIB

DEFER_MS: Final = 90_000
"""Longest time to wait until a peer acknowledges the changes it got from this node."""
BATCH_IDS: Final = 1000
BATCH_BYTES: Final = 16 * MIB
_MAX_SHOWN: Final = 4096


@dataclass(slots=True)
class AeordbContext:
    """The context of one cycle with an AeorDB node. Belongs to one task."""

    repository: Repository
    book: AeordbPeerBook
    remote: AeordbRemote
    link: LinkRecord
    node: str  # the peer's node id, as text; another id means another database
    now_ms: int  # milliseconds since the Unix epoch
    is_first: bool = False  # whether this is the first cycle of the connection
    # Number of the last answer of this node that the peer had processed before this cycle.
    acked: int = 0
    # Paths that are left for a later cycle: the peer was sent a state just now, and it is not
    # clear yet whether its present state is older or newer than that.
    deferred: set[bytes] = field(default_factory=set)

    @property
    def filters(self) -> str:
        """The filters of the link as text, to compare them."""
        return repr((self.link.sync_paths, self.link.excludes))


@dataclass(frozen=True, slots=True)
class AeordbChange:
    """One changed path, as the peer reports it."""

    path: str  # the path as it was sent
    kind: Kind | None  # its kind; None if it was deleted
    item: AeordbFile | AeordbLink | None = None


@dataclass(slots=True)
class AeordbBatch:
    """The changes of one batch, sorted, and what became of them."""

    # States that the peer has, by key; None if it has nothing there.
    seen: dict[bytes, KnownState | None] = field(default_factory=dict)
    news: list[Finding] = field(default_factory=list)  # changes that clients made on the peer
    # The chunks of the files among these, by key.
    ids: dict[bytes, "_File"] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)  # changes that cannot be taken
    changed: int = 0  # number of versions made here
    conflicts: int = 0  # number of paths that are in conflict since
    chunks: int = 0  # number of chunks fetched


@dataclass(frozen=True, slots=True)
class _File:
    ids: list[bytes]
    size: int


def make_batch(
    context: AeordbContext, group: Sequence[AeordbChange], wanted: Filter
) -> AeordbBatch:
    """Sort changes into known states, news and problems. Blocking; only reads."""
    part = AeordbBatch()
    keyed: dict[bytes, tuple[AeordbChange, TreePath]] = {}
    for told in group:
        try:
            path = _parse_path(told.path)
        except AeorError as error:
            part.problems.append(problem(told.path, error))
            continue
        if wanted.passes(path):
            keyed[to_key(path)] = (told, path)
    had = context.book.had(context.link.id, keyed)
    given = context.book.given(context.link.id, keyed)
    with context.repository.view() as view:
        for key, (told, path) in keyed.items():
            try:
                _sort(context, view, part, (key, path, told), had.get(key), given.get(key, []))
            except AeorError as error:
                part.problems.append(problem(told.path, error))
    return part


def _parse_path(text: str) -> TreePath:
    path = parse(text)
    if path == ROOT or path != text:
        raise BadRequestError("the path is not in its normal form")
    return path


def _sort(
    context: AeordbContext,
    view: View,
    part: AeordbBatch,
    what: tuple[bytes, TreePath, AeordbChange],
    had: KnownState | None,
    given: Sequence[Given],
) -> None:
    """Add one change to the known states, to the news or to the deferred paths.

    Raises:
        AeorError: The change is invalid.
    """
    key, path, told = what
    had = _last_had(context, had, given)
    if told.kind is None:
        if had is None or recognise(GONE, had, given) is not None:
            part.seen[key] = None
        elif not _is_deferred(context, key, given):
            part.news.append(Finding(path, GONE, had=had))
        return
    finding, file = _read(path, told, had)
    size = 0 if file is None else file.size
    ours = _ours(context.repository, view, finding, size)
    known = recognise(finding.mark, had, [*given, *ours])
    if known is not None:
        part.seen[key] = KnownState(told.kind, finding.mark, known)
        return
    if _is_deferred(context, key, given):
        return
    part.news.append(finding)
    if file is not None:
        part.ids[key] = file


def _read(
    path: TreePath, told: AeordbChange, had: KnownState | None
) -> tuple[Finding, _File | None]:
    """Return the checked change, and the chunks if it is a file."""
    item = told.item
    if isinstance(item, AeordbFile):
        file = _read_file(item)
        kind = (item.content_type or "")[:MAX_CONTENT_TYPE]
        shown = kind if kind.isprintable() else ""
        mark = file_mark(file.ids)
        return Finding(path, mark, Kind.FILE, content_type=shown, had=had), file
    target = "" if item is None else item.target
    if not 0 < len(target) <= MAX_TARGET or not target.isprintable():
        raise BadRequestError("the target of the link is empty, too long or not printable")
    return Finding(path, link_mark(path, target), Kind.SYMLINK, target=target, had=had), None


def _last_had(
    context: AeordbContext, had: KnownState | None, given: Sequence[Given]
) -> KnownState | None:
    """Return the last state that the peer certainly had."""
    sure = [one for one in given if one.turn <= context.acked and not one.is_doubtful]
    if not sure:
        return had
    last = sure[-1]
    known = union(last.context, () if had is None else had.context)
    return KnownState(last.kind, last.mark, known)


def _is_deferred(context: AeordbContext, key: bytes, given: Sequence[Given]) -> bool:
    """Return whether the peer may not yet have taken a state that it was sent; if so, defer it."""
    is_young = any(
        one.turn > context.acked and not one.is_doubtful and context.now_ms - one.at < DEFER_MS
        for one in given
    )
    if is_young:
        context.deferred.add(key)
    return is_young


def _read_file(item: AeordbFile) -> _File:
    if item.size > MAX_FILE or len(item.chunk_hashes) > MAX_FILE_CHUNKS:
        raise BadRequestError(f"the file is larger than {MAX_FILE} bytes, or in too many chunks")
    return _File([parse_hash(text) for text in item.chunk_hashes], item.size)


def _ours(repository: Repository, view: View, finding: Finding, size: int) -> Iterator[KnownState]:
    """Yield the states of this node's versions that may be equal to the reported one."""
    entry = view.entry(to_key(finding.path))
    for version in entry.versions if entry is not None else ():
        if version.deleted or version.kind != finding.kind:
            continue
        if finding.kind == Kind.FILE and version.content.size != size:
            continue
        mark = mark_of(repository, finding.path, version)
        yield KnownState(version.kind, mark, union(version.vector, (version.dot,)))


# Fetch, prove, adopt


async def fetch(context: AeordbContext, part: AeordbBatch) -> None:
    """Fetch the missing chunks of a batch; changes whose chunks cannot be had become problems."""
    lost: dict[bytes, str] = {}
    sizes = {name: _expected(file) for file in part.ids.values() for name in file.ids}
    missing = await bridge.run(context.repository.store.touch, sizes)
    await bridge.run(_drop_misfits, context.repository, part, sizes, missing)
    missing.intersection_update(name for finding in part.news for name in _ids(part, finding))
    wanted = ((name, size) for name, size in sizes.items() if name in missing)
    for batch in batches(wanted, BATCH_BYTES, BATCH_IDS):
        chunks = await context.remote.chunks(batch)
        lost.update((name, f"the peer does not hold chunk {name.hex()}") for name in batch)
        good = {name: data for name, data in chunks.items() if _is_right(name, data)}
        for name in chunks.keys() - good.keys():
            lost[name] = f"chunk {name.hex()} does not match its name"
        await bridge.run(_store, context.repository, good)
        for name in good:
            del lost[name]
        part.chunks += len(good)
    if lost:
        _drop(part, lambda _, file: next((lost[x] for x in file.ids if x in lost), None))


def prove(context: AeordbContext, part: AeordbBatch) -> None:
    """Read each file among the news completely, and compute its content hash. Blocking."""
    proven: list[Finding] = []
    for finding in part.news:
        file = part.ids.get(to_key(finding.path))
        if file is None:
            proven.append(finding)
            continue
        try:
            content = assemble(context.repository, file.ids, file.size)
        except CorruptError as error:
            part.problems.append(problem(finding.path, error))
        else:
            proven.append(replace(finding, content=content))
    part.news = proven


async def adopt_all(context: AeordbContext, part: AeordbBatch) -> None:
    """Make versions of the news of a batch; durable on return."""
    futures = [
        (finding, context.repository.commit(partial(adopt, finding=finding)))
        for finding in part.news
    ]
    for finding, future in futures:
        try:
            adopted = await bridge.await_result(future)
        except AeorError as error:
            if error.status >= 500:  # noqa: PLR2004 - an error of the disk, not of this path
                raise
            part.problems.append(problem(finding.path, error))
            continue
        part.seen[to_key(finding.path)] = adopted.had
        part.changed += adopted.changed
        part.conflicts += adopted.conflict


def _ids(part: AeordbBatch, finding: Finding) -> Sequence[bytes]:
    file = part.ids.get(to_key(finding.path))
    return () if file is None else file.ids


def _drop_misfits(
    repository: Repository, part: AeordbBatch, sizes: dict[bytes, int], missing: set[bytes]
) -> None:
    """Make problems of the files for which the disk has no room."""
    spare = repository.store.room.spare()

    def why(_: Finding, file: _File) -> str | None:
        nonlocal spare
        need = sum(sizes[name] for name in missing.intersection(file.ids))
        if need > spare:
            return no_room(need, spare)
        spare -= need
        return None

    _drop(part, why)


def _is_right(name: bytes, data: bytes) -> bool:
    return len(data) <= MAX_CHUNK and chunk_id(data) == name


def _store(repository: Repository, chunks: dict[bytes, bytes]) -> None:
    if chunks:
        repository.receive([pack(name, data) for name, data in chunks.items()])


def _drop(part: AeordbBatch, why: Callable[[Finding, _File], str | None]) -> None:
    kept: list[Finding] = []
    for finding in part.news:
        file = part.ids.get(to_key(finding.path))
        reason = None if file is None else why(finding, file)
        if reason is None:
            kept.append(finding)
        else:
            part.problems.append(Problem(finding.path, reason))
    part.news = kept


def _expected(file: _File) -> int:
    return min(MAX_CHUNK, file.size // max(1, len(file.ids)) + 1)


def problem(path: str, error: AeorError) -> Problem:
    """Return the problem that says why a path was not taken."""
    return Problem(redact(path[:_MAX_SHOWN]), error.message)
