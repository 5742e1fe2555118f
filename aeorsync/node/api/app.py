"""The HTTP API as one ASGI application.

    server ── App ── gate ── router ── authenticator ── handler

`App` runs these steps for each request, until one of them produces the response:

1. CORS preflights and console pages are served without the node.
2. While the node is starting or stopping, the startup gate responds. Otherwise a request that is
   meant for another node is rejected.
3. The router finds the endpoint in the route table.
4. If several processes form one node, some requests are forwarded to the leader.
5. The authenticator identifies the caller and checks its access to the endpoint.
6. The requested consistency level is checked. A write needs enough reachable nodes, and a quorum
   read first catches up with other nodes.
7. A request with a parameter that the endpoint does not know is rejected.
8. The handler runs on the requested revision of the tree. A retry of a completed write receives
   the original response.
9. The response is held until enough nodes store the data that was written or read.

While a body is received or sent, `api.request.transfers` checks that the caller keeps its access.

An exception in any step becomes a JSON error response. The most common request, a plain `GET` of a
small file, has a shortcut in `api.direct_reads`.
"""

import re
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from urllib.parse import quote

from msgspec.structs import replace
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from aeorsync.errors import (
    BadRequestError,
    OtherNodeError,
    ReadOnlyError,
    UnauthorizedError,
    UnavailableError,
)
from aeorsync.node.api import blobs, clones, commits, device_reports, events
from aeorsync.node.api.accounts import (
    app_holds,
    device_revocation,
    devices,
    folder_access,
    invitations,
    keys,
    logins,
    passwords,
    people,
    shares,
    suspensions,
    users,
)
from aeorsync.node.api.attention import listing as attention
from aeorsync.node.api.attention import notifications
from aeorsync.node.api.cluster import (
    absence,
    addresses,
    certificates,
    cycles,
    diverged,
    joining,
    members,
    node_reports,
    orphans,
    peer_events,
    peers,
    placement,
    policies,
    port_mapping,
    public_address,
    push,
    roles,
    rotations,
    safety,
    sources,
    status,
)
from aeorsync.node.api.console import (
    actions,
    archives,
    markdown,
    qr_codes,
    sessions,
    sign_in_links,
    sso,
)
from aeorsync.node.api.console.pages import ConsolePages
from aeorsync.node.api.dav import changes as dav_changes
from aeorsync.node.api.dav import locking, moving, proppatch, reading
from aeorsync.node.api.dav.failed_uploads import FailedUploads
from aeorsync.node.api.direct_reads import DirectRead, is_plain_request
from aeorsync.node.api.files import (
    batch,
    changes,
    downloads,
    fetch,
    purge,
    search,
    summary,
    symlinks,
    trash,
    uploads,
    zip_download,
)
from aeorsync.node.api.forwarding import forward_for_repair, forward_if_needed
from aeorsync.node.api.operations import damaged, gc_endpoint, health, metrics, stats, tasks
from aeorsync.node.api.public_links import link_pages, link_uploads
from aeorsync.node.api.queries import queries
from aeorsync.node.api.request import (
    access_changes,
    consistency,
    credentials,
    parameters,
    revision,
)
from aeorsync.node.api.request.authenticator import Authenticator, query_token
from aeorsync.node.api.request.credentials import (
    DAV_PREFIX,
    EXPANDED_APP_PREFIX,
    SHORT_APP_PREFIX,
    auth_challenges,
    is_forwarded,
)
from aeorsync.node.api.request.transfers import Transfer
from aeorsync.node.api.snapshots import (
    changes_since,
    forks,
    histories,
    import_export,
    retention,
    snapshots,
    timelines,
)
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.sync import (
    chunks,
    comparisons,
    conflicts,
    deleted_paths,
    diff,
    items,
    seen_versions,
)
from aeorsync.node.api.web import problems
from aeorsync.node.api.web.cors import NO_CORS, Cors
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Endpoint
from aeorsync.node.api.web.idempotency import AlreadyExecutedError, IdempotentRequest
from aeorsync.node.api.web.problems import MethodError, RouteError
from aeorsync.node.api.web.raw_headers import header_values
from aeorsync.node.api.web.router import Match, Router
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.runtime import long_body, randomness
from aeorsync.runtime.log import get_logger
from aeorsync.wire.headers import ANY_NODE, PIN_HEADER, PROTOCOL_HEADER
from aeorsync.wire.protocol import PROTOCOL

API_ENDPOINTS: tuple[Endpoint, ...] = tuple(
    endpoint
    for module in (
        *(health, logins, keys, invitations, devices, device_revocation, app_holds, users),
        *(folder_access, people, shares, passwords),
        *(downloads, uploads, changes, batch, fetch, zip_download),
        *(queries, trash, symlinks, search, summary),
        *(
            purge,
            blobs,
            clones,
            commits,
            snapshots,
            forks,
            import_export,
            histories,
            timelines,
            changes_since,
        ),
        *(diff, seen_versions, items, chunks, sources, push, comparisons, peers, cycles, status),
        *(members, certificates, policies, joining, roles, placement, diverged, rotations),
        damaged,
        *(deleted_paths, absence, orphans, conflicts, events, peer_events, device_reports),
        *(reading, dav_changes, moving, proppatch, locking),
        *(addresses, port_mapping, public_address, suspensions, attention, safety, node_reports),
        notifications,
        *(
            metrics,
            stats,
            gc_endpoint,
            tasks,
            retention,
            sessions,
            sign_in_links,
            sso,
            qr_codes,
            actions,
            markdown,
            archives,
        ),
        *(link_pages, link_uploads),
    )
    for endpoint in module.routes
)
"""The endpoints of a node. `server.endpoints` builds the route table from them."""

_REQUEST_ID = re.compile(rb"[!-~]{1,128}\Z")
_UUID_GROUPS = re.compile(rb"(.{8})(.{4})(.{3})(.{3})(.{12})")
_Cleanups = list[Callable[[], None]]
_PEERS_QUOTA_ACCOUNT = b"peers"
_SAME_ORIGIN_POLICY = (b"cross-origin-resource-policy", b"same-origin")
"""Prevents pages of other origins from loading responses that a cookie authenticated."""
_PIN_HEADER_NAME = PIN_HEADER.lower().encode()
_PROTOCOL_HEADER_NAME = PROTOCOL_HEADER.lower().encode()
_CACHE_CONTROL = b"cache-control"
_NO_STORE = (_CACHE_CONTROL, b"no-store")
_PRIVATE_NO_CACHE = (_CACHE_CONTROL, b"private, no-cache")
"""The cache policy of every response that is not `_NO_STORE`. A caching proxy might ignore
credentials and serve one caller's response, or error, to anyone. Browsers revalidate before each
use."""
_log = get_logger(__name__)


class App:
    """The ASGI application of one node. It also responds while the startup gate is closed."""

    def __init__(
        self,
        gate: StartupGate,
        endpoints: tuple[Endpoint, ...],
        cors: Cors = NO_CORS,
        pages: ConsolePages | None = None,
    ) -> None:
        """Serve ``endpoints``. ``pages`` serves the console and the assets of public links."""
        self._gate = gate
        self._pages = pages
        self._cors = cors
        self._router = Router(endpoints)
        # By the first segment of the path, so that they also apply to unknown routes.
        self._error_formats = {
            row.path.split("/")[1].encode(): row.error_response for row in endpoints
        }
        self._request_ids = _random_request_ids()
        self._authenticator: Authenticator | None = None
        self._failed_uploads = FailedUploads()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one HTTP request. The server supports neither lifespan events nor WebSockets."""
        scope["raw_path"] = _raw_path(scope)
        scope["request_id"] = _given_request_id(scope) or next(self._request_ids)
        send = self._failed_uploads.watch(scope, send)
        sender = _ResponseSender(scope, send, self._gate.node, self._cors)
        cleanups: _Cleanups = []
        try:
            try:
                response = await self._respond(scope, receive, cleanups)
                await response(scope, receive, sender)
            finally:
                while cleanups:
                    cleanups.pop()()
        except ClientDisconnect:
            return
        except Exception as raised:
            node = self._gate.node
            lacks_packs = node is not None and node.repository.placement.has_lost_packs
            error = problems.translate_error(raised, lacks_packs=lacks_packs)
            _log_unexpected_error(error, scope, sender)
            if error is not raised:
                _log.warning("request refused", reason=str(raised))
            if scope.get(problems.BODY_TIMED_OUT) and isinstance(error, BadRequestError):
                error = problems.RequestTimeoutError("the rest of the body did not arrive in time")
            if sender.is_started:
                raise  # the server drops the connection to signal a truncated body
            respond = self._error_formats.get(scope["raw_path"].split(b"/")[1])
            rejection = (
                respond(node, scope, error) if node and respond else problems.error_response(error)
            )
            problems.clear_tracebacks(raised)
            await rejection(scope, receive, sender)

    def prepare_direct_read(self, scope: Scope) -> DirectRead | None:
        """Return a shortcut for a request, if it may have one; see `api.direct_reads`."""
        node, raw_path = self._gate.node, scope["raw_path"]
        if node is None or not raw_path.startswith(b"/files/") or not is_plain_request(scope):
            return None
        try:
            match = self._router.find("GET", raw_path)
        except RouteError, MethodError:
            return None
        if match.endpoint.handler is not downloads.get:
            return None
        caller = self._get_authenticator(node).find_recent_caller(scope)
        if caller is None or node.repository.store.is_shared:
            return None
        request_id = (b"x-request-id", next(self._request_ids))
        headers = [request_id, *self._cors.response_headers(scope), _PRIVATE_NO_CACHE]
        tree_path = raw_path[len(match.prefix) :]
        return DirectRead(node, caller, tree_path, headers, node.wall.monotonic())

    async def _respond(self, scope: Scope, receive: Receive, cleanups: _Cleanups) -> Response:
        """Return the response. Once it is sent, ``cleanups`` release the request's memory."""
        response = self._cors.preflight(scope) or reading.respond_to_root_options(scope)
        if response is None and self._pages is not None:
            response = self._pages.respond(scope, self._gate.not_ready_reason)
        if response is not None:
            return response
        node = self._gate.node
        if node is None:
            return self._gate.respond(self._find_endpoint(scope))
        _reject_if_for_other_node(node, scope)
        match = self._router.find(scope["method"], scope["raw_path"], scope["query_string"])
        if node.repository.store.is_shared:
            response = await forward_if_needed(node, match.endpoint, scope)
            if response is not None:
                return response
        authenticator = scope["authenticator"] = self._get_authenticator(node)
        check = partial(authenticator.authorize, scope, match.endpoint.access)
        caller = await check()
        # Event streams last for hours, so they repeat the check periodically.
        scope["recheck"] = check
        transfer = Transfer(authenticator, caller, receive)
        call = _create_call(node, caller, match, scope, transfer)
        cleanups.append(call.memory.release_all)
        if bind_memory := scope.get("extensions", {}).get(long_body.ASGI_EXTENSION):
            cleanups.append(bind_memory(call.memory))
        try:
            return transfer.supervise(await _dispatch(call, match.endpoint, scope))
        except LostChunkError as error:
            return _respond_to_lost_chunk(node, scope, error)

    def _get_authenticator(self, node: Node) -> Authenticator:
        if self._authenticator is None or self._authenticator.node is not node:
            has_console = self._pages is not None and self._pages.has_console
            self._authenticator = Authenticator(node, has_console=has_console)
        return self._authenticator

    def _find_endpoint(self, scope: Scope) -> Endpoint | None:
        try:
            return self._router.find(scope["method"], scope["raw_path"]).endpoint
        except RouteError, MethodError:
            return None


def _respond_to_lost_chunk(node: Node, scope: Scope, error: LostChunkError) -> Response:
    response = forward_for_repair(node, scope)
    if response is not None:
        return response
    if node.repository.placement.is_limited:
        raise UnavailableError(
            "no reachable node has all of the requested content; try again when the other nodes "
            "are back online"
        ) from error
    raise error


def _create_call(
    node: Node, caller: Caller, match: Match, scope: Scope, transfer: Transfer
) -> Call:
    scope["path_prefix"] = match.prefix
    scope["path_params"] = match.segments
    memory = node.limits.budget.new_reservation(
        _PEERS_QUOTA_ACCOUNT if caller.is_peer else caller.quota_account
    )
    names = match.endpoint.header_names
    fields = [one for one in scope["headers"] if one[0] in names]
    request = Request({**scope, "headers": fields}, transfer.receive)
    return Call(request, node, caller, memory, transfer_paths=transfer.paths)


def _dispatch(call: Call, endpoint: Endpoint, scope: Scope) -> Awaitable[Response]:
    """Return the handler's response once the requested consistency level is met."""
    if IDEMPOTENCY_KEY in endpoint.parameters:
        return _dispatch_write(call, endpoint, scope)
    if consistency.is_level_requested(call):
        return _dispatch_read(call, endpoint)
    if endpoint.limits_access and access_changes.is_report_requested(call, endpoint):
        return _dispatch_reported_write(call, endpoint)
    return _run_handler(call, endpoint)


async def _dispatch_read(call: Call, endpoint: Endpoint) -> Response:
    async with consistency.read_consistency(call):
        return await _run_handler(call, endpoint)


async def _dispatch_reported_write(call: Call, endpoint: Endpoint) -> Response:
    """Execute a change of access that takes no idempotency key, and wait for other nodes."""
    acknowledgment = consistency.begin_reported_write(call)
    try:
        write = replace(call, intent=Intent(observer=acknowledgment.writer))
        return await acknowledgment.wait_for_acks(await _run_handler(write, endpoint))
    finally:
        acknowledgment.end()


async def _dispatch_write(call: Call, endpoint: Endpoint, scope: Scope) -> Response:
    """Execute a write unless it was already executed, and wait for other nodes."""
    rejection = await call.node.member.write_rejection_reason()
    idempotency = IdempotentRequest(call.node, call.caller.owner, scope, endpoint.declared_headers)
    if rejection is not None and endpoint.takes_bytes and not await idempotency.may_have_run():
        raise ReadOnlyError(rejection)  # reject before the file is uploaded
    acknowledgment = await consistency.begin_write(call, endpoint, idempotency)
    try:
        intent = Intent(
            author=call.caller.author_mark,
            write_check=lambda path: rejection or call.node.member.write_rejection_reason_at(path),
            observer=acknowledgment.writer,
            is_check_uniform=lambda: (
                not call.node.repository.policies.table.has_restricted_writers
            ),
            limits_file_size=True,
        )
        try:
            write = replace(call, idempotency=idempotency, intent=intent)
            response = await _run_handler(write, endpoint)
            await idempotency.store_response(response)
        except AlreadyExecutedError as earlier:  # raised once the whole request has arrived
            response = await acknowledgment.replay_response(earlier)
        finally:
            idempotency.finish()
        return await acknowledgment.wait_for_acks(response)
    finally:
        acknowledgment.end()


def _run_handler(call: Call, endpoint: Endpoint) -> Awaitable[Response]:
    if call.request.scope["query_string"] or not endpoint.handles_any_body:
        return _run_checked_handler(call, endpoint)
    return endpoint.handler(call)


async def _run_checked_handler(call: Call, endpoint: Endpoint) -> Response:
    await parameters.reject_unused_input(call, endpoint)
    return await endpoint.handler(await revision.with_revision(call, endpoint))


class _ResponseSender:
    """Sends one response, adding the common headers and recording metrics."""

    def __init__(self, scope: Scope, send: Send, node: Node | None, cors: Cors) -> None:
        self._scope = scope
        self._send = send
        self._node = node
        self._started_at = 0.0 if node is None else node.wall.monotonic()
        self._method: str = scope["method"]
        self._has_body = self._method != "HEAD"
        self.is_started = False
        self.request_id: bytes = scope["request_id"]
        self._extra_headers = [(b"x-request-id", self.request_id), *cors.response_headers(scope)]
        request_headers = dict(scope["headers"])
        if node is not None and _PIN_HEADER_NAME in request_headers:
            self._extra_headers.append((_PIN_HEADER_NAME, b"%d" % node.member.node_id))
        if _PROTOCOL_HEADER_NAME in request_headers:
            self._extra_headers.append((_PROTOCOL_HEADER_NAME, b"%d" % PROTOCOL))
        self._is_url_secret = query_token(scope["query_string"]) is not None
        if self._is_url_secret:
            self._extra_headers.append((b"referrer-policy", b"no-referrer"))
        elif credentials.find_cookie_token(scope) is not None:
            self._extra_headers.append(_SAME_ORIGIN_POLICY)

    def __call__(self, message: Message) -> Awaitable[None]:
        if message["type"] == "http.response.start":
            self.is_started = True
            self._record_metrics(message["status"])
            if not is_forwarded(self._scope):  # otherwise the forwarding process adds them
                if message["status"] == UnauthorizedError.status:
                    self._extra_headers += auth_challenges(self._scope)
                headers, is_secret = message["headers"], self._is_url_secret
                if _CACHE_CONTROL in dict(headers):
                    is_secret = is_secret or _NO_STORE in headers
                    headers = [field for field in headers if field[0] != _CACHE_CONTROL]
                caching = _NO_STORE if is_secret else _PRIVATE_NO_CACHE
                message["headers"] = [*headers, *self._extra_headers, caching]
        elif not self._has_body:
            message["body"] = b""
        return self._send(message)

    def _record_metrics(self, status: int) -> None:
        if self._node is not None:
            seconds = self._node.wall.monotonic() - self._started_at
            self._node.counters.record_request(self._method, status, seconds)


def _raw_path(scope: Scope) -> bytes:
    """Return the path as it was sent, with one leading slash and without the query."""
    raw: bytes = scope.get("raw_path") or quote(scope["path"]).encode()
    path = b"/" + raw.partition(b"?")[0].lstrip(b"/")
    # Harper clients POST their operations to the root, where browsers get the console.
    if path == b"/" and scope["method"] == "POST":
        return b"/operations"
    if (path + b"/").startswith(SHORT_APP_PREFIX + b"/"):
        return EXPANDED_APP_PREFIX + path.removeprefix(SHORT_APP_PREFIX)
    # Some WebDAV clients fail on a redirect.
    return DAV_PREFIX if path + b"/" == DAV_PREFIX else path


def _reject_if_for_other_node(node: Node, scope: Scope) -> None:
    """Reject a request that a load balancer has sent to another node than its client uses."""
    for wanted in header_values(scope, _PIN_HEADER_NAME):
        if wanted.decode("latin-1") not in {ANY_NODE, str(node.member.node_id)}:
            raise OtherNodeError("this request is meant for another node; nothing was changed")


def _given_request_id(scope: Scope) -> bytes | None:
    for value in header_values(scope, b"x-request-id"):
        if _REQUEST_ID.match(value):
            return bytes(value)
    return None


def _random_request_ids() -> Iterator[bytes]:
    """Yield random UUIDs. They are drawn in bulk, because each draw is a system call."""
    while True:
        digits = randomness.token_hex(1024).encode()
        for groups in _UUID_GROUPS.findall(digits):
            yield b"%b-%b-4%b-a%b-%b" % groups


def _log_unexpected_error(error: Exception, scope: Scope, sender: _ResponseSender) -> None:
    if problems.is_expected(error):
        return
    _log.error(
        "request failed",
        request_id=sender.request_id.decode(),
        method=scope["method"],
        path=scope["raw_path"].decode("latin-1"),
        exc_info=error,
    )
