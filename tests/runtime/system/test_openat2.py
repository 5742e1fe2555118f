"""A folder is opened below another one, and never outside of it."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.system.linux.openat2 import open_subdirectory


@pytest.fixture
def top(tmp_path: Path) -> Iterator[int]:
    (tmp_path / "top/a/b").mkdir(parents=True)
    (tmp_path / "top/file").touch()
    (tmp_path / "top/link").symlink_to("a")
    handle = os.open(tmp_path / "top", os.O_RDONLY)
    yield handle
    os.close(handle)


@pytest.mark.parametrize("path", ["", "a", "a/b"])
def test_a_path_of_folders_is_opened(tmp_path: Path, top: int, path: str) -> None:
    handle = open_subdirectory(top, path)
    if handle is None:
        pytest.skip("needs a kernel with openat2")
    found = os.fstat(handle)
    os.close(handle)
    assert os.path.samestat(found, (tmp_path / "top" / path).stat())


@pytest.mark.parametrize("path", ["link", "link/b", "file", "none", "..", "/", "a\0/none"])
def test_other_paths_are_not_opened(top: int, path: str) -> None:
    assert open_subdirectory(top, path) is None
