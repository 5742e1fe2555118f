"""Checks that a merge does not break a file of a known format.

A *check* parses one text and counts its flaws, such as repeated keys. It returns None if the text
does not parse. If any side parses, the result must parse too, and must have no flaw more often
than a side has it. A check can only refuse, so parser versions never change the merged bytes.

Files may be hostile. Checks never expand aliases or load other files, and they charge their work
to the budget.
"""

import csv
import json
import re
import tomllib
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial, reduce
from operator import or_
from typing import Final
from xml.parsers import expat

from aeorsync.core.line_diff import Budget, BudgetExceededError

type Flaws = Counter[str]
type Check = Callable[[str, Budget], Flaws | None]

_JSON_START: Final = re.compile(r"\s*[\[{]")
_JSON_STRING: Final = r'"(?:[^"\\\n]|\\.)*+"?'
_JSON_COMMENT: Final = re.compile(rf"({_JSON_STRING})|//[^\n]*|/\*.*?\*/|(/\*.*)", re.DOTALL)
_JSON_TRAILING_COMMA: Final = re.compile(rf"({_JSON_STRING})|,(?=\s*+[\]}}])", re.DOTALL)
_XML_START: Final = re.compile(r"\s*<")
_XML_KEY_ATTRIBUTES: Final = ("id", "key", "name")
_CSV_LINE: Final = re.compile(r"[^\r\n]*(?:\r\n?|\n)|[^\r\n]+")
_CSV_DELIMITERS: Final = ",;\t|"
_MAX_YAML_DEPTH: Final = 100
_STEPS_PER_YAML_EVENT: Final = 4
_OPERATIONS_PER_STEP: Final = 8
"""How many simple operations of a parser take as long as one step of the budget."""


def is_broken(merged: str, sides: Sequence[str], checks: Iterable[Check], budget: Budget) -> bool:
    """Whether any check finds the merged text worse than the sides."""
    for check in checks:
        flaws = check(merged, budget)
        if flaws is None or flaws:
            parsed = [known for side in sides if (known := check(side, budget)) is not None]
            if parsed and (flaws is None or not flaws <= reduce(or_, parsed)):
                return True
    return False


def checks_for(extension: str, sides: Sequence[str], budget: Budget) -> list[Check]:
    """Return the checks for a file, except `JSON_CHECKS`. XML is recognized by its content."""
    if extension in {"csv", "tsv", "tab", "psv"}:
        return [partial(_csv_flaws, delimiter=_likeliest_delimiter(sides, budget))]
    return _CHECKS_BY_EXTENSION.get(extension, [_xml_flaws])


def count_uneven_rows(widths: Iterable[int]) -> Flaws:
    """Count the rows that do not have the most common number of cells."""
    counts = Counter(widths)
    return +Counter({"uneven row": counts.total() - max(counts.values(), default=0)})


def _repeats(keys: Iterable[str]) -> Iterable[str]:
    """Yield each key that has occurred before."""
    seen = set()
    for key in keys:
        if key in seen:
            yield key
        seen.add(key)


def _json_flaws(text: str, _budget: Budget) -> Flaws | None:
    if not _JSON_START.match(text):
        return None
    flaws: Flaws = Counter()

    def count(members: list[tuple[str, object]]) -> None:
        if len(dict(members)) < len(members):
            flaws.update(_repeats(key for key, _ in members))

    try:
        json.loads(text, object_pairs_hook=count, parse_int=str)
    except ValueError:
        return None
    except RecursionError:
        raise BudgetExceededError from None
    return flaws


def _commented_json_flaws(text: str, budget: Budget) -> Flaws | None:
    """Check JSON that may have comments and trailing commas, as editors' settings do."""
    if not text.lstrip().startswith(("{", "[", "//", "/*")):
        return None
    plain = _JSON_COMMENT.sub(lambda token: token[1] or token[2] or " ", text)
    return _json_flaws(_JSON_TRAILING_COMMA.sub(lambda token: token[1] or "", plain), budget)


def _toml_flaws(text: str, budget: Budget) -> Flaws | None:
    # The parser follows a key's whole path once for each of its parts.
    dots = [line.count(".") + 1 for line in text.split("\n")]
    budget.spend((len(text) + max(dots) * sum(dots)) // _OPERATIONS_PER_STEP)
    try:
        tomllib.loads(text)
    except ValueError:
        return None  # TOML forbids repeated keys
    except RecursionError:
        raise BudgetExceededError from None
    return Counter()


def _xml_flaws(text: str, budget: Budget) -> Flaws | None:
    """Count siblings with the same identifying attribute, and repeated keys of a property list."""
    if not _XML_START.match(text):
        return None
    flaws: Flaws = Counter()
    sibling_keys: list[list[str]] = [[]]
    characters: list[str] = []
    references, tags = text.count("&"), text.count("<")

    def start(tag: str, attributes: dict[str, str]) -> None:
        budget.spend(2)
        identity = [(name, attributes[name]) for name in _XML_KEY_ATTRIBUTES if name in attributes]
        if identity:
            sibling_keys[-1].append(f"{tag} {identity}")
        sibling_keys.append([])
        characters.clear()

    def end(tag: str) -> None:
        flaws.update(_repeats(sibling_keys.pop()))
        if tag == "key":
            sibling_keys[-1].append("".join(characters))
        characters.clear()

    def declare_entity(_name: str, _is_parameter: bool, value: str | None, *_: object) -> None:  # noqa: FBT001
        if value and "&" in value:
            raise BudgetExceededError  # nested entities grow exponentially
        budget.spend(len(value or "") * references // _OPERATIONS_PER_STEP)

    def declare_attribute(_tag: str, _name: str, _type: str, default: str | None, _: int) -> None:
        budget.spend(tags * (1 + len(default or "") // _OPERATIONS_PER_STEP))

    parser = expat.ParserCreate()
    parser.buffer_text = True
    parser.StartElementHandler, parser.EndElementHandler = start, end
    parser.CharacterDataHandler = characters.append
    parser.EntityDeclHandler, parser.AttlistDeclHandler = declare_entity, declare_attribute
    try:
        parser.Parse(text, True)  # noqa: FBT003  # accepts no keywords
    except expat.ExpatError:
        return None
    return flaws


@dataclass(slots=True)
class _YamlCollection:
    is_mapping: bool
    children: list[str | None] = field(default_factory=list)  # None unless it is a scalar


def _yaml_flaws(text: str, budget: Budget) -> Flaws | None:
    """Count repeated keys. Only events are read, so no object is built and no alias expanded."""
    import yaml  # noqa: PLC0415  # slow to load, and rarely needed

    flaws: Flaws = Counter()
    anchors: set[str | None] = set()
    stack = [_YamlCollection(is_mapping=False)]
    try:
        for event in yaml.parse(text, getattr(yaml, "CBaseLoader", yaml.BaseLoader)):
            budget.spend(_STEPS_PER_YAML_EVENT)
            if isinstance(event, yaml.NodeEvent):
                stack[-1].children.append(getattr(event, "value", None))
                if not isinstance(event, yaml.AliasEvent):
                    anchors.add(event.anchor)
                elif event.anchor not in anchors:
                    return None
            if isinstance(event, yaml.CollectionStartEvent):
                stack.append(_YamlCollection(isinstance(event, yaml.MappingStartEvent)))
                if len(stack) > _MAX_YAML_DEPTH:
                    raise BudgetExceededError
            elif isinstance(event, yaml.CollectionEndEvent) and (ended := stack.pop()).is_mapping:
                flaws.update(_repeats(key for key in ended.children[::2] if key is not None))
    except yaml.YAMLError, ValueError:
        return None
    return flaws


def _row_widths(text: str, delimiter: str, budget: Budget) -> list[int] | None:
    lines = _CSV_LINE.findall(text)
    budget.spend(len(lines))
    try:
        return [len(row) for row in csv.reader(lines, delimiter=delimiter, strict=True) if row]
    except csv.Error:
        return None


def _csv_flaws(text: str, budget: Budget, delimiter: str) -> Flaws | None:
    widths = _row_widths(text, delimiter, budget)
    return None if widths is None else count_uneven_rows(widths)


def _likeliest_delimiter(sides: Sequence[str], budget: Budget) -> str:
    """Return the delimiter that splits the most rows into equally many cells, then the widest."""

    def score(delimiter: str) -> tuple[int, int]:
        widths = _row_widths(sides[0], delimiter, budget) or ()
        counts = Counter(width for width in widths if width > 1)
        return max(((count, width) for width, count in counts.items()), default=(0, 0))

    return max((one for one in _CSV_DELIMITERS if one in sides[0]), key=score, default=",")


JSON_CHECKS: Final[Sequence[Check]] = (_json_flaws, _commented_json_flaws)
"""JSON is recognized by its content, because it has many extensions."""
_CHECKS_BY_EXTENSION: Final[dict[str, list[Check]]] = {
    "toml": [_toml_flaws],
    "yaml": [_yaml_flaws],
    "yml": [_yaml_flaws],
}
