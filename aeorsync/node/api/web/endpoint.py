"""Defines `Endpoint`, a row of the route table, and `Call`, the argument of a handler.

    routes = Routes()

    @routes.add(
        "POST", "/system/users", request=UserRequest, status=201, parameters=(IDEMPOTENCY_KEY,)
    )
    async def make_user(call: Call) -> Json[UserReply]:
        # The first line of the docstring becomes the OpenAPI summary.
        request = await call.body(UserRequest)
        ...
        return json_response(UserReply(...), 201)

Routing, access checks, body validation and `GET /openapi.json` all read the route table, so the
OpenAPI document always matches the server.
"""

from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import Future
from dataclasses import dataclass, field
from enum import Enum
from inspect import get_annotations, getdoc
from typing import Any, Final, TypedDict, Unpack, get_args, get_origin

import msgspec
from msgspec.structs import replace
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Scope

from aeorsync.core import paths
from aeorsync.core.encoders import encode_json
from aeorsync.core.paths import TreePath
from aeorsync.errors import AeorError, BadRequestError, TooLargeError
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.idempotency import IdempotentRequest
from aeorsync.node.api.web.query import Query
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import NODE_INTENT, Intent
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.headers import (
    ACK_REPORT,
    ACK_TIMEOUT,
    ACKNOWLEDGED_BY,
    CALLER_URL_HEADER,
    CERTIFICATE_HEADER,
    COMPARE_ONLY_HEADER,
    CONSISTENCY_HEADER,
    FROM_HEADER,
    READ_CONSISTENCY_HEADER,
    READ_LEVELS,
    REQUEST_ID_HEADER,
    RUN_HEADER,
    UNCONFIRMED,
)
from aeorsync.wire.json_body import parse_body

_MAX_INLINE_JSON: Final = 256 * limits.KIB
"""JSON bodies larger than this are parsed in a thread, to keep the event loop responsive."""


class Audience(Enum):
    """The callers that may use an endpoint. Peers may also use root endpoints under /sync."""

    OPEN = "anyone, without authentication"
    GUEST = "anyone except web pages of other origins"
    USER = "any API key"
    ROOT = "root"
    SYNC = "any API key and for peers"


class Revisions(Enum):
    """Which revisions of the tree an endpoint serves; see `api.request.revision`."""

    UNUSED = "none: it reads no parameter that names a revision"
    CURRENT = "only the present; a request for another revision is refused"
    FORKS = "the present and forks"
    ALL = "the present, forks and the past"


@dataclass(frozen=True, slots=True, eq=False)  # compared by identity, which each request does
class Parameter:
    """A query parameter or header, as described in the OpenAPI document."""

    name: str
    schema: dict[str, Any]
    description: str  # one sentence
    location: str = "query"  # ``query`` or ``header``


def text_parameter(name: str, description: str) -> Parameter:
    """Declare a query parameter that `Query.text` reads."""
    return Parameter(name, {"type": "string"}, description)


def flag_parameter(name: str, description: str) -> Parameter:
    """Declare a query parameter that `Query.flag` reads."""
    return Parameter(name, {"type": "boolean"}, description)


def integer_parameter(name: str, description: str, **schema: int) -> Parameter:
    """Declare a query parameter that `Query.integer` reads, with keywords of JSON Schema."""
    return Parameter(name, {"type": "integer", **schema}, description)


def choice_parameter(name: str, words: Iterable[str], description: str) -> Parameter:
    """Declare a query parameter that `Query.choice` reads."""
    return Parameter(name, {"enum": list(words)}, description)


def text_header(name: str, description: str) -> Parameter:
    """Declare a header of a request or a response."""
    return Parameter(name, {"type": "string"}, description, "header")


def integer_header(name: str, description: str) -> Parameter:
    """Declare a header whose value is a whole number."""
    return Parameter(name, {"type": "integer"}, description, "header")


class Call(msgspec.Struct, frozen=True):
    """The context of one request, which is passed to its handler."""

    request: Request
    node: Node
    caller: Caller
    memory: MemoryReservation  # the memory reserved for the request until its response is sent
    # The idempotency state of the request. None for an endpoint without `IDEMPOTENCY_KEY`.
    idempotency: IdempotentRequest | None = None
    intent: Intent = (
        NODE_INTENT  # metadata for all changes of the request; `commit` adds the response
    )
    # The files and folders that the request transfers, if its handler names them. Losing access
    # to other paths then does not end it; see `api.request.transfers`.
    transfer_paths: list[TreePath] = []

    @property
    def path(self) -> TreePath:
        """The tree path that follows the route prefix in the URL, decoded once.

        A path in the system namespace raises `NotFoundError`.
        """
        return paths.parse(self.raw_path)

    @property
    def raw_path(self) -> str:
        """The tree path in the URL, decoded but not checked."""
        raw: bytes = self.request.scope["raw_path"]
        prefix: bytes = self.request.scope["path_prefix"]
        return paths.decode(raw.split(b"?", 1)[0][len(prefix) :])

    @property
    def query(self) -> Query:
        """The query parameters. Each access parses them again."""
        return Query(self.request.scope["query_string"])

    @property
    def is_from_node(self) -> bool:
        """Whether another node sent the request. A newer node may send unknown fields."""
        # Where auth is disabled, every caller on /sync counts as a peer.
        is_peer = self.caller.is_peer and not self.node.is_auth_disabled
        return is_peer or FROM_HEADER in self.request.headers

    def headers(self) -> dict[bytes, bytes]:
        """Return the request headers that the endpoint declares, by lowercase name."""
        return dict(self.request.scope["headers"])

    def new_reservation(self) -> MemoryReservation:
        """Return a reservation for memory that is needed for a shorter time than `memory`."""
        return self.node.limits.budget.new_reservation(self.caller.quota_account)

    def add_to_digest(self, data: bytes | bytearray) -> None:
        """Add part of the body, or its hash, to the digest that identifies a retry."""
        if self.idempotency is not None:
            self.idempotency.add_to_digest(data)

    async def stop_if_retry(self) -> None:
        """Stop if the request is a retry. Call this after reading the body, as `bytes` does."""
        if self.idempotency is not None:
            await self.idempotency.stop_if_retry()

    async def body[T](self, shape: type[T], limit: int = limits.MAX_JSON) -> T:
        """Read a JSON body of at most ``limit`` bytes and decode it as ``shape``."""
        data = await self.bytes(limit)
        self.memory.reserve_for_json(data)
        if len(data) > _MAX_INLINE_JSON:
            return await blocking.run(self.parse, data, shape)
        return self.parse(data, shape)

    async def run_queued[T](self, work: Callable[[], T]) -> T:
        """Queue slow work for a thread, until the client disconnects. Read the body first."""
        return await self.node.limits.walks.run(work, self.memory.owner, self.request.receive)

    def parse[T](self, data: bytes, shape: type[T]) -> T:
        """Decode JSON that came with the request; see `json_body.parse_body`."""
        return parse_body(data, shape, is_lenient=self.is_from_node)

    async def bytes(self, limit: int, reserve: Callable[[int], object] | None = None) -> bytes:
        """Read the whole body, which may have at most ``limit`` bytes.

        ``reserve`` is called with the length of each piece before the piece is buffered, and
        raises to reject it. By default, the memory is reserved from `memory`.
        """
        content_length = self.request.headers.get("content-length", "")
        if content_length.isdecimal() and int(content_length) > limit:
            raise TooLargeError(f"the body is over {limit} bytes")
        data = bytearray()
        reserve_piece = reserve or self.memory.reserve
        try:
            async for piece in self.request.stream():
                reserve_piece(len(piece))
                data += piece
                if len(data) > limit:
                    raise TooLargeError(f"the body is over {limit} bytes")
        except ClientDisconnect as error:
            raise BadRequestError("the body was cut off") from error
        self.add_to_digest(data)
        await self.stop_if_retry()
        return bytes(data)

    async def commit[Reply: Response, T](
        self,
        begin: Callable[[Intent], Future[T]],
        reply: Callable[[T], Reply],
        *,
        blocks: bool = False,
    ) -> Reply:
        """Run a change in the writer thread, wait for it, and return the response.

        If the request has an idempotency key, the response is stored in the same commit.

        Args:
            begin: Submits the operation to the writer thread, with the given intent.
            reply: Builds the response from the result of the operation. It may be called more than
                once, including in the writer thread.
            blocks: Whether ``begin`` is slow and must run in a thread.
        """
        stored = None if self.idempotency is None else self.idempotency.response_to_commit(reply)
        intent = replace(self.intent, stored_response=stored)
        future = await blocking.run(begin, intent) if blocks else begin(intent)
        return reply(await blocking.await_result(future))

    async def commit_to_tree[T, Reply: Response](
        self, operation: Callable[[Draft], T], reply: Callable[[T], Reply]
    ) -> Reply:
        """Like `commit`, for an operation on the requested revision of the tree."""
        return await self.commit(lambda by: self.node.tree.commit(operation, by), reply)

    async def commit_unless_retry[Reply: Response, T](
        self, begin: Callable[[Intent], Future[T]], reply: Callable[[T], Reply]
    ) -> Reply:
        """Like `stop_if_retry` followed by `commit`, but without a separate lookup.

        The writer thread rejects a request whose response is already stored.
        """
        idempotency = self.idempotency
        if idempotency is None or not await idempotency.start():
            return await self.commit(begin, reply)
        if idempotency.is_marked_as_retry:  # another node may have executed it
            await idempotency.stop_if_executed()
        try:
            return await self.commit(begin, reply)
        except AeorError:
            await idempotency.stop_if_executed()
            raise


_COMMON_HEADERS = frozenset(
    {
        b"accept",
        b"accept-encoding",
        b"content-encoding",
        b"content-length",
        b"content-range",
        b"content-type",
        b"expect",
        b"host",
        b"x-forwarded-proto",
        *(
            name.lower().encode()
            for name in (
                CALLER_URL_HEADER,
                CERTIFICATE_HEADER,
                FROM_HEADER,
                COMPARE_ONLY_HEADER,
                RUN_HEADER,
            )
        ),
    }
)
"""Headers passed to every handler: those about bodies, and those that peers send."""


class Json[T_co](Response):
    """A JSON response, parameterized by the type of its body."""


Handler = Callable[[Call], Awaitable[Response]]
ErrorFormat = Callable[[Node, Scope, Exception], Response]


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One row of the route table."""

    method: str
    # The route. A final ``{path:path}`` matches a whole tree path, ``{folder:path}/`` matches a
    # tree path that ends in a slash, and ``{name}`` matches one segment.
    path: str
    handler: Handler
    summary: str  # one sentence for the OpenAPI document
    access: Audience = Audience.ROOT
    request: Any = None  # type of the JSON body; None if there is no body or it is raw
    reply: Any = None  # type or types of the JSON response; None if the response is raw
    status: int = 200  # status code on success
    # Errors that the handler may raise, in addition to those common to all endpoints.
    errors: tuple[type[AeorError], ...] = ()
    # Query parameters and headers that the handler reads. It never receives others.
    parameters: tuple[Parameter, ...] = field(default=())
    needs_ready: bool = True  # whether it returns 503 while the node is starting
    takes_bytes: bool = False  # whether the body of the request is a file
    extra_schemas: tuple[Any, ...] = ()  # additional types for the OpenAPI document to describe
    may_be_empty: bool = False  # whether the JSON body is optional
    # Response media types other than that of ``reply``. ``*/*`` stands for those of files.
    media: tuple[str, ...] = ()
    extra_statuses: tuple[int, ...] = ()  # additional status codes on success
    revisions: Revisions = Revisions.UNUSED  # which revisions of the tree it serves
    # Whether unknown query parameters are ignored. Monitoring tools add their own, and the
    # response is the same for every caller.
    ignores_unknown_parameters: bool = False
    # Whether web pages subscribe to it. An `EventSource` does not reconnect after an error.
    is_event_source: bool = False
    response_headers: tuple[Parameter, ...] = ()  # additional headers of a successful response
    # A query parameter that must be present for the route to match. Empty if there is none.
    required_parameter: str = ""
    is_local: bool = False  # whether its changes stay on this node and are not replicated
    # Whether it can revoke or narrow access; see `api.request.access_changes`.
    limits_access: bool = False
    # Whether the OpenAPI document includes it. OpenAPI does not support WebDAV methods.
    is_in_openapi: bool = True
    # Builds the responses to errors, for clients that do not read those of this API. All
    # routes with the same first segment must agree.
    error_response: ErrorFormat | None = None
    # Lowercase names of the headers in ``parameters``.
    declared_headers: frozenset[bytes] = field(init=False)
    # Lowercase names of the headers that are passed to the handler.
    header_names: frozenset[bytes] = field(init=False)

    @property
    def handles_any_body(self) -> bool:
        """Whether the handler reads the body, or the method has none that could be overlooked."""
        return self.takes_bytes or self.request is not None or self.method in {"GET", "HEAD"}

    def __post_init__(self) -> None:
        if IDEMPOTENCY_KEY in self.parameters and not self.is_local:
            object.__setattr__(
                self, "parameters", (*self.parameters, *WRITE_CONSISTENCY_PARAMETERS)
            )
            object.__setattr__(
                self, "response_headers", (*self.response_headers, ACKNOWLEDGED_BY_HEADER)
            )
        elif IDEMPOTENCY_KEY not in self.parameters and self.revisions is not Revisions.UNUSED:
            object.__setattr__(
                self, "parameters", (*self.parameters, *READ_CONSISTENCY_PARAMETERS)
            )
        if self.limits_access:
            object.__setattr__(self, "parameters", (*self.parameters, _ACK_REPORT_HEADER))
            object.__setattr__(
                self, "response_headers", (*self.response_headers, _UNCONFIRMED_HEADER)
            )
        named = {one.name.lower().encode() for one in self.parameters if one.location == "header"}
        object.__setattr__(self, "declared_headers", frozenset(named))
        object.__setattr__(self, "header_names", _COMMON_HEADERS | named)


class EndpointOptions(TypedDict, total=False):
    """The keyword options of `Routes.add`; see `Endpoint`."""

    access: Audience
    request: Any
    status: int
    errors: tuple[type[AeorError], ...]
    parameters: tuple[Parameter, ...]
    needs_ready: bool
    takes_bytes: bool
    extra_schemas: tuple[Any, ...]
    may_be_empty: bool
    media: tuple[str, ...]
    extra_statuses: tuple[int, ...]
    revisions: Revisions
    ignores_unknown_parameters: bool
    is_event_source: bool
    response_headers: tuple[Parameter, ...]
    required_parameter: str
    is_local: bool
    limits_access: bool
    is_in_openapi: bool
    error_response: ErrorFormat


class Routes(list[Endpoint]):
    """The endpoints of one module."""

    def add[HandlerT: Handler](
        self,
        method: str,
        path: str,
        *,
        summary: str = "",
        reply: object = None,
        **options: Unpack[EndpointOptions],
    ) -> Callable[[HandlerT], HandlerT]:
        """Return a decorator that registers a function as the handler of an endpoint.

        ``summary`` defaults to the first line of the handler's docstring. ``reply`` is the type of
        the JSON response, for a handler that does not return `Json`.
        """

        def register(handler: HandlerT) -> HandlerT:
            about = summary or (getdoc(handler) or "").partition("\n")[0]
            kind = reply or _response_types(get_annotations(handler).get("return"))
            self.append(Endpoint(method, path, handler, about, reply=kind, **options))
            return handler

        return register


def _response_types(returned: object) -> object:
    """Return the JSON body type, or types, named by a handler's return annotation."""
    kinds = tuple(
        get_args(one)[0] for one in (returned, *get_args(returned)) if get_origin(one) is Json
    )
    return kinds[0] if len(kinds) == 1 else kinds or None


FORK = text_parameter("fork", "Name or id of the fork to read or write.")
IDEMPOTENCY_KEY = Parameter(
    REQUEST_ID_HEADER,
    {"type": "string", "maxLength": 255},
    "Idempotency key, ideally a random UUID. A retry with the same key receives the original "
    "response.",
    "header",
)
"""The idempotency key of each endpoint that writes; see `api.web.idempotency`.

Declaring it also enables the check that the node accepts writes, the recording of the author, and
the wait for other nodes."""
_LEVELS_TEXT: Final = "`eventual`, `quorum`, `strong`, or a number of other nodes"
_ACK_TIMEOUT_PARAMETER: Final = Parameter(
    ACK_TIMEOUT, {"type": "number"}, "Maximum time to wait for other nodes, in seconds.", "header"
)
WRITE_CONSISTENCY_PARAMETERS: Final = (
    text_header(
        CONSISTENCY_HEADER,
        f"The nodes that must store the change before the response is sent: {_LEVELS_TEXT}.",
    ),
    text_parameter("consistency", f"The same as `{CONSISTENCY_HEADER}`."),
    _ACK_TIMEOUT_PARAMETER,
)
"""Parameters of each endpoint that changes replicated data; see `api.request.consistency`."""
READ_CONSISTENCY_PARAMETERS: Final = (
    Parameter(
        READ_CONSISTENCY_HEADER,
        {"type": "string", "enum": [*READ_LEVELS]},
        "With `quorum`, the node catches up with a majority of the nodes before it reads. "
        "`primary`, `replica` and `any` select a node for a file with limited copies.",
        "header",
    ),
    _ACK_TIMEOUT_PARAMETER,
)
"""Parameters of each endpoint that reads the tree."""
ACKNOWLEDGED_BY_HEADER: Final = text_header(
    ACKNOWLEDGED_BY,
    "Ids of the nodes that have stored the change, if acknowledgment was requested.",
)
_ACK_REPORT_HEADER: Final = text_header(
    ACK_REPORT, f"Any value, to wait briefly for the connected nodes and receive `{UNCONFIRMED}`."
)
_UNCONFIRMED_HEADER: Final = text_header(
    UNCONFIRMED, f"The nodes that have not confirmed the change, as JSON, after `{ACK_REPORT}`."
)
ATTACHMENT = text_header("Content-Disposition", "The suggested file name for the download.")
ETAG = text_header("ETag", "Identifies the versions that the caller has seen with this response.")
SNAPSHOT = text_parameter("snapshot", "Name or id of a snapshot to read.")

NO_STORE: Final = {"Cache-Control": "no-store"}
"""Headers of a response that contains a secret."""


async def walk_response[T](call: Call, walk: Callable[[], T]) -> Json[T]:
    """Run a slow tree walk and return its result as JSON.

    The number of concurrent walks is limited. The response counts toward the request's memory.
    """
    found = await call.run_queued(walk)
    reply = json_response(found)
    call.memory.reserve(len(reply.body))
    return reply


def json_response[T](
    value: T, status: int = 200, headers: dict[str, str] | None = None
) -> Json[T]:
    """Return a JSON response."""
    return Json(encode_json(value), status, headers, media_type="application/json")
