"""The field tables in ``docs/reference/protocol/`` agree with the structs on the wire.

The paragraph before a table says which part of which routes it describes, as in "The response to
`POST /sync/diff`". Several tables for one part add up. The type of a nested object links to the
heading above its table.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec
import pytest
from msgspec import inspect

from aeorsync.node.api.file_events import EntriesPayload, EventEnvelope
from aeorsync.node.server.endpoints import ENDPOINTS

ROOT = Path(__file__).parents[2]
HEADER = "| field | type | absent | meaning |"
REQUEST, QUERY, RESPONSE = "The request body of", "The query parameters of", "The response to"
ROUTES = {f"{route.method} {route.path.replace(':path', '')}": route for route in ENDPOINTS}
LINK = re.compile(r"\[[^]]+\]\(([^)]+)\)")
TYPE_NAMES = {
    inspect.AnyType: "object",
    inspect.BoolType: "boolean",
    inspect.BytesType: "base64",
    inspect.EnumType: "string",
    inspect.FloatType: "number",
    inspect.IntType: "integer",
    inspect.LiteralType: "string",
    inspect.NoneType: "null",
    inspect.StrType: "string",
}


class Row(NamedTuple):
    """A documented field."""

    name: str
    type: str  # with "object" in place of a link
    absent: str
    nested_table: str | None  # the target of that link, as "page.md#anchor"


def parse_row(line: str, page_name: str) -> Row:
    name, type_name, absent, meaning = (cell.strip() for cell in line.strip("|").split("|"))
    assert absent, line
    assert meaning, line
    link = LINK.search(type_name)
    target = link[1] if link else None
    if target and target.startswith("#"):
        target = page_name + target
    return Row(name.strip("`"), LINK.sub("object", type_name), absent, target)


def read_tables() -> tuple[dict[str, list[Row]], dict[tuple[str, str], list[Row]]]:
    """Return the first table under each heading, and the rows for each part of a route."""
    by_heading: dict[str, list[Row]] = {}
    by_part: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for page in sorted((ROOT / "docs/reference/protocol").glob("*.md")):
        anchor = caption = ""
        for block in page.read_text().split("\n\n"):
            if block.startswith("#"):
                anchor = block.lstrip("# ").lower().replace(" ", "-")
            elif block.startswith(HEADER):
                rows = [parse_row(line, page.name) for line in block.splitlines()[2:]]
                by_heading.setdefault(f"{page.name}#{anchor}", rows)
                for part in filter(caption.startswith, (REQUEST, QUERY, RESPONSE)):
                    for route in re.findall(r"`([A-Z]+ /[^`]+)`", caption):
                        by_part[part, route] += rows
            caption = block
    return by_heading, dict(by_part)


TABLES_BY_HEADING, TABLES_BY_PART = read_tables()


def describe_type(field_type: inspect.Type, nested: list[inspect.StructType]) -> str:
    """Return a type in the words of the tables, and add the structs in it to ``nested``."""
    match field_type:
        case inspect.UnionType(types=alternatives):
            return " or ".join(describe_type(option, nested) for option in alternatives)
        case inspect.ListType(item_type=item_type) | inspect.VarTupleType(item_type=item_type):
            return f"list of {describe_type(item_type, nested)}"
        case inspect.DictType(value_type=value_type):
            return f"map of {describe_type(value_type, nested)}"
        case inspect.StructType():
            nested.append(field_type)
            return "object"
        case inspect.CustomType(cls=cls) if cls is object:
            return "object"
    return TYPE_NAMES[type(field_type)]


def check_table(rows: list[Row], struct: inspect.Type, part: str) -> None:
    """Compare a table with a struct, and the tables that it links to with the nested structs."""
    assert isinstance(struct, inspect.StructType)
    struct_name = struct.cls.__name__
    field_names = sorted(field.encode_name for field in struct.fields)
    assert sorted(row.name for row in rows) == field_names, struct_name
    rows_by_name = {row.name: row for row in rows}
    omits_defaults = struct.cls.__struct_config__.omit_defaults
    for field in struct.fields:
        row = rows_by_name[field.encode_name]
        location = f"{struct_name}.{row.name}"
        nested: list[inspect.StructType] = []
        type_name = describe_type(field.type, nested)
        if part == REQUEST:
            assert (row.absent == "required") == field.required, location
        else:
            # A field whose default is UNSET has neither a default nor a factory here.
            has_default = (field.default, field.default_factory) != (msgspec.NODEFAULT,) * 2
            is_always_sent = field.required or (has_default and not omits_defaults)
            assert (row.absent == "never") == is_always_sent, location
            if omits_defaults and field.default is None:
                type_name = type_name.removesuffix(" or null")
        assert row.type == type_name, location
        for nested_struct in nested:
            assert row.nested_table in TABLES_BY_HEADING, location
            check_table(TABLES_BY_HEADING[row.nested_table], nested_struct, part)


def query_parameters(route: str) -> list[tuple[str, object]]:
    """Return the name and type of each query parameter of a route."""
    return [
        (parameter.name, parameter.schema["type"])
        for parameter in ROUTES[route].parameters
        if parameter.location == "query"
    ]


def parts_of(route: str) -> Iterator[str]:
    if ROUTES[route].request is not None:
        yield REQUEST
    if query_parameters(route):
        yield QUERY
    yield RESPONSE


def test_every_endpoint_in_the_readme_has_tables() -> None:
    table = (ROOT / "README.md").read_text().partition("| Endpoint |")[2].partition("\n\n")[0]
    paths = re.findall(r"`(/[^`]+)`", table)
    assert paths
    for path in paths:
        routes = [
            name for name, route in ROUTES.items() if f"{route.path}/".startswith(f"{path}/")
        ]
        assert routes, path
        needed = {(part, route) for route in routes for part in parts_of(route)}
        assert needed - TABLES_BY_PART.keys() == set()


@pytest.mark.parametrize(("part", "route"), TABLES_BY_PART)
def test_a_table_has_the_names_types_and_optionality_of_the_wire(part: str, route: str) -> None:
    rows = TABLES_BY_PART[part, route]
    if part == QUERY:
        assert sorted((row.name, row.type) for row in rows) == sorted(query_parameters(route))
    else:
        struct = ROUTES[route].request if part == REQUEST else ROUTES[route].reply
        check_table(rows, inspect.type_info(struct), part)


@pytest.mark.parametrize(
    ("anchor", "struct"),
    [("data-of-an-event", EventEnvelope), ("payload-of-an-event-about-paths", EntriesPayload)],
)
def test_the_tables_of_events_agree_with_their_structs(anchor: str, struct: type) -> None:
    check_table(TABLES_BY_HEADING[f"events.md#{anchor}"], inspect.type_info(struct), RESPONSE)
