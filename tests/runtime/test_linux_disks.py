"""Volumes share a disk ID exactly if they share a disk."""

from pathlib import Path

import pytest

from aeorsync.system.linux import mounts


@pytest.mark.parametrize(
    ("device", "disks"),
    [("sda/sda1", {"sda"}), ("sdb", {"sdb"}), ("dm-1", {"sda", "sdb"}), ("missing", set())],
)
def test_partitions_and_mapped_devices_lead_to_their_disks(
    tmp_path: Path, device: str, disks: set[str]
) -> None:
    for folder in "sda/sda1", "sdb/slaves", "dm-0/slaves", "dm-1/slaves":
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "sda/sda1/partition").touch()
    (tmp_path / "dm-0/slaves/sda1").symlink_to(tmp_path / "sda/sda1")
    for name in "dm-0", "sdb":
        (tmp_path / "dm-1/slaves" / name).symlink_to(tmp_path / name)
    assert mounts._find_disks(tmp_path / device) == disks
