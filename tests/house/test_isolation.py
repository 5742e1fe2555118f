"""Tests share code only through helper modules, and use only seeded random data."""

import ast
import random
import re

import pytest

from tests.support.checkout import ROOT, qualified_names, syntax_nodes

SOURCES = {
    path.relative_to(ROOT).as_posix(): path.read_text()
    for directory in ("benchmarks", "tests", "tools")
    for path in (ROOT / directory).rglob("*.py")
}
MAY_BE_UNSEEDED = re.compile(
    r"benchmarks/|tests/support/seeded\.py"
    # Without --seed, the long runs draw a seed and print it.
    r"|tools/(\w+/command|compare_sync_tools|seeded_runs)\.py"
)

TEST_MODULE = re.compile(r"(^|\.)(conftest|test_\w+)(\.|$)")
UNSEEDED = {
    *("os.urandom", "os.getrandom", "secrets", "uuid.uuid1", "uuid.uuid4"),
    *(f"random.{name}" for name in random.__all__ if name != "Random"),
}
# Parsing all test files would take ten seconds, so these select the files that need it.
MAY_IMPORT_A_TEST = re.compile(
    r"^ *(from|import) .*\b(conftest|test_)|^ +(conftest|test_\w+),$", re.MULTILINE
)
MAY_USE_RANDOMNESS = re.compile(
    r"urandom|getrandom|secrets|uuid[14]|import random|Random\(\)|from random import (?!Random\n)"
)

WIDE_FIXTURE = re.compile(r'scope="(?:package|session)".*\ndef ([a-z]\w*)')
STATELESS_FIXTURES = {
    "browser",  # each module opens its own windows
    "postgres",  # each test creates its own database
    "furnished",  # a test that changes it fails
}


def imported_test_modules(source: str) -> list[str]:
    if not MAY_IMPORT_A_TEST.search(source):
        return []
    return [name for _, name in qualified_names(source) if TEST_MODULE.search(name)]


def unseeded_randomness(source: str) -> list[str]:
    if not MAY_USE_RANDOMNESS.search(source):
        return []
    names = {name for _, name in qualified_names(source)}
    uses = [name for name in names if name in UNSEEDED or name.startswith("secrets.")]
    for node in syntax_nodes(source):
        match node:
            case ast.Call(ast.Name("Random") | ast.Attribute(attr="Random"), [], []):
                uses.append("Random()")
    return sorted(uses)


def test_nothing_imports_from_a_conftest_or_a_test_module() -> None:
    imports = {file: names for file in SOURCES if (names := imported_test_modules(SOURCES[file]))}
    assert imports == {}, "move the shared code to tests/support"


def test_no_state_is_shared_between_modules() -> None:
    """Which modules run on the same worker differs from run to run."""
    names = {name for source in SOURCES.values() for name in WIDE_FIXTURE.findall(source)}
    assert names == STATELESS_FIXTURES, 'use scope="module"'


def test_random_data_is_seeded() -> None:
    files = [file for file in SOURCES if not MAY_BE_UNSEEDED.match(file)]
    uses = {file: names for file in files if (names := unseeded_randomness(SOURCES[file]))}
    assert uses == {}, "use tests.support.seeded, or random.Random(seed)"


@pytest.mark.parametrize(
    "source",
    [
        "from tests.api.conftest import call",
        "from tests.api import conftest",
        "from tests.api import (\n    requests,\n    test_app,\n)",
        "import tests.api.test_app",
        "def helper():\n    from tests.api.test_app import fail",
    ],
)
def test_an_import_from_a_test_module_is_noticed(source: str) -> None:
    assert imported_test_modules(source)


@pytest.mark.parametrize(
    ("source", "names"),
    [
        ("import os; os.urandom(1)", ["os.urandom"]),
        ("from uuid import uuid4", ["uuid.uuid4"]),
        ("from secrets import token_hex", ["secrets.token_hex"]),
        ("import random; random.choice('ab')", ["random.choice"]),
        ("from random import Random, shuffle", ["random.shuffle"]),
        ("from random import Random\nRandom()", ["Random()"]),
        ("import random; random.Random(1).choice('ab')", []),
    ],
)
def test_unseeded_randomness_is_noticed(source: str, names: list[str]) -> None:
    assert unseeded_randomness(source) == names
