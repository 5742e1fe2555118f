"""Reads and prints the XML of WebDAV.

Names of properties are texts as ElementTree has them: ``{DAV:}getetag``. Nothing that a client
sends is expanded: document types, and with them all entities, are refused. So are long namespaces,
since each name has a copy of its own.
"""

from collections.abc import Iterable
from typing import Final
from xml.etree.ElementTree import Element, ParseError, TreeBuilder, XMLParser, tostring
from xml.parsers import expat
from xml.sax.saxutils import quoteattr

from aeorsync.errors import UNREADABLE, BadRequestError

DAV: Final = "{DAV:}"
MAX_DEPTH: Final = 100
"""Elements in one another: what prints them again calls itself for each."""
MAX_NAMESPACE: Final = 256
"""Characters of a namespace."""
MEDIA_TYPE: Final = 'application/xml; charset="utf-8"'
HEAD: Final = '<?xml version="1.0" encoding="utf-8"?>\n'


class _Builder(TreeBuilder):
    """Builds the tree of a document without a document type."""

    def __init__(self) -> None:
        super().__init__()
        self._depth = 0

    def doctype(self, *_: object) -> None:
        """Refuse it; the parser calls this before it reads what the type declares."""
        raise BadRequestError("the XML of a request has no document type")

    def start(self, tag: str, attrs: dict[str, str], /) -> Element:
        """Begin an element."""
        self._depth += 1
        if self._depth > MAX_DEPTH:
            raise BadRequestError("the XML of the request is nested too deeply")
        return super().start(tag, attrs)

    def end(self, tag: str, /) -> Element:
        """End it."""
        self._depth -= 1
        return super().end(tag)


def parse_document(body: bytes) -> Element:
    """Return the root of a document."""
    parser = XMLParser(target=_Builder())  # noqa: S314 - it expands nothing, see the builder
    try:
        _check_namespaces(body)
        parser.feed(body)
        root: Element = parser.close()
    except (ParseError, expat.ExpatError, LookupError, *UNREADABLE) as error:
        raise BadRequestError(f"the body is no XML: {error}") from error
    return root


def _check_namespaces(body: bytes) -> None:
    """Refuse long ones, by a parser that does not put them into names."""

    def start(_: str, attributes: dict[str, str]) -> None:
        for name, value in attributes.items():
            if name.startswith("xmlns") and len(value) > MAX_NAMESPACE:
                raise BadRequestError(f"a namespace has at most {MAX_NAMESPACE} characters")

    parser = expat.ParserCreate()
    parser.StartElementHandler = start
    parser.Parse(body, True)  # noqa: FBT003 - it takes no names


def print_element(element: Element) -> str:
    """Return an element as text that stands for itself, wherever it is put."""
    element.tail = None
    return tostring(element, encoding="unicode")


def print_name(name: str, inner: str = "") -> str:
    """Return an element with a name of `DAV` or of others, and with XML inside."""
    space, _, local = name.rpartition("}")
    if space == "{DAV:":
        return f"<D:{local}>{inner}</D:{local}>" if inner else f"<D:{local}/>"
    named = f"{local} xmlns={quoteattr(space[1:])}" if space else local
    return f"<{named}>{inner}</{local}>" if inner else f"<{named}/>"


def print_status(properties: Iterable[str], status: str, more: str = "") -> str:
    """Return what a ``response`` says of properties, each printed; empty for none."""
    told = "".join(properties)
    if not told:
        return ""
    line = f"<D:status>HTTP/1.1 {status}</D:status>"
    return f"<D:propstat><D:prop>{told}</D:prop>{line}{more}</D:propstat>"
