"""Each commit is a newer version than the one before, wherever it is built."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PROGRAM = "tests/tools/release/version.py"
FILES = (PROGRAM, "aeorsync/__init__.py")


def version(folder: Path) -> str:
    code = f"import runpy; print(runpy.run_path({PROGRAM!r})['version']())"
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=folder, check=True, capture_output=True, text=True
    )
    return done.stdout.strip()


def git(folder: Path, *arguments: str) -> None:
    who = ["-c", "user.name=Ada", "-c", "user.email=ada@example.org"]
    subprocess.run(["git", *who, *arguments], cwd=folder, check=True, capture_output=True)


def copied(folder: Path) -> Path:
    """What a build needs to know its version."""
    for name in FILES:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    return folder


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A repository with two commits."""
    made = copied(tmp_path / "checkout")
    git(made, "init", "--quiet")
    git(made, "add", ".")
    for text in ("first", "second"):
        git(made, "commit", "--quiet", "--allow-empty", "-m", text)
    return made


def test_each_commit_is_newer_than_the_one_before(checkout: Path, tmp_path: Path) -> None:
    assert version(checkout) == "0.1.2"
    git(checkout, "commit", "--quiet", "--allow-empty", "-m", "third")
    assert version(checkout) == "0.1.3"
    git(tmp_path, "clone", "--quiet", str(checkout), "clone")
    assert version(tmp_path / "clone") == "0.1.3"


def test_where_nobody_can_count_it_is_the_version_of_the_package(
    checkout: Path, tmp_path: Path
) -> None:
    git(tmp_path, "clone", "--quiet", "--depth", "1", checkout.as_uri(), "shallow")
    assert version(tmp_path / "shallow") == "0.1.0"
    # An archive that somebody unpacked in a repository of their own.
    assert version(copied(checkout / "unpacked")) == "0.1.0"


def test_a_checkout_and_a_build_without_git_tell_the_recorded_version(checkout: Path) -> None:
    subprocess.run([sys.executable, PROGRAM], cwd=checkout, check=True)
    code = "import aeorsync; print(aeorsync.__version__)"
    assert subprocess.check_output([sys.executable, "-c", code], cwd=checkout) == b"0.1.2\n"
    shutil.rmtree(checkout / ".git")
    assert version(checkout) == "0.1.2"
