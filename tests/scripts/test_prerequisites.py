"""A test that lacks a prerequisite is named at the end of a run, or fails it on request."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.checkout import ROOT

MODULES = {
    "test_kinds.py": """
import pytest
@pytest.fixture(scope="module")
def server(): pytest.skip("needs a server")
def test_one(server): pass
def test_two(server): pass
@pytest.mark.skipif(True, reason="needs a disk")
def test_marked(): pass
def test_inside(): pytest.skip("needs a browser")
def test_other_system(): pytest.skip("does not apply: no modes")
def test_fine(): pass
""",
    "test_whole.py": 'import pytest\npytest.importorskip("nowhere", reason="needs a module")',
}


def run_suite(folder: Path, *arguments: str) -> tuple[int, list[str]]:
    """Return the exit code and the lines of a small suite that runs on two workers."""
    shutil.copy(ROOT / "tests/support/plugins/prerequisites.py", folder / "conftest.py")
    for name, source in MODULES.items():
        (folder / name).write_text(source)
    environment = {name: text for name, text in os.environ.items() if "PYTEST" not in name}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "xdist.plugin", "-n", "2", *arguments],
        cwd=folder,
        env=environment | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, [line.strip("= ") for line in done.stdout.splitlines()]


def test_a_run_ends_with_its_skips_and_the_install_command(
    tmp_path: Path,
) -> None:
    code, (*lines, advice, _totals) = run_suite(tmp_path, "-ra")
    assert code == 0
    assert lines[-7:] == [
        "cases that do not apply",
        "1  no modes",
        "skipped for a missing prerequisite",
        "2  needs a server",
        "1  needs a browser",
        "1  needs a disk",
        "1  needs a module",
    ]
    assert os.access(ROOT / advice.split()[-1], os.X_OK)


def test_with_required_prerequisites_only_a_case_that_does_not_apply_is_skipped(
    tmp_path: Path,
) -> None:
    code, lines = run_suite(tmp_path, "--require-prerequisites")
    assert code == 1
    assert lines[-1].startswith("1 failed, 1 passed, 1 skipped, 4 errors")
    assert "A prerequisite is missing: needs a module" in lines
