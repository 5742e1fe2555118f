"""`POST /files/fetch`: returns many files, or parts of them, in one response.

    plan       finds the version and byte range, or the error, of each item in one view of the tree
    respond    streams the items in order, reading their content as it is sent

The plan determines the response status. After that, the response ends early only if file data is
lost. Files are never held in memory as a whole.
"""

import base64
import codecs
from collections.abc import Generator, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Any, Literal

import msgspec
from msgspec import UNSET, UnsetType
from starlette.responses import Response, StreamingResponse

from aeorsync.core import paths
from aeorsync.core.encoders import encode_json
from aeorsync.core.json_documents import check_json, resolve_pointer
from aeorsync.core.paths import TreePath
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Entry, Kind, Version
from aeorsync.errors import (
    AeorError,
    BadRangeError,
    BadRequestError,
    CorruptError,
    NotFoundError,
    StaleError,
    TooLargeError,
)
from aeorsync.node.api.bodies.streaming import (
    BlockingFileReader,
    stream_in_threads,
    with_async_recovery,
)
from aeorsync.node.api.files import resolve
from aeorsync.node.api.request import etag_headers
from aeorsync.node.api.state.caller_limits import MIN_INLINE_ROWS, MemoryReservation
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import FORK, SNAPSHOT, Audience, Call, Json, Revisions, Routes
from aeorsync.node.storage.snapshots.revisions import Revision
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.bodies import RequestBody

RangeMode = Literal["full", "bytes", "lines", "json_pointer"]


_PARTIAL_STATUS, _OK_STATUS = 206, 200
_SCANNING_MODES = {"lines", "json_pointer"}


_ITEM_COST = 4096
"""Memory used by an item and its entry until the response ends, in bytes."""
_SEND_BUFFER_BYTES = 16 * limits.MIB

routes = Routes()


class Span(RequestBody):
    """The part of a file to fetch.

    Attributes:
        mode: The unit of ``start`` and ``end``. Both are ignored with ``json_pointer``.
        start: The first byte or line, counted from 0.
        end: The exclusive end. None for the end of the file.
        pointer: A JSON pointer (RFC 6901) of at most 32 components, into a document of at most 10
            MiB.
    """

    mode: RangeMode = "full"
    start: int = 0
    end: int | None = None
    pointer: str | None = None


WHOLE_FILE = Span()


class FetchItem(RequestBody):
    """A file, or part of a file, to fetch.

    Attributes:
        path: Path of the file. Symlinks are followed.
        id: An identifier that is echoed in the response. Defaults to the path.
        range: The part to fetch.
        content_hash: Expected BLAKE3 hash of the file. A mismatch returns 409.
        max_bytes: Truncate the content after this many bytes.
        encoding: The encoding of ``content``. With ``utf-8``, invalid bytes become U+FFFD and
            ``lossy`` is true.
    """

    path: str
    id: str | int | None = None
    range: Span = WHOLE_FILE
    content_hash: str | None = None
    max_bytes: int | None = None
    encoding: Literal["utf-8", "base64"] = "utf-8"


class FetchRequest(RequestBody):
    """A request for multiple files, given either as paths or as items with options.

    Attributes:
        paths: Whole files to fetch. The response is keyed by path.
        items: Files or parts of files, at most 10,000. The response keeps their order.
        max_bytes: Limit on the total content size. The default and maximum is 256 MiB.
        continue_on_error: Whether to report errors per item instead of failing the request.
    """

    paths: list[str] | None = None
    items: list[FetchItem] | None = None
    max_bytes: int = limits.MAX_FETCH
    continue_on_error: bool = False


class FetchedFile(msgspec.Struct, frozen=True):
    """A file in the response to ``paths``. The fields ``content`` and ``lossy`` follow.

    Attributes:
        mtime: Modification time of the content, as reported by its writer.
    """

    path: str
    name: str
    size: int
    created_at: int
    updated_at: int
    mtime: int
    content_type: str
    content_hash: str
    etag: str


class FetchedItem(msgspec.Struct, frozen=True):
    """An item in the response to ``items``. The fields ``content`` and ``lossy`` follow.

    Attributes:
        id: The id from the request.
        path: Path of the file.
        name: Last component of the path.
        size: Size of ``content`` in bytes, before it was encoded as text.
        created_at: Milliseconds since the Unix epoch.
        updated_at: Milliseconds since the Unix epoch.
        mtime: Modification time of the content, as reported by its writer.
        content_type: Media type of the file.
        content_hash: BLAKE3 of the whole file.
        etag: The ETag of the file.
        range: The requested range, with ``start`` and ``end`` of the returned content.
        source_size: Size of the whole file in bytes.
        encoding: The encoding from the request.
        truncated: Whether the item's ``max_bytes`` truncated the content.
        status: 200, or 206 for partial content.
    """

    id: str | int
    path: str
    name: str
    size: int
    created_at: int
    updated_at: int
    mtime: int
    content_type: str
    content_hash: str
    etag: str
    range: Span
    source_size: int
    encoding: str
    truncated: bool
    status: int


class FailedItem(msgspec.Struct, frozen=True):
    """An item that could not be fetched. The response to ``paths`` omits ``id``."""

    path: str
    status: int
    error: str
    code: str
    id: str | int | UnsetType = UNSET


def _any_of(*kinds: type) -> msgspec.Meta:
    """Describe in the schema that a value has one of these types; its Python type is `Any`."""
    refs = [{"$ref": f"#/components/schemas/{kind.__name__}"} for kind in kinds]
    return msgspec.Meta(extra_json_schema={"anyOf": refs})


class FetchReply(msgspec.Struct, frozen=True):
    """The response to ``items``, including the items that failed."""

    items: list[Annotated[Any, _any_of(FetchedItem, FailedItem)]]
    has_errors: bool


FetchedFiles = dict[str, Annotated[Any, _any_of(FetchedFile, FailedItem)]]
"""The response to ``paths``, keyed by path."""


@dataclass(frozen=True, slots=True)
class _PlannedItem:
    """One item, and the bytes to send for it."""

    item: FetchItem
    path: TreePath
    resolved_path: TreePath
    entry: Entry
    version: Version
    start: int
    stop: int
    is_truncated: bool


@dataclass(frozen=True, slots=True)
class _PlanningFailure:
    """One item that cannot be sent."""

    item: FetchItem
    error: AeorError


_Plan = list[_PlannedItem | _PlanningFailure]


@dataclass(slots=True)
class _ScanBudget:
    """The remaining number of bytes that a request may scan for lines and JSON values."""

    left: int

    def charge(self, path: TreePath, size: int) -> None:
        """Charge scanned bytes of a file to the budget."""
        if size > self.left:
            text = (
                f"over {limits.MAX_FETCH} bytes would have to be scanned; fetch fewer items "
                "at a time"
            )
            raise TooLargeError(f"{path}: {text}")
        self.left -= size


@routes.add(
    "POST",
    "/files/fetch",
    access=Audience.USER,
    request=FetchRequest,
    extra_schemas=(FetchedFile, FetchedItem, FailedItem),
    errors=(StaleError, BadRangeError),
    parameters=(SNAPSHOT, FORK),
    revisions=Revisions.ALL,
)
async def fetch(call: Call) -> Json[FetchReply] | Json[FetchedFiles] | Response:
    """Download multiple files, or parts of them, in one response."""
    with call.new_reservation() as memory:
        body = await call.bytes(limits.MAX_FETCH_BODY, memory.reserve)
        request, items = await blocking.run(_read_fetch_request, call, memory, body)
        call.memory.reserve(_SEND_BUFFER_BYTES + _ITEM_COST * len(items))
    node = call.node
    is_long = len(items) > MIN_INLINE_ROWS or any(
        item.range.mode in _SCANNING_MODES for item in items
    )
    planning = partial(_plan_items, node, call.caller, request, items)
    plan = await with_async_recovery(
        node, partial(call.run_queued if is_long else blocking.run, planning)
    )
    call.transfer_paths.extend(
        item.resolved_path for item in plan if isinstance(item, _PlannedItem)
    )
    reader = BlockingFileReader(node)
    pieces = (
        _stream_paths_response(node, reader, plan)
        if request.items is None
        else _stream_items_response(node, reader, plan)
    )
    return StreamingResponse(stream_in_threads(pieces), media_type="application/json")


def _read_fetch_request(
    call: Call, memory: MemoryReservation, body: bytes
) -> tuple[FetchRequest, list[FetchItem]]:
    memory.reserve_for_json(body)
    request = call.parse(body, FetchRequest)
    return request, _requested_items(request)


def _requested_items(request: FetchRequest) -> list[FetchItem]:
    if (request.paths is None) == (request.items is None):
        raise BadRequestError("specify either paths or items")
    if not 0 <= request.max_bytes <= limits.MAX_FETCH:
        raise BadRequestError(f"max_bytes must be 0 to {limits.MAX_FETCH}")
    named: dict[str, None] = {}
    for path in request.paths or ():
        named[path] = None
        if len(named) > limits.MAX_FETCH_ITEMS:
            break
    if len(request.items or named) > limits.MAX_FETCH_ITEMS:
        raise TooLargeError(f"fetch at most {limits.MAX_FETCH_ITEMS} items at a time")
    return request.items or [FetchItem(path) for path in named]


# Planning


def _plan_items(
    node: Node, caller: Caller, request: FetchRequest, items: list[FetchItem]
) -> _Plan:
    """Plan all items from one view of the tree. Blocking."""
    plan: _Plan = []
    remaining, scan_budget = request.max_bytes, _ScanBudget(limits.MAX_FETCH)
    with node.tree.view() as view:
        if not request.continue_on_error:
            _check_scan_size(view, caller, items)
        for item in items:
            blocking.raise_if_cancelled()
            try:
                planned = _plan_item(view, node.tree, caller, item, scan_budget)
                if planned.stop - planned.start > remaining:
                    text = f"{planned.path} does not fit: the response is limited to"
                    raise TooLargeError(f"{text} {request.max_bytes} bytes")
            except CorruptError:
                raise
            except AeorError as error:
                if not request.continue_on_error:
                    raise
                plan.append(_PlanningFailure(item, error))
            else:
                remaining -= planned.stop - planned.start
                plan.append(planned)
    return plan


def _check_scan_size(view: View, caller: Caller, items: list[FetchItem]) -> None:
    """Reject a request up front if its file sizes show that it would scan too much."""
    scan_budget = _ScanBudget(limits.MAX_FETCH)
    for item in (item for item in items if item.range.mode in _SCANNING_MODES):
        blocking.raise_if_cancelled()
        visible = None
        with suppress(AeorError):  # planning reports the error
            visible = resolve.resolve_entry(
                view, paths.parse(item.path), access=caller.access
            ).visible
        size = 0 if visible is None else visible.winner.content.size
        if item.range.mode == "lines" and item.range.end is not None:
            size = min(size, max(0, item.range.end))  # a line has at least one byte
        scan_budget.charge(TreePath(item.path), size)


def _plan_item(
    view: View, tree: Revision, caller: Caller, item: FetchItem, scan_budget: _ScanBudget
) -> _PlannedItem:
    path = paths.parse(item.path)
    found = resolve.resolve_entry(view, path, access=caller.access)
    if found.entry is None or found.visible is None or found.kind != Kind.FILE:
        raise NotFoundError(f"{path} is a folder, not a file")
    version = found.visible.winner
    if item.content_hash is not None and item.content_hash.lower() != version.content.hash.hex():
        raise StaleError(f"{path} no longer matches content_hash; read it again")
    if item.max_bytes is not None and item.max_bytes < 0:
        raise BadRequestError("max_bytes must not be negative")
    start, stop = _span_offsets(tree, path, version, item.range, scan_budget)
    # A truncated JSON value would be invalid, so it is rejected instead.
    max_stop = stop if item.max_bytes is None else start + item.max_bytes
    if item.range.mode == "json_pointer" and max_stop < stop:
        raise TooLargeError(f"the value in {path} is over {item.max_bytes} bytes")
    return _PlannedItem(
        item, path, found.path, found.entry, version, start, min(stop, max_stop), max_stop < stop
    )


def _span_offsets(
    tree: Revision, path: TreePath, version: Version, span: Span, scan_budget: _ScanBudget
) -> tuple[int, int]:
    """Return the offsets at which a part of a file begins and ends.

    For a JSON pointer these are 0 and the size of the value.
    """
    size = version.content.size
    if span.mode == "full":
        return 0, size
    if span.mode == "json_pointer":
        return 0, len(_json_pointer_value(tree, path, version, span, scan_budget))
    end = size if span.end is None else span.end
    if not 0 <= span.start <= end:
        raise BadRangeError(
            f"the range of {path} must begin at 0 or later, and must not end before it begins",
            size,
        )
    if span.mode == "lines":
        return _line_offsets(tree, path, version, span, scan_budget)
    if span.start > size:
        raise BadRangeError(f"the range begins after the end of {path}", size)
    return span.start, min(end, size)


def _line_offsets(
    tree: Revision, path: TreePath, version: Version, span: Span, scan_budget: _ScanBudget
) -> tuple[int, int]:
    """Return the offsets of the lines ``span.start`` to ``span.end``."""
    size = version.content.size
    if size > limits.MAX_FETCH:
        raise TooLargeError(f"{path} is too long to count its lines; use a byte range")
    start = 0 if span.start == 0 else size
    number, offset = 0, 0
    for piece in tree.read(version.content):
        data = bytes(piece)
        scan_budget.charge(path, len(data))
        blocking.raise_if_cancelled()
        count = data.count(b"\n")
        if number < span.start <= number + count:
            start = offset + _offset_after_lines(data, span.start - number)
        if span.end is not None and number < span.end <= number + count:
            return start, offset + _offset_after_lines(data, span.end - number)
        number += count
        offset += len(data)
    return start, start if span.end == 0 else size


def _offset_after_lines(data: bytes, lines: int) -> int:
    """Return the offset after the given number of lines, which ``data`` must contain."""
    low, high = 0, len(data)
    while high - low > 1:
        middle = (low + high) // 2
        before = data.count(b"\n", low, middle)
        if before < lines:
            low, lines = middle, lines - before
        else:
            high = middle
    return high


def _json_pointer_value(
    tree: Revision, path: TreePath, version: Version, span: Span, scan_budget: _ScanBudget
) -> bytes:
    """Return the value in a JSON document that the pointer names."""
    if version.content.size > limits.MAX_PATCH:
        raise TooLargeError(f"{path} is over {limits.MAX_PATCH} bytes; use a byte range")
    scan_budget.charge(path, version.content.size)
    document = b"".join(tree.read(version.content))
    check_json(document, str(path))
    return resolve_pointer(document, span.pointer or "")


# Responding


def _stream_paths_response(
    node: Node, reader: BlockingFileReader, plan: _Plan
) -> Generator[bytes]:
    """Yield the response to ``paths``: an object with one field per path."""
    before = b"{"
    for planned in plan:
        yield before + encode_json(planned.item.path) + b":"
        if isinstance(planned, _PlanningFailure):
            yield encode_json(_to_failed_item(planned, UNSET))
        else:
            version = planned.version
            metadata = FetchedFile(
                path=planned.path,
                name=paths.name(planned.path),
                size=version.content.size,
                created_at=version.created,
                updated_at=version.updated,
                mtime=version.mtime // NS_PER_MS,
                content_type=version.media_type,
                content_hash=version.content.hash.hex(),
                etag=etag_headers.etag_of_read(node, planned.path, planned.entry),
            )
            yield from _stream_with_content(reader, planned, encode_json(metadata))
        before = b","
    yield b"{}" if before == b"{" else b"}"


def _stream_items_response(
    node: Node, reader: BlockingFileReader, plan: _Plan
) -> Generator[bytes]:
    """Yield the response to ``items``: an object with a list."""
    yield b'{"items":['
    for at, planned in enumerate(plan):
        if at:
            yield b","
        if isinstance(planned, _PlanningFailure):
            item = planned.item
            yield encode_json(_to_failed_item(planned, item.path if item.id is None else item.id))
        else:
            yield from _stream_with_content(
                reader, planned, encode_json(_to_fetched_item(node, planned))
            )
    has_errors = any(isinstance(planned, _PlanningFailure) for planned in plan)
    yield b'],"has_errors":' + encode_json(has_errors) + b"}"


def _to_failed_item(failed: _PlanningFailure, name: str | int | UnsetType) -> FailedItem:
    error = failed.error
    return FailedItem(failed.item.path, error.status, error.message, error.code, name)


def _to_fetched_item(node: Node, planned: _PlannedItem) -> FetchedItem:
    item, version = planned.item, planned.version
    span = item.range
    if span.mode in {"full", "bytes"}:
        span = Span(span.mode, planned.start, planned.stop)
    is_whole = item.range == WHOLE_FILE and not planned.is_truncated
    return FetchedItem(
        id=item.path if item.id is None else item.id,
        path=planned.path,
        name=paths.name(planned.path),
        size=planned.stop - planned.start,
        created_at=version.created,
        updated_at=version.updated,
        mtime=version.mtime // NS_PER_MS,
        content_type=version.media_type,
        content_hash=version.content.hash.hex(),
        etag=etag_headers.etag_of_read(node, planned.path, planned.entry),
        range=span,
        source_size=version.content.size,
        encoding=item.encoding,
        truncated=planned.is_truncated,
        status=_OK_STATUS if is_whole else _PARTIAL_STATUS,
    )


def _stream_with_content(
    reader: BlockingFileReader, planned: _PlannedItem, metadata: bytes
) -> Generator[bytes]:
    """Yield an encoded object, with ``content`` and ``lossy`` added as its last fields."""
    yield metadata[:-1] + b',"content":"'
    if planned.item.encoding == "base64":
        yield from _as_base64(_read_item_bytes(reader, planned))
        is_lossy = False
    else:
        is_lossy = yield from _as_text(_read_item_bytes(reader, planned))
    yield b'","lossy":' + encode_json(is_lossy) + b"}"


def _read_item_bytes(reader: BlockingFileReader, planned: _PlannedItem) -> Iterator[bytes]:
    content, span = planned.version.content, planned.item.range
    if span.mode == "json_pointer":
        document = b"".join(reader.read(content))
        yield resolve_pointer(document, span.pointer or "")
    elif planned.start < planned.stop:
        yield from reader.read(content, planned.start, planned.stop)


def _as_text(pieces: Iterator[bytes]) -> Generator[bytes, None, bool]:
    """Yield bytes as the inside of a JSON string; returns whether some were not UTF-8."""
    decode = codecs.getincrementaldecoder("utf-8")("replace").decode
    check = codecs.getincrementaldecoder("utf-8")("strict").decode
    is_lossy = False
    for data, is_end in _with_end_flag(pieces):
        if not is_lossy:
            try:
                check(data, is_end)
            except UnicodeDecodeError:
                is_lossy = True
        yield encode_json(decode(data, is_end))[1:-1]
    return is_lossy


def _with_end_flag(pieces: Iterator[bytes]) -> Iterator[tuple[bytes, bool]]:
    """Yield each piece with False, then an empty piece with True."""
    for piece in pieces:
        yield piece, False
    yield b"", True


def _as_base64(pieces: Iterator[bytes]) -> Iterator[bytes]:
    rest = b""
    for piece in pieces:
        data = rest + piece
        end = len(data) - len(data) % 3
        rest = data[end:]
        yield base64.b64encode(data[:end])
    yield base64.b64encode(rest)
