"""Makes the JSON schemas of requests and answers for the OpenAPI document.

msgspec makes them from the types. This module completes them for generators of clients:

    each field           gets its description from the docstring of its type
    fields of answers    are required, except those that may be unset
    fields of requests   lose their defaults: a client that leaves a field out need not know them
"""

import re
from collections.abc import Collection, Iterator
from typing import Any, Final

import msgspec
from msgspec import NODEFAULT, inspect

Json = dict[str, Any]

_REF: Final = "#/components/schemas/{name}"
_ATTRIBUTE: Final = re.compile(r"^ {8}(\w+): (.*(?:\n {12}.*)*)", re.MULTILINE)


def describe(requests: Collection[Any], answers: Collection[Any]) -> tuple[dict[Any, Json], Json]:
    """Return the schema of each type, and the components that the schemas refer to by name."""
    kinds = sorted({*requests, *answers}, key=str)
    found, components = msgspec.json.schema_components(kinds, ref_template=_REF)
    sent = {one.cls for kind in requests for one in _structs(inspect.type_info(kind))}
    for kind in kinds:
        for one in _structs(inspect.type_info(kind)):
            _complete(components[one.cls.__name__], one, is_request=one.cls in sent)
    return dict(zip(kinds, found, strict=True)), components


def _complete(schema: Json, kind: inspect.StructType, *, is_request: bool) -> None:
    schema["description"] = _plain(_docstring(kind.cls)[0])
    texts = {
        name: text
        for base in reversed(kind.cls.__mro__)
        for name, text in _ATTRIBUTE.findall(_docstring(base)[1])
    }
    for one in kind.fields:
        field = schema["properties"][one.encode_name]
        field.pop("default", None)
        if one.name in texts and "$ref" not in field:
            field["description"] = _plain(texts[one.name])
    if not is_request and not kind.cls.__struct_config__.omit_defaults:
        schema["required"] = [one.encode_name for one in kind.fields if not _may_be_unset(one)]


def _docstring(kind: type) -> tuple[str, str]:
    """Return the two parts of a docstring: what the type is, and its attributes."""
    about, _, attributes = (kind.__doc__ or "").partition("\n\n    Attributes:\n")
    return about, attributes


def _plain(text: str) -> str:
    """Return a docstring as one line, without the notation of Python."""
    return re.sub(r"\bNone\b", "null", " ".join(text.split())).replace("``", "`")


def _may_be_unset(one: inspect.Field) -> bool:
    return not one.required and one.default is one.default_factory is NODEFAULT


def _structs(kind: inspect.Type) -> Iterator[inspect.StructType]:
    """Yield the structs that a type contains, at any depth, itself included."""
    parts: tuple[inspect.Type, ...] = ()
    if isinstance(kind, inspect.StructType):
        yield kind
        parts = tuple(one.type for one in kind.fields)
    elif isinstance(kind, inspect.UnionType):
        parts = kind.types
    elif isinstance(kind, inspect.CollectionType):
        parts = (kind.item_type,)
    elif isinstance(kind, inspect.DictType):
        parts = (kind.value_type,)
    for part in parts:
        yield from _structs(part)
