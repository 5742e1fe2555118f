"""LOCK and UNLOCK. `api.dav.locks` defines the semantics of locks."""

import re
from functools import partial
from typing import Final
from xml.etree.ElementTree import Element

from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import TreePath
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    LockedError,
    PreconditionError,
    TooLargeError,
)
from aeorsync.node.api.bodies.media_types import content_type
from aeorsync.node.api.dav import xml_documents
from aeorsync.node.api.dav.clients import (
    DAV_ROUTE,
    DAV_ROUTE_OPTIONS,
    DEPTH_HEADER,
    IF_HEADER,
    USER_AGENT_HEADER,
    dav_response,
    read_depth_header,
)
from aeorsync.node.api.dav.locks import MAX_TIMEOUT_S, Lock, Locks
from aeorsync.node.api.dav.preconditions import (
    WritePreconditions,
    require_parent_folder,
    run_path_lookups,
)
from aeorsync.node.api.dav.properties import format_lock
from aeorsync.node.api.dav.saves import ClientReads
from aeorsync.node.api.dav.xml_documents import DAV
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Routes, text_header
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.changes.permissions import require_put
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.runtime import randomness
from aeorsync.runtime.blocking import await_result, run

MAX_BODY: Final = 16 * 1024
"""Maximum size of a LOCK body in bytes. Its owner information is stored."""
_TIMEOUT_HEADER: Final = text_header("Timeout", "`Second-…`; at most one hour.")
_LOCK_TOKEN_HEADER: Final = text_header("Lock-Token", "The lock token, in `<>`.")
_TIMEOUT_PATTERN: Final = re.compile(r"Second-([0-9]{1,12})", re.IGNORECASE)
_LOCK_TOKEN_PATTERN: Final = re.compile(r"\s*<([^<>\s]+)>\s*\Z")

routes = Routes()


@routes.add(
    "LOCK",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    extra_statuses=(201,),
    errors=(PreconditionError, ConflictError, LockedError, TooLargeError),
    parameters=(_TIMEOUT_HEADER, DEPTH_HEADER, IF_HEADER, USER_AGENT_HEADER, IDEMPOTENCY_KEY),
    takes_bytes=True,
    response_headers=(_LOCK_TOKEN_HEADER,),
)
async def lock(call: Call) -> Response:
    """Lock a file or folder, or refresh a lock. A missing path becomes an empty file."""
    lock_info = await xml_documents.read_body(call, MAX_BODY, _xml_root_if_present)
    timeout_s = _read_timeout(call)
    if lock_info is None:
        return _lock_response(
            call, await run_path_lookups(call, partial(_refresh_lock, call, timeout_s))
        )
    grant = partial(
        _grant_lock, call, lock_info, timeout_s, is_deep=read_depth_header(call) is None
    )
    granted, is_new = await run_path_lookups(call, grant)
    if is_new:
        try:
            await await_result(
                call.node.tree.commit(partial(_create_empty_file, call, granted.path), call.intent)
            )
        except BaseException:
            await run(lambda: Locks(call.node, call.caller).remove(granted))
            raise
    return _lock_response(call, granted, is_new=is_new)


def _xml_root_if_present(body: bytes) -> Element | None:
    return xml_documents.parse_document(body) if body.strip() else None


def _lock_response(call: Call, granted: Lock, *, is_new: bool | None = None) -> Response:
    """Return the response for a lock. ``is_new`` is None if it was only refreshed."""
    lock_xml = format_lock(granted, call.node.wall.now_ms())
    body = (
        f'{xml_documents.XML_DECLARATION}<D:prop xmlns:D="DAV:">'
        f"<D:lockdiscovery>{lock_xml}</D:lockdiscovery></D:prop>"
    )
    fields = [] if is_new is None else [("Lock-Token", f"<{granted.token}>")]
    return dav_response(201 if is_new else 200, fields, body)


def _read_timeout(call: Call) -> int:
    """Return for how many seconds a lock is granted."""
    found = _TIMEOUT_PATTERN.search(call.request.headers.get("timeout", ""))
    return MAX_TIMEOUT_S if found is None else min(max(1, int(found[1])), MAX_TIMEOUT_S)


def _grant_lock(
    call: Call, lock_info: Element, timeout_s: int, *, is_deep: bool
) -> tuple[Lock, bool]:
    """Grant the requested lock. Return it, and whether its file must still be created."""
    scope = lock_info.find(f"{DAV}lockscope")
    if (
        lock_info.tag != f"{DAV}lockinfo"
        or scope is None
        or lock_info.find(f"{DAV}locktype/{DAV}write") is None
    ):
        raise BadRequestError("the body is not a lock request; see RFC 4918, 9.10")
    owner = lock_info.find(f"{DAV}owner")
    with call.node.tree.view() as view:
        gate = WritePreconditions(call, view)
        path = gate.content_path()
        is_new = not gate.exists(path)
        if is_new:
            gate.require_writable(path, Op.CREATE)
        else:
            gate.require_permission(path, Op.UPDATE)
    granted = Lock(
        token=f"urn:uuid:{randomness.uuid()}",
        path=path,
        holder=call.caller.owner,
        owner="" if owner is None else xml_documents.serialize_element(owner),
        is_shared=scope.find(f"{DAV}shared") is not None,
        is_deep=is_deep,
        timeout_s=timeout_s,
        until_ms=call.node.wall.now_ms() + 1000 * timeout_s,
        payer=call.caller.quota_account,
    )
    gate.locks.add(granted)
    return granted, is_new


def _create_empty_file(call: Call, path: TreePath, draft: Draft) -> None:
    if draft.live(path) is not None:
        return
    require_parent_folder(draft, path)
    require_put(draft, path, call.caller.access)
    content = call.node.repository.store_bytes(b"", is_ours=False)
    before, client = draft.entry_at(path), ClientReads(call, draft)
    version = put_file(draft, path, FileState(content, content_type(None, paths.name(path), b"")))
    client.record_write(draft, path, version, before)
    client.save(draft)


def _refresh_lock(call: Call, timeout_s: int) -> Lock:
    """Extend one of the client's locks."""
    with call.node.tree.view() as view:
        gate = WritePreconditions(call, view)
        path = gate.content_path()
    for token in gate.lock_tokens:
        if refreshed := gate.locks.refresh(token, path, timeout_s):
            return refreshed
    raise PreconditionError("to refresh a lock, send its valid token in the If header")


@routes.add(
    "UNLOCK",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    status=204,
    errors=(ConflictError,),
    parameters=(_LOCK_TOKEN_HEADER, IDEMPOTENCY_KEY),
    is_local=True,
)
async def unlock(call: Call) -> Response:
    """Release a lock. Root may release the lock of any key."""
    await run_path_lookups(call, partial(_unlock, call))
    return dav_response(204)


def _unlock(call: Call) -> None:
    found = _LOCK_TOKEN_PATTERN.match(call.request.headers.get("lock-token", ""))
    if found is None:
        raise BadRequestError("the Lock-Token header must contain a lock token enclosed in <>")
    with call.node.tree.view() as view:
        gate = WritePreconditions(call, view)
        path = gate.content_path()
    lock = gate.locks.find_covering(found[1], path)
    may_release = call.caller.is_root or (lock is not None and lock.holder == call.caller.owner)
    if lock is None or not (may_release or call.caller.access.may_know_exists(path)):
        raise ConflictError("this path has no lock with that token")
    if not may_release:
        raise DeniedError("this lock belongs to another key; only that key or root can release it")
    gate.locks.remove(lock)
