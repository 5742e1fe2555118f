"""Previews of images, and the search that fills the photo tabs of the apps."""

import heapq
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from math import inf
from operator import eq, ge, gt, le, lt
from typing import Final, NamedTuple
from urllib.parse import quote
from xml.etree.ElementTree import Element

from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth.access import Op, not_found_error
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.versions import Version
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.node.adapters.nextcloud.calls import (
    FILES_PREFIX,
    ROUTE_OPTIONS,
    require_complete_tree,
)
from aeorsync.node.adapters.nextcloud.file_ids import FileIds
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.adapters.nextcloud.listings import (
    NC,
    OC,
    ListedFiles,
    RowSerializer,
    is_shown,
    media_type_of,
    modified_s,
    multistatus_response,
)
from aeorsync.node.adapters.nextcloud.properties import FAVORITE, AppProperties
from aeorsync.node.adapters.nextcloud.timelines import MEDIA_PREFIXES, open_timeline
from aeorsync.node.api.dav import propfind, xml_documents
from aeorsync.node.api.dav.properties import PropfindRequest
from aeorsync.node.api.dav.resources import Resource, resource_at, walk_resources
from aeorsync.node.api.dav.xml_documents import DAV
from aeorsync.node.api.files.thumbnails import thumbnail_response
from aeorsync.node.api.request.etag_headers import READ_CONDITIONS
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Routes
from aeorsync.node.storage.tree.views import View
from aeorsync.node.thumbnails.service import SIDES
from aeorsync.runtime import blocking

MAX_RESULTS: Final = 1000
_MAX_CONDITION_ELEMENTS: Final = 250
_DATES: Final = {f"{DAV}getlastmodified", f"{NC}metadata-photos-original_date_time"}
"""Some versions of the iOS app ask for the date of capture, which the node does not read."""
_COMPARISONS: Final = {"eq": eq, "gt": gt, "gte": ge, "lt": lt, "lte": le}

routes = Routes()
_preview_route = partial(
    routes.add, "GET", **ROUTE_OPTIONS, parameters=READ_CONDITIONS, media=("image/jpeg",)
)


# Previews


@_preview_route("/index.php/core/preview")
@_preview_route("/index.php/core/preview.png")
async def preview_by_query(call: Call) -> Response:
    """Get a thumbnail of the image with the path ``file`` or the id ``fileId``."""
    query, node = call.query, call.node
    file_id = query.integer("fileId", 0) or 0
    side = max(query.integer(name, -1) or 0 for name in ("x", "y"))
    if app_path := query.text("file"):
        return await _preview(call, Layout(call.caller).to_server(paths.parse(app_path)), side)

    def find_path() -> TreePath | None:
        with node.tree.view() as view, open_timeline(call, view, ROOT) as timeline:
            return timeline.path_of(file_id, FileIds(node, view))

    with suppress(NotFoundError):  # it may have moved since it was listed
        if path := node.feature_state(ListedFiles).get(file_id):
            return await _preview(call, path, side, file_id)
    if path := await call.run_queued(find_path):
        return await _preview(call, path, side, file_id)
    raise NotFoundError("there is no image with this id")


@_preview_route("/index.php/apps/files/api/v1/thumbnail/{path:path}")
async def preview_by_path(call: Call) -> Response:
    """Get a thumbnail of the image at ``WIDTH/HEIGHT/PATH``."""
    request = re.fullmatch(r"([0-9]{1,5})/([0-9]{1,5})/+(.*)", call.raw_path, re.DOTALL)
    if request is None:
        raise BadRequestError("the path of a thumbnail begins with its width and height")
    path = Layout(call.caller).to_server(paths.parse(request[3]))
    return await _preview(call, path, max(int(request[1]), int(request[2])))


async def _preview(call: Call, path: TreePath, side: int, file_id: int | None = None) -> Response:
    def find_version() -> tuple[Node, Version | None]:
        access = call.caller.access
        with call.node.tree.view() as view:
            resource = resource_at(view, path, access) if access.may(path, Op.READ) else None
            if resource is None or not is_shown(view, resource):
                raise not_found_error(path)
            if file_id not in {
                None,
                RowSerializer(call, PropfindRequest()).file_id(view, resource),
            }:
                raise NotFoundError("there is no image with this id")
        return call.node, resource.version

    return await thumbnail_response(call, SIDES[side > SIDES[0]], find_version)


def walk_shown(call: Call, view: View, folder: TreePath) -> Iterator[Resource]:
    """Yield everything below a folder that listings show to the caller."""
    for _, resource in walk_resources(view, folder, call.caller.access, None, is_deep=True):
        blocking.raise_if_cancelled()
        if resource is not None and is_shown(view, resource):
            yield resource


# Search (RFC 5323)


class Condition(NamedTuple):
    """A test of a resource, and what is true of all resources that pass it."""

    matches: Callable[[Resource], bool]
    start_s: float = -inf  # their dates are in this half-open range
    stop_s: float = inf
    is_media_only: bool = False


class Search(NamedTuple):
    """A search. Its results are always ordered by date."""

    user: str
    folder: TreePath
    properties: PropfindRequest
    condition: Condition
    is_favorites_only: bool
    is_oldest_first: bool = False
    limit: int = MAX_RESULTS


def parse_search(body: bytes) -> Search:
    """Return the search in the body of a request."""
    search = xml_documents.parse_document(body).find(f"{DAV}basicsearch")
    href = None if search is None else search.findtext(f"{DAV}from/{DAV}scope/{DAV}href")
    scope = re.fullmatch(r"/?files/([^/]+)(.*)", (href or "").strip(), re.DOTALL)
    if search is None or scope is None:
        raise BadRequestError("the body is not a search in /files/USER; see RFC 5323")
    selected = [element.tag for element in search.iterfind(f"{DAV}select/{DAV}prop/*")]
    conditions = search.findall(f"{DAV}where/*")
    if len(search.findall(f"{DAV}where//*")) > _MAX_CONDITION_ELEMENTS:
        raise BadRequestError(
            f"the conditions may have at most {_MAX_CONDITION_ELEMENTS} XML elements"
        )
    limit = search.findtext(f"{DAV}limit/{DAV}nresults", "").strip()
    return Search(
        scope[1],
        paths.parse(scope[2] or ROOT),
        PropfindRequest.of_names(selected),
        _all_of(map(_read_condition, conditions)),
        search.find(f"{DAV}where//{FAVORITE}") is not None,
        search.find(f"{DAV}orderby/{DAV}order/{DAV}ascending") is not None,
        min(int(limit) if re.fullmatch("[0-9]{1,9}", limit) else 0, MAX_RESULTS) or MAX_RESULTS,
    )


def _all_of(conditions: Iterable[Condition]) -> Condition:
    tests, starts, stops, media = zip(Condition(bool), *conditions, strict=True)
    return Condition(
        lambda resource: all(test(resource) for test in tests), max(starts), min(stops), any(media)
    )


def _read_condition(element: Element) -> Condition:
    operator, operands = element.tag.removeprefix(DAV), map(_read_condition, element)
    if operator in {"or", "not"} and element.find(f".//{FAVORITE}") is not None:
        raise BadRequestError("a search can only be narrowed to favorites")
    if operator in {"and", "not"}:
        group = _all_of(operands)
        return (
            group if operator == "and" else Condition(lambda resource: not group.matches(resource))
        )
    if operator == "or" and len(element):
        tests, starts, stops, media = zip(*operands, strict=True)
        return Condition(
            lambda resource: any(test(resource) for test in tests),
            min(starts),
            max(stops),
            all(media),
        )
    if operator == "is-collection":
        return Condition(lambda resource: resource.is_folder)
    return _read_comparison(operator, element)


def _read_comparison(operator: str, element: Element) -> Condition:
    name = next((child.tag for child in element.iterfind(f"{DAV}prop/*")), "")
    literal = element.findtext(f"{DAV}literal", "").strip()
    if name in _DATES and operator in _COMPARISONS:
        seconds = _read_seconds(literal)
        return Condition(
            lambda resource: _COMPARISONS[operator](modified_s(resource), seconds),
            -inf if operator.startswith("lt") else seconds,
            inf if operator.startswith("gt") else seconds + (operator != "lt"),
        )
    if name == f"{DAV}getcontenttype" and operator in {"like", "eq"}:
        return Condition(
            lambda resource: _is_like(media_type_of(resource) or "httpd/unix-directory", literal),
            is_media_only=literal.startswith(MEDIA_PREFIXES),
        )
    if name == f"{DAV}displayname" and operator in {"like", "eq"}:
        return Condition(lambda resource: _is_like(paths.name(resource.path), literal))
    if (name, operator, literal) == (f"{OC}size", "eq", "0"):  # the Recent screen of iOS
        return Condition(
            lambda entry: bool(
                entry.version and not entry.is_folder and entry.version.content.size == 0
            )
        )
    if operator == "is-defined" or (name == FAVORITE and literal in {"yes", "1"}):
        return Condition(bool)  # true: every file has a date, and only favorites are tested
    raise BadRequestError("a search can compare only names, media types and dates")


def _read_seconds(literal: str) -> float:
    try:
        if literal.removeprefix("-").isdecimal():  # iOS searches from the year 1
            return int(literal)
        date = datetime.fromisoformat(literal)
        return date.replace(tzinfo=date.tzinfo or UTC).timestamp()
    except ValueError as error:
        raise BadRequestError(f"{literal[:40]} is not a date") from error


def _is_like(text: str, pattern: str) -> bool:
    """Whether a text matches, ignoring case. A ``%`` at either end stands for any characters."""
    text, core = text.casefold(), pattern.strip("%").casefold()
    if pattern.startswith("%"):
        return core in text if pattern.endswith("%") else text.endswith(core)
    return text.startswith(core) if pattern.endswith("%") else text == core


@routes.add("SEARCH", "/remote.php/dav", **ROUTE_OPTIONS, status=207, takes_bytes=True)
async def search_files(call: Call) -> Response:
    """Find files by media type, date and name."""
    return await _respond(
        call, await xml_documents.read_body(call, propfind.MAX_BODY, parse_search)
    )


@routes.add("REPORT", FILES_PREFIX + "{path:path}", **ROUTE_OPTIONS, status=207, takes_bytes=True)
async def list_favorites(call: Call) -> Response:
    """List the favorites below a folder."""
    report = await xml_documents.read_body(call, propfind.MAX_BODY, xml_documents.parse_document)
    if [rule.tag for rule in report.iterfind(f"{OC}filter-rules/*")] != [FAVORITE]:
        raise BadRequestError("a report can list only favorites")
    user, _, folder = call.raw_path.partition("/")
    properties = PropfindRequest.of_names([name.tag for name in report.iterfind(f"{DAV}prop/*")])
    return await _respond(
        call,
        Search(user, paths.parse(folder), properties, Condition(bool), is_favorites_only=True),
    )


async def _respond(call: Call, search: Search) -> Response:
    require_complete_tree(call.node)
    call.request.scope["href_prefix"] = FILES_PREFIX + quote(search.user)
    serializer = RowSerializer(call, search.properties)
    layout = Layout(call.caller)
    folder, condition = layout.subtree(layout.to_server(search.folder)), search.condition

    def is_result(resource: Resource) -> bool:
        if resource.path in {folder, layout.top} or not condition.matches(resource):
            return False
        return paths.is_inside(resource.path, folder) and paths.is_inside(
            layout.to_app(resource.path), search.folder
        )

    def find_results(view: View) -> list[Resource]:
        def look_up(candidates: Iterable[TreePath]) -> Iterator[Resource]:
            return filter(
                None, (resource_at(view, path, call.caller.access) for path in candidates)
            )

        if search.is_favorites_only:
            resources = look_up(AppProperties(call).favorites())
        elif condition.is_media_only:
            with open_timeline(call, view, folder) as timeline:
                dated = timeline.between(
                    condition.start_s, condition.stop_s, is_oldest_first=search.is_oldest_first
                )
                return list(islice(filter(is_result, look_up(dated)), search.limit))
        else:
            resources = walk_shown(call, view, folder)
        choose = heapq.nsmallest if search.is_oldest_first else heapq.nlargest
        return choose(search.limit, filter(is_result, resources), key=modified_s)

    def respond() -> list[str]:
        with call.node.tree.view() as view:
            return [
                serializer.serialize_row(view, resource, resource.path, is_member=True)
                for resource in find_results(view)
            ]

    return multistatus_response(call, await call.run_queued(respond))
