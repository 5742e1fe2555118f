"""Finds the parts of a note that are not prose: fenced code and tables."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Final, NamedTuple

from aeorsync.core.line_diff import Budget
from aeorsync.core.merging import formats
from aeorsync.core.merging.front_matter import find_front_matter

if TYPE_CHECKING:
    from markdown_it.rules_block import StateBlock

_TABLE: Final = "|"
"""The `Block.extension` of a table."""
_TABLE_ROW: Final = re.compile(rb"[\s>]*+(?:[|]|\+[-=]{2}|(?![-*+]\t|\d+[.)]\t)[^\t]++\t++\S)")
"""A row with a border, or with tabs between cells. A tab after a list marker does not count."""
_CELL_SEPARATOR: Final = re.compile(rb"(?<!\\)[|]|\t")
_CSV_SEPARATOR: Final = re.compile(rb"[,;]\S")
_FENCE: Final = re.compile(rb"```|~~~|#\+(?:begin|end)_", re.IGNORECASE)
_ORG_FENCE: Final = re.compile(
    rb"\s*#\+(begin|end)_(?:src|example|export)\b *(\w*)", re.IGNORECASE
)
_MARKDOWN_BLOCK_HINT: Final = re.compile(rb"```|~~~|-[ :]{0,3}[|]|[|][ :]{0,3}-")
_STEPS_PER_MARKDOWN_LINE: Final = 16
_STEPS_PER_TOKEN: Final = 3


class Block(NamedTuple):
    """The lines from ``start`` up to ``stop``, fences included, and the language of the code."""

    start: int
    stop: int
    extension: str


def is_table_row(line: bytes) -> bool:
    """Whether a line looks like the row of a table, whatever surrounds it."""
    return _TABLE_ROW.match(line) is not None


def is_block_markup(line: bytes) -> bool:
    """Whether a line may begin or end a block."""
    return b"|" in line or is_table_row(line) or _FENCE.search(line) is not None


def is_delimited_table(text: bytes) -> bool:
    """Whether a whole text is CSV, which programs also export as ``.txt``."""
    rows = [line for line in text.splitlines() if line.strip()]
    return len(rows) > 1 and all(map(_CSV_SEPARATOR.search, rows))


def find_blocks(lines: Sequence[bytes], budget: Budget) -> list[Block]:
    """Return the blocks by the rules of both Markdown and Org. They may overlap."""
    budget.spend(len(lines))
    return [*{*_markdown_blocks(lines, budget), *_org_blocks(lines), *_row_blocks(lines)}]


def _markdown_blocks(lines: Sequence[bytes], budget: Budget) -> Iterator[Block]:
    text = b"".join(lines)
    if not _MARKDOWN_BLOCK_HINT.search(text):
        return
    from markdown_it import MarkdownIt  # noqa: PLC0415  # slow to load, and rarely needed

    charged_tokens = 0

    def charge(state: StateBlock, *_: object) -> bool:
        nonlocal charged_tokens
        new_tokens, charged_tokens = len(state.tokens) - charged_tokens, len(state.tokens)
        budget.spend(_STEPS_PER_MARKDOWN_LINE + _STEPS_PER_TOKEN * new_tokens)
        return False

    # Without the rule for indented code, a fence counts however far it is indented.
    parser = MarkdownIt("zero").enable(["blockquote", "fence", "heading", "list", "table"])
    parser.disable(["inline", "text_join"])
    # The parser pads short rows, and may visit a line many times. Each visit tries this rule.
    parser.block.ruler.before("table", "charge", charge, {"alt": ["paragraph", "blockquote"]})
    budget.spend(len(text) // _STEPS_PER_MARKDOWN_LINE + text.count(b"|") * 4)
    for token in parser.parse(text.decode(errors="replace").replace("\r", "")):
        if token.map and token.type in {"fence", "table_open"}:
            language = token.info.strip().partition(" ")[0].lower()
            yield Block(token.map[0], token.map[1], language if token.type == "fence" else _TABLE)


def _org_blocks(lines: Sequence[bytes]) -> Iterator[Block]:
    opened = None
    for at, line in enumerate(lines):
        if fence := _ORG_FENCE.match(line):
            if fence[1].lower() == b"begin":
                opened = opened or Block(at, at, fence[2].decode().lower())
            elif opened:
                yield opened._replace(stop=at + 1)
                opened = None


def _row_blocks(lines: Sequence[bytes]) -> Iterator[Block]:
    start = 0
    for is_row, group in groupby(lines, is_table_row):
        stop = start + len(list(group))
        if is_row:
            yield Block(start, stop, _TABLE)
        start = stop


def note_flaws(note: str, budget: Budget) -> formats.Flaws:
    """Count the flaws in the front matter, code and tables of a note. A `formats.Check`."""
    lines = [line + b"\n" for line in note.encode().split(b"\n")]
    flaws: formats.Flaws = Counter()
    if front_matter := find_front_matter(lines):
        start, stop, extension = front_matter
        flaws.update(_code_flaws(lines[start:stop], extension, budget))
    for start, stop, extension in find_blocks(lines, budget):
        if extension == _TABLE:
            rows = (line.strip().strip(b"|") for line in lines[start:stop])
            widths = (len(_CELL_SEPARATOR.findall(row)) for row in rows if row.strip(b"-+=:| "))
            flaws.update(formats.count_uneven_rows(widths))
        else:
            flaws.update(_code_flaws(lines[start + 1 : stop - 1], extension, budget))
    return flaws


def _code_flaws(lines: Sequence[bytes], extension: str, budget: Budget) -> formats.Flaws:
    code = b"".join(lines).decode()
    flaws: formats.Flaws = Counter()
    if extension in {"json", "jsonc"}:
        checks = formats.JSON_CHECKS
    elif extension in {"csv", "toml", "tsv", "xml", "yaml", "yml"}:
        checks = formats.checks_for(extension, [code], budget)
    else:
        return flaws
    for check in checks:
        counted = check(code, budget)
        flaws.update([f"invalid {extension}"] if counted is None else counted)
    return flaws
