"""`PATCH /files/{path}` with a merge patch: updates parts of a JSON document.

    read the document -> merge -> commit if the path has not changed, otherwise retry

*No write is lost*: if another client writes between the read and the commit, the new document is
read and patched. Patches to the same path are serialized, so only other kinds of writes and other
nodes cause a retry.

If the client sends a base, the version that the base covers is patched, and later versions are
kept as a conflict.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from weakref import WeakValueDictionary

from aeorsync.core import modes
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.json_documents import ALL_LEVELS, check_json, merge_patch
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.core.text import decode_text
from aeorsync.core.versions import Content, Entry, Version, covers
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    PreconditionError,
    StaleError,
    TooLargeError,
)
from aeorsync.node.api.bodies.streaming import with_recovery
from aeorsync.node.api.files import uploads
from aeorsync.node.api.files.uploads import UploadRequest
from aeorsync.node.api.past_versions import with_discarded_versions
from aeorsync.node.api.request import etag_headers
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.web.endpoint import Call, Json, integer_parameter, text_header
from aeorsync.node.api.web.problems import MediaTypeError
from aeorsync.node.api.web.replies import FileReply
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.changes.permissions import refusal_error, require_put
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.revisions import Revision
from aeorsync.runtime import blocking
from aeorsync.wire import limits

MERGE_PATCH_TYPE = b"application/merge-patch+json"
CONTENT_TYPE_HEADER = text_header(
    "Content-Type", f"{MERGE_PATCH_TYPE.decode()} for a merge patch."
)
DEPTH_PARAMETER = integer_parameter(
    "depth", "For a merge patch, the number of object levels to merge. Deeper values are replaced."
)
_JSON = "application/json"
_MAX_ATTEMPTS = 32
_MIN_DEPTH = -(10**9)
_COPIES_IN_MEMORY = 2
_MAX_UNQUEUED_BYTES = 256 * limits.KIB
"""Combined size of patch and document in bytes above which merging queues for a walk slot."""
_locks: WeakValueDictionary[TreePath, asyncio.Lock] = WeakValueDictionary()


@dataclass(frozen=True, slots=True)
class _OriginalDocument:
    """The document that a patch is applied to."""

    entry: Entry | None  # the entry at the path when it was read; None if there was none
    version: Version | None  # the version to patch; None if the patch creates the document


async def apply_merge_patch(call: Call) -> Json[FileReply]:
    """Apply a merge patch."""
    upload = UploadRequest.read(call, call.headers())
    depth = call.query.integer("depth", _MIN_DEPTH, ALL_LEVELS)
    with call.new_reservation() as memory:
        patch = await call.bytes(limits.MAX_PATCH, memory.reserve)
        patch = await blocking.run(_to_utf8_json, patch, "the patch")
        lock = _locks.setdefault(upload.path, asyncio.Lock())
        async with lock:
            for _ in range(_MAX_ATTEMPTS):
                try:
                    return await _try_merge(
                        call, upload, patch, ALL_LEVELS if depth is None else depth
                    )
                except StaleError:
                    continue
    raise StaleError(
        f"{upload.path} keeps being modified by other requests; nothing was changed, try again"
    )


async def _try_merge(
    call: Call, upload: UploadRequest, patch: bytes, depth: int
) -> Json[FileReply]:
    old = await blocking.run(_find_original, call.node.tree, upload, call.caller.access)
    with call.new_reservation() as memory:
        content = await _store_merged_document(call, upload, old, memory, patch, depth)
    operation = _write_operation(upload, old, content, call.caller.access)
    status = 200 if old.entry is not None and visible_versions(old.entry).is_live else 201

    def write_and_describe(draft: Draft) -> Json[FileReply]:
        written, kept = with_discarded_versions(draft, upload.path, operation, call.caller.access)
        return uploads.upload_response(call, upload, *written, status=status, kept=kept)

    return await call.commit_to_tree(write_and_describe, lambda response: response)


async def _store_merged_document(
    call: Call,
    upload: UploadRequest,
    old: _OriginalDocument,
    memory: MemoryReservation,
    patch: bytes,
    depth: int,
) -> Content:
    node, document = call.node, None
    if old.version is not None:
        _check_document(upload.path, old.version)
        # Reserve memory for the original and the patched document.
        memory.reserve(_COPIES_IN_MEMORY * old.version.content.size)
        document = await with_recovery(node, _read_document, node.tree, old.version.content)
    work = partial(_patch_and_store, patch, depth, node.repository, document)
    return await (
        call.run_queued(work)
        if len(patch) + len(document or b"") > _MAX_UNQUEUED_BYTES
        else blocking.run(work)
    )


def _find_original(tree: Revision, upload: UploadRequest, access: Access) -> _OriginalDocument:
    """Find the document to patch. Blocking.

    Raises:
        NotFoundError: The caller may not write there, or may not read the document.
        PreconditionError: The version that the base covers is not stored any more.
    """
    with tree.view() as view:
        entry = view.entry_at(upload.path)
    visible = None if entry is None else visible_versions(entry)
    exists = visible is not None and visible.is_live
    # The response includes the hash and size of the result, which reveal the document.
    ops = (Op.UPDATE, Op.READ) if exists else (Op.CREATE,)
    if not all(access.may(upload.path, op) for op in ops):
        raise refusal_error(access, upload.path)
    if entry is None or visible is None:
        return _OriginalDocument(None, None)
    base = upload.conditions.base
    if base is None:
        return _OriginalDocument(entry, visible.winner if visible.is_live else None)
    if not base:
        return _OriginalDocument(entry, None)
    known = [version for version in entry.versions if covers(base, version.dot)]
    if not known:
        raise PreconditionError(
            f"the version of {upload.path} that was edited is no longer retained; nothing was "
            "changed, read it again"
        )
    edited = visible_versions(Entry(tuple(known))).winner
    return _OriginalDocument(entry, None if edited.deleted else edited)


def _check_document(path: TreePath, version: Version) -> None:
    """Reject an entry that cannot be a JSON document or is too large."""
    if version.is_folder:
        raise ConflictError(f"{path} is a folder")
    if not version.is_file:
        raise MediaTypeError(f"{path} is a symlink; patch the file it points at")
    if version.content.size > limits.MAX_PATCH:
        raise TooLargeError(f"{path} is over {limits.MAX_PATCH} bytes; PUT it as a whole")


def _read_document(tree: Revision, content: Content) -> bytes:
    return b"".join(tree.read(content))


def _to_utf8_json(text: bytes, what: str) -> bytes:
    """Convert JSON from any Unicode encoding to UTF-8 without a byte order mark."""
    plain = decode_text(text).encode()
    check_json(plain, what)
    return plain


def _patch_and_store(
    patch: bytes, depth: int, repository: Repository, document: bytes | None
) -> Content:
    """Patch the document and store the result; ``document`` is None to create it. Blocking."""
    if document is not None:
        try:
            document = _to_utf8_json(document, "the existing file")
        except BadRequestError as error:
            raise MediaTypeError(f"{error.message}; nothing was changed") from error
    merged = merge_patch(document, patch, depth)
    if len(merged) > limits.MAX_PATCH:
        raise TooLargeError(f"the document would be over {limits.MAX_PATCH} bytes")
    return repository.store_bytes(merged, is_ours=False)


def _write_operation(
    upload: UploadRequest, old: _OriginalDocument, content: Content, access: Access
) -> Callable[[Draft], tuple[Version, Entry]]:
    kind = _JSON if old.version is None else old.version.media_type

    def operation(draft: Draft) -> tuple[Version, Entry]:
        require_put(draft, upload.path, access)
        if draft.entry_at(upload.path) != old.entry:
            raise StaleError(f"{upload.path} was modified by another request")
        media_type = modes.restrict_read_bits(kind or _JSON, upload.restricted_mode_bits)
        file = FileState(content, media_type, upload.executable, upload.mtime)
        version = put_file(draft, upload.path, file, upload.conditions)
        return version, draft.entry_at(upload.path) or Entry((version,))

    return operation


def content_type(headers: etag_headers.Headers) -> bytes:
    """Return the media type of a request, in lower case and without parameters."""
    return headers.get(b"content-type", b"").partition(b";")[0].strip().lower()
