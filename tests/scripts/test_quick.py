"""`./scripts/test --quick` runs in-process tests of every package and needs only pip packages."""

import subprocess
import sys

import pytest

from tests.support.quick import TESTS, is_collected
from tests.tools.install_options import install_options

ROOT = TESTS.parent
FILES = [path for path in TESTS.rglob("test_*.py") if is_collected(path)]


def run_pytest(*arguments: str) -> str:
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout


def test_the_quick_run_needs_no_node_js_browser_or_proxy() -> None:
    assert install_options([str(path) for path in FILES]) == ["--pytest"]


@pytest.mark.parametrize(("options", "result"), [(["--quick"], "1 skipped"), ([], "1 passed")])
def test_only_the_quick_run_skips_a_test_that_starts_a_process(
    options: list[str], result: str
) -> None:
    test = "tests/runtime/concurrency/test_threads.py::test_a_process_ends_when_its_calls_are_done"
    assert result in run_pytest(*options, test)


@pytest.mark.parametrize(("options", "is_listed"), [(["--quick"], False), ([], True)])
def test_only_the_quick_run_leaves_out_an_excluded_folder(
    options: list[str], *, is_listed: bool
) -> None:
    listed = run_pytest(*options, "--collect-only", "tests/client")
    assert "tests/client/test_call.py" in listed
    assert ("tests/client/calls/" in listed) == is_listed
