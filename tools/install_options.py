"""Prints the options of ``scripts/install`` that a test run needs, given the arguments of pytest.

A test file needs a program if the file, one of its ``conftest.py`` files, or a module that these
import from this repository uses the program. The core needs only pip packages.
"""

import ast
import re
import sys
from argparse import ArgumentParser
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from pathlib import Path

from tests.support.plugins import selection
from tests.support.plugins.changes import UnknownCommitError, changes_since

ROOT = Path(__file__).resolve().parents[1]
TESTS = ROOT / "tests"
OWN_PACKAGES = ("benchmarks.", "tests.", "tools.")

USES = {
    "--browser": re.compile(r"^\s*(from|import) playwright\b", re.MULTILINE),
    "--desktop": re.compile(
        r"^\s*(from|import) (PySide6|desktop_notifier)\b|\b[X]vfb\b", re.MULTILINE
    ),
    "--generators": re.compile(r"\.venv[/]generators\b"),
    "--proxies": re.compile(r"\.venv[/]proxies\b"),
}
"""For each option, the source text that shows that a module uses what the option installs.

The brackets keep the patterns from matching this file.
"""

EXCLUDING = ("--deselect", "--ignore", "--ignore-glob")
"""Options of pytest whose value is a path that does not run."""


def install_options(arguments: Sequence[str]) -> list[str]:
    """Return the options of ``scripts/install`` for a run of pytest with these arguments."""
    paths = list(named_paths(arguments)) or paths_beyond_the_core(arguments)
    if TESTS in paths:
        return ["--test"]
    sources = with_imports(file for path in paths for file in loaded_by_pytest(path))
    return ["--pytest", *(option for option, use in USES.items() if any(map(use.search, sources)))]


def named_paths(arguments: Sequence[str]) -> Iterator[Path]:
    """Yield the selected files and folders, also those that do not exist: pytest reports them."""
    for before, argument in pairwise(["", *arguments]):
        path = Path(argument.partition("::")[0]).resolve()
        if argument and before not in EXCLUDING:
            if path == ROOT:
                yield TESTS
            elif path.is_relative_to(TESTS):
                yield path


def paths_beyond_the_core(arguments: Sequence[str]) -> list[Path]:
    """Return the files and folders that the options of `selection` add to the core."""
    parser = ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--all", "--landing", action="store_true")  # both reach every directory
    parser.add_argument("--changed", nargs="?", const="HEAD")
    options, _ = parser.parse_known_args(arguments)
    if options.all:
        return [TESTS]
    if not options.changed:
        return []
    try:
        changes = changes_since(options.changed, ROOT)
    except UnknownCommitError:  # pytest reports it
        return []
    directories = [TESTS / name for name in selection.directories_for(changes.files)]
    return [*directories, *{ROOT / module for module, _ in changes.definitions}]


def loaded_by_pytest(path: Path) -> list[Path]:
    """Return the test files at or below a path, and the places of their ``conftest.py`` files."""
    files = list(path.rglob("test_*.py")) if path.is_dir() else [path]
    folders = {folder for file in files for folder in file.parents if folder.is_relative_to(TESTS)}
    return [*files, *(folder / "conftest.py" for folder in folders)]


def with_imports(files: Iterable[Path]) -> list[str]:
    """Return the source of the files that exist, and of all that they import of our test code."""
    sources: dict[Path, str] = {}
    pending = list(files)
    while pending:
        file = pending.pop()
        if file not in sources and file.is_file():
            sources[file] = file.read_text("utf-8")
            names = [name for name in imported(sources[file]) if name.startswith(OWN_PACKAGES)]
            pending += [ROOT / f"{name.replace('.', '/')}.py" for name in names]
    return list(sources.values())


def imported(source: str) -> Iterator[str]:
    """Yield each dotted name that a source imports and that may be a module."""
    try:
        tree = ast.parse(source)
    except SyntaxError:  # pytest reports it, with the file's name
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


if __name__ == "__main__":
    print(*install_options(sys.argv[1:]))  # noqa: T201
