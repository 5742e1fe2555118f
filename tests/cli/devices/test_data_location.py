"""A new server's data folder is set up only where the cluster's data fits."""

import shutil
from pathlib import Path

import pytest

from aeorsync.cli.devices.data_location import choose_data_folder
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError


@pytest.mark.parametrize("name", [None, "disk"])
def test_a_folder_that_would_be_almost_full_is_refused_and_not_created(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str | None
) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    requested, free = name and str(tmp_path / name), shutil.disk_usage(tmp_path).free
    with pytest.raises(CommandError, match="larger disk with -D") as refusal:
        choose_data_folder(requested, may_ask=False, joining_bytes=2 * free)
    assert refusal.value.exit_code == Exit.DATA_UNUSABLE
    assert not any(tmp_path.iterdir())
    choose_data_folder(requested, may_ask=False, joining_bytes=free // 4)
    assert (tmp_path / "aeorsync").exists() == bool(name)
