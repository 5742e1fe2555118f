"""Defines an endpoint, which is one row of the route table, and the call that its handler gets.

    routes = Routes()

    @routes.add("POST", "/system/users", request=UserRequest, status=201, parameters=(ID,))
    async def make_user(call: Call) -> Json[UserReply]:
        # The docstring; its first line is the summary of the document.
        request = await call.body(UserRequest)
        ...
        return answer(UserReply(...), 201)

Routing, access checks, body checks and `GET /openapi.json` all read these rows, so the document
always matches the server.
"""

from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from enum import Enum
from inspect import get_annotations, getdoc
from typing import Any, Final, Generic, TypedDict, TypeVar, Unpack, get_args, get_origin

import msgspec
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response

from aeorsync.api.state.caller_limits import Share
from aeorsync.api.state.node import Caller, Node
from aeorsync.api.web.idempotency import IdempotentRequest
from aeorsync.api.web.json_body import parse_body
from aeorsync.core import paths
from aeorsync.core.paths import TreePath
from aeorsync.errors import AeorError, BadRequestError, TooLargeError
from aeorsync.runtime import bridge
from aeorsync.storage.commit.intent import OURS, Intent
from aeorsync.wire import limits
from aeorsync.wire.headers import (
    ACK_TIMEOUT,
    ACKNOWLEDGED_BY,
    AT_HEADER,
    CERTIFICATE_HEADER,
    CONSISTENCY,
    FROM_HEADER,
    ID_HEADER,
    LOOK_HEADER,
    READ,
    RUN_HEADER,
)

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
Reply = TypeVar("Reply", bound=Response)
_LONG: Final = 256 * limits.KIB
"""Bytes of JSON from which on the event loop does not wait until it is parsed."""


class Access(Enum):
    """Which callers may use an endpoint. Peers may use those for root under /sync, too."""

    OPEN = "everybody, without a bearer"
    GUEST = "everybody, but no pages of other origins"
    USER = "every key"
    ROOT = "root"
    SYNC = "every key and for peers"


class Revisions(Enum):
    """Which revisions of the tree an endpoint serves; see `api.request.revision`."""

    ANYTHING = "none: it reads no parameter that names a revision"
    PRESENT = "only the present; a request for another revision is refused"
    FORKS = "the present and forks"
    ALL = "the present, forks and the past"


@dataclass(frozen=True, slots=True, eq=False)  # each request looks for some in a tuple
class Parameter:
    """One query parameter or request header, for the document."""

    name: str
    schema: dict[str, Any]
    about: str  # one sentence
    place: str = "query"  # ``query`` or ``header``


@dataclass(frozen=True, slots=True)
class Call:
    """One request on its way through a handler."""

    request: Request
    node: Node
    caller: Caller
    share: Share  # the memory that the request holds until its answer is sent
    # The request as one that the client may repeat; None for an endpoint without `ID`.
    asked: IdempotentRequest | None = None
    intent: Intent = OURS  # what goes with all that the request changes; `commit` adds the answer

    @property
    def path(self) -> TreePath:
        """The tree path in the URL, which follows the prefix of the route; decoded once.

        One in the system namespace raises `NotFoundError`.
        """
        return paths.parse(self.raw_path)

    @property
    def raw_path(self) -> str:
        """The tree path in the URL, decoded but not checked."""
        raw: bytes = self.request.scope["raw_path"]
        prefix: bytes = self.request.scope["path_prefix"]
        return paths.decode(raw.split(b"?", 1)[0][len(prefix) :])

    @property
    def is_from_node(self) -> bool:
        """Whether another node sent the request. It may be newer, and send unknown fields."""
        # Where auth is disabled, every caller on /sync counts as a peer.
        is_peer = self.caller.is_peer and not self.node.is_open
        return is_peer or FROM_HEADER in self.request.headers

    def headers(self) -> dict[bytes, bytes]:
        """Return the header fields that the endpoint declares, by their names in lower case."""
        return dict(self.request.scope["headers"])

    def add_to_digest(self, data: bytes | bytearray) -> None:
        """Add a part of the body, or its hash, to what identifies a repeated request."""
        if self.asked is not None:
            self.asked.add_to_digest(data)

    async def stop_if_repeated(self) -> None:
        """Begin the work once the whole body has arrived; `bytes` calls this itself."""
        if self.asked is not None:
            await self.asked.stop_if_repeated()

    async def body(self, shape: type[T], limit: int = limits.MAX_JSON) -> T:
        """Read the JSON body as ``shape``; it may have ``limit`` bytes."""
        data = await self.bytes(limit)
        self.share.take_parsed(data)
        if len(data) > _LONG:
            return await bridge.run(self.parse, data, shape)
        return self.parse(data, shape)

    async def in_turn(self, work: Callable[[], T]) -> T:
        """Run long work in a thread, in its turn, until the client leaves; after the body."""
        return await self.node.limits.walks.run(work, self.share.owner, self.request.receive)

    def parse(self, data: bytes, shape: type[T]) -> T:
        """Read JSON that came with the request; see `json_body.parse_body`."""
        return parse_body(data, shape, is_lenient=self.is_from_node)

    async def bytes(self, limit: int, take: Callable[[int], object] | None = None) -> bytes:
        """Read the whole body, of at most ``limit`` bytes.

        ``take`` gets the length of each piece before it is kept, and raises to refuse it. By
        default the piece is taken from `share`.
        """
        stated = self.request.headers.get("content-length", "")
        if stated.isdecimal() and int(stated) > limit:
            raise TooLargeError(f"the body is over {limit} bytes")
        data = bytearray()
        hold = take or self.share.take
        try:
            async for piece in self.request.stream():
                hold(len(piece))
                data += piece
                if len(data) > limit:
                    raise TooLargeError(f"the body is over {limit} bytes")
        except ClientDisconnect as error:
            raise BadRequestError("the body was cut off") from error
        self.add_to_digest(data)
        await self.stop_if_repeated()
        return bytes(data)

    async def commit(
        self,
        begin: Callable[[Intent], "Future[T]"],
        reply: Callable[[T], Reply],
        *,
        blocks: bool = False,
    ) -> Reply:
        """Have the writer thread make a change, wait for it, and return the answer.

        The answer is stored with the change where the client may repeat the request.

        Args:
            begin: Hands the operation to the writer thread, with what goes with it.
            reply: Makes the answer from the result of the operation. It may be called more than
                once, and also in the writer thread.
            blocks: Whether ``begin`` takes a while and needs a thread.
        """
        kept = None if self.asked is None else self.asked.keeping(reply)
        intent = msgspec.structs.replace(self.intent, answer=kept)
        future = await bridge.run(begin, intent) if blocks else begin(intent)
        return reply(await bridge.await_result(future))


_GENERAL = frozenset(
    {
        b"accept",
        b"accept-encoding",
        b"content-encoding",
        b"content-length",
        b"content-range",
        b"content-type",
        b"expect",
        b"host",
        *(
            name.lower().encode()
            for name in (AT_HEADER, CERTIFICATE_HEADER, FROM_HEADER, LOOK_HEADER, RUN_HEADER)
        ),
    }
)
"""Headers that every handler gets: those that describe the bodies, and those of calling nodes."""


class Json(Response, Generic[T_co]):
    """A JSON answer, and the type of what it says."""


Handler = Callable[[Call], Awaitable[Response]]
Answers = TypeVar("Answers", bound=Handler)


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One row of the route table."""

    method: str
    # Route; ``{path:path}`` at its end takes a whole tree path, ``{folder:path}/`` one that ends
    # in a slash, ``{name}`` one segment.
    path: str
    handler: Handler
    summary: str  # one sentence for the document
    access: Access = Access.ROOT
    request: Any = None  # type that checks the JSON body; None when there is none, or it is raw
    reply: Any = None  # type of the JSON answer, or several; None when it is raw
    status: int = 200  # status of success
    # Errors that it may raise, beside those of every endpoint.
    errors: tuple[type[AeorError], ...] = ()
    # Query parameters and headers that it reads; it never gets others.
    parameters: tuple[Parameter, ...] = field(default=())
    needs_ready: bool = True  # whether it answers 503 while the node is still starting
    takes_bytes: bool = False  # whether the body of the request is a file
    parts: tuple[Any, ...] = ()  # further types that the document has to describe
    may_be_empty: bool = False  # whether the JSON body may be left out
    # Media types of the answer that are not ``reply``; ``*/*`` for those of files.
    media: tuple[str, ...] = ()
    also: tuple[int, ...] = ()  # other statuses of success
    sees: Revisions = Revisions.ANYTHING  # which revisions of the tree it serves
    # Whether unknown query parameters are ignored: monitors add their own, and the answer is the
    # same for every caller.
    is_watched: bool = False
    # Whether web pages listen to it; their `EventSource` gives up when refused.
    is_for_pages: bool = False
    tells: tuple[Parameter, ...] = ()  # headers of a success, beside those of every answer
    # A query parameter without which the row does not fit; empty if it always does.
    needs: str = ""
    is_local: bool = False  # whether what it changes concerns only this node, and goes to no other
    # Whether the OpenAPI document has it: that knows no methods of WebDAV.
    is_described: bool = True
    # Names of the headers that its handler gets, in lower case.
    heard: frozenset[bytes] = field(init=False)

    def __post_init__(self) -> None:
        if ID in self.parameters and not self.is_local:
            object.__setattr__(self, "parameters", (*self.parameters, *WAITING))
            object.__setattr__(self, "tells", (*self.tells, HOLDERS))
        elif ID not in self.parameters and self.sees is not Revisions.ANYTHING:
            object.__setattr__(self, "parameters", (*self.parameters, *READING))
        named = {one.name.lower().encode() for one in self.parameters if one.place == "header"}
        object.__setattr__(self, "heard", _GENERAL | named)


class Options(TypedDict, total=False):
    """What a route may say of its endpoint; see `Endpoint`."""

    access: Access
    request: Any
    status: int
    errors: tuple[type[AeorError], ...]
    parameters: tuple[Parameter, ...]
    needs_ready: bool
    takes_bytes: bool
    parts: tuple[Any, ...]
    may_be_empty: bool
    media: tuple[str, ...]
    also: tuple[int, ...]
    sees: Revisions
    is_watched: bool
    is_for_pages: bool
    tells: tuple[Parameter, ...]
    needs: str
    is_local: bool
    is_described: bool


class Routes(list[Endpoint]):
    """The endpoints of one module."""

    def add(
        self,
        method: str,
        path: str,
        *,
        summary: str = "",
        reply: object = None,
        **options: Unpack[Options],
    ) -> Callable[[Answers], Answers]:
        """Have the function below answer an endpoint.

        ``summary`` is by default the first line of its docstring; ``reply`` is the type of its
        JSON answer, if it does not return `Json`.
        """

        def declared(handler: Answers) -> Answers:
            about = summary or (getdoc(handler) or "").partition("\n")[0]
            kind = reply or _documented(get_annotations(handler).get("return"))
            self.append(Endpoint(method, path, handler, about, reply=kind, **options))
            return handler

        return declared


def _documented(returned: object) -> object:
    """Return the type of the JSON answer of a function, or several."""
    kinds = tuple(
        get_args(one)[0] for one in (returned, *get_args(returned)) if get_origin(one) is Json
    )
    return kinds[0] if len(kinds) == 1 else kinds or None


FORK = Parameter("fork", {"type": "string"}, "Name or id of the fork to read or write.")
ID = Parameter(
    ID_HEADER,
    {"type": "string", "maxLength": 255},
    "Id of this request, best a random UUID: sent again under it, it gets its first answer.",
    "header",
)
"""A parameter of each endpoint that changes something; see `api.web.idempotency`.

With it come the check that the node takes changes, the author, and the wait for other nodes.
"""
_LEVELS: Final = "`eventual`, `quorum`, `strong`, or a number of other nodes"
_PATIENCE: Final = Parameter(
    ACK_TIMEOUT, {"type": "number"}, "Seconds to wait for other nodes at most.", "header"
)
WAITING: Final = (
    Parameter(CONSISTENCY, {"type": "string"}, f"Which nodes must hold it: {_LEVELS}.", "header"),
    Parameter("consistency", {"type": "string"}, f"The same as `{CONSISTENCY}`."),
    _PATIENCE,
)
"""Parameters of each endpoint that changes what all nodes have; see `api.request.consistency`."""
READING: Final = (
    Parameter(
        READ,
        {"type": "string", "enum": ["local", "quorum"]},
        "`quorum`: first take over what a majority of the nodes has.",
        "header",
    ),
    _PATIENCE,
)
"""Parameters of each endpoint that reads the tree."""
HOLDERS: Final = Parameter(
    ACKNOWLEDGED_BY, {"type": "string"}, "Ids of the nodes that hold it, if asked for.", "header"
)
ATTACHMENT = Parameter(
    "Content-Disposition", {"type": "string"}, "The name to save it under.", "header"
)
ETAG = Parameter(
    "ETag", {"type": "string"}, "What the caller has seen with this answer.", "header"
)
SNAPSHOT = Parameter("snapshot", {"type": "string"}, "Name or id of a snapshot to read.")

NO_STORE: Final = {"Cache-Control": "no-store"}
"""Headers of an answer that holds a secret."""

_encode = msgspec.json.Encoder().encode


async def walked(call: Call, walk: Callable[[], T]) -> Json[T]:
    """Run a long walk of the tree, and return its result as JSON.

    Only a few walks run at a time. The answer counts as memory of the request.
    """
    found = await call.in_turn(walk)
    reply = answer(found)
    call.share.take(len(reply.body))
    return reply


def answer(value: T, status: int = 200, headers: dict[str, str] | None = None) -> Json[T]:
    """Return a JSON answer."""
    return Json(_encode(value), status, headers, media_type="application/json")
