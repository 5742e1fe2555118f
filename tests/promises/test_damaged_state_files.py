"""A command that continues without a damaged state file names the file, and leaves it alone."""

from collections.abc import Callable
from pathlib import Path

import pytest

from aeorsync.config import service_environment
from aeorsync.config.service_definitions import mount_services
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.folder.ledger.user_pauses import Pauses
from aeorsync.device.folder.local_checks import last_synced
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.service.mounts import MountPoint
from aeorsync.errors import StartupError
from aeorsync.node.operations.joined_node import find_joined_node
from aeorsync.node.storage.data_folder import DataFolder

GARBAGE = b'{"\xff'
READERS: dict[str, Callable[[Path], object]] = {
    "joined-node.json": lambda _: find_joined_node(),
    "services/aeorsync-mount-0123abcd.json": lambda _: mount_services(),
    "pauses.json": lambda home: Pauses(home).find(home),
    "folders/0123/note.json": lambda home: FolderRegistry(home).all(),
    "mounts/0123/4567/mount.json": lambda home: MountPoint(home / "mounts/0123").states(),
    last_synced.FILE: lambda home: last_synced.read_last_synced(home, RemoteScope.from_path("/a")),
    "root.key.new": lambda home: DataFolder(home).unshown_key(),
}


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    (tmp_path / "aeorsync").mkdir()
    return tmp_path / "aeorsync"


@pytest.mark.parametrize("name", READERS)
def test_a_damaged_file_is_reported_once_and_a_missing_one_never(
    home: Path, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    read, file = READERS[name], home / name
    file.parent.mkdir(parents=True, exist_ok=True)
    assert not read(home)
    assert caplog.messages == []
    file.write_bytes(GARBAGE)
    assert not read(home)
    assert not read(home)
    [message] = caplog.messages
    assert message.startswith(f"{file} is damaged")
    assert file.read_bytes() == GARBAGE


def test_a_service_reports_that_it_cannot_read_its_variables(
    home: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv(service_environment.FILE_VARIABLE, str(home))
    service_environment.load()
    assert f"{home} cannot be read" in caplog.text


def test_a_folder_whose_node_has_moved_is_refused_even_if_its_marker_is_damaged(
    home: Path,
) -> None:
    (home / "moved").write_bytes(GARBAGE)
    with pytest.raises(StartupError, match="moved is damaged"):
        DataFolder(home)._check_database_present()
