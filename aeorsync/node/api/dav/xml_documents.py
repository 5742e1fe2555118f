"""Parses and serializes WebDAV XML.

Property names use ElementTree's notation: ``{DAV:}getetag``. Nothing that a client sends is
expanded: document types are rejected, and with them all entities and default attributes. Long
namespaces are rejected too, since each name holds its own copy. A first pass checks this before a
tree is built, because ElementTree's parser continues to the end of a document after an error.
"""

from collections.abc import Callable, Iterable
from typing import Final
from xml.etree.ElementTree import Element, ParseError, fromstring, tostring
from xml.parsers import expat
from xml.sax.saxutils import quoteattr

from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.node.api.web.endpoint import Call
from aeorsync.wire.limits import KIB

DAV: Final = "{DAV:}"
MAX_DEPTH: Final = 100
"""Maximum nesting of elements. Serializing them is recursive."""
MAX_NAMESPACE_LENGTH: Final = 256
"""Maximum length of a namespace, in characters."""
MEDIA_TYPE: Final = 'application/xml; charset="utf-8"'
XML_DECLARATION: Final = '<?xml version="1.0" encoding="utf-8"?>\n'
_XML_NAMESPACE: Final = "{http://www.w3.org/XML/1998/namespace"
"""The namespace that may be bound only to the prefix ``xml``."""
_MAX_INLINE_BODY: Final = 4 * KIB
"""Maximum size in bytes of a body that is parsed on the event loop, without a walk slot."""
_MEMORY_PER_XML_NODE: Final = KIB
"""Estimated memory of a parsed element or attribute with its namespace, in bytes."""


async def read_body[T](call: Call, limit: int, interpret: Callable[[bytes], T]) -> T:
    """Read an XML body of at most ``limit`` bytes, and return the result of ``interpret``.

    The parsed tree counts toward the request's memory, and a large body queues for a walk slot.
    """
    body = await call.bytes(limit)
    call.memory.reserve(_MEMORY_PER_XML_NODE * (body.count(b"<") + body.count(b"=")))
    if len(body) > _MAX_INLINE_BODY:
        return await call.run_queued(lambda: interpret(body))
    return interpret(body)


def parse_document(body: bytes) -> Element:
    """Return the root of a document."""
    try:
        _check_limits(body)
        return fromstring(body)  # noqa: S314 - it has no document type
    except (ParseError, expat.ExpatError, LookupError, *DECODE_ERRORS) as error:
        raise BadRequestError(f"the body is not valid XML: {error}") from error


def _check_limits(body: bytes) -> None:
    """Reject a document at its first violation of a limit, without expanding any name."""
    depth = 0

    def refuse_doctype(*_: object) -> None:
        raise BadRequestError("the XML of a request must not have a document type")

    def start(_: str, attributes: dict[str, str]) -> None:
        nonlocal depth
        depth += 1
        if depth > MAX_DEPTH:
            raise BadRequestError(f"the XML body may be nested at most {MAX_DEPTH} levels deep")
        for name, value in attributes.items():
            if name.startswith("xmlns") and len(value) > MAX_NAMESPACE_LENGTH:
                raise BadRequestError(
                    f"a namespace may have at most {MAX_NAMESPACE_LENGTH} characters"
                )

    def end(_: str) -> None:
        nonlocal depth
        depth -= 1

    parser = expat.ParserCreate()
    parser.StartDoctypeDeclHandler = refuse_doctype
    parser.StartElementHandler = start
    parser.EndElementHandler = end
    parser.Parse(body, True)  # noqa: FBT003 - the parameter is positional-only


def serialize_element(element: Element) -> str:
    """Serialize an element as self-contained XML that can be embedded anywhere."""
    element.tail = None
    # A parser would read a literal carriage return as a line feed.
    return tostring(element, encoding="unicode").replace("\r", "&#13;")


def format_element(name: str, inner: str = "") -> str:
    """Serialize an element from its name in any namespace and its inner XML."""
    namespace, _, local = name.rpartition("}")
    if namespace == "{DAV:":
        return f"<D:{local}>{inner}</D:{local}>" if inner else f"<D:{local}/>"
    if namespace == _XML_NAMESPACE:
        namespace, local = "", f"xml:{local}"
    named = f"{local} xmlns={quoteattr(namespace[1:])}" if namespace else local
    return f"<{named}>{inner}</{local}>" if inner else f"<{named}/>"


def format_propstat(properties: Iterable[str], status: str, extra_xml: str = "") -> str:
    """Return the ``propstat`` element for serialized properties, or "" if there are none."""
    joined = "".join(properties)
    if not joined:
        return ""
    line = f"<D:status>HTTP/1.1 {status}</D:status>"
    return f"<D:propstat><D:prop>{joined}</D:prop>{line}{extra_xml}</D:propstat>"
