"""`./scripts/test --windows` fails if either suite fails, and a plain run does not need Wine."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.windows.wine import WINE_VARIABLE

ROOT = Path(__file__).parents[2]
TOOLS = "tools/windows"

FAKE_ISOLATE = """
case $* in
  *pytest*tests/system*) echo system; exit "$SYSTEM_CODE" ;;
  *pytest*tests/windows*) echo windows; exit "$WINDOWS_CODE" ;;
esac
"""


def run_with_fake_suites(
    folder: Path, codes: tuple[int, int], *arguments: str
) -> tuple[int, list[str]]:
    """Return the runner's exit code and the suites that it ran, given their exit codes."""
    fakes = {f"{TOOLS}/install": "", f"{TOOLS}/isolate": FAKE_ISOLATE, ".venv/bin/python": ""}
    for name, script in fakes.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"#!/bin/sh\n{script}")
        (folder / name).chmod(0o755)
    done = subprocess.run(
        [shutil.copy(ROOT / TOOLS / "run", folder / TOOLS), *arguments],
        env=os.environ | {"SYSTEM_CODE": str(codes[0]), "WINDOWS_CODE": str(codes[1])},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout.split()


@pytest.mark.parametrize("codes", [(0, 0), (1, 0), (0, 1), (5, 0), (0, 5)], ids=str)
def test_both_suites_run_and_both_must_pass(tmp_path: Path, codes: tuple[int, int]) -> None:
    assert run_with_fake_suites(tmp_path, codes) == (int(any(codes)), ["system", "windows"])


def test_a_selection_must_match_a_test_in_at_least_one_suite(tmp_path: Path) -> None:
    assert run_with_fake_suites(tmp_path, (5, 0), "-k", "lock")[0] == 0
    assert run_with_fake_suites(tmp_path, (5, 5), "-k", "lock")[0] == 1


def test_a_path_selects_its_suite(tmp_path: Path) -> None:
    assert run_with_fake_suites(tmp_path, (1, 0), "tests/windows/test_x.py") == (0, ["windows"])
    assert run_with_fake_suites(tmp_path, (0, 0), "tests/core") == (2, [])


def test_a_plain_run_neither_collects_nor_skips_the_tests_that_need_wine() -> None:
    environment = {name: value for name, value in os.environ.items() if name != WINE_VARIABLE}
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "tests/windows"]
    done = subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED, done.stdout
    assert "skipped" not in done.stdout
