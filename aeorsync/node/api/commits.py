"""``POST /blobs/commit``: applies many changes atomically.

1. The request is read, along with any chunks that it contains.
2. `build_change_batch` validates everything that does not depend on the current tree, composes the
files
   from their chunks, and determines their media types.
3. One operation of the writer thread applies all changes (`storage.changes.batch`), and assigns
   identities to renamed and new entries (`storage.changes.origins`).

An error names the offending ``path``, so that the client can retry without it.

A client may also send the idempotency key of a commit (`api.web.idempotency`) as ``op``. ``GET
/blobs/commits/{op}`` returns the response to that commit, so that the client need not resend it.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

import msgspec
from starlette.responses import Response

from aeorsync.core import modes, paths
from aeorsync.core.auth.access import Op
from aeorsync.core.batches import batched
from aeorsync.core.chunks.packed import PackedIds, fills_window, in_windows, join_ids
from aeorsync.core.hashing import HASH_SIZE, content_hash, parse_hash, parse_ids
from aeorsync.core.paths import ROOT, TreePath, from_key, to_key
from aeorsync.core.stored_responses import RecordedResponse, ResponseKey
from aeorsync.core.versions import Content, Kind, Vector, clamp_optional_mtime
from aeorsync.errors import (
    DECODE_ERRORS,
    AeorError,
    BadRequestError,
    ConflictError,
    NotFoundError,
    OverloadedError,
    PreconditionError,
)
from aeorsync.node.api.blobs import FRAMES_CONTENT_TYPE, read_plain_chunks
from aeorsync.node.api.bodies import media_types
from aeorsync.node.api.bodies.frames import ChunkReceiver, read_frames
from aeorsync.node.api.commit_sizes import EarlySizeCheck, check_change_count, count_header_changes
from aeorsync.node.api.files.symlinks import check_target
from aeorsync.node.api.request import etag_headers, permissions
from aeorsync.node.api.request.positions import FeedPositions
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
    text_header,
)
from aeorsync.node.api.web.idempotency import find_stored_response, to_http_response
from aeorsync.node.cluster.write_responses import query_peers_for_response
from aeorsync.node.storage.changes import expectations, origins
from aeorsync.node.storage.changes.batch import (
    Batch,
    DeleteChange,
    Done,
    FolderChange,
    Outcome,
    PutChange,
    error_path,
)
from aeorsync.node.storage.changes.operations import FileState, SymlinkState
from aeorsync.node.storage.changes.origins import PathOrigin
from aeorsync.node.storage.changes.permissions import refusal_error
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.content.assembly import FilePlan, KnownHashes, Taken
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Head, StoredChunk
from aeorsync.node.storage.tree.items import Reference
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.blobs import (
    CommitDelete,
    CommitFile,
    CommitFolder,
    CommitLink,
    CommitReply,
    CommitRequest,
    CommittedPath,
)
from aeorsync.wire.file_limit import check_chunk_count
from aeorsync.wire.framing import Frame
from aeorsync.wire.framing import Kind as FrameKind
from aeorsync.wire.headers import REQUEST_DIGEST_HEADER, parse_closed
from aeorsync.wire.json_body import convert_json
from aeorsync.wire.sync import FRAMES_TYPE

_PARSED_HEADER_FACTOR = 4
"""Bytes of memory that one byte of a msgpack header takes once it is parsed."""
_decode: Callable[[bytes], CommitRequest] = msgspec.msgpack.Decoder(CommitRequest).decode
_EXPECTATIONS_PER_CHANGE = 4
_SNIFF_BATCH_SIZE = 64
"""Number of chunks that are read at a time to detect media types."""

routes = Routes()


@routes.add(
    "POST",
    "/blobs/commit",
    access=Audience.USER,
    request=CommitRequest,
    errors=(ConflictError, PreconditionError, OverloadedError),
    parameters=(FRAMES_CONTENT_TYPE, IDEMPOTENCY_KEY),
    revisions=Revisions.CURRENT,
)
async def commit(call: Call) -> Json[CommitReply]:
    """Commit multiple changes atomically."""
    permissions.require_login(call)
    node, caller = call.node, call.caller
    with call.new_reservation() as memory:
        chunks = CommitChunks()
        if call.request.headers.get("content-type", "").startswith(FRAMES_TYPE):
            request = await _read_framed_commit(call, memory, chunks)
        else:
            body = await call.bytes(limits.MAX_COMMIT_BODY, memory.reserve)
            memory.reserve_for_json(body)
            request = await blocking.run(_parse_json, call, body, chunks)
            _identify_request(call, request, body)
        await call.stop_if_retry()
        denied = await _find_denied_chunks(node, caller, chunks)
        # The writer thread checks each path again and blocks other writes, so cache the results.
        caller = replace(caller, access=caller.access.with_cache())
        checking = partial(build_change_batch, node, caller, request, chunks, denied)
        changes = await (call.run_queued if caller.access.is_slow_to_check else blocking.run)(
            checking
        )
        declared = await blocking.run(_validate_origins, node, request) if request.origins else []
        step = _CommitOperation(
            node, permissions.feed_positions_for(call), request, changes, declared
        )
        reply = await call.commit(
            lambda by: node.repository.commit(step.run, by), step.stored_response
        )
        await node.files.chunk_access.record_commit(caller.owner, caller.access, chunks.plans)
        return await blocking.run(step.add_position, reply)


@routes.add("GET", "/blobs/commits/{op}", access=Audience.USER, errors=(NotFoundError,))
async def get_commit_response(call: Call) -> Json[CommitReply] | Response:
    """Get the stored response to a commit.

    This includes commits that a peer executed.
    """
    permissions.require_login(call)
    node, owner, name = call.node, call.caller.owner, call.request.path_params["op"]
    stored = await _await_stored_response(node, owner, name)
    if stored is None:
        stored, _ = await query_peers_for_response(node.member.dial_active_peers(), owner, name)
    if stored is None or not await blocking.run(_is_commit_reply, stored.body):
        raise NotFoundError("there is no stored response for a commit with that id")
    return to_http_response(stored)


def _is_commit_reply(body: bytes) -> bool:
    """Whether a stored response is that of a commit. Other writes store theirs in the same way."""
    try:
        msgspec.json.decode(body, type=CommitReply)
    except msgspec.DecodeError:
        return False
    return True


@routes.add(
    "GET",
    "/sync/commits/{owner}/{op}",
    errors=(NotFoundError,),
    response_headers=(text_header(REQUEST_DIGEST_HEADER, "Digest of the original request."),),
)
async def get_commit_response_for_peer(call: Call) -> Json[CommitReply] | Response:
    """Get the stored response to a commit that this node executed, for a peer."""
    owner, name = (call.request.path_params[part] for part in ("owner", "op"))
    stored = None
    with suppress(ValueError):
        stored = await _await_stored_response(call.node, bytes.fromhex(owner), name)
    if stored is None:
        raise NotFoundError("this node has no stored response for a commit with that id")
    response = to_http_response(stored)
    response.headers[REQUEST_DIGEST_HEADER] = stored.request_digest.hex()
    return response


async def _await_stored_response(node: Node, owner: bytes, name: str) -> RecordedResponse | None:
    """Return the stored response to a caller's write, waiting for it if it is running."""
    key = ResponseKey.derive(owner, name)
    await node.pending_requests.wait_until_finished(key.name)
    return await blocking.run(find_stored_response, node, key)


# Reading the request


@dataclass(slots=True)
class CommitChunks:
    """The chunks that a commit references, and metadata of those that arrive with it.

    The metadata is computed as the chunks arrive, so that they need not be read again.
    """

    plans: list[FilePlan] = field(default_factory=list)
    # The media type of each file, as declared or by its name. None if it depends on the content.
    declared_types: list[str | None] = field(default_factory=list)
    single_chunk_files: set[bytes] = field(default_factory=set)  # chunks that are whole files
    # Chunks whose first bytes decide the media type of a file.
    first_chunks: set[bytes] = field(default_factory=set)
    # Content hashes of the ``single_chunk_files`` that have arrived.
    hashes: dict[bytes, bytes] = field(default_factory=dict)
    # Media types of the ``first_chunks`` that have arrived.
    detected_types: dict[bytes, str] = field(default_factory=dict)
    # Chunks that have not arrived. Those of packed lists are not tracked.
    pending: set[bytes] = field(default_factory=set)
    packed_lists: list[PackedIds] = field(default_factory=list)

    def register_files(self, request: CommitRequest) -> None:
        """Record which chunks the files of a request need. Call this once, before they arrive."""
        made = len(request.folders) + len(request.files) + len(request.links)
        if not (count := len(request.deletes) + made):
            raise BadRequestError("there is nothing to commit")
        check_change_count(count)
        check_change_count(len(request.origins))
        check_change_count(len(request.expects) // _EXPECTATIONS_PER_CHANGE)
        chunk_count = 0
        for file in request.files:
            try:
                plan, kind = _file_plan(file, chunk_count), _declared_media_type(file)
            except AeorError as error:
                error.details.setdefault("path", file.path)
                raise
            names = plan.chunks
            self.plans.append(plan)
            self.declared_types.append(kind)
            chunk_count += len(names)
            if type(names) is PackedIds:
                self.packed_lists.append(names)
            else:
                self.pending.update(names)
            if len(names) == 1:
                self.single_chunk_files.add(names[0])
            if names and kind is None:
                self.first_chunks.add(names[0])

    def record_stored(self, chunks: Sequence[StoredChunk], taken: Taken) -> None:
        """Record the metadata of chunks that were verified and stored."""
        for chunk, plain in zip(chunks, taken.plain, strict=True):
            name = chunk.id
            self.pending.discard(name)
            if name in self.single_chunk_files:
                self.hashes[name] = content_hash(plain)
            if name in self.first_chunks:
                self.detected_types[name] = media_types.sniff_type(plain)


async def _read_framed_commit(
    call: Call, memory: MemoryReservation, chunks: CommitChunks
) -> CommitRequest:
    """Read a commit in frames, and store the chunks that come with it."""
    batches = read_frames(call, memory, limits.MAX_COMMIT_BODY)
    first, rest = await _read_header_frame(batches)
    memory.reserve(_PARSED_HEADER_FACTOR * len(first.payload))
    request = await blocking.run(_parse_header, first, chunks)
    _identify_request(call, request, first.payload)
    async with ChunkReceiver(call, memory, chunks.record_stored, flushes=False) as receiver:
        await receiver.add_frames(rest)
        async for frames in batches:
            await receiver.add_frames(frames)
    return request


def _identify_request(call: Call, request: CommitRequest, body: bytes) -> None:
    """Use ``op`` as the idempotency key if there is none, and add the body to the digest."""
    if call.idempotency is not None:
        call.idempotency.set_key(request.op)
        call.idempotency.add_to_digest(body)


async def _read_header_frame(batches: AsyncIterator[list[Frame]]) -> tuple[Frame, list[Frame]]:
    async for frames in batches:
        if frames[0].kind is FrameKind.HEADER:
            return frames[0], frames[1:]
        break
    raise BadRequestError("the frames do not begin with a header")


def _parse_json(call: Call, body: bytes, chunks: CommitChunks) -> CommitRequest:
    request = call.parse(body, CommitRequest)
    chunks.register_files(request)
    return request


def _parse_header(frame: Frame, chunks: CommitChunks) -> CommitRequest:
    check_change_count(count_header_changes(frame.payload))
    try:
        request = _decode(frame.payload)
    except DECODE_ERRORS:
        # This path is slower, but gives a more specific error.
        request = convert_json(_unpack_header(frame.payload), CommitRequest)
    chunks.register_files(request)
    return request


def _unpack_header(payload: bytes) -> object:
    try:
        return msgspec.msgpack.decode(payload)
    except DECODE_ERRORS as error:
        raise BadRequestError(f"the header is malformed: {error}") from error


# Validating the request


def build_change_batch(
    node: Node,
    caller: Caller,
    request: CommitRequest,
    chunks: CommitChunks,
    denied: Collection[bytes] = frozenset(),
) -> Batch:
    """Validate a request and return its changes. Blocking.

    The ``denied`` chunks are treated as missing.

    Raises:
        AeorError: A change is invalid. ``path`` in the details identifies it.
    """
    deletes = [
        DeleteChange(*_path_and_base(node, caller, item, Op.DELETE), item.folder, item.confirmed)
        for item in request.deletes
    ]
    folders = [_folder_change(item) for item in request.folders]
    targets = [_path_and_base(node, caller, file, Op.CREATE, Op.UPDATE) for file in request.files]
    links = [_symlink_change(node, caller, item) for item in request.links]
    _reject_duplicate_paths(
        deletes, folders, [*targets, *((link.path, link.base) for link in links)]
    )
    plans = chunks.plans
    changed = [
        path for (path, base), plan in zip(targets, plans, strict=True) if base and plan.chunks
    ]
    old = _old_contents(node.repository, [*(change.path for change in deletes), *changed])
    is_confirmed = partial(node.files.arrival_hashes.confirms, caller.owner)
    sizes = EarlySizeCheck(request, old.values())
    sizes.check_declared_sizes()
    contents = node.repository.assemble_files(
        plans, KnownHashes(chunks.hashes, old, denied, is_confirmed, sizes.check_assembled_size)
    )
    kinds = _media_types(node.repository, plans, chunks)
    files = [
        PutChange(path, _file_state(file, content, kind), base)
        for (path, base), file, content, kind in zip(
            targets, request.files, contents, kinds, strict=True
        )
    ]
    return Batch(
        access=caller.access,
        deletes=deletes,
        folders=folders,
        puts=[*files, *links],
        rejects_conflicts=request.on_conflict == "refuse",
        known=node.repository.known_versions() if deletes else None,
    )


async def _find_denied_chunks(node: Node, caller: Caller, chunks: CommitChunks) -> set[bytes]:
    """Return chunks of a commit that the caller may not use.

    The check of a packed list ends with the first window that has any. The assembly of that file
    ends there too, so its error reveals nothing about the later chunks.
    """

    async def denied_among(ids: set[bytes]) -> set[bytes]:
        access = node.files.chunk_access
        return ids - await access.filter_committable(caller.owner, caller.access, ids)

    denied = await denied_among(chunks.pending) if chunks.pending else set()
    for ids in chunks.packed_lists:
        for window in in_windows(ids):
            if found := await denied_among(set(window)):
                denied |= found
                break
            await asyncio.sleep(0)  # the check of an unrestricted caller never waits
    return denied


def _validate_origins(node: Node, request: CommitRequest) -> list[PathOrigin]:
    """Validate the origins. A path has at most one, and is the source of at most one."""
    found: dict[TreePath, PathOrigin] = {}
    sources: set[TreePath] = set()
    for item in request.origins:
        with error_path(item.path):
            path = _non_root_path(item.path)
            source = None if item.source is None else _non_root_path(item.source)
            if path in found or source in sources or source == path:
                raise _duplicate_path_error(path)
            base = None
            if source is not None:
                sources.add(source)
                with suppress(BadRequestError):  # without a valid base, the move is not trusted
                    base = etag_headers.base_vector(node, source, item.base or "")
            found[path] = PathOrigin(path, source, base)
    return list(found.values())


def _path_and_base(
    node: Node, caller: Caller, item: CommitFile | CommitLink | CommitDelete, *ops: Op
) -> tuple[TreePath, Vector | None]:
    """Return the path of a change, and the versions that the client had seen there."""
    # Not `error_path`: a commit has thousands of changes, and `try` costs nothing without errors.
    try:
        path = _non_root_path(item.path)
        if not caller.access.is_unrestricted and not any(
            caller.access.may(path, op) for op in ops
        ):
            raise refusal_error(caller.access, path)
        return path, None if item.base is None else etag_headers.base_vector(node, path, item.base)
    except AeorError as error:
        error.details.setdefault("path", item.path)
        raise


def _non_root_path(text: str) -> TreePath:
    path = paths.parse(text)
    if path == ROOT:
        raise BadRequestError("the root folder cannot be created, replaced or deleted")
    return path


def _folder_change(item: CommitFolder) -> FolderChange:
    with error_path(item.path):
        return FolderChange(
            _non_root_path(item.path),
            clamp_optional_mtime(item.mtime_ns),
            parse_closed(item.mode),
        )


def _file_state(file: CommitFile, content: Content, kind: str) -> FileState:
    try:
        kept = modes.restrict_read_bits(kind, parse_closed(file.mode))
    except AeorError as error:
        error.details.setdefault("path", file.path)
        raise
    mtime = clamp_optional_mtime(file.mtime_ns)
    return FileState(
        content,
        kept,
        file.executable,
        mtime,
        has_exact_mode=file.exact_mode,
        is_merge=file.merged,
        edited_from=parse_hash(file.edited_from) if file.edited_from else b"",
    )


def _symlink_change(node: Node, caller: Caller, item: CommitLink) -> PutChange:
    path, base = _path_and_base(node, caller, item, Op.CREATE, Op.UPDATE)
    with error_path(item.path):
        content = check_target(path, item.target)
        return PutChange(
            path, SymlinkState(item.target, content, clamp_optional_mtime(item.mtime_ns)), base
        )


def _reject_duplicate_paths(
    deletes: Sequence[DeleteChange],
    folders: Sequence[FolderChange],
    puts: Iterable[tuple[TreePath, Vector | None]],
) -> None:
    """Reject duplicate paths, except folders and files with different bases."""
    puts = list(puts)
    if not deletes and len({path for path, _ in puts}.union(f.path for f in folders)) == (
        len(puts) + len(folders)
    ):
        return
    deleted: set[TreePath] = set()
    for change in deletes:
        if change.path in deleted:
            raise _duplicate_path_error(change.path)
        deleted.add(change.path)
    made: dict[TreePath, set[Vector | None]] = {folder.path: {None} for folder in folders}
    for path, base in puts:
        bases = made.setdefault(path, set())
        if bases and (base is None or base in bases or None in bases):
            raise _duplicate_path_error(path)
        bases.add(base)


def _duplicate_path_error(path: TreePath) -> BadRequestError:
    error = BadRequestError(f"{path} is listed twice; nothing was changed")
    error.details["path"] = path
    return error


# Contents and media types of its files


def _listed_chunk_ids(file: CommitFile, earlier_count: int) -> Sequence[bytes]:
    """Return the chunks of a file. They stay packed once the commit has a window of chunks."""
    listed = file.chunks or file.chunk_hashes or ()
    if listed and file.chunk_ids:
        raise BadRequestError("the chunks of a file are listed twice, in hex and as raw ids")
    count = len(listed) or len(file.chunk_ids) // HASH_SIZE
    check_chunk_count(file.path, count)
    is_well_formed = len(file.chunk_ids) % HASH_SIZE == 0
    if count > 1 and is_well_formed and fills_window(earlier_count + count):
        return PackedIds(file.chunk_ids or join_ids(map(parse_hash, listed)))
    return [parse_hash(text) for text in listed] if listed else parse_ids(file.chunk_ids)


def _file_plan(file: CommitFile, earlier_count: int) -> FilePlan:
    if file.path.endswith("/"):
        raise BadRequestError("a path that ends in a slash is a folder")
    whole = None if file.content_hash is None else parse_hash(file.content_hash)
    return FilePlan(file.path, _listed_chunk_ids(file, earlier_count), whole, file.size)


def _old_contents(
    repository: Repository, targets: Sequence[TreePath]
) -> dict[tuple[int, bytes], Content]:
    """Return the contents of files that the commit deletes or changes, by depth and chunks.

    A moved file is deleted and written again with the same bytes, so its content is known here.
    """
    found: dict[tuple[int, bytes], Content] = {}
    if not targets:
        return found
    with repository.view() as view:
        for path in targets:
            visible = view.visible_at(path)
            for version in () if visible is None else visible.sides:
                content = version.content
                if content.refs and not version.deleted:
                    found[content.depth, content.refs] = content
    return found


def _media_types(
    repository: Repository, plans: Sequence[FilePlan], chunks: CommitChunks
) -> list[str]:
    """Return the media type to store with each file."""
    detected, unseen = (
        dict(chunks.detected_types),
        sorted(chunks.first_chunks.difference(chunks.detected_types)),
    )
    for batch in batched(unseen, _SNIFF_BATCH_SIZE):
        for name, data in read_plain_chunks(repository, batch).items():
            detected[name] = media_types.sniff_type(data)
    nothing = media_types.sniff_type(b"")
    return [
        kind or (detected.get(plan.chunks[0], media_types.UNKNOWN) if plan.chunks else nothing)
        for plan, kind in zip(plans, chunks.declared_types, strict=True)
    ]


def _declared_media_type(file: CommitFile) -> str | None:
    """Return the media type as declared or by name, or None if it depends on the content."""
    declared = None if file.content_type is None else file.content_type.encode()
    return media_types.declared_type(declared, paths.name(file.path))


# Applying the changes and building the response


@dataclass(slots=True)
class _CommitOperation:
    """One commit, and the client's position in the change feed after it.

    A client that follows the feed sends its position with the commit. If the commit was applied to
    exactly that revision, the response includes the position after the commit. That saves the
    client a request for its own changes. The position is included only if the commit left no
    conflict and changed only the listed paths and their parent folders.
    """

    node: Node
    positions: FeedPositions
    request: CommitRequest
    changes: Batch
    origins: Sequence[PathOrigin]
    # The draft of the commit, if the client's position was that revision and the new ETags cover
    # all versions at their paths. Otherwise None.
    draft: Draft | None = None
    reply: CommitReply | None = None  # the response body, without the position
    response: Json[CommitReply] = field(default_factory=Json)  # the encoded response

    def run(self, draft: Draft) -> Outcome:
        """Make the changes in the writer thread; see `storage.changes.origins`."""
        access, links = self.changes.access, self.node.accounts.public_links
        stated = {paths.parse(text): created for text, created in self.request.expects.items()}
        references = [Reference(path, one) for path, one in stated.items() if one is not None]
        files = (put.path for put in self.changes.puts)
        outcome = origins.apply_batch_with_origins(
            draft,
            self.changes,
            self.origins,
            expectations.check(draft, references, files, access) if references else {},
            lambda directory: links.suspend_inside(draft, directory, access),
        )
        covers_all = all(done.is_alone for done in outcome.puts)
        self.draft = draft if covers_all and self._is_client_at_head(draft) else None
        self.reply = _commit_reply(self.node, outcome, len(self.request.files))
        if stated:
            directories = [*stated, *(done.path for done in outcome.folders)]
            created = {
                path: visible.winner.created
                for path in directories
                if access.may_list(path) and (visible := draft.live(path))
            }
            created |= {one.path: one.version.created for one in outcome.puts[::-1] if one.version}
            self.reply = msgspec.structs.replace(self.reply, created=created)
        self.response = json_response(self.reply)
        return outcome

    def stored_response(self, _: Outcome) -> Json[CommitReply]:
        """Return the response without the position, which is stored for retries."""
        return self.response

    def add_position(self, response: Json[CommitReply]) -> Json[CommitReply]:
        """Return the response with the position, once the commit is durable. Blocking."""
        if self.reply is None or (end := self._position_after_commit(self.reply)) is None:
            return response
        root_hash, above = end
        return json_response(msgspec.structs.replace(self.reply, root_hash=root_hash, above=above))

    def _is_client_at_head(self, draft: Draft) -> bool:
        since = self.request.since_root_hash
        return since is not None and since == self._position(draft.view.head)

    def _position(self, head: Head) -> str:
        request = self.request
        positions = self.positions
        changes = request.files or request.deletes or request.folders or request.links
        if changes and request.since_root_hash:
            positions = positions.continuing(request.since_root_hash, paths.parse(changes[0].path))
        return positions.position_at_head(head, self.node.repository.epoch)

    def _position_after_commit(self, reply: CommitReply) -> tuple[str, tuple[str, ...]] | None:
        """Return the position and implicitly created folders, or None if they are unknown."""
        puts = (*reply.folders, *reply.files, *reply.links)
        if self.draft is None or any(done.conflict for done in (*reply.deletes, *puts)):
            return None
        if self.draft.operations != 1:
            return None  # the commit also contains changes of other clients
        made = self.draft.built_commit
        if made is None:
            return self.request.since_root_hash or "", ()
        wanted = {to_key(TreePath(done.path)): False for done in reply.deletes}
        wanted |= {to_key(TreePath(done.path)): True for done in puts}
        # Records of replaced versions are not reported to clients.
        reported = [row for row in made.changes if not is_system_key(row.key)]
        others = [row for row in reported if wanted.get(row.key) is not bool(row.now)]
        if any(row.was or row.now != Kind.DIRECTORY for row in others):
            return None
        return self._position(made.after), tuple(from_key(row.key) for row in others)


def _commit_reply(node: Node, outcome: Outcome, files: int) -> CommitReply:
    """Return the response body. The first ``files`` puts are files, the rest symlinks."""
    lists = (outcome.deletes, outcome.folders, outcome.puts[:files], outcome.puts[files:])
    deletes, folders, made, links = (_describe_changes(node, done) for done in lists)
    count = sum(map(len, lists))
    return CommitReply(committed=count, deletes=deletes, folders=folders, files=made, links=links)


def _describe_changes(node: Node, changes: Iterable[Done]) -> list[CommittedPath]:
    found = []
    for done in changes:
        version = done.version
        is_conflict = (
            done.is_conflict and node.repository.policies.at(done.path).needs_manual_resolution
        )
        if version is None:
            found.append(CommittedPath(path=done.path, conflict=is_conflict))
            continue
        found.append(
            CommittedPath(
                path=done.path,
                size=0 if version.deleted else version.content.size,
                etag=etag_headers.version_etag(node, done.path, version),
                version=version.id,
                conflict=is_conflict,
            )
        )
    return found
