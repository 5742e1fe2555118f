"""Setting up a synced folder stores a login without replacing those of other folders."""

from pathlib import Path

import pytest

from aeorsync.cli.devices import folder_setup
from aeorsync.config import folders, settings_file
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.paths import parse
from aeorsync.device.setup import logins

URL = "https://nas.example:6830"


@pytest.mark.parametrize("is_revoked", [False, True])
def test_a_new_key_replaces_only_an_invalid_login(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_revoked: bool
) -> None:
    def ask(*_: object) -> object:
        if is_revoked:
            raise CommandError("revoked", Exit.NODE_REFUSED)
        return []

    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(logins, "send_request", ask)
    monkeypatch.setattr(folder_setup.running, "run", lambda *_: Exit.OK)
    notes, path = tmp_path / "notes", parse("/notes")
    Profiles.for_current_user().save(Profile(DEFAULT_PROFILE, URL, "old"))
    settings_file.add(folders.find_config_file(None), SyncFolder(notes, RemoteLocation(URL, path)))
    node = TargetNode(URL, "new")
    folder_setup.set_up_folder(node, path, notes, may_write=True, has_service=False, quiet=True)
    kept = Profiles.for_current_user().get(DEFAULT_PROFILE)
    assert kept is not None
    assert kept.key == ("new" if is_revoked else "old")


def test_a_listed_folder_that_stays_pull_only_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(logins, "send_request", lambda *_: [])
    monkeypatch.setattr(folder_setup.running, "run", lambda *_: Exit.OK)
    notes, path = tmp_path / "notes", parse("/notes")
    for key, may_write in (("reads", False), ("writes", True)):
        assert not capsys.readouterr().err
        node = TargetNode(URL, key)
        folder_setup.set_up_folder(
            node, path, notes, may_write=may_write, has_service=False, quiet=True
        )
    said = " ".join(capsys.readouterr().err.split())
    assert 'profile = "nas.example-notes"' in said
    assert "--two-way" in said
