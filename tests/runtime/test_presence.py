"""Where nothing fails, `presence` agrees with `pathlib`."""

import errno
import os
from pathlib import Path

import pytest

from aeorsync.runtime import presence

QUESTIONS = ["exists", "is_dir", "is_file", "is_symlink"]


@pytest.fixture
def top(tmp_path: Path) -> Path:
    for name in ("a/key", "a/.hidden", "b/other", "file"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    for name, target in {"link": "a", "dangling": "missing", "loop": "loop"}.items():
        (tmp_path / name).symlink_to(target)
    return tmp_path


@pytest.mark.parametrize("question", QUESTIONS)
def test_a_path_is_absent_if_it_leads_nowhere(top: Path, question: str) -> None:
    for name in ("a", "file", "file/inner", "link", "dangling", "loop", "missing", "nul\0"):
        assert getattr(presence, question)(top / name) == getattr(top / name, question)(), name


@pytest.mark.parametrize("question", QUESTIONS)
def test_any_other_error_is_raised(top: Path, question: str) -> None:
    with pytest.raises(OSError, match=os.strerror(errno.ENAMETOOLONG)):
        getattr(presence, question)(top / ("n" * 5000))


@pytest.mark.parametrize("pattern", ["*", "*/key", "a/*", "*/*e*", "missing/*", "file/*", "[ab]"])
def test_glob_finds_what_pathlib_finds(top: Path, pattern: str) -> None:
    assert sorted(presence.glob(top, pattern)) == sorted(top.glob(pattern))
