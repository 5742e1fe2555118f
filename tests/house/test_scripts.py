"""The scripts follow one pattern, and the lock file covers every dependency."""

import os
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SCRIPTS = sorted(
    path
    for path in (*(ROOT / "scripts").iterdir(), ROOT / ".ci/run")
    if path.is_file() and path.suffix == ""
)


def test_scripts_holds_only_commands_and_at_most_25() -> None:
    files = [path for path in (ROOT / "scripts").iterdir() if path.is_file()]
    assert [path.name for path in files if path not in SCRIPTS] == []
    assert len(files) <= 25


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.name)
def test_script_is_valid_bash_and_executable(script: Path) -> None:
    subprocess.run(["bash", "-n", script], check=True)
    assert os.access(script, os.X_OK)


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.name)
def test_a_script_says_what_it_does_and_stops_at_the_first_failure(script: Path) -> None:
    first, *rest = script.read_text().splitlines()
    comment = [line for line in rest[:4] if line.startswith("# ")]
    assert first == "#!/usr/bin/env bash"
    assert len(comment) >= 2
    assert "set -euo pipefail" in rest


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.name)
def test_a_script_runs_from_any_folder(script: Path) -> None:
    assert 'cd "$(dirname "${BASH_SOURCE[0]}")/.."' in script.read_text()


def test_install_rejects_an_unknown_option(tmp_path: Path) -> None:
    done = subprocess.run(
        [ROOT / "scripts/install", "--tset"], cwd=tmp_path, capture_output=True, check=False
    )
    assert done.returncode == 1
    assert b"--test" in done.stderr


def copy_of_install(folder: Path) -> Path:
    locks = (
        "generated/requirements.txt",
        "generated/package-lock.json",
        "console/package-lock.json",
    )
    sources = ("scripts/install", "aeorsync/__init__.py", "pyproject.toml", "requirements.lock")
    for name in (*sources, *(f"tests/{lock}" for lock in locks)):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    return folder / "scripts/install"


def test_install_refuses_an_old_python_and_says_so(tmp_path: Path) -> None:
    python = tmp_path / "old"
    python.write_text("#!/bin/sh\nexit 1\n")
    python.chmod(0o755)
    environment = os.environ | {"PYTHON": str(python)}
    done = subprocess.run(
        [copy_of_install(tmp_path)], env=environment, capture_output=True, check=False
    )
    assert done.returncode == 1
    assert b"is not Python 3.15 or newer" in done.stderr
    assert not (tmp_path / ".venv").exists()


def locked_groups() -> dict[str, set[str]]:
    groups: dict[str, set[str]] = {}
    group = ""
    for line in (ROOT / "requirements.lock").read_text().splitlines():
        if line.startswith("# group: "):
            group = line.removeprefix("# group: ")
        elif pinned := re.match(r"([a-z0-9-]+)==[^ ]+", line):
            groups.setdefault(group, set()).add(pinned[1])
    return groups


def test_the_lock_pins_every_dependency_of_its_group() -> None:
    pyproject = (ROOT / "pyproject.toml").read_text()
    runtime = re.search(r"^dependencies = \[(.*?)^\]", pyproject, re.DOTALL | re.MULTILINE)
    assert runtime is not None
    names = {name.lower() for name in re.findall(r'"([\w-]+)[\[>]', runtime[1])}
    groups = locked_groups()
    assert names
    assert names <= groups["runtime"]
    assert {"pytest", "hypothesis", "pytest-xdist", "pytest-timeout"} <= groups["test"]
    assert {"ruff", "mypy", "import-linter"} <= groups["check"]
    on_windows = (ROOT / "tests/windows/requirements.in").read_text()
    assert set(re.findall(r"^[\w-]+", on_windows, re.MULTILINE)) == groups["windows"]


def test_every_locked_package_has_a_hash() -> None:
    text = (ROOT / "requirements.lock").read_text()
    blocks = re.split(r"^(?=[a-z0-9])", text, flags=re.MULTILINE)[1:]
    assert len(blocks) > 40
    for block in blocks:
        assert re.search(r"--hash=sha256:[0-9a-f]{64}", block), block


def test_install_check_adds_the_extras_for_the_type_checker_and_nothing_of_the_tests() -> None:
    script = (ROOT / "scripts/install").read_text()
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    wanted = {
        re.split(r"[\[>]", line)[0]
        for line in (*extras["search"], *extras["shared"], *extras["heic"])
    }
    assert set(re.findall(r'^optional="(.*)"', script, re.MULTILINE)[0].split()) == wanted
    groups = re.findall(r"--check\) groups\+=\((.*)\)", script)[0].split()
    assert not {"test", "browser", "generators", "proxies"} & set(groups)


def test_the_default_install_can_search_pdfs_and_has_no_desktop_packages() -> None:
    groups = locked_groups()
    assert "pypdfium2" in groups["runtime"]
    assert {"desktop-notifier", "pyside6-essentials"} <= groups["desktop"] - groups["runtime"]


def test_ci_runs_the_checks_and_both_test_suites() -> None:
    commands = {
        "stage checks ./scripts/check",
        "stage windows ./scripts/test --require-prerequisites --windows $selection",
        # Each of these commands runs the tests that the other two omit.
        "TEST_WORKERS=$(nproc) niceness=10 stage core run_tests",
        "stage beyond-the-core run_tests $selection --without-core --ignore=tests/folder",
        (
            "TEST_WORKERS=$(nproc) stage folders-on-xfs run_tests $selection tests/folder"
            ' --basetemp="$disks/xfs/tests"'
        ),
    }
    lines = (ROOT / ".ci/run").read_text().splitlines()
    assert commands <= {line.strip() for line in lines}
