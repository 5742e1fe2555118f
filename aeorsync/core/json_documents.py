"""Applies JSON merge patches (RFC 7396) and resolves JSON pointers in document text.

    document     {"a": 1.10, "b": {"c": 2, "d": 3}}
    patch        {"b": {"c": null, "e": 4}}
    result       {"a": 1.10, "b": {"d": 3, "e": 4}}

*Values that a patch does not mention keep their exact text.* Only the objects that enclose a
change are parsed and serialized again, so no number is rounded and no member is reordered.

Each level of a patch costs time proportional to the document, so a patch has at most `MAX_LEVELS`
levels.

A JSON pointer (RFC 6901) selects one value of a document, whose text is returned unchanged. The
empty pointer selects the whole document.

    {"a": [1.50, {"b/c": 2}]}     /a/0 is 1.50     /a/1/b~1c is 2

Each name in a pointer costs time proportional to the document, so a pointer has at most
`MAX_NAMES` names.

The parser blocks all other threads, so long objects and arrays are parsed in pieces.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

import msgspec

from aeorsync.core.encoders import encode_json
from aeorsync.errors import DECODE_ERRORS, BadRequestError, NotFoundError

ALL_LEVELS = -1
"""A depth for `merge_patch` that merges objects on all levels."""
MAX_LEVELS = 32
"""Maximum nesting of merged objects in a patch. Replacement values may be nested deeper."""

_PIECE_SIZE = 1 << 17
"""Bytes that are parsed at a time, and members that are written at a time."""
_MAX_SEPARATOR_TRIES = 8
_OBJECT = re.compile(rb"[ \t\r\n]*\{")
type _Object = dict[str, msgspec.Raw]
_decode_object = msgspec.json.Decoder(_Object).decode
_validate_json = msgspec.json.Decoder(msgspec.Raw).decode


def merge_patch(document: bytes | None, patch: bytes, depth: int = ALL_LEVELS) -> bytes:
    """Return a document after applying a patch.

    ``document`` is None where there is none yet. ``depth`` levels of objects are merged; deeper
    values are replaced as a whole by those of the patch. 0 replaces the document; a negative
    number merges all levels. Raises `BadRequestError` if one of the two is not JSON, or the patch
    is nested too deeply.
    """
    check_json(patch, "the patch")
    if document is not None:
        check_json(document, "the document")
    return _merge(document, patch.strip(), depth, MAX_LEVELS)


def check_json(text: bytes, what: str) -> None:
    """Check that ``text`` is JSON; ``what`` names it in the error."""
    try:
        # Build no Python values, which would block all other threads for ten times as long.
        _validate_json(text.decode())
    except DECODE_ERRORS as error:
        raise BadRequestError(f"{what} is not JSON: {error}") from error


def _merge(document: bytes | None, patch: bytes, depth: int, levels: int) -> bytes:
    """Merge a patch without surrounding whitespace, copying as little data as possible."""
    if depth == 0 or not _is_object(patch):
        return patch
    if not levels:
        raise BadRequestError(f"the patch has more than {MAX_LEVELS} levels of nested objects")
    members = _read_members(document) if document is not None and _is_object(document) else {}
    for name, value in _read_members(patch).items():
        change = bytes(value)
        if change == b"null":
            members.pop(name, None)
        else:
            old = members.get(name) if _is_object(change) else None
            before = None if old is None else bytes(old)
            members[name] = msgspec.Raw(_merge(before, change, depth - 1, levels - 1))
    return _encode_object(members)


def _read_members(text: bytes) -> _Object:
    members: _Object = {}
    for piece in _split_container(text.strip()):
        members.update(_decode_object(piece))
    return members


def _encode_object(members: _Object) -> bytes:
    if len(members) <= _PIECE_SIZE:
        return encode_json(members)
    rest = iter(members.items())
    pieces = (
        encode_json(dict(islice(rest, _PIECE_SIZE)))[1:-1]
        for _ in range(0, len(members), _PIECE_SIZE)
    )
    return b"{%s}" % b",".join(pieces)


def _split_container(text: bytes) -> Iterator[bytes]:
    """Split an object or array, without surrounding whitespace, into smaller ones.

    A comma separates two members if the text before it is valid JSON once closed. If several
    consecutive commas fail this test, the members are long and therefore few, so the piece may be
    longer.
    """
    opening, closing = text[:1], text[-1:]
    start, reach = 1, _PIECE_SIZE
    while start + reach < len(text):
        cut = _find_separator(text, start, start + reach)
        if cut is None:
            reach *= 4
        else:
            yield opening + text[start:cut] + closing
            start, reach = cut + 1, _PIECE_SIZE
    yield text if start == 1 else opening + text[start:]


def _find_separator(text: bytes, start: int, near: int) -> int | None:
    """Return the position of a separating comma soon after ``near``, or None.

    A member must begin at ``start``.
    """
    for _ in range(_MAX_SEPARATOR_TRIES):
        near = text.find(b",", near + 1)
        if near < 0:
            break
        with suppress(msgspec.DecodeError):
            _validate_json(text[:1] + text[start:near] + text[-1:])
            return near
    return None


def _is_object(text: bytes) -> bool:
    return _OBJECT.match(text) is not None


_decode_array = msgspec.json.Decoder(list[msgspec.Raw]).decode
_MAX_INDEX_DIGITS = 9
MAX_NAMES = 32
"""Maximum number of names in a pointer."""


def resolve_pointer(document: bytes, pointer: str) -> bytes:
    """Return the text of the value that a pointer selects in a valid JSON document.

    Raises `BadRequestError` if the pointer is malformed, and `NotFoundError` if the value does not
    exist.
    """
    if pointer and not pointer.startswith("/"):
        raise BadRequestError("a JSON pointer must be empty or begin with a slash")
    names = pointer.split("/")[1:]
    if len(names) > MAX_NAMES:
        raise BadRequestError(f"a JSON pointer may have at most {MAX_NAMES} names")
    value = document.strip()
    for name in names:
        found = _get_child(value, _unescape(name))
        if found is None:
            raise NotFoundError(f"the document has nothing at {pointer}")
        value = found
    return value


def _unescape(name: str) -> str:
    if "~" in name.replace("~0", "").replace("~1", ""):
        raise BadRequestError("in a JSON pointer ~ is written ~0, and / is written ~1")
    return name.replace("~1", "/").replace("~0", "~")


def _get_child(value: bytes, name: str) -> bytes | None:
    found = None
    if value[:1] == b"{":
        for piece in _split_container(value):  # the last duplicate key wins
            found = _decode_object(piece).get(name, found)
    elif value[:1] == b"[" and _is_index(name):
        items = (item for piece in _split_container(value) for item in _decode_array(piece))
        found = next(islice(items, int(name), None), None)
    return None if found is None else bytes(found).strip()


def _is_index(name: str) -> bool:
    is_short = name.isascii() and name.isdigit() and len(name) <= _MAX_INDEX_DIGITS
    return is_short and (len(name) == 1 or name[0] != "0")
