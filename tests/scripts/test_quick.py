"""`./scripts/test --quick` runs in-process tests of every package and needs only pip packages."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.plugins.quick import TESTS, is_collected
from tools.install_options import install_options

ROOT = TESTS.parent
FILES = [path for path in TESTS.rglob("test_*.py") if is_collected(path)]


def run_pytest(*arguments: str) -> str:
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout


def test_the_quick_run_needs_no_node_js_browser_or_proxy() -> None:
    assert install_options([str(path) for path in FILES]) == ["--pytest"]


@pytest.mark.parametrize(("options", "is_listed"), [(["--quick"], False), ([], True)])
def test_only_the_quick_run_leaves_out_an_excluded_folder(
    options: list[str], *, is_listed: bool
) -> None:
    listed = run_pytest(*options, "--collect-only", "tests/client")
    assert "tests/client/test_call.py" in listed
    assert ("tests/client/calls/" in listed) == is_listed


SAMPLE = """
import subprocess, pytest
@pytest.fixture(scope="module")
def program(): subprocess.run(["true"])
def test_in_process(): pass
@pytest.mark.starts_process
def test_marked(): subprocess.run(["true"])
def test_unmarked(): subprocess.run(["true"])
def test_unmarked_fixture(program): pass
"""


@pytest.mark.parametrize(
    ("options", "summary"),
    [
        (["--quick"], "1 failed, 1 passed, 1 deselected, 1 error"),
        ([], "1 failed, 2 passed, 1 error"),
    ],
)
def test_a_test_that_starts_a_process_is_deselected_if_marked_and_fails_if_not(
    tmp_path: Path, options: list[str], summary: str
) -> None:
    for folder in ("support/plugins", "core"):
        (tmp_path / folder).mkdir(parents=True)
    shutil.copy(TESTS / "support/plugins/quick.py", tmp_path / "support/plugins")
    (tmp_path / "core/test_sample.py").write_text(SAMPLE)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "support.plugins.quick", *options],
        cwd=tmp_path,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout.splitlines()[-1].startswith(summary)
    assert "Add @pytest.mark.starts_process" in done.stdout
