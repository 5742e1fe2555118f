"""The list of synced folders follows a folder that was renamed."""

from pathlib import Path

import pytest

from aeorsync.config import folders, settings_file
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.core.paths import parse
from aeorsync.device.folder.ledger.registry import StatusRecord
from aeorsync.device.setup import nesting

URL = "https://nas.example:6830"


def test_a_renamed_folder_is_taken_over_only_after_the_client_has_left_its_old_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    old = SyncFolder(tmp_path / "notes", RemoteLocation(URL, parse("/notes")))
    settings_file.add(folders.find_config_file(None), old)
    record = nesting.find_folder_record(old)
    record.folder.mkdir(parents=True)
    record.ledger.touch()
    record.write(StatusRecord(local=str(old.local), url=URL, path="/notes", pid=7))
    new, waits = tmp_path / "diary", []

    def reload_settings(seconds: float) -> None:
        waits.append(seconds)
        if nesting.find_listed(old.local) is None:
            record.write(StatusRecord(local=str(new), url=URL, path="/notes", pid=7))

    monkeypatch.setattr(nesting, "is_same_folder_at_new_path", lambda *_: True)
    monkeypatch.setattr(nesting.clock, "sleep", reload_settings)
    assert nesting.relist_if_renamed(new)
    assert len(waits) == 1
