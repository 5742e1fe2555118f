"""`aeorsync check-system`: its report, its exit code, and what it leaves behind."""

import errno
import json
import os
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync import __version__
from aeorsync.config.values import Exit
from aeorsync.system import checking, fallbacks, files, volumes
from aeorsync.system.linux import rename
from tests.support.commands.in_process import Call
from tests.support.disks.mounts import disk

ALL_CHECKS = checking.find_checks()


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with a telling name and one file."""
    monkeypatch.setattr(fallbacks, "_reasons", {})
    path = tmp_path / "Alice Secret"
    path.mkdir()
    (path / "file").write_bytes(b"mine")
    return path


def select(monkeypatch: pytest.MonkeyPatch, *names: str) -> None:
    """Run only the checks, or the parts, with the given names."""
    chosen = [check for check in ALL_CHECKS if {check.name, check.part} & set(names)]
    monkeypatch.setattr(checking, "find_checks", lambda: chosen)


def failures(output: str) -> dict[str, str]:
    items = json.loads(output)["items"]
    return {item["name"]: item["reason"] for item in items if item["outcome"] == "failed"}


def test_check_system_passes_and_changes_neither_the_folder_nor_settings(
    aeorsync: Call, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    output = aeorsync("check-system", folder).out
    assert sorted(tmp_path.rglob("*")) == [folder, folder / "file"]
    assert (folder / "file").read_bytes() == b"mine"
    assert os.listxattr(folder) == []
    assert output.startswith(f"aeorsync         {__version__}\nsystem           Linux-")
    assert all(check.guarantee in output for check in ALL_CHECKS)
    assert ", 0 failed, " in output
    assert max(map(len, output.splitlines())) < 80
    assert "Alice" not in output


def test_a_failed_check_sets_the_exit_code_and_its_report_contains_no_path(
    aeorsync: Call, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    select(monkeypatch, "replace", "times")
    monkeypatch.setattr(files, "replace", Mock(side_effect=OSError(errno.EIO, f"in {folder}")))
    done = aeorsync("check-system", folder, code=Exit.FAILED)
    assert "FAILED         A rename can replace a file\n" in done.out
    assert "(OSError EIO at checks.files:" in done.out
    assert "1 passed, 1 failed, 0 not supported." in done.out
    assert "Alice" not in done.out + done.err
    assert list(folder.iterdir()) == [folder / "file"]


def test_a_missing_native_call_is_reported_as_a_fallback_and_is_no_failure(
    aeorsync: Call, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    select(monkeypatch, "rename_no_replace", "exchange")
    monkeypatch.setattr(rename, "_renameat2", None)
    output = aeorsync("check-system", folder).out
    assert "not supported  Two files swap their names atomically" in output
    assert "  renameat2      the system lacks it" in output
    report = json.loads(aeorsync("check-system", "--json", folder).out)
    assert [item["outcome"] for item in report["items"]] == ["passed", "not_supported"]
    assert report["fallbacks"] == {"renameat2": "the system lacks it"}


@pytest.mark.parametrize(
    ("check", "function", "broken"),
    [
        ("rename_no_replace", "rename_no_replace", files.replace),
        ("exchange", "exchange", lambda *_: None),
        ("times", "set_times", lambda *_: None),
        ("listing", "list_entries", lambda _: iter(())),
        ("private_entries", "is_private", lambda _: False),
        ("open_writer", "is_open_for_writing", lambda _: True),
        ("inherited_metadata", "set_mode", lambda *_: None),
        (
            "symlinks_are_not_followed",
            "open_to_read",
            lambda name, at: os.open(name, os.O_RDONLY, dir_fd=at),
        ),
    ],
)
def test_the_checks_detect_a_broken_implementation(
    aeorsync: Call,
    folder: Path,
    monkeypatch: pytest.MonkeyPatch,
    check: str,
    function: str,
    broken: Callable[..., object],
) -> None:
    select(monkeypatch, check)
    monkeypatch.setattr(files, function, broken)
    done = aeorsync("check-system", "--json", folder, code=Exit.FAILED)
    assert list(failures(done.out)) == [check]


def test_the_report_is_printed_even_if_the_volume_cannot_be_identified(
    aeorsync: Call, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    select(monkeypatch, "times")
    monkeypatch.setattr(volumes, "capabilities", Mock(side_effect=ValueError(str(folder))))
    assert "file system      unknown: ValueError\n" in aeorsync("check-system", folder).out


def test_an_interrupted_check_removes_its_temporary_folder(
    aeorsync: Call, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    select(monkeypatch, "replace")
    monkeypatch.setattr(files, "replace", Mock(side_effect=KeyboardInterrupt))
    aeorsync("check-system", folder, code=Exit.INTERRUPTED)
    assert list(folder.iterdir()) == [folder / "file"]


@pytest.mark.parametrize("name", ["missing", "file"])
def test_check_system_needs_an_existing_folder(aeorsync: Call, folder: Path, name: str) -> None:
    done = aeorsync("check-system", folder / name, code=Exit.NOT_FOUND)
    assert "no such local folder" in done.err
    assert list(folder.iterdir()) == [folder / "file"]


@pytest.mark.parametrize("kind", ["exfat", "ntfs", "sshfs"])
def test_a_disk_with_fewer_features_fails_no_check(
    aeorsync: Call, tmp_path: Path, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    select(monkeypatch, "files", "volumes", "locks")
    with disk(kind, tmp_path / "disk") as mounted:
        output = aeorsync("check-system", "--json", mounted.path).out
        assert list(mounted.path.iterdir()) == []
    assert "not_supported" in output


def test_the_clone_check_passes_on_btrfs(
    aeorsync: Call, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    select(monkeypatch, "clones")
    with disk("btrfs", tmp_path / "disk") as mounted:
        output = aeorsync("check-system", "--json", mounted.path).out
    assert [item["outcome"] for item in json.loads(output)["items"]] == ["passed"]
