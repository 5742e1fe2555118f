"""Each example of the protocol pages and of the client tutorial prints what its page shows.

The examples of a page run in order, on nodes started for that page. In the output on a page, ``…``
matches any text. An id, hash or time on the page matches the actual value from this run, and later
commands use the actual value.
"""

import os
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.commands.protocol_examples import Shell, examples
from tests.support.nodes.processes import NodeProcess, pair

DOCS = Path(__file__).parents[3] / "docs"
PAGES = [*sorted(DOCS.glob("reference/protocol/*.md")), DOCS / "guide/write-a-client.md"]


def test_empty_output_does_not_match_an_example_that_shows_some(tmp_path: Path) -> None:
    shell = Shell(tmp_path, {})
    assert shell.check("true -X POST", "{}") == ""
    assert shell.check("true -X POST", "") is None


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_examples_do_what_the_page_shows(page: Path, tmp_path: Path) -> None:
    text = page.read_text()
    wrong = []
    with ExitStack() as running:
        if "$B" in text:
            a, b = running.enter_context(pair(tmp_path))
        else:
            a = b = running.enter_context(NodeProcess(tmp_path / "a"))
        key = a.key or ""
        here = {"A": a.url, "B": b.url, "KEY": key, "H": f"Authorization: Bearer {key}"}
        here["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"  # for blake3
        (tmp_path / "here").mkdir()
        shell = Shell(tmp_path / "here", here)
        for command, shown in examples(text):
            printed = shell.check(command, shown)
            if printed is not None:
                wrong.append(f"$ {command}\n{printed}\n")
    assert not wrong, "\n".join(wrong)
