"""MOVE and COPY. Many programs save files this way, so `api.dav.saves` checks both paths."""

from dataclasses import dataclass
from functools import partial
from typing import Final
from urllib.parse import urlsplit

from starlette.responses import Response

from aeorsync.core.auth.access import Op, not_found_error
from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import TreePath, from_key, is_inside, to_key
from aeorsync.core.versions import Entry, Kind
from aeorsync.errors import BadRequestError, DeniedError, PreconditionError
from aeorsync.node.api.dav.changes import (
    CONDITION_HEADERS,
    WRITE_ERRORS,
    check_conditional_headers,
    materialize_conflict_copy,
    require_infinite_depth,
    run_with_errors_as_denied,
)
from aeorsync.node.api.dav.clients import (
    DAV_ROUTE,
    DAV_ROUTE_OPTIONS,
    DEPTH_HEADER,
    IF_HEADER,
    USER_AGENT_HEADER,
    dav_response,
    read_depth_header,
)
from aeorsync.node.api.dav.conflict_copies import ConflictCopy, find_conflict_copy
from aeorsync.node.api.dav.locks_and_properties import (
    copy_dead_properties,
    move_properties_with_commit,
)
from aeorsync.node.api.dav.preconditions import (
    WritePreconditions,
    require_parent_folder,
    run_path_lookups,
)
from aeorsync.node.api.dav.resources import parse_address, parse_dav_path, reject_symlink_ancestor
from aeorsync.node.api.dav.saves import ClientReads, SourceFile, commit_or_warn_once
from aeorsync.node.api.dav.stale_saves import StaleSave
from aeorsync.node.api.files.change_groups import prepare_if_large
from aeorsync.node.api.files.changes import snapshot_before_delete
from aeorsync.node.api.request.credentials import is_forwarded
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Routes, text_header
from aeorsync.node.storage.changes import moves, operations
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import FileState
from aeorsync.node.storage.changes.permissions import is_path_occupied, require_put
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import is_file_or_symlink
from aeorsync.node.storage.tree.directory_moves import rebase

_PROXY_HEADERS: Final = (
    "X-Forwarded-For",
    "X-Forwarded-Host",
    "X-Forwarded-Proto",
    "X-Real-IP",
    "Forwarded",
    "Via",
)
_PARAMETERS: Final = (
    *CONDITION_HEADERS,
    text_header("Destination", "URL of the destination."),
    text_header("Overwrite", "With `F`, only if the destination does not exist."),
    *(text_header(name, "A proxy may have changed `Host`.") for name in _PROXY_HEADERS),
    text_header("Connection", "`close` may indicate a proxy."),
    DEPTH_HEADER,
    IF_HEADER,
    USER_AGENT_HEADER,
    IDEMPOTENCY_KEY,
)

routes = Routes()


class OtherHostError(BadRequestError):
    """The Destination header names another server (RFC 4918, 9.8.5)."""

    status = 502


@routes.add(
    "MOVE",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    status=201,
    extra_statuses=(204,),
    errors=WRITE_ERRORS,
    parameters=_PARAMETERS,
)
async def move(call: Call) -> Response:
    """Move an entry to a new path, replacing any existing entry."""
    transfer = await run_path_lookups(call, partial(_MoveOrCopy.from_request, call, is_move=True))
    async with move_properties_with_commit(call, transfer.path, transfer.to):
        return await transfer.commit()


@routes.add(
    "COPY",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    status=201,
    extra_statuses=(204,),
    errors=WRITE_ERRORS,
    parameters=_PARAMETERS,
)
async def copy(call: Call) -> Response:
    """Copy an entry to a new path, replacing any existing entry."""
    transfer = await run_path_lookups(call, partial(_MoveOrCopy.from_request, call, is_move=False))
    reply = await transfer.commit()
    await copy_dead_properties(call, transfer.path, transfer.to)
    return reply


def _read_destination(call: Call) -> TreePath:
    """Return the path in the Destination header, if it is on the host that the request is for."""
    headers = call.request.headers
    if "destination" not in headers:
        raise BadRequestError("the Destination header is missing")
    text = headers["destination"].strip()
    path = parse_address(text)
    if text.startswith("/") or "host" not in headers or _is_proxied(call, text):
        return path
    try:
        destination_url, request_host = urlsplit(text), urlsplit(f"//{headers['host']}")
        # A proxy that ends TLS changes the scheme, and may drop the port.
        is_other_port = (
            destination_url.port
            and request_host.port
            and destination_url.port != request_host.port
        )
    except ValueError as error:
        raise BadRequestError(f"the Destination header is not a URL: {text[:200]}") from error
    if destination_url.hostname != request_host.hostname or is_other_port:
        raise OtherHostError(
            f"the destination is on {destination_url.netloc[:200]}, but the request is for "
            f"{request_host.netloc[:200]}; nothing was changed. A proxy must pass on the Host "
            "header, or set X-Forwarded-For"
        )
    return path


def _is_proxied(call: Call, destination: str) -> bool:
    """Whether a request seems to come through a proxy, which may have replaced its Host header.

    By default, nginx replaces it and adds no header. But it speaks HTTP/1.0, or at least closes
    each connection, and it usually ends TLS.
    """
    scope, headers = call.request.scope, call.request.headers
    if scope["http_version"] == "1.0" or any(name in headers for name in _PROXY_HEADERS):
        return True
    if is_forwarded(scope):  # by another process of a shared store, which hides these signs
        return True
    has_lost_tls = destination.startswith("https:") and scope["scheme"] == "http"
    return has_lost_tls and headers.get("connection") == "close"


@dataclass(frozen=True, slots=True)
class _MoveOrCopy:
    """One move or copy."""

    call: Call
    path: TreePath
    content_path: TreePath  # where its content is; see `WritePreconditions.content_path`
    to: TreePath
    may_overwrite: bool  # whether it may replace an existing entry
    is_move: bool
    stale: StaleSave | None  # set if it completes a save of an earlier version

    @classmethod
    def from_request(cls, call: Call, *, is_move: bool) -> _MoveOrCopy:
        """Return the requested transfer, if it is allowed. Blocking."""
        access, destination = call.caller.access, _read_destination(call)
        with call.node.tree.view() as view:
            gate = WritePreconditions(call, view)
            content_path, to = gate.content_path(), gate.target_path(destination)
            # Clients are unaware of symlinks. Editing a copied symlink would change the original.
            path = gate.path if is_move else content_path
            if is_move:
                reject_symlink_ancestor(view, parse_dav_path(call.raw_path), access)
                gate.require_writable(path, Op.UPDATE, is_deep=True)
            elif not (access.may_read(path) or access.may_list(path)):
                raise not_found_error(path)
            if content_path != gate.path and is_inside(content_path, to):
                raise DeniedError(f"{gate.path} is a symlink and cannot replace its own target")
            is_same_entry = to == path
            gate.require_writable(
                destination if is_same_entry else to, Op.CREATE, Op.UPDATE, is_deep=True
            )
            if is_move or gate.exists(to):
                reject_symlink_ancestor(view, destination, access)
            stale, client = None, ClientReads(call, view)
            if not is_same_entry and client.may_have_earlier_version(to):
                source = view.visible_at(path)
                if source is not None and source.winner.is_file and access.may_read(path):
                    stale = client.find_stale_save(view, to, source.winner.content)
        replaces = call.request.headers.get("overwrite", "T").strip().upper() != "F"
        to = destination if is_same_entry else to
        return cls(call, path, content_path, to, replaces, is_move, stale)

    async def commit(self) -> Response:
        """Make the change, and return the response."""
        call = self.call
        if self.may_overwrite:
            await snapshot_before_delete(call, self.to)
        ready = await prepare_if_large(call, self.path, self._apply)
        committing = call.commit_to_tree(
            ready, lambda replaced: dav_response(204 if replaced else 201)
        )
        return await commit_or_warn_once(call, committing)

    def _apply(self, draft: Draft) -> bool:
        """Apply the transfer to a draft. Return whether an entry was replaced."""
        call, access = self.call, self.call.caller.access
        for path in (self.path, self.to) if self.is_move else (self.to,):
            materialize_conflict_copy(call, draft, path)
        conflict_copy = find_conflict_copy(call.node, draft, self.path, access)
        source, content = draft.live(self.path), draft.live(self.content_path)
        if conflict_copy is not None:
            source = content = VisibleVersions(conflict_copy.version)
        kind = Kind.DIRECTORY if source is None else source.winner.kind
        exists = is_path_occupied(draft, self.to, access, kind)
        if exists and not self.may_overwrite:
            raise PreconditionError(f"{self.to} already exists; nothing was changed")
        require_parent_folder(draft, self.to)
        if self.is_move:
            require_infinite_depth(call, draft, self.path)
        client = ClientReads(call, draft)
        sources = client.source_files(draft, self.path) if self.is_move else []
        # A file over a file can leave a conflict. Otherwise, the destination is deleted.
        is_overwrite = is_file_or_symlink(source) and not draft.has_inside(to_key(self.to))
        deleted = client.source_files(draft, self.to) if exists and not is_overwrite else []
        before = draft.entry_at(self.to)
        run_with_errors_as_denied(
            call, self.path, partial(self._move_or_copy, client, conflict_copy), draft
        )
        # Check this last, so that hidden paths appear missing and invalid moves report their own
        # error.
        check_conditional_headers(call, self.content_path, content)
        client.require_deletable(deleted, self.to)
        self._update_read_records(draft, client, sources, before)
        return exists

    def _move_or_copy(
        self, client: ClientReads, conflict_copy: ConflictCopy | None, draft: Draft
    ) -> None:
        access, seen = self.call.caller.access, client.base_vector_for_write(self.to)
        if self.stale is not None:
            seen = self.stale.narrow_base(seen, draft.live(self.to))
        if self.is_move:
            policies = self.call.node.repository.policies.table
            moves.move(
                draft,
                self.path,
                self.to,
                access=access,
                replaces=True,
                seen=seen,
                policies=policies,
            )
        elif conflict_copy is None:
            operations.copy_as(
                draft,
                self.path,
                self.to,
                access=access,
                replaces=True,
                seen=seen,
                with_contents=read_depth_header(self.call) is None,
            )
        else:
            if not all(access.may_read(one) for one in (self.path, conflict_copy.original)):
                raise not_found_error(self.path)
            require_put(draft, self.to, access)
            version = conflict_copy.version
            file = FileState(
                version.content, version.content_type, version.executable, version.mtime
            )
            operations.put_file(draft, self.to, file, Conditions(base=seen))

    def _update_read_records(
        self, draft: Draft, client: ClientReads, sources: list[SourceFile], before: Entry | None
    ) -> None:
        """Update the client's read records. ``before`` is the destination's former entry."""
        moved = {rebase(one.path, self.path, self.to): one for one in sources}
        for to in (self.to, *map(from_key, draft.keys_inside(self.to))):
            source = moved.get(to)
            if source is None and to != self.to and not client.has_record(to):
                continue
            visible = draft.live(to)
            if visible is None or not draft.is_edited(to_key(to)):
                continue
            if to == self.to:
                client.record_write(draft, to, visible.winner, before, self.stale)
            else:
                client.record_write(draft, to, visible.winner, None)
            if source is not None:
                client.record_move(draft, source, to)
        client.save(draft)
