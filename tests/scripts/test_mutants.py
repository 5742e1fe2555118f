"""`./scripts/mutants` rejects invalid mutants and reports the survivors."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tools import mutants

ROOT = Path(__file__).parents[2]
SUMS = "def larger(a, b):\n    return max(a, b)\n"
TEST = "from aeorsync.sums import larger\ndef test_it():\n    assert larger(1, 2) == 2\n"
TABLE = """
[[mutant]]
name = "harmless"
promise = "Nothing is broken by another order."
file = "aeorsync/sums.py"
function = "larger"
find = "max(a, b)"
replace = "max(b, a)"
tests = ["tests/sums"]

[[mutant]]
name = "smaller"
promise = "It is the larger one."
file = "aeorsync/sums.py"
find = "return max(a, b)"
replace = "return a"
tests = ["tests/sums/test_sums.py"]
"""


def run(root: Path, table: str, *words: str) -> subprocess.CompletedProcess[str]:
    """Run the script in a tree of one function and one test."""
    assert all((ROOT / name).exists() for name in (*mutants.COPIED, *mutants.COPIED_FILES))
    for name in (*mutants.COPIED, "tests/sums", "tests/mutants"):
        (root / name).mkdir()
    files = dict.fromkeys((*mutants.COPIED_FILES, "aeorsync/__init__.py"), "")
    files |= {"aeorsync/sums.py": SUMS, "tests/sums/test_sums.py": TEST}
    for name, text in (files | {"tests/mutants/some.toml": table}).items():
        (root / name).write_text(text)
    copy = shutil.copy(ROOT / "tools/mutants.py", root / "tools")
    plugins = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "pytest_timeout"}
    return subprocess.run(
        [sys.executable, copy, *words],
        env=os.environ | plugins,
        capture_output=True,
        text=True,
        check=False,
    )


def test_recording_updates_only_the_last_result_line_of_the_page() -> None:
    verdicts = [
        mutants.Verdict("one", "It holds.", by, was_named=True, seconds=2.0)
        for by in ("a test", None)
    ]
    before = mutants.PAGE.read_text().splitlines()
    after = mutants.record(mutants.PAGE.read_text(), verdicts, "abc1234").splitlines()
    (changed,) = [new for old, new in zip(before, after, strict=True) if old != new]
    assert changed.startswith("Last result: 1 of 2 caught, 4 s of work (")


def test_mutant_that_does_not_match_the_source_is_an_error(tmp_path: Path) -> None:
    done = run(tmp_path, TABLE.replace('find = "max(a, b)"', 'find = "min(a, b)"'))
    assert done.returncode == 2
    assert "harmless: `min(a, b)` is 0 times in larger" in done.stderr


@pytest.mark.parametrize(
    ("replacement", "message"),
    [
        ("max(a, c)", "harmless: undefined name c"),
        ("a.renamed", "fails on an unknown name: AttributeError"),
    ],
)
def test_mutant_that_uses_an_unknown_name_is_an_error_and_not_a_catch(
    tmp_path, replacement, message
):
    done = run(tmp_path, TABLE.replace("max(b, a)", replacement), "--only", "harmless")
    assert done.returncode == 2
    assert message in done.stderr


def test_mutants_are_applied_to_a_copy_and_survivors_are_reported(
    tmp_path: Path,
) -> None:
    done = run(tmp_path, TABLE, "--json")
    assert done.returncode == 1, done.stderr
    told = json.loads(done.stdout)
    assert told["survivors"] == ["harmless"]
    harmless, smaller = told["verdicts"]
    assert harmless["caught_by"] is None
    assert smaller["caught_by"] == "tests/sums/test_sums.py::test_it"
    assert smaller["was_named"]
    assert (tmp_path / "aeorsync/sums.py").read_text() == SUMS


def test_running_out_of_time_is_an_error_and_not_a_catch(tmp_path, monkeypatch):
    (tmp_path / "test_slow.py").write_text("import time\ndef test_it():\n    time.sleep(60)\n")
    monkeypatch.setattr(mutants, "_RUN_S", 0)
    with pytest.raises(mutants.DriftError, match="did not finish"):
        mutants.first_failure(tmp_path, ["test_slow.py"])
