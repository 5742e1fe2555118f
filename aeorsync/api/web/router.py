"""Finds the row of the route table that answers a request.

Paths are matched as the client sent them, before decoding, so that no encoded byte can evade a
rule or turn one path into another.

    exact      /blobs/check                 wins over any shape
    shape      /sync/peers/{node_id}        each name takes one segment, decoded once
    prefix     /files/{path:path}           takes the rest of the path, which may be empty
    folder     /files/{folder:path}/        takes the rest of a path that ends in a slash

An endpoint for GET also answers HEAD, without the body, if no endpoint of its own does. Endpoints
for GET that send files or streams do not: the body would be made for nothing.

A file may have any name, so the more exact row wins for its own method only: `POST /files/mkdir`
is an endpoint, `GET /files/mkdir` is a file. A row may also need a parameter:
`GET /files/download?path=/a` is an endpoint, `GET /files/download` is a file.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from aeorsync.api.web.endpoint import Endpoint
from aeorsync.api.web.problems import MethodError, RouteError
from aeorsync.core import paths

_REST = re.compile(r"(.*/)\{\w+:path\}(/?)\Z")
"""The route of a prefix or a folder: what comes before the tree path, and after it."""

_SHORT = {"application/json", "text/plain"}
"""Media types of answers that are made for HEAD, too, and then not sent."""


@dataclass(frozen=True, slots=True)
class Match:
    """The row that answers a request."""

    endpoint: Endpoint
    prefix: bytes  # what comes before the tree path in the URL; the whole path if there is none
    # The decoded segment for each name of a shape.
    segments: dict[str, str] = field(default_factory=dict)


class Router:
    """The route table, indexed."""

    def __init__(self, endpoints: Iterable[Endpoint]) -> None:
        self._exact: dict[bytes, dict[str, Match]] = {}
        # By their first segment, which is never variable: most paths fit no shape at all.
        self._shapes: dict[bytes, dict[tuple[str, ...], dict[str, Endpoint]]] = {}
        self._prefixes: dict[tuple[bytes, bytes], dict[str, Match]] = {}
        # Folders first: they are more exact than the prefix they begin with.
        for endpoint in sorted(endpoints, key=lambda row: not row.path.endswith("/")):
            self._add(endpoint)

    def find(self, method: str, raw: bytes, query: bytes = b"") -> Match:
        """Return the row for a request; ``raw`` is its path as it came, with one slash in front.

        Raises:
            RouteError: No row has this path.
            MethodError: One has, but not with this method.
        """
        allowed: set[str] = set()
        short: Match | None = None
        for rows in self._fitting(raw):
            match = rows.get(method)
            if match is not None and _fits(match.endpoint, query):
                return match
            allowed.update(rows)
            read = rows.get("GET")
            if read is not None and set(read.endpoint.media) <= _SHORT:
                short = short or read
                allowed.add("HEAD")
        if short is not None and method == "HEAD":
            return short
        if allowed:
            raise MethodError(method, allowed)
        raise RouteError("no such endpoint")

    def _add(self, endpoint: Endpoint) -> None:
        path, method = endpoint.path, endpoint.method
        if rest := _REST.match(path):
            prefix, end = rest[1].encode(), rest[2].encode()
            self._prefixes.setdefault((prefix, end), {})[method] = Match(endpoint, prefix)
        elif "{" in path:
            shape = tuple(path.split("/"))
            shapes = self._shapes.setdefault(shape[1].encode(), {})
            shapes.setdefault(shape, {})[method] = endpoint
        else:
            self._exact.setdefault(path.encode(), {})[method] = Match(endpoint, path.encode())

    def _fitting(self, raw: bytes) -> Iterator[dict[str, Match]]:
        """Yield the rows whose path fits, by method, the most exact first."""
        if raw in self._exact:
            yield self._exact[raw]
        else:
            yield from self._fitting_shapes(raw)
        for (prefix, end), rows in self._prefixes.items():
            if raw.startswith(prefix) and raw.endswith(end):
                yield rows

    def _fitting_shapes(self, raw: bytes) -> Iterator[dict[str, Match]]:
        parts = raw.split(b"/")
        for shape, rows in self._shapes.get(parts[1], {}).items():
            if len(shape) != len(parts):
                continue
            pairs = list(zip(shape, parts, strict=True))
            if all(part if name[:1] == "{" else name.encode() == part for name, part in pairs):
                segments = {
                    name[1:-1]: paths.decode(part) for name, part in pairs if name.startswith("{")
                }
                yield {key: Match(row, raw, segments) for key, row in rows.items()}


def _fits(endpoint: Endpoint, query: bytes) -> bool:
    """Whether a query has the parameter that an endpoint needs."""
    if not endpoint.needs:
        return True
    needed = f"{endpoint.needs}=".encode()
    return any(one.startswith(needed) for one in query.split(b"&"))
