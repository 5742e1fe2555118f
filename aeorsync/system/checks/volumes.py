"""Contract checks of the ``volumes`` part: its answers agree with what the volume does."""

import os
from pathlib import Path

from aeorsync.system import files, volumes
from aeorsync.system.checking import (
    NotSupportedError,
    missing_feature,
    opened_directory,
    require,
)
from aeorsync.system.interface.files import FileDescriptor


def check_identity(folder: Path) -> None:
    """A directory is on the same volume and mount as its parent."""
    files.make_directory(folder / "inner")
    with (
        opened_directory(folder) as top,
        FileDescriptor(files.open_subdirectory("inner", top)) as inner,
    ):
        require(volumes.volume_id(top) == volumes.volume_id(inner), "the volume IDs differ")
        require(volumes.disk_ids(top) & volumes.disk_ids(inner), "the disk IDs differ")
        require(volumes.mount_id(top) == volumes.mount_id(inner), "the mount IDs differ")
        require(volumes.mount_id(top) == volumes.mount_id(folder), "the path has another mount ID")
        require(not volumes.mount_points(top), "a new directory contains a mount point")


def check_physical_location(folder: Path) -> None:
    """The physical location shows which directory contains another."""
    files.make_directory(folder / "inner")
    outer = volumes.physical_location(str(folder))
    inner = volumes.physical_location(str(folder / "inner"))
    require(outer and inner == (outer[0], f"{outer[1]}/inner"), "the locations are unrelated")
    require(volumes.physical_location(str(folder / "x")) is None, "a missing directory has one")


def check_space(folder: Path) -> None:
    """The volume reports its size and its free space."""
    with opened_directory(folder) as top:
        answers = volumes.space(top), volumes.space(folder)
        require(not volumes.lacks_metadata_space(top), "the volume has no space for its records")
    for space in answers:
        require(not space.is_read_only, "a writable volume is reported as read-only")
        if not space.total:
            raise missing_feature("the volume reports no size", folder)
        require(0 <= space.free <= space.total, "the free space is not between 0 and the size")


def check_sync(folder: Path) -> None:
    """The whole volume can be synced with one call."""
    with opened_directory(folder) as top:
        if not volumes.capabilities(top).has_reliable_sync:
            raise NotSupportedError("each file is synced separately")
        volumes.sync(top)


def check_case(folder: Path) -> None:
    """Case is preserved, and is ignored only where that is expected."""
    with opened_directory(folder) as top:
        os.close(files.create("MixedCase", top))
        listed = [entry.name for entry in files.list_entries(top)]
        require("MixedCase" in listed, "a name is listed in another case")
        try:
            files.stat("mixedcase", top)
        except FileNotFoundError:
            ignores_case = False
        else:
            ignores_case = True
        expected = volumes.capabilities(top).ignores_case
    require(expected in {None, ignores_case}, f"case is {'' if ignores_case else 'not '}ignored")


def check_unicode_forms(folder: Path) -> None:
    """Names are listed in the Unicode form in which they were given."""
    names = {"1 caf\u00e9", "2 cafe\u0301"}
    with opened_directory(folder) as top:
        for name in names:
            os.close(files.create(name, top))
        if names <= {entry.name for entry in files.list_entries(top)}:
            return
        require(not volumes.capabilities(top).preserves_names, "a name changed its form")
    raise NotSupportedError("the volume converts names, so aeorsync remembers their form")


def check_names_that_leave_a_directory(_folder: Path) -> None:
    """No name that would leave its directory counts as possible."""
    for name in ("", ".", "..", "a/b", "../x", "a\0b"):
        require(volumes.name_error(name), f"{name!r} counts as possible")
    for name in ("report.txt", ".hidden", "caf\u00e9", "two words"):
        require(volumes.name_error(name) is None, f"{name!a} counts as impossible")
