"""Deliberate defects: does a test notice each of them?

    tests/mutants/*.toml    defects: the file, the function, an expression or statement in it and
                            its replacement, the promise it breaks, and the tests meant to notice
    a copy of the tree      where each is made, alone; this folder is never touched
    caught                  a test fails with the defect, and the same test passes without it
    survived                the tests named pass, and so does everything in their folders (with
                            --whole: everything there is)

Code is compared as syntax trees, so formatting, comments and names of files and classes do not
matter to a defect.

Exit codes: 0 all were caught, 1 some survived, 2 a defect does not fit the code (any more).
"""

import argparse
import ast
import json
import os
import re
import shutil
import signal
import subprocess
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

ROOT = Path(__file__).resolve().parents[2]
TABLES = ROOT / "tests" / "mutants"
PAGE = TABLES / "README.md"
COPIED = ("aeorsync", "tests", "scripts", "docs", "systemd", "monitoring")
COPIED_FILES = (
    "pyproject.toml",
    "requirements.lock",
    "README.md",
    "CONTRIBUTING.md",
    "CHANGELOG.md",
    "LICENSE",
)
_FAILED = re.compile(r"^(?:FAILED|ERROR) (tests/.+?)(?: - .*)?$", re.MULTILINE)
_PASSED, _FAILING = 0, 1
_RUNNING: set[int] = set()
"""Process groups of the tests that run."""
_LAST = re.compile(r"^Last result: .*", re.MULTILINE)
_TEST_S = 90
_RUN_S = 600


@dataclass(frozen=True, slots=True)
class Mutant:
    """A deliberate defect.

    Attributes:
        name: Short, unique.
        promise: The promise it breaks, in one sentence.
        file: Path from the top of the tree.
        find: An expression or a statement that is there exactly once.
        replace: The expression, or the statements, in its place.
        tests: Those meant to notice, as pytest takes them.
        function: Name of the function, without its class; empty when it is in none.
        also: More of these changes, where one is not enough: function, find, replace.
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
    """What became of a defect.

    Attributes:
        name: Of the defect.
        promise: Which one it breaks.
        caught_by: The test that failed first; None when it survived.
        was_named: Whether that is one of those meant to notice.
        seconds: How long it took.
    """

    name: str
    promise: str
    caught_by: str | None
    was_named: bool
    seconds: float


class DriftError(Exception):
    """A defect does not fit the code."""


def load(folder: Path = TABLES) -> list[Mutant]:
    """All defects of a folder of tables."""
    mutants = [
        Mutant(**row)
        for table in sorted(folder.glob("*.toml"))
        for row in tomllib.loads(table.read_text())["mutant"]
    ]
    names = [mutant.name for mutant in mutants]
    if len(names) != len(set(names)):
        raise DriftError("two defects have one name")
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


def changed(mutant: Mutant, root: Path = ROOT) -> ast.Module:
    """Returns the syntax tree of the file with the defect in it.

    Raises:
        DriftError: What it replaces is not there exactly once.
    """
    tree = ast.parse((root / mutant.file).read_text())
    for function, find, replace in [(mutant.function, mutant.find, mutant.replace), *mutant.also]:
        change = _Replacement(find, replace)
        for node in [*_named(tree, function)] if function else [tree]:
            change.visit(node)
        if change.count != 1:
            place = f"{function or 'the module'} of {mutant.file}"
            raise DriftError(f"{mutant.name}: `{find}` is {change.count} times in {place}")
    return tree


def _named(node: ast.AST, name: str) -> Iterator[ast.AST]:
    """The functions and classes of a name, however deep they lie."""
    if getattr(node, "name", None) == name:
        yield node
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):
            yield from _named(child, name)


def broken(mutant: Mutant, root: Path = ROOT) -> str:
    """Returns the file with the defect in it.

    Raises:
        DriftError: It does not fit, or the result is no Python.
    """
    text = ast.unparse(changed(mutant, root))
    try:
        compile(text, mutant.file, "exec")
    except SyntaxError as error:
        raise DriftError(f"{mutant.name}: {error}") from error
    return text


def failing(root: Path, tests: Sequence[str]) -> str | None:
    """Returns the first test of a copy that fails, None when all pass.

    Raises:
        DriftError: They could not be run at all.
    """
    words = [sys.executable, "-m", "pytest", "-x", "-q", "-rfE", "-p", "no:cacheprovider"]
    words += [f"--timeout={_TEST_S}", f"--basetemp={root / 'temporary'}", *tests]
    # The package that is installed is the sound one: the copy has to come first.
    environment = {**os.environ, "PYTHONPATH": str(root)}
    with (root / "output.txt").open("w") as output:
        process = subprocess.Popen(
            words,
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
    except subprocess.TimeoutExpired:
        return f"{' '.join(tests)} (never ended)"
    finally:
        _end(process.pid)
        process.wait()
    if code == _PASSED:
        return None
    told = (root / "output.txt").read_text(errors="replace")
    found = _FAILED.search(told)
    if code == _FAILING and found is not None:
        return found[1]
    raise DriftError(f"{' '.join(tests)} cannot be run:\n{told[-2000:]}")


def _end(group: int) -> None:
    """End a run of pytest, and every process that it left behind."""
    with suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)
    _RUNNING.discard(group)


def judge(mutant: Mutant, sound: Path, *, whole: bool) -> Verdict:
    """Make one defect in a copy of a sound tree and see which test notices."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory(dir=sound.parent) as name:
        root = Path(name)
        shutil.copytree(sound, root, dirs_exist_ok=True)
        (root / mutant.file).write_text(broken(mutant, sound))
        for tests in _stages(mutant, whole=whole):
            caught = failing(root, tests)
            if caught is not None:
                break
    seconds = round(time.monotonic() - began, 1)
    return Verdict(mutant.name, mutant.promise, caught, tests == mutant.tests, seconds)


def _stages(mutant: Mutant, *, whole: bool) -> Iterator[list[str]]:
    """What is run: the tests named, their folders, everything."""
    yield mutant.tests
    folders = sorted({"/".join(test.split("/")[:2]) for test in mutant.tests})
    if folders != mutant.tests:
        yield folders
    if whole:
        # Those of the house read the source, which has no comments left.
        yield ["tests", "--ignore=tests/house"]


def judge_all(
    mutants: Sequence[Mutant], sound: Path, workers: int, *, whole: bool
) -> list[Verdict]:
    """Judge many defects, a few at a time; say each on stderr as it comes.

    Raises:
        DriftError: One does not fit, or a test fails without it.
    """

    def judge_one(mutant: Mutant) -> Verdict:
        verdict = judge(mutant, sound, whole=whole)
        print(f"{verdict.seconds:6.1f} s  {mutant.name}: {_told(verdict)}", file=sys.stderr)
        return verdict

    with ThreadPoolExecutor(workers) as pool:
        try:
            verdicts = list(pool.map(judge_one, mutants))
        except BaseException:
            pool.shutdown(wait=False, cancel_futures=True)
            for group in tuple(_RUNNING):
                _end(group)
            raise
    # A test that fails anyway has noticed nothing.
    caught = {verdict.caught_by for verdict in verdicts if verdict.caught_by is not None}
    again = sorted(test for test in caught if not test.endswith(")"))
    failed = failing(sound, again) if again else None
    if failed is not None:
        raise DriftError(f"{failed} fails without any defect")
    return verdicts


def _told(verdict: Verdict) -> str:
    if verdict.caught_by is None:
        return "SURVIVED"
    return verdict.caught_by + ("" if verdict.was_named else "  (not one of those named)")


def _commit() -> str:
    """Short name of the commit that is checked out."""
    asked = ["git", "rev-parse", "--short", "HEAD"]
    done = subprocess.run(asked, cwd=ROOT, capture_output=True, text=True, check=True)
    return done.stdout.strip()


def record(page: str, verdicts: Sequence[Verdict], commit: str) -> str:
    """Returns the page with this result as the last one; ``commit`` is what was broken."""
    caught = sum(verdict.caught_by is not None for verdict in verdicts)
    seconds = sum(verdict.seconds for verdict in verdicts)
    work = f"{caught} of {len(verdicts)} caught, {seconds:.0f} s of work"
    return _LAST.sub(f"Last result: {work} ({datetime.now(UTC):%Y-%m-%d}, {commit}).", page)


def main() -> int:
    # So that the copies go also when somebody ends it.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    arguments = _arguments()
    try:
        chosen = _chosen(load(arguments.table), arguments.only)
        if arguments.list:
            for mutant in chosen:
                print(f"{mutant.name}: {mutant.promise}")
            return 0
        commit = _commit() if arguments.write else ""
        with tempfile.TemporaryDirectory(prefix="aeorsync-mutants-") as work:
            # People may go on working in this folder meanwhile.
            sound = Path(work) / "sound"
            for name in COPIED:
                shutil.copytree(ROOT / name, sound / name)
            for name in COPIED_FILES:
                shutil.copy2(ROOT / name, sound / name)
            verdicts = judge_all(chosen, sound, arguments.workers, whole=arguments.whole)
    except DriftError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    if arguments.write:
        PAGE.write_text(record(PAGE.read_text(), verdicts, commit))
    return _report(verdicts, arguments)


def _chosen(mutants: Sequence[Mutant], only: Sequence[str] | None) -> Sequence[Mutant]:
    unknown = set(only or ()) - {mutant.name for mutant in mutants}
    if unknown:
        raise DriftError(f"no such defect: {', '.join(sorted(unknown))}")
    chosen = [mutant for mutant in mutants if not only or mutant.name in only]
    for mutant in chosen:
        broken(mutant)
    return chosen


def _report(verdicts: Sequence[Verdict], arguments: argparse.Namespace) -> int:
    survivors = [verdict.name for verdict in verdicts if verdict.caught_by is None]
    if arguments.json:
        told: dict[str, Any] = {"verdicts": list(map(asdict, verdicts)), "survivors": survivors}
        print(json.dumps(told, indent=1))
    else:
        print(f"{len(verdicts) - len(survivors)} of {len(verdicts)} caught")
    return 1 if survivors else 0


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/mutants", description="Deliberate defects: does a test notice them?"
    )
    parser.add_argument("--only", action="append", metavar="NAME", help="this one; repeatable")
    parser.add_argument("--list", action="store_true", help="say what there is, and run nothing")
    parser.add_argument("--json", action="store_true", help="tell the result as JSON")
    parser.add_argument("--write", action="store_true", help="record the result in tests/mutants")
    parser.add_argument("--whole", action="store_true", help="try all tests before giving up")
    parser.add_argument("--workers", type=int, default=os.cpu_count() or 1, help="side by side")
    parser.add_argument("--table", type=Path, default=TABLES, help="folder of tables")
    arguments = parser.parse_args()
    if arguments.write and arguments.only:
        parser.error("--write is for all defects, not for some")
    return arguments


if __name__ == "__main__":
    sys.exit(main())
