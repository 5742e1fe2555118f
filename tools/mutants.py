"""Mutation tests: inject defects into the source, one at a time, and check that a test fails.

    tests/mutants/*.toml    the mutants: file, function, the code to find and its replacement,
                            the promise that the defect breaks, and the tests that should fail
    a copy of the tree      each mutant is applied to its own copy; the checkout is never changed
    caught                  a test fails with the mutant, and the same test passes without it
    survived                the named tests pass, and so do all tests in their directories (with
                            --whole: the whole suite)

Code is compared as syntax trees, so formatting and comments do not matter.

Exit codes: 0 all were caught, 1 some survived, 2 a mutant no longer matches the source.
"""

import argparse
import ast
import builtins
import json
import os
import re
import shutil
import signal
import subprocess
import symtable
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
TABLES = ROOT / "tests" / "mutants"
PAGE = TABLES / "README.md"
COPIED = ("aeorsync", "tests", "tools", "benchmarks", "scripts", "docs", "systemd", "monitoring")
COPIED_FILES = (
    "pyproject.toml",
    "requirements.lock",
    "README.md",
    "CONTRIBUTING.md",
    "CHANGELOG.md",
    "LICENSE",
)
_FAILED = re.compile(r"^(?:FAILED|ERROR) (tests/.+?)(?: - .*)?$", re.MULTILINE)
_STALE_NAME = re.compile(r"\b(?:NameError|AttributeError): (?!'NoneType').*")
_PASSED, _FAILING = 0, 1
_RUNNING: set[int] = set()
"""The process groups of the running tests."""
_LAST = re.compile(r"^Last result: .*", re.MULTILINE)
_TEST_S = 90
_RUN_S = 1800


@dataclass(frozen=True, slots=True)
class Mutant:
    """A deliberate defect.

    Attributes:
        name: A short, unique name.
        promise: The promise that the defect breaks, in one sentence.
        file: The path, relative to the top of the checkout.
        find: An expression or a statement that occurs exactly once.
        replace: The expression or statements that replace it.
        tests: The tests that should fail, as pytest arguments.
        function: The enclosing function, without its class. Empty for the whole module.
        also: Further changes, each as function, find and replace.
    """

    name: str
    promise: str
    file: str
    find: str
    replace: str
    tests: list[str]
    function: str = ""
    also: list[tuple[str, str, str]] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of testing one mutant.

    Attributes:
        name: The name of the mutant.
        promise: The promise that the mutant breaks.
        caught_by: The test that failed first, or None if the mutant survived.
        was_named: Whether the mutant names that test.
        seconds: The elapsed time.
    """

    name: str
    promise: str
    caught_by: str | None
    was_named: bool
    seconds: float


class DriftError(Exception):
    """A mutant no longer matches the source."""


def load(folder: Path = TABLES) -> list[Mutant]:
    """Return the mutants of all tables in a directory."""
    mutants = [
        Mutant(**row)
        for table in sorted(folder.glob("*.toml"))
        for row in tomllib.loads(table.read_text())["mutant"]
    ]
    names = [mutant.name for mutant in mutants]
    if len(names) != len(set(names)):
        raise DriftError("two mutants have the same name")
    return mutants


class _Replacement(ast.NodeTransformer):
    """Replaces each occurrence of an expression or a statement, and counts them."""

    def __init__(self, find: str, replace: str) -> None:
        self.count = 0
        self._new: Any
        try:
            self._old: ast.AST = ast.parse(find, mode="eval").body
            self._new = ast.parse(replace, mode="eval").body
        except SyntaxError:
            [self._old] = ast.parse(find).body
            self._new = ast.parse(replace).body
        self._sought = ast.dump(self._old)

    def visit(self, node: ast.AST) -> Any:  # a node, or several statements
        if type(node) is not type(self._old) or ast.dump(node) != self._sought:
            return self.generic_visit(node)
        self.count += 1
        return self._new


def mutated_tree(mutant: Mutant, root: Path = ROOT) -> ast.Module:
    """Return the syntax tree of the mutated file.

    Raises:
        DriftError: The code to replace does not occur exactly once.
    """
    tree = ast.parse((root / mutant.file).read_text())
    for function, find, replace in [(mutant.function, mutant.find, mutant.replace), *mutant.also]:
        change = _Replacement(find, replace)
        for node in [*_definitions(tree, function)] if function else [tree]:
            change.visit(node)
        if change.count != 1:
            place = f"{function or 'the module'} of {mutant.file}"
            raise DriftError(f"{mutant.name}: `{find}` is {change.count} times in {place}")
    return tree


def _definitions(node: ast.AST, name: str) -> Iterator[ast.AST]:
    """Yield the functions and classes with this name, at any depth."""
    if getattr(node, "name", None) == name:
        yield node
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):
            yield from _definitions(child, name)


def mutated_source(mutant: Mutant, root: Path = ROOT) -> str:
    """Return the source of the mutated file.

    Raises:
        DriftError: The mutant does not match, is invalid Python, or uses an undefined name.
    """
    text = ast.unparse(mutated_tree(mutant, root))
    try:
        compile(text, mutant.file, "exec")
    except SyntaxError as error:
        raise DriftError(f"{mutant.name}: {error}") from error
    # Any test would fail on the NameError, and the mutant would count as caught.
    undefined = _undefined_names(text) - _undefined_names((root / mutant.file).read_text())
    if undefined:
        raise DriftError(f"{mutant.name}: undefined name {', '.join(sorted(undefined))}")
    return text


def _undefined_names(source: str) -> set[str]:
    """Return the global names that a module reads but does not define."""
    module = symtable.symtable(source, "<mutant>", "exec")
    defined = {symbol.get_name() for symbol in module.get_symbols() if symbol.is_local()}
    read, scopes = set[str](), [module]
    for scope in scopes:
        read |= {symbol.get_name() for symbol in scope.get_symbols() if symbol.is_global()}
        scopes.extend(scope.get_children())
    return read - defined - set(dir(builtins))


def first_failure(root: Path, tests: Sequence[str]) -> str | None:
    """Run tests in a copy of the tree. Return the first that fails, or None if all pass.

    Raises:
        DriftError: The tests could not be run, or failed on a name that no longer exists.
    """
    command = [sys.executable, "-m", "pytest", "-x", "-q", "-rfE", "-p", "no:cacheprovider"]
    command += [f"--timeout={_TEST_S}", f"--basetemp={root / 'temporary'}", *tests]
    # The copy must take precedence over the installed, unchanged package.
    environment = {**os.environ, "PYTHONPATH": str(root)}
    with (root / "output.txt").open("w") as output:
        process = subprocess.Popen(
            command,
            cwd=root,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    _RUNNING.add(process.pid)
    try:
        code = process.wait(_RUN_S)
    except subprocess.TimeoutExpired as error:
        raise DriftError(f"{' '.join(tests)} did not finish in {_RUN_S} s") from error
    finally:
        _kill_group(process.pid)
        process.wait()
    if code == _PASSED:
        return None
    report = (root / "output.txt").read_text(errors="replace")
    found = _FAILED.search(report)
    if code == _FAILING and found is not None:
        if stale := _STALE_NAME.search(report):
            raise DriftError(f"{found[1]} fails on an unknown name: {stale[0]}")
        return found[1]
    raise DriftError(f"{' '.join(tests)} cannot be run:\n{report[-2000:]}")


def _kill_group(group: int) -> None:
    """Kill a pytest run and every process that it left behind."""
    with suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)
    _RUNNING.discard(group)


def run_mutant(mutant: Mutant, original: Path, *, whole: bool) -> Verdict:
    """Apply one mutant to a copy of the original tree, and find a test that fails."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory(dir=original.parent) as name:
        root = Path(name)
        shutil.copytree(original, root, dirs_exist_ok=True)
        (root / mutant.file).write_text(mutated_source(mutant, original))
        for tests in _stages(mutant, whole=whole):
            caught = first_failure(root, tests)
            if caught is not None:
                break
    seconds = round(time.monotonic() - began, 1)
    return Verdict(mutant.name, mutant.promise, caught, tests == mutant.tests, seconds)


def _stages(mutant: Mutant, *, whole: bool) -> Iterator[list[str]]:
    """Yield the selections to run: the named tests, their directories, the whole suite."""
    yield mutant.tests
    folders = sorted({"/".join(test.split("/")[:2]) for test in mutant.tests})
    if folders != mutant.tests:
        yield folders
    if whole:
        # tests/house reads the source, and the mutated file has lost its comments.
        yield ["tests", "--ignore=tests/house"]


def run_mutants(
    mutants: Sequence[Mutant], original: Path, workers: int, *, whole: bool
) -> list[Verdict]:
    """Test the mutants concurrently, and print each result on stderr.

    Raises:
        DriftError: A mutant does not match, or a test fails without it.
    """

    errors: list[str] = []

    def run_one(mutant: Mutant) -> Verdict | None:
        try:
            verdict = run_mutant(mutant, original, whole=whole)
        except DriftError as error:  # the other mutants still run
            errors.append(f"{mutant.name}: {error}")
            return None
        print(f"{verdict.seconds:6.1f} s  {mutant.name}: {_describe(verdict)}", file=sys.stderr)
        return verdict

    with ThreadPoolExecutor(workers) as pool:
        try:
            verdicts = [verdict for verdict in pool.map(run_one, mutants) if verdict]
        except BaseException:
            pool.shutdown(wait=False, cancel_futures=True)
            for group in tuple(_RUNNING):
                _kill_group(group)
            raise
    # A test that also fails on the original source proves nothing.
    caught = {verdict.caught_by for verdict in verdicts if verdict.caught_by is not None}
    failed = first_failure(original, sorted(caught)) if caught else None
    if failed is not None:
        errors.append(f"{failed} fails without any defect")
    if errors:
        raise DriftError("\n".join(errors))
    return verdicts


def _describe(verdict: Verdict) -> str:
    if verdict.caught_by is None:
        return "SURVIVED"
    return verdict.caught_by + ("" if verdict.was_named else "  (not one of those named)")


def _commit() -> str:
    """Return the abbreviated hash of the current commit."""
    command = ["git", "rev-parse", "--short", "HEAD"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    return done.stdout.strip()


def record(page: str, verdicts: Sequence[Verdict], commit: str) -> str:
    """Return the README with this result, for ``commit``, as the last result."""
    caught = sum(verdict.caught_by is not None for verdict in verdicts)
    seconds = sum(verdict.seconds for verdict in verdicts)
    work = f"{caught} of {len(verdicts)} caught, {seconds:.0f} s of work"
    return _LAST.sub(f"Last result: {work} ({datetime.now(UTC):%Y-%m-%d}, {commit}).", page)


def main() -> int:
    # Remove the copies on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    arguments = _arguments()
    try:
        chosen = _select(load(arguments.table), arguments.only)
        if arguments.list:
            for mutant in chosen:
                print(f"{mutant.name}: {mutant.promise}")
            return 0
        commit = _commit() if arguments.write else ""
        with tempfile.TemporaryDirectory(prefix="aeorsync-mutants-") as work:
            # The checkout may be edited while the tests run.
            original = Path(work) / "original"
            for name in COPIED:
                shutil.copytree(ROOT / name, original / name)
            for name in COPIED_FILES:
                shutil.copy2(ROOT / name, original / name)
            verdicts = run_mutants(chosen, original, arguments.workers, whole=arguments.whole)
    except DriftError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    if arguments.write:
        PAGE.write_text(record(PAGE.read_text(), verdicts, commit))
    return _report(verdicts, arguments)


def _select(mutants: Sequence[Mutant], only: Sequence[str] | None) -> Sequence[Mutant]:
    unknown = set(only or ()) - {mutant.name for mutant in mutants}
    if unknown:
        raise DriftError(f"no such defect: {', '.join(sorted(unknown))}")
    chosen = [mutant for mutant in mutants if not only or mutant.name in only]
    for mutant in chosen:
        mutated_source(mutant)
    return chosen


def _report(verdicts: Sequence[Verdict], arguments: argparse.Namespace) -> int:
    survivors = [verdict.name for verdict in verdicts if verdict.caught_by is None]
    if arguments.json:
        report: dict[str, Any] = {"verdicts": list(map(asdict, verdicts)), "survivors": survivors}
        print(json.dumps(report, indent=1))
    else:
        print(f"{len(verdicts) - len(survivors)} of {len(verdicts)} caught")
    return 1 if survivors else 0


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/mutants", description="Check that the tests detect injected defects."
    )
    parser.add_argument("--only", action="append", metavar="NAME", help="test only this mutant")
    parser.add_argument("--list", action="store_true", help="list the mutants and exit")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    parser.add_argument("--write", action="store_true", help="record the result in tests/mutants")
    parser.add_argument("--whole", action="store_true", help="run the whole suite on survivors")
    parser.add_argument("--workers", type=int, default=os.cpu_count() or 1, help="parallel runs")
    parser.add_argument("--table", type=Path, default=TABLES, help="directory of tables")
    arguments = parser.parse_args()
    if arguments.write and arguments.only:
        parser.error("--write cannot be combined with --only")
    return arguments


if __name__ == "__main__":
    sys.exit(main())
