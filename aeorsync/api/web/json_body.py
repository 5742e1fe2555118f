"""Reads the JSON body of a request, and refuses fields that the node does not know.

If a misspelled field were ignored, the client would get something else than it asked for: a key
without its rules, a link without its filters. So the types of requests forbid unknown fields, and
the error names the field that was probably meant. Another node of the cluster may be newer and
send fields that this node does not know yet; those are ignored.
"""

import json
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Final, NamedTuple, TypeVar

import msgspec
from msgspec import inspect

from aeorsync.core.suggestions import no_such
from aeorsync.core.text import decode_text
from aeorsync.errors import UNREADABLE, BadRequestError, InvalidFieldError
from aeorsync.wire.limits import KIB

T = TypeVar("T")

BY_HAND: Final = 16 * KIB
"""Longest body, in bytes, that is searched for repeated names. Longer ones come from programs,
which build them from tables that have each name once."""


class _Unknown(NamedTuple):
    """A field that the type of its object does not have."""

    fields: dict[str, Any]  # the object
    name: str
    place: str  # names of the fields around the object, each followed by a dot
    known: list[str]  # names of the fields that the object may have


def parse_body(data: bytes, shape: type[T], *, is_lenient: bool = False) -> T:
    """Read JSON, in any encoding that `decode_text` knows, as ``shape``.

    ``is_lenient`` ignores unknown fields, because the sender is another node.
    """
    if data[:1] == b"\0" or data[:1] > b"\x7f":
        # JSON never begins so: an editor added a byte order mark, or used another encoding.
        data = decode_text(data).encode()
    try:
        found = msgspec.json.decode(data, type=shape)
    except msgspec.ValidationError as error:
        return _convert_again(_load(data), shape, error, is_lenient=is_lenient)
    except UNREADABLE as error:
        raise _not_json(data, error) from error
    if len(data) <= BY_HAND:
        _load(data, _unique_fields)
    return found


def fit(value: object, shape: type[T], place: str = "", *, is_lenient: bool = False) -> T:
    """Convert JSON that was parsed already to ``shape``; ``place`` names the fields around it."""
    try:
        return msgspec.convert(value, shape)
    except msgspec.ValidationError as error:
        return _convert_again(value, shape, error, place, is_lenient=is_lenient)


def _convert_again(
    value: object,
    shape: type[T],
    error: msgspec.ValidationError,
    place: str = "",
    *,
    is_lenient: bool,
) -> T:
    """Convert a value without its unknown fields if that is allowed, else raise the error."""
    found = _unknown(value, inspect.type_info(shape), place)
    unknown = list(found if is_lenient else islice(found, 1))
    if unknown and is_lenient:
        for one in unknown:
            del one.fields[one.name]
        return fit(value, shape, place)
    for one in unknown:
        known = [one.place + name for name in one.known]
        name = f"{one.place}{one.name}"
        raise InvalidFieldError(no_such("field", name, known)) from error
    if not isinstance(value, dict):
        raise InvalidFieldError("the body must be one JSON object, in braces") from error
    raise InvalidFieldError(f"the body does not fit: {error}") from error


def _unknown(value: object, shape: inspect.Type, place: str) -> Iterator[_Unknown]:
    """Find the fields that a type does not have, at any depth."""
    if isinstance(shape, inspect.StructType):
        yield from _unknown_in(value, shape, place)
    elif isinstance(shape, inspect.UnionType):
        for one in shape.types:
            yield from _unknown(value, one, place)
    elif isinstance(shape, inspect.DictType) and isinstance(value, dict):
        for one in value.values():
            yield from _unknown(one, shape.value_type, place)
    elif isinstance(shape, inspect.CollectionType) and isinstance(value, list):
        for one in value:
            yield from _unknown(one, shape.item_type, place)


def _unknown_in(value: object, shape: inspect.StructType, place: str) -> Iterator[_Unknown]:
    fields: dict[str, Any] = value if isinstance(value, dict) else {}
    known = {field.encode_name: field.type for field in shape.fields}
    for name, inner in fields.items():
        if name == shape.tag_field:
            continue
        if name in known:
            yield from _unknown(inner, known[name], f"{place}{name}.")
        else:
            yield _Unknown(fields, name, place, list(known))


def _load(data: bytes, pairs: Callable[[list[tuple[str, Any]]], Any] | None = None) -> object:
    try:
        return json.loads(data, object_pairs_hook=pairs)
    except UNREADABLE as error:
        raise _not_json(data, error) from error


def _unique_fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Return the object that has these fields; refuse a name with two different values."""
    fields = dict(pairs)
    if len(fields) < len(pairs):
        for name, value in pairs:
            if fields[name] != value:
                raise InvalidFieldError(f"the field {name!r:.80} has two values")
    return fields


def _not_json(data: bytes, error: Exception) -> BadRequestError:
    try:
        decode_text(data)
    except BadRequestError as unclear:
        return BadRequestError(f"the body is not JSON: {unclear.message}")
    return BadRequestError(f"the body is not JSON: {error}")
