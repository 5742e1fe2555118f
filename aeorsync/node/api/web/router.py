"""Matches a request to a row of the route table.

Paths are matched before decoding, so that an encoded byte cannot bypass a rule or turn one path
into another.

    exact      /blobs/check                 takes precedence over any shape
    shape      /sync/peers/{node_id}        each name matches one segment, decoded once
    prefix     /files/{path:path}           matches the rest of the path, which may be empty
    folder     /files/{folder:path}/        matches the rest of a path that ends in a slash

A GET endpoint also handles HEAD, without the body, if there is no HEAD endpoint. GET endpoints
that send files or streams are excluded, because producing their body would be wasted work.

A file may have any name, so a more specific route takes precedence only for its own method:
`POST /files/mkdir` is an endpoint, while `GET /files/mkdir` is a file. A route may also require a
parameter: `GET /files/download?path=/a` is an endpoint, while `GET /files/download` is a file.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field

from aeorsync.core import paths
from aeorsync.node.api.web.endpoint import Endpoint
from aeorsync.node.api.web.problems import MethodError, RouteError

_PREFIX_ROUTE = re.compile(r"(.*/)\{\w+:path\}(/?)\Z")
"""Matches a prefix or folder route, capturing the text before and after the tree path."""

_HEAD_MEDIA_TYPES = {"application/json", "text/plain"}
"""Media types of responses that are also built for HEAD, whose body is then discarded."""


@dataclass(frozen=True, slots=True)
class Match:
    """The route that matches a request."""

    endpoint: Endpoint
    prefix: bytes  # the part of the URL before the tree path, or the whole URL path
    # The decoded segment for each name of a shape.
    segments: dict[str, str] = field(default_factory=dict)


class Router:
    """The route table, indexed."""

    def __init__(self, endpoints: Iterable[Endpoint]) -> None:
        self._exact: dict[bytes, dict[str, Match]] = {}
        # These are indexed by the first segment, which is never variable.
        self._segment_routes: dict[bytes, dict[re.Pattern[bytes], dict[str, Endpoint]]] = {}
        self._prefixes: dict[bytes, dict[tuple[bytes, bytes], dict[str, Match]]] = {}
        # Add folder routes first, because they are more specific than their prefix routes.
        for endpoint in sorted(endpoints, key=lambda row: not row.path.endswith("/")):
            self._add(endpoint)

    def find(self, method: str, raw: bytes, query: bytes = b"") -> Match:
        """Return the route for a request. ``raw`` is its undecoded path, with one leading slash.

        Raises:
            RouteError: No route matches the path.
            MethodError: A route matches the path, but not the method.
        """
        allowed: set[str] = set()
        head_fallback: Match | None = None
        for rows in self._matching_routes(raw):
            match = rows.get(method)
            if match is not None and _has_required_parameter(match.endpoint, query):
                return match
            allowed.update(rows)
            read = rows.get("GET")
            if read is not None and set(read.endpoint.media) <= _HEAD_MEDIA_TYPES:
                head_fallback = head_fallback or read
                allowed.add("HEAD")
        if head_fallback is not None and method == "HEAD":
            return head_fallback
        if allowed:
            raise MethodError(method, allowed)
        raise RouteError("no such endpoint")

    def _add(self, endpoint: Endpoint) -> None:
        path, method = endpoint.path, endpoint.method
        if rest := _PREFIX_ROUTE.match(path):
            prefix, end = rest[1].encode(), rest[2].encode()
            prefixes = self._prefixes.setdefault(_first_segment(prefix), {})
            prefixes.setdefault((prefix, end), {})[method] = Match(endpoint, prefix)
        elif "{" in path:
            shapes = self._segment_routes.setdefault(_first_segment(path.encode()), {})
            shapes.setdefault(_compile_shape(path), {})[method] = endpoint
        else:
            self._exact.setdefault(path.encode(), {})[method] = Match(endpoint, path.encode())

    def _matching_routes(self, raw: bytes) -> list[dict[str, Match]]:
        """Return the routes that match a path, keyed by method, most specific first."""
        first, routes = _first_segment(raw), []
        if raw in self._exact:
            routes.append(self._exact[raw])
        else:
            for shape, endpoints in self._segment_routes.get(first, {}).items():
                if found := shape.fullmatch(raw):
                    routes.append(_match_segments(endpoints, found))
        for (prefix, end), rows in self._prefixes.get(first, {}).items():
            if raw.startswith(prefix) and raw.endswith(end):
                routes.append(rows)
        return routes


def _match_segments(endpoints: dict[str, Endpoint], found: re.Match[bytes]) -> dict[str, Match]:
    segments = {name: paths.decode(part) for name, part in found.groupdict().items()}
    return {method: Match(row, found.string, segments) for method, row in endpoints.items()}


def _first_segment(path: bytes) -> bytes:
    return path.split(b"/", 2)[1]


def _compile_shape(route: str) -> re.Pattern[bytes]:
    """Return a pattern with a group for each name of a shape."""
    parts = (
        f"(?P<{part[1:-1]}>[^/]+)" if part.startswith("{") else re.escape(part)
        for part in route.split("/")
    )
    return re.compile("/".join(parts).encode())


def _has_required_parameter(endpoint: Endpoint, query: bytes) -> bool:
    """Whether a query string has the parameter that an endpoint requires."""
    if not endpoint.required_parameter:
        return True
    needed = f"{endpoint.required_parameter}=".encode()
    return any(one.startswith(needed) for one in query.split(b"&"))
