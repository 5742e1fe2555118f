"""The simulated restrictions of Windows and macOS, and the contract checks on them."""

import os
import stat
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest

from aeorsync.system import files, volumes
from aeorsync.system.checking import (
    Check,
    NotSupportedError,
    find_checks,
)
from aeorsync.system.interface.files import (
    ExchangeUnsupportedError,
    FileDescriptor,
    FileInUseError,
    ImpossibleNameError,
    ModesUnsupportedError,
)
from tests.support.restricted import programs
from tests.support.restricted.layer import restricting
from tests.support.restricted.systems import MACOS, SYSTEMS, WINDOWS

CHECKS = [one for one in find_checks() if one.part in {"changes", "files", "volumes"}]
LACKING = {
    "macos": {
        "changes-access_watch_reports_the_first_access",
        "volumes-sync",
    },
    "windows": {
        "changes-access_watch_reports_the_first_access",
        "files-attributes",
        "files-exchange",
        "files-modes",
        "files-symlinks_are_not_followed",
        "volumes-sync",
    },
}
"""The checks that must report "not supported" on each simulated system."""


@pytest.fixture
def windows(tmp_path: Path) -> Iterator[int]:
    with restricting(WINDOWS, tmp_path), FileDescriptor(files.open_directory(tmp_path)) as top:
        yield top


@pytest.mark.parametrize("system", SYSTEMS)
@pytest.mark.parametrize("check", CHECKS, ids=[f"{one.part}-{one.name}" for one in CHECKS])
def test_a_restricted_system_keeps_the_contract(check: Check, system: str, tmp_path: Path) -> None:
    is_lacking = f"{check.part}-{check.name}" in LACKING[system]
    outcome = pytest.raises(NotSupportedError) if is_lacking else nullcontext()
    with restricting(SYSTEMS[system], tmp_path), outcome:
        check.function(tmp_path)


def test_only_the_given_tree_is_restricted(tmp_path: Path) -> None:
    for name in ("win", "winter"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "file").touch()
    with restricting(WINDOWS, tmp_path / "win"):
        assert files.stat(tmp_path / "win/FILE")
        with pytest.raises(FileNotFoundError):
            files.stat(tmp_path / "winter/FILE")
    with pytest.raises(FileNotFoundError):
        files.stat(tmp_path / "win/FILE")


def test_windows_has_no_modes_symlinks_attributes_exchange_or_nanoseconds(windows: int) -> None:
    with FileDescriptor(files.create("a", windows, mode=0o755)) as file:
        files.set_times(file, 1_000_000_199)
        assert (files.fstat(file).st_mode & 0o111, files.fstat(file).st_mtime_ns % 1000) == (
            0,
            100,
        )
        with pytest.raises(ModesUnsupportedError):
            files.set_mode(file, 0o755)
        with pytest.raises(OSError, match="not supported"):
            files.set_attribute(file, "user.a", b"")
    with pytest.raises(OSError, match="not supported"):
        files.make_symlink("a", "link", windows)
    with pytest.raises(ExchangeUnsupportedError):
        files.exchange("a", "a", windows, windows)


@pytest.mark.parametrize("name", ["a:b", "..\\x", "NUL", "con.txt", "a.", ".."])
def test_windows_refuses_an_impossible_name(windows: int, name: str) -> None:
    assert volumes.name_error(name)
    with pytest.raises(ImpossibleNameError):
        files.make_directory(name, windows)


def test_a_short_alias_opens_the_long_name(windows: int, tmp_path: Path) -> None:
    (tmp_path / "Report for May.docx").touch()
    assert files.real_name("report~1.doc", windows) == "Report for May.docx"
    with pytest.raises(FileExistsError):
        files.create("REPORT~1.DOC", windows)


def test_windows_cannot_rename_a_directory_with_anything_open_below(
    windows: int, tmp_path: Path
) -> None:
    (tmp_path / "d/sub").mkdir(parents=True)
    with (
        FileDescriptor(files.open_directory(tmp_path / "d/sub")),
        pytest.raises(FileInUseError),
    ):
        files.rename_no_replace("d", "e", windows, windows)
    with FileDescriptor(files.open_directory(tmp_path / "d")):
        files.rename_no_replace("d", "e", windows, windows)
    assert (tmp_path / "e/sub").is_dir()


def test_a_file_in_use_allows_only_what_its_program_shares(windows: int, tmp_path: Path) -> None:
    (tmp_path / "f").touch()
    with programs.hold_open(tmp_path / "f", share="r"):
        with FileDescriptor(files.open_to_read("f", windows)) as file:
            assert files.is_open_for_writing(file)
        with pytest.raises(FileInUseError):
            files.remove("f", windows)
    with programs.hold_open(tmp_path / "f", share=""), pytest.raises(FileInUseError):
        files.open_to_read("f", windows)
    files.remove("f", windows)


def test_reading_a_placeholder_downloads_it(windows: int, tmp_path: Path) -> None:
    (tmp_path / "f").write_text("text")
    programs.make_placeholder(tmp_path / "f")
    assert files.is_placeholder(files.stat("f", windows))
    with FileDescriptor(files.open_to_read("f", windows)) as file:
        files.read_at(file, 4, 0)
    assert not files.is_placeholder(files.stat("f", windows))


def test_macos_ignores_case_and_unicode_form(tmp_path: Path) -> None:
    (tmp_path / "Büro").touch()
    with restricting(MACOS, tmp_path):
        assert stat.S_ISREG(files.stat(tmp_path / "bu\u0308ro").st_mode)
    assert os.listdir(tmp_path) == ["Büro"]  # noqa: PTH208
