"""Windows and macOS can check out this repository and install the package from it."""

import re
import subprocess
import tomllib
import unicodedata
from collections import Counter

from packaging.requirements import Requirement

from tests.support.checkout import ROOT, repository_files

INVALID_ON_WINDOWS = re.compile(
    r'[<>:"|?*\\\x00-\x1f]|[. ]$|^(con|prn|aux|nul|com\d|lpt\d)(\.|$)', re.IGNORECASE
)


def repository_paths() -> set[str]:
    """Return the relative paths of all files and of their folders."""
    files = [file.relative_to(ROOT) for file in repository_files()]
    return {str(path) for file in files for path in (file, *file.parents[:-1])}


def dependency(name: str) -> Requirement:
    lines = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    return next(one for one in map(Requirement, lines) if one.name == name)


def test_windows_can_check_out_every_file_name() -> None:
    names = {path.rpartition("/")[2] for path in repository_paths()}
    assert [name for name in names if INVALID_ON_WINDOWS.search(name)] == []


def test_no_two_paths_differ_only_in_case_or_unicode_form() -> None:
    counts = Counter(unicodedata.normalize("NFC", path).casefold() for path in repository_paths())
    assert [path for path, count in counts.items() if count > 1] == []


def test_paths_leave_room_for_an_installer_cache_within_260_characters() -> None:
    assert [path for path in repository_paths() if len(path) > 120] == []


def test_the_package_contains_no_symlink() -> None:
    # By default, Git on Windows checks out a symlink as a text file that contains its target.
    package = [file for file in repository_files() if file.is_relative_to(ROOT / "aeorsync")]
    assert [file for file in package if file.is_symlink()] == []


def test_git_on_windows_keeps_lf_line_endings() -> None:
    command = ["git", "-c", "core.autocrlf=true", "cat-file", "--filters", "HEAD:pyproject.toml"]
    assert b"\r" not in subprocess.check_output(command, cwd=ROOT)


def test_uvloop_is_required_everywhere_except_on_windows() -> None:
    marker = dependency("uvloop").marker
    systems = ("linux", "darwin", "win32")
    assert [one for one in systems if marker.evaluate({"sys_platform": one})] == [
        "linux",
        "darwin",
    ]


def test_uvicorn_has_an_upper_bound_because_its_internals_are_used() -> None:
    assert "<" in {one.operator for one in dependency("uvicorn").specifier}
