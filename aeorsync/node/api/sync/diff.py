"""``POST /sync/diff``: returns the changes since an earlier response, page by page.

aeorsync nodes receive frames, and all other clients receive JSON; see `wire.sync`. Each page is
read from one view of the tree, in a thread.

The last JSON page carries the root hash of the tree, and each earlier page carries a token in the
same field. A client sends either value back as ``since_root_hash`` and receives the next page, so
it need not be aware of pagination.

A caller with rules receives only JSON, because frames contain all versions and their version
vectors. It receives the paths that it may read, including deletions, and an encrypted token
(`api.request.positions`). Only its last page can be empty, because empty pages would reveal how
many changes are hidden.

A JSON page can include the chunks of small files that it lists, which saves a round trip.
"""

from collections.abc import Collection
from dataclasses import dataclass
from functools import partial

import msgspec
import zstandard
from msgspec.structs import replace
from starlette.responses import Response

from aeorsync import __version__
from aeorsync.core.encoders import encode_json
from aeorsync.core.globs import Filter, check_match_cost, literal_prefix, validate_peer_globs
from aeorsync.core.hashing import HASH_SIZE
from aeorsync.core.replication.cursors import (
    Cursor,
    format_cursor,
    format_hex,
    parse_cursor,
    parse_hex,
)
from aeorsync.core.replication.knowledge import to_vector
from aeorsync.errors import BadRequestError, DeniedError, TooLargeError
from aeorsync.node.api.bodies.frames import (
    ENCODING_PARAMETER,
    framed_response,
    requested_encoding,
    upload_limit_for,
    wants_frames,
)
from aeorsync.node.api.bodies.streaming import with_async_recovery, with_recovery
from aeorsync.node.api.cluster.members import (
    record_caller_pull,
    register_calling_node,
    require_may_sync,
    scope_of_caller,
)
from aeorsync.node.api.device_names import device_of
from aeorsync.node.api.operations.damaged import PageMarks, page_marks
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.positions import FeedPosition, FeedPositions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.sync.diff_page import DiffPage, inline_chunks
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Json,
    Routes,
    integer_header,
    json_response,
    text_header,
    text_parameter,
)
from aeorsync.node.cluster.connections.versionless import VersionlessPullRequest
from aeorsync.node.cluster.feed import (
    ReaderFilter,
    can_resume_from,
    chunks_in_scope,
    entry_frames,
    initial_cursor,
    is_caught_up,
    iter_changes,
    read_page,
)
from aeorsync.node.cluster.inline import inline_frames
from aeorsync.node.storage.maintenance.offered import offered_vector
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Head
from aeorsync.runtime import blocking
from aeorsync.runtime.blocking import raise_if_cancelled
from aeorsync.wire import framing, limits
from aeorsync.wire.brief import ROOT_PREFIX_DIGITS, UnchangedReply, state_digest
from aeorsync.wire.compression import Encoding, accepts_zstd
from aeorsync.wire.sync import (
    FRAMES_TYPE,
    INLINE_HEADER,
    MAX_INLINE_FILES,
    NODE_HEADER,
    OMIT_CHUNKS,
    OMIT_HEADER,
    Changes,
    DiffEnd,
    DiffHeader,
    DiffReply,
    DiffRequest,
    pack,
)

_HEX_DIGITS = frozenset("0123456789abcdefABCDEF")
_MAX_NODE_ID = 1 << 64
_MAX_FILTERED_PAGE_BYTES = 16 * limits.GIB
"""Maximum total file size of a page for a node that receives only some paths. The chunks of the
files are recorded, so that the node may fetch them."""
_MIN_COMPRESSED_PAGE_BYTES = 64 * limits.KIB

routes = Routes()


@routes.add(
    "POST",
    "/sync/diff",
    access=Audience.SYNC,
    request=DiffRequest,
    parameters=(
        text_header("Accept", f"{FRAMES_TYPE} for frames."),
        ENCODING_PARAMETER,
        integer_header(NODE_HEADER, "Node id of the requesting node."),
        text_header(
            INLINE_HEADER,
            "Comma-separated content hashes of small files whose chunks the page should include.",
        ),
        text_header(OMIT_HEADER, f"`{OMIT_CHUNKS}` leaves the chunk ids out of a JSON page."),
        text_parameter("same", "For framed responses, a digest of the requesting node's state."),
        text_parameter(
            "along", "The requesting node's root hash prefix, to receive small files inline."
        ),
    ),
)
async def diff(call: Call) -> Json[DiffReply] | Response:
    """Get the changes since an earlier response."""
    if wants_frames(call.request):
        require_full_tree_access(call.caller)
    permissions.require_login(call)
    request = await call.body(DiffRequest)
    reader_filter = _reader_filter(call, request)
    await require_may_sync(call)
    await register_calling_node(call)
    if wants_frames(call.request):
        record_caller_pull(call)
        cursor = None
        if request.cursor is not None:
            cursor = parse_cursor(request.cursor, reader_filter.peer_scope.fingerprint)
        options = _read_diff_options(call, request)
        body, chunk_ids = await with_recovery(
            call.node, _framed_page, call.node.repository, cursor, reader_filter, options
        )
        await call.node.files.chunk_access.allow_temporarily(
            reader_filter.effective_access, chunk_ids
        )
        return await framed_response(call.request, body, upload_limit_for(call))
    since = _validate_since_hash(request.since_root_hash)
    if call.caller.is_peer and request.current_root_hash is not None:
        # Only versionless peers send such a request. They must not receive this node's system
        # namespace, which they would treat as their own.
        host = call.request.client.host if call.request.client is not None else ""
        public = replace(reader_filter, shows_system=False)
        states = VersionlessPullRequest(since, request.current_root_hash, host, public)
        member = call.node.member
        outcome = await member.versionless.respond_to_pull(
            member.connections.all, member.rights, states
        )
        if isinstance(outcome, DiffReply):
            return json_response(outcome)
        since, reader_filter = outcome.since, outcome.reader_filter
    marks = PageMarks() if call.caller.is_peer else await page_marks(call)
    root = call.node.repository.head.root.hex()
    if since == root and reader_filter.effective_access.is_unrestricted:
        reply = DiffReply(root_hash=root, changes=Changes(), cluster=call.node.cluster, items=True)
        policies = _policies_digest(call.node, reader_filter)
        return json_response(marks.add_to(replace(reply, policies=policies)))
    inline = _inline_hashes(call, reader_filter)
    page = partial(
        _json_page,
        call.node,
        since,
        reader_filter,
        request,
        inline,
        is_peer=call.caller.is_peer,
        omits_chunks=OMIT_CHUNKS in omitted_parts(call),
        marks=marks,
    )
    if call.caller.is_peer:
        body, chunk_ids = await with_recovery(call.node, page)
    else:
        body, chunk_ids = await with_async_recovery(call.node, partial(call.run_queued, page))
        # The page may have a restore that has just found the version that it replaces damaged.
        if not marks.may_need_copies and (marks := await page_marks(call)).may_need_copies:
            marked = partial(call.run_queued, partial(page, marks=marks))
            body, chunk_ids = await with_async_recovery(call.node, marked)
    call.memory.reserve(len(body))
    await call.node.files.chunk_access.allow_temporarily(reader_filter.effective_access, chunk_ids)
    headers = {}
    accepted = call.request.headers.get("accept-encoding", "")
    if len(body) >= _MIN_COMPRESSED_PAGE_BYTES and accepts_zstd(accepted):
        body = await blocking.run(zstandard.compress, body, 1)
        headers["Content-Encoding"] = "zstd"
    return Response(body, headers=headers, media_type="application/json")


def require_full_tree_access(caller: Caller) -> None:
    """Reject a caller that may not read the whole tree."""
    if not (caller.is_root or caller.is_peer):
        raise DeniedError("only root and the nodes of the cluster may sync the whole tree")


def _reader_filter(call: Call, request: DiffRequest) -> ReaderFilter:
    excludes = request.excludes
    if max(len(request.paths or ()), len(excludes or ())) > limits.MAX_FILTERS:
        raise BadRequestError(f"there are more than {limits.MAX_FILTERS} paths")
    is_peer = call.caller.is_peer
    # Nodes send globs that another node has checked already, perhaps by the rules of its time.
    validate = tuple if call.is_from_node else validate_peer_globs
    wanted = Filter.parse(validate(request.paths or ()), validate(excludes or ()))
    if not (is_peer or call.caller.is_root):
        check_match_cost(
            glob for some in (wanted.included, wanted.excluded) if some for glob in some.globs
        )
    return ReaderFilter(
        wanted=wanted,
        shows_system=is_peer or (request.include_system and call.caller.is_root),
        reader_id=_requesting_node(call, request) if is_peer else 0,
        includes_tombstones=wants_frames(call.request),
        access=call.caller.access,
        peer_scope=scope_of_caller(call),
    )


def _requesting_node(call: Call, request: DiffRequest) -> int:
    text = call.request.headers.get(NODE_HEADER)
    if text is None:
        return request.node_id or 0
    if not (text.isascii() and text.isdigit()) or len(text) > len(str(_MAX_NODE_ID)):
        raise BadRequestError(f"{NODE_HEADER} is not a node id")
    return int(text)


def _inline_hashes(call: Call, reader_filter: ReaderFilter) -> set[str]:
    """Return the content hashes of the files to send inline. Excess hashes are ignored."""
    text = call.request.headers.get(INLINE_HEADER)
    if not text or reader_filter.shows_system:  # not even root may read system files
        return set()
    return {one.strip().lower() for one in text.split(",")[:MAX_INLINE_FILES]}


def omitted_parts(call: Call) -> set[str]:
    """Return the parts of the response that the caller does not want."""
    parts = call.request.headers.get(OMIT_HEADER, "").split(",")
    return {part.strip().lower() for part in parts}


def _validate_since_hash(since: str | None) -> str | None:
    if since is None:
        return None
    if len(since) % 2 or not _HEX_DIGITS.issuperset(since):
        raise BadRequestError("since_root_hash is not hexadecimal")
    if len(since) > 2 * limits.MAX_HEADER:
        raise TooLargeError("since_root_hash is too long")
    return since.lower()


# In frames


class DiffOptions(msgspec.Struct, frozen=True):
    """The state and options that a node sends with a request for frames."""

    root_hashes: tuple[str, str] | None = (
        None  # hex roots of its trees: live entries, and tombstones
    )
    wants_knowledge: bool = False  # whether it requests this node's knowledge
    state_digest: str | None = (
        None  # its state digest, for a short reply if unchanged (`wire.brief`)
    )
    inline_root_prefix: str | None = (
        None  # the first digits of its live tree's root, if it wants inline files
    )


_NO_OPTIONS = DiffOptions()


def _read_diff_options(call: Call, request: DiffRequest) -> DiffOptions:
    query = call.query
    is_peer = call.caller.is_peer
    wants_knowledge = request.knowledge and is_peer
    takes_stored = is_peer and requested_encoding(call.request) is Encoding.ZSTD
    return DiffOptions(
        root_hashes=_client_root_hashes(request),
        wants_knowledge=wants_knowledge,
        state_digest=query.text("same") if wants_knowledge else None,
        inline_root_prefix=query.text("along") if takes_stored else None,
    )


def _client_root_hashes(request: DiffRequest) -> tuple[str, str] | None:
    root, tombstones_hash = request.current_root_hash, request.current_graves_hash
    return None if root is None or tombstones_hash is None else (root, tombstones_hash)


def _framed_page(
    repository: Repository,
    cursor: Cursor | None,
    reader_filter: ReaderFilter,
    options: DiffOptions = _NO_OPTIONS,
) -> tuple[bytes, Collection[bytes]]:
    """Return a page, and the chunks of its files if the node may fetch only some chunks."""
    scope = reader_filter.peer_scope
    is_whole = reader_filter.wanted.accepts_everything and scope.is_everything
    known = offered = None
    if options.wants_knowledge:
        # Read before the view is opened, so that the view contains everything that is known.
        offered = offered_vector(repository)
        known = to_vector(repository.known_versions()) if is_whole else None
    max_bytes = None if scope.is_everything else _MAX_FILTERED_PAGE_BYTES
    page = read_page(repository, cursor, reader_filter, max_bytes, options.root_hashes)
    head, same = page.head, options.state_digest
    if page.has_more:
        known = offered = None
    if (
        page.cursor == cursor
        and known is not None
        and offered in {None, known}
        and same == state_digest(head.root.hex(), known).text
    ):
        unchanged = UnchangedReply(head.node, repository.database_id, same=True)
        return framing.encode(framing.Kind.END, pack(unchanged)), set()
    cursor_text = format_cursor(page.cursor, scope.fingerprint)
    end = DiffEnd(cursor_text, page.has_more, head.root.hex(), known, offered)
    header = DiffHeader(
        node_id=head.node,
        database=repository.database_id,
        root_hash=end.root_hash,
        version=__version__,
        deltas=True,
        sync_paths=scope.sync_paths,
        excludes=scope.excludes,
        kept_back=page.has_hidden_changes,
        said_filters=scope.original_filters,
    )
    wants_inline = _wants_inline_files(options, end.root_hash)
    inline = inline_frames(repository, page.inline_candidates) if wants_inline else ()
    body = b"".join(
        (
            framing.encode(framing.Kind.HEADER, pack(header)),
            *entry_frames(page.items),
            *inline,
            framing.encode(framing.Kind.END, pack(end)),
        )
    )
    return body, set() if scope.is_everything else chunks_in_scope(repository, page.items)


def _wants_inline_files(options: DiffOptions, root: str) -> bool:
    """Whether a node wants inline files, and may lack some because its tree differs from ours."""
    theirs = options.inline_root_prefix
    return theirs is not None and not (
        len(theirs) == ROOT_PREFIX_DIGITS and root.startswith(theirs)
    )


# In JSON


@dataclass(frozen=True, slots=True)
class _PageStart:
    """The position at which a JSON page starts."""

    position: FeedPosition
    is_full_listing: bool  # whether the page is part of a full listing, not of a difference
    is_first_page: bool = False  # whether the listing begins with this page


def _find_page_start(
    repository: Repository, head: Head, since: str | None, positions: FeedPositions
) -> _PageStart:
    position = None if since is None else _parse_position(repository, since, positions)
    if position is not None and can_resume_from(position.cursor, head, repository):
        return _PageStart(position, is_full_listing=position.cursor.phase != 0)
    return _PageStart(
        FeedPosition(initial_cursor(repository, head), exact=True),
        is_full_listing=True,
        is_first_page=True,
    )


def _parse_position(
    repository: Repository, since: str, positions: FeedPositions
) -> FeedPosition | None:
    """Return the position in a token, or None if the token is no longer valid."""
    if not positions.access.is_unrestricted:
        return positions.decrypt_position(since)
    token = parse_hex(since)
    if token is not None:
        return FeedPosition(token, exact=False)
    if len(since) == 2 * HASH_SIZE:
        seq = repository.seq_of_root(bytes.fromhex(since))
        if seq is not None and repository.has_changes_after(seq):
            return FeedPosition(Cursor(repository.epoch, seq), exact=True)
    return None


def _position_token(position: FeedPosition, head: Head, positions: FeedPositions) -> str:
    if not positions.access.is_unrestricted:
        return positions.encrypt_position(position)
    return head.root.hex() if position.exact else format_hex(position.cursor)


def _json_page(
    node: Node,
    since: str | None,
    reader_filter: ReaderFilter,
    request: DiffRequest,
    inline_hashes: set[str],
    *,
    is_peer: bool,
    omits_chunks: bool,
    marks: PageMarks,
) -> tuple[bytes, Collection[bytes]]:
    repository = node.repository
    folders = tuple(map(literal_prefix, request.paths or ()))
    positions = FeedPositions(node.seal_secret, reader_filter.effective_access, folders)
    with repository.view() as view:
        head = view.head
        base = _find_page_start(repository, head, since, positions)
        page = DiffPage(
            repository,
            node.seal_secret,
            exact=base.position.exact,
            bounds_chunks=is_peer,
            packed=request.packed,
            omits_chunks=omits_chunks,
            lists_needed=request.include_needed,
            device_of=partial(device_of, node),
        )
        cursor = base.position.cursor
        is_full = False
        while not is_full:
            for step in iter_changes(repository, view, cursor, reader_filter):
                raise_if_cancelled()
                is_full = not page.can_add(step)
                if is_full:
                    break
                cursor = step.cursor
                page.add(step)
            if positions.access.is_unrestricted or is_caught_up(cursor, head):
                break
    position = FeedPosition(cursor, exact=is_caught_up(cursor, head))
    token = _position_token(position, head, positions)
    reply = page.reply(
        token, more=not position.exact, full=base.is_full_listing, begins=base.is_first_page
    )
    policies = _policies_digest(node, reader_filter)
    reply = marks.add_to(replace(reply, cluster=node.cluster, policies=policies))
    if inline_hashes and (chunks := inline_chunks(repository, reply.changes, inline_hashes)):
        reply = replace(reply, inline=chunks)
    is_limited = not reader_filter.effective_access.is_unrestricted
    return encode_json(reply), page.referenced_chunks() if is_limited else ()


def _policies_digest(node: Node, reader_filter: ReaderFilter) -> str:
    """Return a digest of the conflict policies of the folders visible to the reader."""
    return node.repository.policies.table.conflict_fingerprint(
        reader_filter.effective_access.may_list
    )
