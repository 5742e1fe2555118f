"""Finds the files and the tests that differ from a commit."""

import ast
import subprocess
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path, PurePosixPath


class UnknownCommitError(Exception):
    """Git does not know the commit, as in a shallow clone."""


@dataclass(frozen=True, slots=True)
class Changes:
    """The differences between a commit and the working copy, including untracked files.

    Attributes:
        files: The paths that were added, changed, moved or deleted.
        definitions: The module and name of each changed definition in a test module.
        cases: The directory and stem of each changed data file, such as a saved script.
    """

    files: frozenset[str] = frozenset()
    definitions: frozenset[tuple[str, str]] = frozenset()
    cases: frozenset[tuple[PurePosixPath, str]] = frozenset()

    def has_test(self, test_id: str) -> bool:
        """Return whether a test has changed, or is named after a changed file in its directory."""
        name, _, parameters = test_id.partition("[")
        module, definition, *_ = name.split("::")
        return (module, definition) in self.definitions or any(
            stem in parameters and directory.is_relative_to(PurePosixPath(module).parent)
            for directory, stem in self.cases
        )


def changes_since(commit: str, root: Path) -> Changes:
    """Compare the working copy with a commit. Moving a test module changes none of its tests.

    Raises:
        UnknownCommitError: The clone lacks the commit.
    """
    former_paths = _former_paths(commit, root)
    definitions, cases = set(), set()
    for name, former in former_paths.items():
        path = PurePosixPath(name)
        if path.parts[0] != "tests" or not (root / path).is_file():
            continue
        if path.match("test_*.py"):
            before = _git(root, "show", f"{commit}:{former}") if former else ""
            changed = changed_definitions(before, (root / path).read_text())
            definitions |= {(name, definition) for definition in changed}
        elif path.suffix in {".json", ".txt"}:
            cases.add((path.parent, path.stem))
    files = {*former_paths, *filter(None, former_paths.values())}
    return Changes(frozenset(files), frozenset(definitions), frozenset(cases))


def _git(root: Path, *words: str) -> str:
    return subprocess.check_output(["git", *words], cwd=root, text=True, stderr=subprocess.PIPE)


def _former_paths(commit: str, root: Path) -> dict[str, str | None]:
    """Return the path that each changed file had in the commit, or None if the file is new."""
    options = ("-z", "--name-status", "--find-renames", "-l0", "--end-of-options")
    try:
        listing = _git(root, "diff", *options, commit, "--")
    except subprocess.CalledProcessError as error:
        raise UnknownCommitError(f"this clone has no commit {commit}") from error
    untracked = _git(root, "ls-files", "-z", "--others", "--exclude-standard")
    paths: dict[str, str | None] = dict.fromkeys(untracked.split("\0")[:-1])
    fields = iter(listing.split("\0")[:-1])
    for status in fields:
        former = next(fields)
        path = next(fields) if status.startswith("R") else former
        paths[path] = None if status == "A" else former
    return paths


def changed_definitions(before: str, now: str) -> set[str]:
    """Return the top-level names whose code differs, or that use such a name.

    A test therefore changes with the fixtures, helpers and tables of cases in its module.
    """
    try:
        old, new = _definitions(before), _definitions(now)
    except SyntaxError:  # pytest reports it, with the file's name
        return set()
    changed = {name for name in new if ast.dump(new[name]) != ast.dump(old[name])}
    uses = {name: _used_names(code) for name, code in new.items()}
    while users := {name for name in uses.keys() - changed if uses[name] & changed}:
        changed |= users
    return set(new) if any(_applies_to_all_tests(name, new[name]) for name in changed) else changed


def _applies_to_all_tests(name: str, code: ast.AST) -> bool:
    keywords = {node.arg for node in ast.walk(code) if isinstance(node, ast.keyword)}
    return name == "pytestmark" or "autouse" in keywords


def _definitions(source: str) -> defaultdict[str, ast.Module]:
    """Return the statements that define each top-level name, except for imports."""
    definitions: defaultdict[str, ast.Module] = defaultdict(ast.Module)
    for statement in ast.parse(source).body:
        match statement:
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                names = {name}
            case ast.Assign([target, *_]) | ast.AnnAssign(target) | ast.AugAssign(target):
                names = _used_names(target)
            case _:
                names = set()
        for name in names:
            definitions[name].body.append(statement)
    return definitions


def _used_names(code: ast.AST) -> set[str]:
    """Return the variables in some code, and its parameters and strings, which name fixtures."""
    names = set()
    for node in ast.walk(code):
        match node:
            case ast.Name(name) | ast.arg(name) | ast.Constant(str(name)):
                names.add(name)
    return names
