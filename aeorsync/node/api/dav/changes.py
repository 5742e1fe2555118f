"""PUT, MKCOL and DELETE, implemented with the same operations as for other clients.

`api.dav.saves` decides which versions a change replaces. Some clients truncate a file before they
upload its content. The previous content is retained as a past version, however briefly it existed.
"""

import re
from collections.abc import Callable, Container
from dataclasses import dataclass, field
from functools import partial
from typing import Final, NoReturn

from msgspec.structs import replace
from starlette.responses import Response

from aeorsync.core.auth.access import Op, not_found_error
from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.versions import Content, Kind, clamp_mtime
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    LockedError,
    NotFoundError,
    PreconditionError,
    TooLargeError,
)
from aeorsync.node.api.dav import proppatch, resources
from aeorsync.node.api.dav.clients import (
    DAV_ROUTE,
    DAV_ROUTE_OPTIONS,
    DEPTH_HEADER,
    IF_HEADER,
    USER_AGENT_HEADER,
    dav_response,
    read_depth_header,
    request_headers,
)
from aeorsync.node.api.dav.conflict_copies import (
    ConflictCopy,
    conflict_copies_of,
    find_conflict_copy,
)
from aeorsync.node.api.dav.failed_uploads import IS_CLEANUP
from aeorsync.node.api.dav.locks_and_properties import remove_locks_and_properties
from aeorsync.node.api.dav.preconditions import (
    WritePreconditions,
    require_parent_folder,
    run_path_lookups,
)
from aeorsync.node.api.dav.resources import parse_dav_path, reject_symlink_ancestor
from aeorsync.node.api.dav.saves import ClientReads, SourceFile, commit_or_warn_once
from aeorsync.node.api.dav.stale_saves import StaleSave
from aeorsync.node.api.dav.unfinished_uploads import end_unfinished_upload, recording_upload
from aeorsync.node.api.device_names import device_of
from aeorsync.node.api.files import uploads
from aeorsync.node.api.files.change_groups import prepare_if_large
from aeorsync.node.api.files.changes import snapshot_before_delete
from aeorsync.node.api.files.uploads import CHECKSUM_HEADERS, UploadRequest, WriteResult
from aeorsync.node.api.past_versions import require_kept_side
from aeorsync.node.api.request.etag_headers import Headers
from aeorsync.node.api.web.endpoint import ETAG, IDEMPOTENCY_KEY, Call, Routes, text_header
from aeorsync.node.api.web.problems import MediaTypeError, MethodError
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.permissions import (
    has_visible_entries,
    is_path_occupied,
    require_create,
)
from aeorsync.node.storage.changes.resolve import keep_both
from aeorsync.node.storage.commit import replaced_versions
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.records.dav_reads import ReadRecord
from aeorsync.runtime import blocking

CONDITION_HEADERS: Final = (
    text_header("If-Match", "Only if the file still has this ETag."),
    text_header("If-None-Match", "With `*`, only if the path does not exist."),
    text_header("If-Unmodified-Since", "Only if the file still has this date."),
)
_MTIME_HEADER: Final = text_header(
    "X-OC-Mtime", "Modification time in seconds, as ownCloud clients send it."
)
_CHECKSUM_HEADER: Final = text_header("OC-Checksum", "SHA1 or MD5 that the body must have.")
_EXPECTED_LENGTH_HEADER: Final = text_header(
    "X-Expected-Entity-Length", "Length of a chunked body, as Finder sends it."
)
WRITE_ERRORS: Final = (ConflictError, PreconditionError, LockedError)
_MTIME_PATTERN: Final = re.compile(r"([0-9]{1,11})(?:\.([0-9]{1,9})[0-9]*)?\Z")
_FOLDER_METHODS: Final = ("PROPFIND", "PROPPATCH", "DELETE", "COPY", "MOVE", "LOCK", "UNLOCK")

routes = Routes()


@dataclass(slots=True)
class _PutOperation:
    """The write operation of one PUT."""

    call: Call
    path: TreePath
    began_ms: int
    is_new: bool = field(default=True, init=False)  # whether the PUT created the file
    # The client's first read record for the path. Like the record of a download, it is stored with
    # the next batch, which is cheaper. Later records are stored in the write's own commit, because
    # a stale record would cause a conflict after a crash.
    first_read_record: ReadRecord | None = field(default=None, init=False)
    stale: StaleSave | None = field(default=None, init=False)

    async def examine(self, conditions: Conditions, save: bytes | Content) -> Conditions:
        """Compare the file with earlier versions, which would take too long in the writer."""

        def compare() -> Conditions:
            with self.call.node.tree.view() as view:
                client = ClientReads(self.call, view, self.began_ms)
                self.stale = client.find_stale_save(view, self.path, save)
                if self.stale is None:
                    return conditions
                base = self.stale.narrow_base(conditions.base, view.visible_at(self.path))
            return replace(conditions, base=base)

        return await self.call.node.limits.walks.run(compare, self.call.memory.owner)

    def write(self, draft: Draft, write: Callable[[Draft], WriteResult]) -> WriteResult:
        """Run the checks that depend on the tree, then write. Runs in the writer thread."""
        key = to_key(self.path)
        materialize_conflict_copy(self.call, draft, self.path)
        before, visible = draft.entry(key), draft.live(self.path)
        if (visible and visible.winner.is_folder) or draft.has_inside(key):
            raise MethodError("PUT", _FOLDER_METHODS)
        require_parent_folder(draft, self.path)
        check_conditional_headers(self.call, self.path, visible)
        version, entry = write(draft)
        if before is not None and not version.content.size:
            for old in before.versions:
                if old.content.size and not old.deleted:
                    replaced_versions.retain_version(draft, key, old)
        client = ClientReads(self.call, draft, self.began_ms)
        if self.stale is not None or client.has_record(self.path):
            version = client.record_write(draft, self.path, version, before, self.stale)
            client.save(draft)
            self.first_read_record = None
        else:
            version = client.preserve_mode(draft, self.path, version, before)
            self.first_read_record = client.build_read_record(self.path, version, is_reread=False)
        self.is_new = visible is None
        return version, draft.entry(key) or entry


def materialize_conflict_copy(call: Call, draft: Draft, path: TreePath) -> None:
    """Turn the conflict copy at a path into a file, if there is one."""
    copy = find_conflict_copy(call.node, draft, path, call.caller.access)
    if copy is not None:
        copy.materialize(draft, call.caller.access)


def check_conditional_headers(call: Call, path: TreePath, visible: VisibleVersions | None) -> None:
    """Reject a change whose conditional headers do not match the current entry.

    No condition matches an entry that is hidden from the key, because an ETag would confirm a
    guess at its content.
    """
    headers = request_headers(call)
    if visible is None:
        if b"if-match" in headers:
            raise PreconditionError(
                "If-Match failed: the path does not exist; nothing was changed"
            )
    elif not call.caller.access.may_know_exists(path):
        if any(one.name.lower().encode() in headers for one in CONDITION_HEADERS):
            raise PreconditionError("this key may not inspect this path; nothing was changed")
    elif resources.cache_validators(visible.winner).check_conditions(headers) is not None:
        raise PreconditionError(
            "the existing entry does not satisfy the conditional headers; nothing was changed"
        )


@routes.add(
    "PUT",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    status=201,
    extra_statuses=(204,),
    errors=(*WRITE_ERRORS, TooLargeError, MediaTypeError),
    parameters=(
        *CONDITION_HEADERS,
        IF_HEADER,
        USER_AGENT_HEADER,
        _MTIME_HEADER,
        _CHECKSUM_HEADER,
        _EXPECTED_LENGTH_HEADER,
        *CHECKSUM_HEADERS,
        IDEMPOTENCY_KEY,
    ),
    takes_bytes=True,
    response_headers=(ETAG,),
)
async def put(call: Call, build: uploads.ContentBuilder | None = None) -> Response:
    """Store a file in an existing folder."""
    async with recording_upload(call):
        return await _store_file(call, build)


async def _store_file(call: Call, build: uploads.ContentBuilder | None) -> Response:
    headers = request_headers(call)
    if b"content-length" not in headers and b"x-expected-entity-length" in headers:
        headers[b"content-length"] = headers[b"x-expected-entity-length"]
    mtime = _read_owncloud_mtime(headers)
    path, conditions, may_be_stale = await run_path_lookups(
        call, partial(_check_put, call, headers, mtime)
    )
    uploads.reject_unsupported_body(headers)
    upload = UploadRequest(
        path=path,
        conditions=conditions,
        content_type=headers.get(b"content-type"),
        executable=None,
        restricted_mode_bits=0,
        mtime=mtime,
    )
    put_operation = _PutOperation(call, path, call.node.wall.now_ms())

    def make_reply(written: WriteResult, _: object) -> Response:
        response_headers = [("ETag", resources.dav_etag(written[0]))]
        if mtime is not None:
            response_headers.append(("X-OC-Mtime", "accepted"))
        return dav_response(201 if put_operation.is_new else 204, response_headers)

    examine = partial(put_operation.examine, conditions) if may_be_stale else None
    reply = await uploads.store_upload(
        call, headers, upload, make_reply, put_operation.write, build=build, examine=examine
    )
    if put_operation.first_read_record is not None:
        call.node.files.dav_reads.add(call.caller.owner, put_operation.first_read_record)
    return reply


def _check_put(
    call: Call, headers: Headers, mtime: int | None
) -> tuple[TreePath, Conditions, bool]:
    """Return the path of a PUT, the versions that it replaces, and whether it may be stale."""
    with call.node.tree.view() as view:
        gate = WritePreconditions(call, view)
        path = gate.content_path()
        gate.require_writable(path, Op.CREATE, Op.UPDATE)
        existing = view.visible_at(path)
        client = ClientReads(call, view)
        names_etag = _is_etag_conditional(headers, gate.etags, existing)
        base = client.base_vector_for_write(path, names_etag=names_etag)
        may_be_stale = client.may_have_earlier_version(path, names_etag=names_etag)
        # The desktop app names an ETag for every edit, so without one it has seen no file here.
        if (
            base is None
            and gate.is_app
            and (existing is None or b"mirall" in headers.get(b"user-agent", b""))
        ):
            entry = view.entry_at(path)
            base = entry.context if entry and existing is None else ()
    # A restored file may have this very mtime, and still show another date.
    is_restored = (
        mtime is not None and existing is not None and existing.winner.base == RESTORED_BASE
    )
    return path, Conditions(base=base, force_new_version=is_restored), may_be_stale


def _is_etag_conditional(
    headers: Headers, tags: Container[str], existing: VisibleVersions | None
) -> bool:
    """Whether a request is conditional on a specific ETag. ``tags`` are those in If."""
    if headers.get(b"if-match", b"*").strip() != b"*":
        return True
    return existing is not None and resources.dav_etag(existing.winner) in tags


def _read_owncloud_mtime(headers: Headers) -> int | None:
    """Return the modification time that ownCloud clients send, in ns, or None."""
    found = _MTIME_PATTERN.match(headers.get(b"x-oc-mtime", b"").decode("latin-1").strip())
    if found is None:
        return None
    return clamp_mtime(int(found[1] + (found[2] or "").ljust(9, "0")))


@routes.add(
    "MKCOL",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    status=201,
    errors=(*WRITE_ERRORS, MediaTypeError),
    parameters=(IF_HEADER, IDEMPOTENCY_KEY),
    takes_bytes=True,
)
async def make_folder(call: Call) -> Response:
    """Create a folder in an existing folder. A body may set its properties (RFC 5689)."""
    changes = await proppatch.read_mkcol(call)
    path = await run_path_lookups(call, partial(_check_mkcol, call))

    def operation(draft: Draft) -> None:
        if is_path_occupied(draft, path, call.caller.access, Kind.DIRECTORY):
            raise MethodError("MKCOL", _FOLDER_METHODS)
        require_parent_folder(draft, path)
        require_create(draft, path, call.caller.access)
        operations.make_folder(draft, path)

    reply = await call.commit_to_tree(operation, lambda _: dav_response(201))
    if changes:
        allowed = [one for one in changes if not (one.is_protected or one.is_invalid_date)]
        await proppatch.apply_property_changes(call, path, allowed)
    return reply


def _check_mkcol(call: Call) -> TreePath:
    with call.node.tree.view() as view:
        gate = WritePreconditions(call, view)
        path = gate.content_path()
        gate.require_writable(path, Op.CREATE)
        return path


@routes.add(
    "DELETE",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    status=204,
    errors=WRITE_ERRORS,
    parameters=(*CONDITION_HEADERS, DEPTH_HEADER, IF_HEADER, USER_AGENT_HEADER, IDEMPOTENCY_KEY),
)
async def delete(call: Call) -> Response:
    """Delete a file, a symlink, or a folder with all its contents."""
    path, content_path, names_etag, shown = await run_path_lookups(
        call, partial(_check_delete, call)
    )
    if await end_unfinished_upload(call) or call.request.scope.get(IS_CLEANUP):
        await blocking.run(_reject_upload_cleanup, call, path)
    access = call.caller.access
    if shown is not None and access.may(shown.original, Op.UPDATE):
        await require_kept_side(call, shown.original, "winner", shown.version.id)

    def operation(draft: Draft) -> None:
        copy = find_conflict_copy(call.node, draft, path, access)
        check_conditional_headers(
            call,
            content_path,
            draft.live(content_path) if copy is None else VisibleVersions(copy.version),
        )
        require_infinite_depth(call, draft, path)
        if copy is None:
            run_with_errors_as_denied(call, path, remove, draft)
        else:
            copy.discard(draft, access)

    def remove(draft: Draft) -> None:
        client = ClientReads(call, draft)
        sources = client.source_files(draft, path, names_etag=names_etag)
        if _must_keep_conflict_copies(call, draft, client, sources, path):
            keep_both(draft, path, access=access, device_of=partial(device_of, call.node))
            sources = client.source_files(draft, path, names_etag=names_etag)
        client.require_deletable(sources, path)
        operations.delete(draft, path, recursive=True, access=access, means_folder=True)
        for source in sources:
            client.record_removal(draft, source)
        client.save(draft)

    await snapshot_before_delete(call, path)
    ready = await prepare_if_large(call, path, operation)
    reply = await commit_or_warn_once(
        call, call.commit_to_tree(ready, lambda _: dav_response(204))
    )
    await remove_locks_and_properties(call, path)
    return reply


def _check_delete(call: Call) -> tuple[TreePath, TreePath, bool, ConflictCopy | None]:
    """Return the path, its content path, whether an ETag is named, and the conflict copy there."""
    with call.node.tree.view() as view:
        gate = WritePreconditions(call, view)
        reject_symlink_ancestor(view, parse_dav_path(call.raw_path), call.caller.access)
        gate.require_writable(gate.path, Op.DELETE, is_deep=True)
        names_etag = _is_etag_conditional(
            request_headers(call), gate.etags, view.visible_at(gate.path)
        )
        copy = find_conflict_copy(call.node, view, gate.path, call.caller.access)
        return gate.path, gate.content_path(), names_etag, copy


def _reject_upload_cleanup(call: Call, path: TreePath) -> NoReturn:
    """Refuse a deletion that is meant for a partial file; see `api.dav.failed_uploads`."""
    access = call.caller.access
    with call.node.tree.view() as view:
        if not (view.exists(path) or find_conflict_copy(call.node, view, path, access)):
            raise not_found_error(path)
    raise DeniedError(
        f"an upload to {path} seems to have failed, but left no partial file; nothing was deleted."
        " To delete the complete file that is there, repeat the request"
    )


def _must_keep_conflict_copies(
    call: Call, draft: Draft, client: ClientReads, sources: list[SourceFile], path: TreePath
) -> bool:
    """Whether a deletion must keep the conflict copies, which clients see as separate files."""
    if not conflict_copies_of(call.node, draft, path) or draft.has_inside(to_key(path)):
        return False
    [source] = sources
    is_confirmed = source.is_backup or (
        source.unread_versions and client.is_deletable(source, path)
    )
    return not is_confirmed and call.caller.access.may_read(path)


def require_infinite_depth(call: Call, draft: Draft, path: TreePath) -> None:
    """Refuse to delete or move a folder that is not empty with a limited depth (RFC 4918, 9.6)."""
    if (
        has_visible_entries(draft, path, call.caller.access)
        and read_depth_header(call) is not None
    ):
        raise BadRequestError(
            "a folder is deleted or moved with all its contents, so Depth must be infinity;"
            " nothing was changed"
        )


def run_with_errors_as_denied(
    call: Call, path: TreePath, operation: Callable[[Draft], None], draft: Draft
) -> None:
    """Run an operation, reporting errors as denied if the entry is visible to the client."""
    try:
        operation(draft)
    except BadRequestError as error:
        raise DeniedError(error.message) from error
    except NotFoundError as error:
        exists = draft.live(path) is not None or draft.has_inside(to_key(path))
        if exists and call.caller.access.may_know_exists(path):
            raise DeniedError(error.message) from error
        raise
