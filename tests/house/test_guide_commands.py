"""A test runs each command in a code block of the README and the Guide, or `NOT_RUN` says why not.

These checks read the calls in the tests' source. The ``internet`` fixture ensures that a test
performs all steps of each `Recipe` that it creates.
"""

import ast
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from tests.support.checkout import ROOT
from tests.support.commands.protocol_examples import examples
from tests.support.networks.recipes import NOT_RUN, Step, parse_steps, section

GUIDE = ROOT / "docs/guide"
README = ROOT / "README.md"
PAGES = [README, *sorted(GUIDE.glob("*.md"))]


def calls(directory: str, function: str) -> Iterator[list[str | None]]:
    """Yield the literal positional arguments of each call of a function or method."""
    for file in (ROOT / "tests" / directory).glob("test_*.py"):
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(function):
                yield [ast.literal_eval(arg) for arg in node.args if isinstance(arg, ast.Constant)]


def texts_that_tests_follow() -> dict[Path, set[str]]:
    """Return the sections that tests follow, by page."""
    texts: dict[Path, set[str]] = {page: set() for page in PAGES}
    for heading, *others in calls("networks", "Recipe"):
        page = str(others[0]) if others else "away-from-home.md"
        if (file := (GUIDE / page).resolve()) in texts:
            texts[file].add(section(heading, page))
    for path, heading in calls("windows", "installation.follow"):
        if (file := ROOT / "docs" / str(path)) in texts:
            [first_block, *_] = re.findall(r"\n\n(?:    .*\n)+", section(heading, file.name))
            texts[file].add(first_block)
    # tests/nodes/documentation/test_readme_examples.py
    lines = "".join(f"$ {command}\n" for command, _ in examples(README.read_text()))
    texts[README].add(f"```\n{lines}```")
    # tests/nodes/documentation/test_protocol_examples.py
    tutorial = GUIDE / "write-a-client.md"
    lines = "".join(f"$ {command}\n" for command, _ in examples(tutorial.read_text()))
    texts[tutorial].add(f"```\n{lines}```")
    return texts


def test_commands_are_found_in_every_kind_of_block() -> None:
    text = (
        "Text\n\n    ls a    # why\n    ls \\\n      b\n\nText\n\n    nas$ ls c\n    output\n\n"
        "```sh\nls d\n```\n\n```text\noutput\n```\n\n```ini\n# nas: /etc/e\n[e]\n```\n"
    )
    assert list(parse_steps(text)) == [
        Step("ls a", comment="why"),
        Step("ls \\\n      b"),
        Step("ls c", "nas"),
        Step("ls d"),
        Step("# nas: /etc/e\n[e]\n", "nas", path="/etc/e"),
    ]


def test_a_test_runs_every_command_that_can_run_here() -> None:
    untested = []
    for page, texts in texts_that_tests_follow().items():
        steps = (step for step in parse_steps(page.read_text()) if not step.is_exempt)
        shown = Counter(" ".join(step.text.split()) for step in steps)
        followed = Counter(" ".join(s.text.split()) for text in texts for s in parse_steps(text))
        untested += [f"{page.name}: {command}" for command in shown - followed]
    assert untested == []


def test_every_exemption_is_still_needed() -> None:
    commands = [step.text for page in PAGES for step in parse_steps(page.read_text())]
    assert [start for start in NOT_RUN if not any(re.match(start, c) for c in commands)] == []
