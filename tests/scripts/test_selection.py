"""Each selection runs the tests that the manual says, and reports how many it deferred."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.checkout import ROOT
from tests.support.folders.git import git
from tests.support.messages import assert_mentions
from tests.support.plugins.selection import directories_for, share_of
from tools.install_options import install_options

MANY = "import pytest\n@pytest.mark.parametrize('n', range(40))\ndef test_many(n): pass\n"
ONE = "def test_one(): pass\n"
FILES = {
    ".gitignore": "__pycache__",
    "pytest.toml": '[pytest]\ntestpaths = ["tests"]\npythonpath = ["."]\n',
    "aeorsync/device/mount/cache.py": "",
    "tests/__init__.py": "",
    "tools/__init__.py": "",
    "tests/api/test_cheap.py": ONE,
    "tests/api/test_unrecorded.py": ONE,
    "tests/api/test_slow.py": MANY + "def test_named(): pass\n",
    "tests/api/accounts/test_access.py": ONE,
    "tests/mount/test_fuse.py": ONE,
    "tests/module_times.txt": """
        2.4 9.0 api/test_cheap.py
        2.6 9.0 api/test_slow.py
        9.0 9.0 api/accounts/test_access.py
        0.1 0.1 mount/test_fuse.py
    """,
    "tests/mutants/one.toml": """
        [[mutant]]
        name = "one"
        promise = ""
        file = ""
        find = ""
        replace = ""
        tests = ["tests/api/test_slow.py::test_named"]
    """,
    ".ci/rotation": "HEAD 0\n",
}
CORE = {"test_cheap.py::test_one", "test_unrecorded.py::test_one", "test_slow.py::test_named"}
SLOW = {f"test_slow.py::test_many[{number}]" for number in range(40)}
ACCESS, MOUNT = "test_access.py::test_one", "test_fuse.py::test_one"
EVERY_TEST = CORE | SLOW | {ACCESS, MOUNT}


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A small repository with the real plugin."""
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    shutil.copytree(ROOT / "tests/support/plugins", tmp_path / "tests/support/plugins")
    for name in ("tests/support/checkout.py", "tools/mutants.py"):
        shutil.copy(ROOT / name, tmp_path / name)
    git(tmp_path, "init")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "-m", "first")
    return tmp_path


def run(clone: Path, *options: str) -> tuple[set[str], str]:
    """Return the tests that passed, and the output."""
    plugins = "xdist.plugin,tests.support.plugins.quick,tests.support.plugins.selection"
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-rp", *options],
        cwd=clone,
        env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": plugins},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    lines = done.stdout.splitlines()
    return {line.rpartition("/")[2] for line in lines if line.startswith("PASSED")}, done.stdout


@pytest.mark.parametrize("workers", ["0", "2"])
def test_a_plain_run_is_the_core_and_counts_the_rest(clone: Path, workers: str) -> None:
    passed, output = run(clone, "-n", workers)
    assert passed == CORE
    assert_mentions(output, "Deferred 42 tests", "./scripts/test --all")


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--all"], EVERY_TEST),
        (["--all", "--without-core"], EVERY_TEST - CORE),
        (["tests/mount", "-n", "2"], {MOUNT}),
    ],
)
def test_all_and_a_path_defer_nothing(clone: Path, options: list[str], expected: set[str]) -> None:
    passed, output = run(clone, *options)
    assert passed == expected
    assert "Deferred" not in output


def test_four_landings_run_each_rotating_test_exactly_once(clone: Path) -> None:
    always, shares = CORE | {ACCESS}, []
    for share in range(4):
        (clone / ".ci/rotation").write_text(f"HEAD {share}\n")
        passed, output = run(clone, "--landing")
        assert always < passed
        assert_mentions(output, f"Deferred {len(EVERY_TEST - passed)} tests", ".ci/run --all")
        shares += passed - always
    assert sorted(shares) == sorted(EVERY_TEST - always)


def test_a_moved_module_keeps_the_shares_of_its_tests() -> None:
    assert [
        name for name in SLOW if share_of(f"tests/a/{name}") != share_of(f"tests/b/{name}")
    ] == []


def test_a_landing_runs_a_changed_test_in_every_share(clone: Path) -> None:
    (clone / "tests/api/test_slow.py").write_text(MANY.replace("pass", "assert n < 40"))
    assert run(clone, "--landing")[0] >= SLOW


def test_a_landing_says_if_it_cannot_find_the_changed_tests(clone: Path) -> None:
    (clone / ".ci/rotation").write_text("0123456789 1\n")
    passed, output = run(clone, "--landing")
    assert passed > CORE
    assert_mentions(output, "no changed tests", "0123456789")


def test_changed_adds_the_directory_of_a_changed_package(clone: Path) -> None:
    (clone / "aeorsync/device/mount/cache.py").write_text("SIZE = 1")
    assert run(clone, "--changed")[0] == CORE | {MOUNT}
    git(clone, "commit", "-am", "second")
    assert run(clone, "--changed")[0] == CORE
    assert run(clone, "--changed=HEAD~")[0] == CORE | {MOUNT}


def test_changed_refuses_an_unknown_commit(clone: Path) -> None:
    passed, output = run(clone, "--changed=mian", "-n", "2")
    assert (passed, len(output.strip().splitlines())) == (set(), 1)
    assert_mentions(output, "no commit mian")


@pytest.mark.parametrize("text", ["", "HEAD", "HEAD x", "HEAD 4", "HEAD 1 2"])
def test_a_landing_refuses_a_malformed_rotation(clone: Path, text: str) -> None:
    (clone / ".ci/rotation").write_text(text)
    passed, output = run(clone, "--landing", "-n", "2")
    assert (passed, len(output.strip().splitlines())) == (set(), 1)
    assert_mentions(output, ".ci/rotation", "0 to 3")


@pytest.mark.parametrize(
    ("file", "directories"),
    [
        ("aeorsync/console/static/js/main.js", ["console"]),
        ("aeorsync/system/linux/files.py", ["runtime", "system"]),
        ("aeorsync/errors.py", []),
        ("docs/guide/install.md", ["nodes/documentation"]),
        ("LICENSE", []),
    ],
)
def test_a_changed_file_selects_its_directories(file: str, directories: list[str]) -> None:
    assert directories_for([file]) == directories


@pytest.mark.parametrize(
    ("arguments", "options"),
    [
        ([], ["--pytest"]),
        (["-k", "merge"], ["--pytest"]),
        (["--all"], ["--test"]),
        (["--landing", "--ignore=tests/folder"], ["--test"]),
    ],
)
def test_the_core_installs_only_pip_packages(arguments: list[str], options: list[str]) -> None:
    assert install_options(arguments) == options
