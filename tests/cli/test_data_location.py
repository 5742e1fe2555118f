"""``invite`` puts a new server's data where the user wants it, and never hides existing data."""

import io
from pathlib import Path

import pytest

from aeorsync.cli.devices.data_location import choose_data_folder
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.node.operations.data_link import switch_data_link
from tests.support.commands.machines import SYSTEMCTL, machine
from tests.support.loopback.ports import REFUSING_URL

__all__ = ["machine"]


@pytest.fixture
def default(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "share"))
    return tmp_path / "share/aeorsync"


@pytest.mark.parametrize("source", ["option", "variable", "answer"])
def test_the_default_location_leads_to_the_chosen_folder(default, tmp_path, monkeypatch, source):
    monkeypatch.setattr("sys.stdin", io.StringIO(f"{tmp_path / 'answer'}\n"))
    if source != "answer":
        monkeypatch.setenv("AEORSYNC_DATA", str(tmp_path / "variable"))
    choose_data_folder(str(tmp_path / "option") if source == "option" else None, may_ask=True)
    assert default.samefile(tmp_path / source)


def test_a_link_is_switched_but_a_folder_with_files_is_kept(default, tmp_path):
    (default / "packs").mkdir(parents=True)
    with pytest.raises(CommandError, match="cannot be made a link"):
        switch_data_link(tmp_path)
    (default / "packs").rmdir()
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
        switch_data_link(tmp_path / name)
    assert default.samefile(tmp_path / "new")
    assert (tmp_path / "old").is_dir()


@pytest.mark.starts_process
@pytest.mark.parametrize("is_mounted", [True, False])
def test_invite_never_replaces_the_data_of_a_stopped_server(machine, tmp_path, is_mounted):
    nas, disk = machine("nas"), tmp_path / "disk"
    link = Path(nas.home, ".local/share/aeorsync")
    link.parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(disk)
    if is_mounted:
        disk.mkdir()
        (disk / "meta.sqlite3").write_text("data")
    options = "--url", REFUSING_URL, "--no-service", "-D", str(tmp_path / "other")
    nas.run(
        "invite",
        "--person",
        "Ada",
        *options,
        code=Exit.USAGE if is_mounted else Exit.DATA_UNUSABLE,
    )
    assert link.readlink() == disk
    assert not (tmp_path / "other").exists()


@pytest.mark.starts_process
def test_invite_does_not_start_data_whose_service_was_removed(machine):
    nas = machine("nas", systemctl=SYSTEMCTL)
    data = Path(nas.home, ".local/share/aeorsync")
    data.mkdir(parents=True)
    (data / "meta.sqlite3").write_text("data")
    words = "invite", "--person", "Ada", "--yes", "--url", REFUSING_URL
    assert "an old copy" in " ".join(nas.run(*words, code=Exit.DATA_UNUSABLE).split())
    assert not (nas.home / ".config/systemd").exists()
