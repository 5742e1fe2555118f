"""Only a state file that does not exist is absent."""

import errno
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.runtime import state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files


def test_a_file_that_does_not_exist_is_absent(tmp_path: Path) -> None:
    (tmp_path / "state").write_text('["a"]')
    assert state_files.read_json(tmp_path / "state", list[str]) == ["a"]
    for missing in ("other", "other/state", "state/state"):
        assert state_files.read_json(tmp_path / missing, list[str]) is None


@pytest.mark.parametrize(
    "content",
    [b"", bytes(100), b'["secret', b'["\xff"]', b'{"secret": 1}', b"null", b"[" * 100_000],
    ids=["empty", "zeros", "truncated", "no UTF-8", "other shape", "null", "nested"],
)
def test_a_damaged_file_is_named_and_not_quoted(tmp_path: Path, content: bytes) -> None:
    (file := tmp_path / "state").write_bytes(content)
    with pytest.raises(StateFileError) as raised:
        state_files.read_json(file, list[str])
    assert raised.value.message == f"{file} is damaged"


@pytest.mark.parametrize("code", [errno.EACCES, errno.EIO, errno.EMFILE])
def test_an_unreadable_file_is_named_with_the_reason(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    monkeypatch.setattr(files, "open_reader", Mock(side_effect=OSError(code, "the reason")))
    with pytest.raises(StateFileError) as raised:
        state_files.read_ascii(tmp_path / "state")
    assert raised.value.message == f"{tmp_path / 'state'} cannot be read: the reason"
    assert raised.value.os_error.errno == code
