"""The disks below a Windows volume."""

import struct
from pathlib import Path

import pytest

from aeorsync.system import volumes
from aeorsync.system.checking import opened_directory
from aeorsync.system.interface.volumes import UNKNOWN_DISK
from aeorsync.system.windows import disks, native


def disk_ids(folder: Path) -> frozenset[str]:
    with opened_directory(folder) as directory:
        return volumes.disk_ids(directory)


def test_a_local_volume_names_its_disk(tmp_path: Path) -> None:
    ids = disk_ids(tmp_path)
    is_named = any(one.startswith("disk ") for one in ids)
    assert is_named != (UNKNOWN_DISK in ids)
    assert is_named or native.is_wine()


def test_a_volume_that_spans_two_disks_names_both(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    extents = b"".join(struct.pack("<I4xqq", number, 1 << 20, 1 << 30) for number in (2, 5, 0))
    monkeypatch.setattr(disks, "_read_extents", lambda _: struct.pack("<I4x", 2) + extents)
    assert {one for one in disk_ids(tmp_path) if one.startswith("disk ")} == {"disk 2", "disk 5"}
