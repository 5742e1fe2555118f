"""Decodes JSON request bodies and rejects unknown fields.

Ignoring a misspelled field would give the client a result that it did not request, such as a key
without its rules or a peer connection without its filters. Request types therefore forbid unknown
fields, and the error suggests the field that was probably meant. Unknown fields from another node
are ignored, because that node may run a newer version.
"""

import json
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import UNSET, inspect

from aeorsync.core.suggestions import unknown_name_message
from aeorsync.core.text import decode_text
from aeorsync.errors import DECODE_ERRORS, BadRequestError, InvalidFieldError
from aeorsync.wire.limits import KIB

MAX_HANDWRITTEN_SIZE: Final = 16 * KIB
"""Maximum size in bytes of a body that is checked for duplicate field names. Larger bodies come
from programs, which build them from mappings with unique keys."""


class _UnknownField(NamedTuple):
    """A field in a JSON object that the expected type does not define."""

    fields: dict[str, Any]  # the object
    name: str
    prefix: str  # names of the enclosing fields, each followed by a dot
    known: list[str]  # names of the fields that the object may have


def parse_body[T](data: bytes, shape: type[T], *, is_lenient: bool = False) -> T:
    """Decode JSON as ``shape``, from any encoding that `decode_text` supports.

    ``is_lenient`` ignores unknown fields. It is set when the sender is another node.
    """
    if data[:1] == b"\0" or data[:1] > b"\x7f":
        # JSON never starts with such a byte. An editor added a byte order mark or used another
        # encoding.
        data = decode_text(data).encode()
    try:
        found = msgspec.json.decode(data, type=shape)
    except msgspec.ValidationError as error:
        return _handle_validation_error(_load_json(data), shape, error, is_lenient=is_lenient)
    except DECODE_ERRORS as error:
        raise _not_json_error(data, error) from error
    if len(data) <= MAX_HANDWRITTEN_SIZE:
        _load_json(data, _unique_fields)
    return found


def supplied_fields(request: msgspec.Struct) -> dict[str, Any]:
    """Return the fields of a request that are not `UNSET`, by name."""
    fields = msgspec.structs.asdict(request)
    return {name: value for name, value in fields.items() if value is not UNSET}


def convert_json[T](
    value: object, shape: type[T], prefix: str = "", *, is_lenient: bool = False
) -> T:
    """Convert already parsed JSON to ``shape``. ``prefix`` names the enclosing fields."""
    try:
        return msgspec.convert(value, shape)
    except msgspec.ValidationError as error:
        return _handle_validation_error(value, shape, error, prefix, is_lenient=is_lenient)
    except UnicodeError as error:
        raise BadRequestError("the JSON has a text that is not valid Unicode") from error


def _handle_validation_error[T](
    value: object,
    shape: type[T],
    error: msgspec.ValidationError,
    prefix: str = "",
    *,
    is_lenient: bool,
) -> T:
    """Retry the conversion without unknown fields if allowed. Otherwise raise an error."""
    found = _find_unknown_fields(value, inspect.type_info(shape), prefix)
    unknown = list(found if is_lenient else islice(found, 1))
    if unknown and is_lenient:
        for one in unknown:
            del one.fields[one.name]
        return convert_json(value, shape, prefix)
    for one in unknown:
        known = [one.prefix + name for name in one.known]
        name = f"{one.prefix}{one.name}"
        raise InvalidFieldError(unknown_name_message("field", name, known)) from error
    if not isinstance(value, dict):
        raise InvalidFieldError("the body must be one JSON object, in braces") from error
    raise InvalidFieldError(f"the body does not match the expected schema: {error}") from error


def _find_unknown_fields(
    value: object, shape: inspect.Type, prefix: str
) -> Iterator[_UnknownField]:
    """Find the fields that a type does not have, at any depth."""
    if isinstance(shape, inspect.StructType):
        yield from _find_unknown_in_struct(value, shape, prefix)
    elif isinstance(shape, inspect.UnionType):
        for one in shape.types:
            yield from _find_unknown_fields(value, one, prefix)
    elif isinstance(shape, inspect.DictType) and isinstance(value, dict):
        for one in value.values():
            yield from _find_unknown_fields(one, shape.value_type, prefix)
    elif isinstance(shape, inspect.CollectionType) and isinstance(value, list):
        for one in value:
            yield from _find_unknown_fields(one, shape.item_type, prefix)


def _find_unknown_in_struct(
    value: object, shape: inspect.StructType, prefix: str
) -> Iterator[_UnknownField]:
    fields: dict[str, Any] = value if isinstance(value, dict) else {}
    known = {field.encode_name: field.type for field in shape.fields}
    for name, inner in fields.items():
        if name == shape.tag_field:
            continue
        if name in known:
            yield from _find_unknown_fields(inner, known[name], f"{prefix}{name}.")
        else:
            yield _UnknownField(fields, name, prefix, list(known))


def _load_json(data: bytes, pairs: Callable[[list[tuple[str, Any]]], Any] | None = None) -> object:
    try:
        return json.loads(data, object_pairs_hook=pairs)
    except DECODE_ERRORS as error:
        raise _not_json_error(data, error) from error


def _unique_fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build an object from its fields, rejecting a name with two different values."""
    fields = dict(pairs)
    if len(fields) < len(pairs):
        for name, value in pairs:
            if fields[name] != value:
                raise InvalidFieldError(f"the field {name!r:.80} has two values")
    return fields


def _not_json_error(data: bytes, error: Exception) -> BadRequestError:
    try:
        decode_text(data)
    except BadRequestError as encoding_error:
        return BadRequestError(f"the body is not JSON: {encoding_error.message}")
    return BadRequestError(f"the body is not JSON: {error}")
