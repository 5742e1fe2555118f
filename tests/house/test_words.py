"""Each concept has one term. See the glossary in `docs/internals/design.md`."""

import re
from collections.abc import Iterator
from pathlib import Path

from tests.support.checkout import PACKAGE, ROOT

OTHERWISE = {"on_demand"}
"""Exceptions: a name where the word has another meaning."""


def retired() -> set[str]:
    """Return the words in the last column of the glossary."""
    text = (ROOT / "docs/internals/design.md").read_text()
    glossary = text[text.index("## Words") : text.index("## Invariants")]
    rows = re.findall(r"^\|.*\|([^|]*)\|$", glossary, re.MULTILINE)
    return {word for row in rows[2:] for word in re.findall(r"\w+", row)}


def names(path: Path) -> Iterator[str]:
    """Yield the names of the module and of the functions and classes that it defines."""
    yield path.stem
    yield from re.findall(r"^ *(?:async def|def|class) (\w+)[(:]", path.read_text(), re.MULTILINE)


def test_no_module_function_or_class_has_a_retired_name() -> None:
    old = retired()
    assert "grave" in old
    found = {
        f"{path.relative_to(ROOT)}: {name}"
        for path in PACKAGE
        for name in names(path)
        if name not in OTHERWISE
        and old & {word.lower().rstrip("s") for word in re.findall(r"[A-Z]?[a-z]+", name)}
    }
    assert found == set()
