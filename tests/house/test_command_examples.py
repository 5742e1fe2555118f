"""The commands that the docs show exist, and take the flags that are shown."""

import re
from pathlib import Path

import pytest

from tests.support.commands.catalog import (
    ROOT,
    unknown,
)

PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
PAGES.remove(
    ROOT / "docs/internals/formats.md"
)  # the file formats there begin with the program's name
SHOWN = re.compile(r"(?:`|^    (?:\S*\$ )?)aeorsync ([a-z][^`#|\n]*)", re.MULTILINE)


def test_a_wrong_command_or_flag_is_noticed() -> None:
    assert unknown("keys create guest --days 7 --weeks 1") == ["--weeks"]
    assert unknown("keys make guest") == ["keys", "make"]
    assert unknown("desktop --autostart on --hidden") == ["--hidden"]
    assert unknown("desktop close") == ["desktop", "close"]
    assert SHOWN.findall("Run `aeorsync ls`:\n\n    $ aeorsync du / # x") == ["ls", "du / "]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_a_page_shows_only_commands_and_flags_that_exist(page: Path) -> None:
    found = {line: unknown(line) for line in SHOWN.findall(page.read_text())}
    assert {line: words for line, words in found.items() if words} == {}
