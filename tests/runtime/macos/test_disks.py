"""The disks below a macOS volume, with a program in place of ``diskutil``."""

import plistlib
from pathlib import Path

import pytest

from aeorsync.system.interface.volumes import UNKNOWN_DISK
from aeorsync.system.macos import disks

pytestmark = pytest.mark.starts_process


def apfs(container: str, *stores: str) -> dict[str, object]:
    listed = [{"APFSPhysicalStore": store} for store in stores]
    return {"ParentWholeDisk": container, "APFSPhysicalStores": listed}


DESCRIPTIONS = {
    "Data": apfs("disk3", "disk0s2"),
    "Second container": apfs("disk5", "disk0s4"),
    "Fusion": apfs("disk6", "disk0s5", "disk12s2"),
    "Boot Camp": {"ParentWholeDisk": "disk0"},
    "USB": {"ParentWholeDisk": "disk12"},
    "Image": apfs("disk8", "disk7s1"),
    "Other keys": {"Error": True},
    "disk0": {"VirtualOrPhysical": "Unknown"},
    "disk12": {"VirtualOrPhysical": "Physical"},
    "disk7": {"VirtualOrPhysical": "Virtual"},
}


@pytest.mark.parametrize(
    ("volume", "expected"),
    [
        ("Data", {"disk0"}),
        ("Second container", {"disk0"}),
        ("Boot Camp", {"disk0"}),
        ("Fusion", {"disk0", "disk12"}),
        ("USB", {"disk12"}),
        ("Image", {"disk7", UNKNOWN_DISK}),
        ("Other keys", {UNKNOWN_DISK}),
        ("Cut off", {UNKNOWN_DISK}),
        ("Missing", {UNKNOWN_DISK}),
    ],
)
def test_partitions_and_containers_lead_to_their_disks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, volume: str, expected: set[str]
) -> None:
    for name, description in DESCRIPTIONS.items():
        (tmp_path / name).write_bytes(plistlib.dumps(description))
    (tmp_path / "Cut off").write_bytes((tmp_path / "Data").read_bytes()[:-20])
    program = tmp_path / "diskutil"
    program.write_text(f'#!/bin/sh\nexec cat "{tmp_path}/$3"\n')
    program.chmod(0o755)
    monkeypatch.setattr(disks, "_DISKUTIL", str(program))
    assert disks.find_disks(volume) == expected
