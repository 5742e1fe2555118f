"""On Windows, ``check-system`` must not report a broken call as an optional feature."""

import pytest

from aeorsync.system import changes, files, locks, volumes
from aeorsync.system.checking import CheckFailedError, NotSupportedError, find_checks
from aeorsync.system.windows import native
from aeorsync.system.windows.volumes import capabilities_of_type

CHECKS = {one.name: one.function for one in find_checks()}


def fail(*_) -> None:
    raise native.os_error(87)


@pytest.mark.parametrize(
    ("check", "part", "function", "broken", "on_fat"),
    [
        ("private_entries", files, "is_private", lambda _: False, NotSupportedError),
        ("open_writer", files, "is_open_for_writing", lambda _: False, NotSupportedError),
        ("new_directories_are_watched", changes, "open_feed", fail, NotSupportedError),
        ("directory_lock", locks, "try_lock_directory", fail, CheckFailedError),
        ("directory_claims", locks, "claim_directory", fail, CheckFailedError),
    ],
)
def test_a_feature_that_windows_always_has_fails_its_check_if_it_is_missing(
    check, part, function, broken, on_fat, tmp_path_factory, monkeypatch
) -> None:
    monkeypatch.setattr(native, "is_wine", lambda: False)
    monkeypatch.setattr(part, function, broken)
    with pytest.raises(CheckFailedError):
        CHECKS[check](tmp_path_factory.mktemp("ntfs"))
    fat = capabilities_of_type("FAT32", is_remote=False)
    monkeypatch.setattr(volumes, "capabilities", lambda _: fat)
    with pytest.raises(on_fat):
        CHECKS[check](tmp_path_factory.mktemp("fat"))
