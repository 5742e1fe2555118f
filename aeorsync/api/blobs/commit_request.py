"""Turns the body of a commit into a batch of changes for the writer thread.

It does everything that needs no current tree: checks paths, bases, times, symlink targets and
paths listed twice, composes the contents of files from their chunks, and finds their media types.
Errors name the path.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field

from aeorsync.api.bodies import media_types
from aeorsync.api.files.symlinks import check_target
from aeorsync.api.request import etag_headers
from aeorsync.api.state.node import Caller, Node
from aeorsync.core import modes, paths
from aeorsync.core.auth.access import Op, missing
from aeorsync.core.hashing import HASH_SIZE, content_hash, parse_hash, parse_ids
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.versions import Content, Vector, nearest_time
from aeorsync.errors import AeorError, BadRequestError, CorruptError, TooLargeError
from aeorsync.storage.changes.batch import Batch, Delete, Folder, Put, error_path
from aeorsync.storage.changes.operations import FileState, LinkState
from aeorsync.storage.content.assembly import Known, Plan, Taken
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import StoredChunk
from aeorsync.storage.store.compression import unpack
from aeorsync.wire import limits
from aeorsync.wire.blobs import (
    CommitDelete,
    CommitFile,
    CommitFolder,
    CommitLink,
    CommitRequest,
)
from aeorsync.wire.headers import parse_closed

_HEADS = 64
"""Chunks read at a time to find media types."""


@dataclass(slots=True)
class CommitChunks:
    """The chunks that a commit names, and facts about those that arrive with it.

    The facts are taken while the chunks arrive, so that they need not be read again.
    """

    plans: list[Plan] = field(default_factory=list)
    # The media type of each file, as stated or by its name; None if its bytes decide.
    stated: list[str | None] = field(default_factory=list)
    whole: set[bytes] = field(default_factory=set)  # chunks that are whole files
    # Chunks whose first bytes decide the media type of a file.
    heads: set[bytes] = field(default_factory=set)
    # Content hash of those in ``whole`` that arrived.
    hashes: dict[bytes, bytes] = field(default_factory=dict)
    # Media type of those in ``heads`` that arrived.
    kinds: dict[bytes, str] = field(default_factory=dict)
    awaited: set[bytes] = field(default_factory=set)  # chunks that have not arrived

    def expect(self, request: CommitRequest) -> None:
        """Read which chunks the files of a request need; call it once, before `note`."""
        _check_count(request)
        for file in request.files:
            try:
                plan, kind = _plan(file), _stated_kind(file)
            except AeorError as error:
                error.details.setdefault("path", file.path)
                raise
            names = plan.chunks
            self.plans.append(plan)
            self.stated.append(kind)
            self.awaited.update(names)
            if len(names) == 1:
                self.whole.add(names[0])
            if names and kind is None:
                self.heads.add(names[0])

    def note(self, chunks: Sequence[StoredChunk], taken: Taken) -> None:
        """Take the facts about chunks that were checked and stored."""
        for chunk, plain in zip(chunks, taken.plain, strict=True):
            name = chunk.id
            self.awaited.discard(name)
            if name in self.whole:
                self.hashes[name] = content_hash(plain)
            if name in self.heads:
                self.kinds[name] = media_types.type_of_bytes(plain)


def to_batch(
    node: Node,
    caller: Caller,
    request: CommitRequest,
    chunks: CommitChunks,
    denied: Collection[bytes] = frozenset(),
) -> Batch:
    """Check a request, and return its changes. Blocking.

    The ``denied`` chunks count as missing.

    Raises:
        AeorError: A change is refused; ``path`` in the details names it.
    """
    deletes = [
        Delete(*_place(node, caller, item, Op.DELETE), is_folder=item.folder)
        for item in request.deletes
    ]
    folders = [_folder(item) for item in request.folders]
    places = [_place(node, caller, file, Op.CREATE, Op.UPDATE) for file in request.files]
    links = [_link(node, caller, item) for item in request.links]
    _check_names(deletes, folders, [*places, *((link.path, link.base) for link in links)])
    plans = chunks.plans
    changed = [
        path for (path, base), plan in zip(places, plans, strict=True) if base and plan.chunks
    ]
    old = _old_contents(node.repository, [*(change.path for change in deletes), *changed])
    contents = node.repository.compose(plans, Known(chunks.hashes, old, denied))
    kinds = _kinds(node.repository, plans, chunks)
    files = [
        Put(path, _state(file, content, kind), base)
        for (path, base), file, content, kind in zip(
            places, request.files, contents, kinds, strict=True
        )
    ]
    return Batch(
        access=caller.access,
        deletes=deletes,
        folders=folders,
        puts=[*files, *links],
        refuses=request.on_conflict == "refuse",
        known=node.repository.known() if deletes else None,
    )


def _check_count(request: CommitRequest) -> None:
    made = len(request.folders) + len(request.files) + len(request.links)
    count = len(request.deletes) + made
    if not count:
        raise BadRequestError("there is nothing to commit")
    require_few(count)


def require_few(count: int) -> None:
    """Refuse a commit of too many changes."""
    if count > limits.MAX_COMMIT:
        raise TooLargeError(f"one commit makes at most {limits.MAX_COMMIT} changes")


# Places


def _place(
    node: Node, caller: Caller, item: CommitFile | CommitLink | CommitDelete, *ops: Op
) -> tuple[TreePath, Vector | None]:
    """Return the path of a change, and the versions that the client had seen there."""
    # Not `error_path`: a commit has thousands of changes, and `try` costs nothing without errors.
    try:
        path = _parsed(item.path)
        if not caller.access.is_everything and not any(caller.access.may(path, op) for op in ops):
            raise missing(path)
        return path, None if item.base is None else etag_headers.base(node, path, item.base)
    except AeorError as error:
        error.details.setdefault("path", item.path)
        raise


def _parsed(text: str) -> TreePath:
    path = paths.parse(text)
    if path == ROOT:
        raise BadRequestError("the root is always there, and cannot be replaced")
    return path


def _folder(item: CommitFolder) -> Folder:
    with error_path(item.path):
        return Folder(_parsed(item.path), _time(item.mtime_ns), parse_closed(item.mode))


def _state(file: CommitFile, content: Content, kind: str) -> FileState:
    try:
        kept = modes.close(kind, parse_closed(file.mode))
    except AeorError as error:
        error.details.setdefault("path", file.path)
        raise
    return FileState(content, kept, file.executable, _time(file.mtime_ns))


def _link(node: Node, caller: Caller, item: CommitLink) -> Put:
    path, base = _place(node, caller, item, Op.CREATE, Op.UPDATE)
    with error_path(item.path):
        content = check_target(path, item.target)
        return Put(path, LinkState(item.target, content, _time(item.mtime_ns)), base)


def _time(mtime_ns: int | None) -> int | None:
    return None if mtime_ns is None else nearest_time(mtime_ns)


def _check_names(
    deletes: Sequence[Delete],
    folders: Sequence[Folder],
    puts: Iterable[tuple[TreePath, Vector | None]],
) -> None:
    """Refuse paths that are listed twice, except files with a different base each time."""
    puts = list(puts)
    if not deletes and len({path for path, _ in puts}.union(f.path for f in folders)) == (
        len(puts) + len(folders)
    ):
        return
    gone: set[TreePath] = set()
    for change in deletes:
        if change.path in gone:
            raise _twice(change.path)
        gone.add(change.path)
    made: dict[TreePath, set[Vector | None]] = {}
    for folder in folders:
        if made.setdefault(folder.path, {None}) != {None}:
            raise _twice(folder.path)
    for path, base in puts:
        bases = made.setdefault(path, set())
        if bases and (base is None or base in bases or None in bases):
            raise _twice(path)
        bases.add(base)


def _twice(path: TreePath) -> BadRequestError:
    error = BadRequestError(f"{path} is listed twice; nothing was changed")
    error.details["path"] = path
    return error


# Bytes


def _listed(file: CommitFile) -> list[bytes]:
    listed = file.chunks or file.chunk_hashes or ()
    if listed and file.chunk_ids:
        raise BadRequestError("the chunks of a file are listed twice, in hex and as raw ids")
    if max(len(listed), len(file.chunk_ids) // HASH_SIZE) > limits.MAX_FILE_CHUNKS:
        raise TooLargeError(f"a file has at most {limits.MAX_FILE_CHUNKS} chunks")
    return [parse_hash(text) for text in listed] if listed else parse_ids(file.chunk_ids)


def _plan(file: CommitFile) -> Plan:
    if file.path.endswith("/"):
        raise BadRequestError("a path that ends in a slash is a folder")
    whole = None if file.content_hash is None else parse_hash(file.content_hash)
    return Plan(file.path, _listed(file), whole, file.size)


def _old_contents(
    repository: Repository, places: Sequence[TreePath]
) -> dict[tuple[int, bytes], Content]:
    """Return the contents of files that the commit deletes or changes, by depth and chunks.

    A moved file is deleted and written again with the same bytes, so its content is known here.
    """
    found: dict[tuple[int, bytes], Content] = {}
    if not places:
        return found
    with repository.view() as view:
        for path in places:
            entry = view.live_entry(path)
            sight = None if entry is None else visible_versions(entry)
            for version in () if sight is None else (sight.winner, *sight.losers):
                content = version.content
                if content.refs and not version.deleted:
                    found[content.depth, content.refs] = content
    return found


# Kinds


def _kinds(repository: Repository, plans: Sequence[Plan], chunks: CommitChunks) -> list[str]:
    """Return the media type to store with each file."""
    looks = chunks.kinds
    unseen = chunks.heads.difference(looks)
    if unseen:
        looks = {**looks, **_look(repository, sorted(unseen))}
    nothing = media_types.type_of_bytes(b"")
    return [
        kind or (looks.get(plan.chunks[0], media_types.UNKNOWN) if plan.chunks else nothing)
        for plan, kind in zip(plans, chunks.stated, strict=True)
    ]


def _stated_kind(file: CommitFile) -> str | None:
    """Return the media type as stated or by the name; None if the bytes decide."""
    stated = None if file.content_type is None else file.content_type.encode()
    return media_types.stated_type(stated, file.path.rpartition("/")[2])


def _look(repository: Repository, names: Sequence[bytes]) -> dict[bytes, str]:
    found = {}
    for at in range(0, len(names), _HEADS):
        for chunk in repository.stored_chunks(names[at : at + _HEADS]):
            try:
                found[chunk.id] = media_types.type_of_bytes(unpack(chunk))
            except CorruptError:
                continue  # a client that reads the file gets the error
    return found
