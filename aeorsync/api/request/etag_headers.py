"""Makes ETags, and reads the conditions that a client sets for a write.

An ETag says which versions of a path the client has seen (`core.etags`). Every node of the cluster
can read the ETags of every other.

    If-Match: "…"            write only if the path still has this ETag        412 otherwise
    If-None-Match: *         write only if nothing is at the path              412 otherwise
    If-Unmodified-Since: …   write only if the path did not change since then  412 otherwise
    X-AeorSync-Base: "…"     the client edited what had this ETag; versions that came since stay,
                             as a conflict
    X-AeorSync-Base: ""      the client had seen nothing at the path
"""

from collections.abc import Mapping

from aeorsync.api.state.chunk_access import identity_of
from aeorsync.api.state.node import Node
from aeorsync.core import etags
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Entry, Vector, Version
from aeorsync.errors import BadRequestError
from aeorsync.storage.changes.conditions import NO_CONDITIONS, Conditions, Tags
from aeorsync.wire.dates import parse_date
from aeorsync.wire.headers import parse_etags, print_etag

BASE = "X-AeorSync-Base"
_NAMES = (b"if-match", b"if-none-match", b"x-aeorsync-base", b"if-unmodified-since")

identity = identity_of

Headers = Mapping[bytes, bytes]
"""Header fields of a request by their names in lower case."""


def etag(node: Node, path: TreePath, entry: Entry) -> str:
    """Return the ETag of a path, quotes included."""
    return _print(node, path, entry.context)


def conditions(node: Node, path: TreePath, headers: Headers) -> Conditions:
    """Return the conditions in the headers of a write."""
    if not any(name in headers for name in _NAMES):
        return NO_CONDITIONS
    return Conditions(
        if_match=_tags(node, path, headers.get(b"if-match")),
        if_none_match=_tags(node, path, headers.get(b"if-none-match")),
        base=_base(node, path, headers.get(b"x-aeorsync-base")),
        # An ETag is more exact, so the date is ignored beside it.
        unchanged_since=None
        if b"if-match" in headers
        else parse_date(headers.get(b"if-unmodified-since", b"").decode("latin-1")),
    )


def _tags(node: Node, path: TreePath, field: bytes | None) -> Tags:
    if field is None:
        return None
    listed = parse_etags(field.decode("latin-1"))
    if listed.is_any:
        return "*"
    return tuple(etags.read_etag(node.seal_secret, path, text) for text in listed.names())


def _base(node: Node, path: TreePath, field: bytes | None) -> Vector | None:
    if field is None:
        return None
    if not field:
        raise BadRequestError(f"{BASE} must be one ETag")
    return base(node, path, field.decode("latin-1"), BASE)


def base(node: Node, path: TreePath, text: str, name: str = "base") -> Vector:
    """Return the versions that a client had seen, from one ETag with its quotes.

    An empty ETag or text means that the client had seen nothing.

    ``name`` names the field in the refusal.
    """
    if not text:
        return ()
    listed = parse_etags(text)
    if listed.is_any or len(listed.tags) != 1:
        raise BadRequestError(f"{name} must be one ETag")
    for opaque in listed.names():
        vector = etags.read_etag(node.seal_secret, path, opaque) if opaque else ()
        if vector is not None:
            return vector
    raise BadRequestError(
        f"{name} is no ETag of {path}; send the ETag this cluster gave for this very path"
    )


def version_etag(node: Node, path: TreePath, version: Version) -> str:
    """Return the ETag that covers only one version, quotes included: a base for editing it."""
    return _print(node, path, version.context)


def _print(node: Node, path: TreePath, seen: Vector) -> str:
    return print_etag(etags.make_etag(node.seal_secret, path, seen))
