"""Atomic writes leave the old or the new content, and sync in the required order."""

import os
import stat
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.runtime import durable
from aeorsync.system import files


@pytest.mark.parametrize(("umask", "given"), [(0, {}), (0o777, {"mode": 0o644})])
def test_write_once_replaces_the_file_and_sets_its_mode_regardless_of_umask(
    tmp_path: Path, umask: int, given: dict[str, int]
) -> None:
    path = tmp_path / "key"
    path.write_bytes(b"old")
    old = os.umask(umask)
    try:
        durable.write_atomically(path, b"secret", **given)
    finally:
        os.umask(old)
    assert path.read_bytes() == b"secret"
    assert stat.S_IMODE(path.stat().st_mode) == given.get("mode", 0o600)
    assert list(tmp_path.iterdir()) == [path]


def test_a_link_is_replaced_and_not_followed(tmp_path: Path) -> None:
    target = tmp_path / "target"
    target.write_bytes(b"mine")
    link = tmp_path / "link"
    link.symlink_to(target)
    durable.write_atomically(link, b"new")
    assert not link.is_symlink()
    assert target.read_bytes() == b"mine"


@pytest.mark.parametrize("step", ["fchmod", "write", "fdatasync", "replace"])
def test_a_failure_before_the_rename_leaves_the_old_file_alone(
    step: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "file"
    durable.write_atomically(path, b"old")
    monkeypatch.setattr(os, step, Mock(side_effect=OSError(28, "No space left on device")))
    with pytest.raises(OSError, match="No space"):
        durable.write_atomically(path, b"new")
    assert path.read_bytes() == b"old"
    assert list(tmp_path.iterdir()) == [path]


def test_data_is_synced_before_the_rename_and_the_directory_after_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps = Mock()
    for name in ("write", "fdatasync", "replace", "fsync"):
        getattr(steps, name).side_effect = getattr(os, name)
        monkeypatch.setattr(os, name, getattr(steps, name))
    durable.write_atomically(tmp_path / "file", b"new")
    assert [name for name, *_ in steps.mock_calls] == ["write", "fdatasync", "replace", "fsync"]


def test_append_continues_after_a_short_write(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = os.write
    monkeypatch.setattr(os, "write", lambda descriptor, data: real(descriptor, data[:3]))
    with (tmp_path / "pack").open("wb") as pack:
        durable.append(pack.fileno(), b"0123456789")
        durable.append(pack.fileno(), bytearray(b"abcd"))
        durable.append(pack.fileno(), b"")
        files.sync_file(pack.fileno())
    assert (tmp_path / "pack").read_bytes() == b"0123456789abcd"


def test_syncing_a_non_directory_fails(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"")
    durable.sync_folder(tmp_path)
    with pytest.raises(NotADirectoryError):
        durable.sync_folder(tmp_path / "file")


def test_start_writing_changes_no_content_and_never_fails(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(b"x" * 100_000)
    descriptor = os.open(path, os.O_RDWR)
    try:
        files.start_writeback(descriptor, 0, 100_000)
        files.start_writeback(descriptor, 50_000, 1 << 30)
    finally:
        os.close(descriptor)
    files.start_writeback(descriptor, 0, 10)
    assert path.read_bytes() == b"x" * 100_000


def test_folders_are_created_with_their_parents_and_synced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[Path] = []
    monkeypatch.setattr(durable, "sync_folder", synced.append)
    path = tmp_path / "a/b/c"
    durable.make_folders(path, mode=0o700)
    assert stat.S_IMODE(path.stat().st_mode) == 0o700
    assert synced == [tmp_path, tmp_path / "a", tmp_path / "a/b"]
    durable.make_folders(path)
    assert len(synced) == 3
