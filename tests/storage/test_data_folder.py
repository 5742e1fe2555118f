"""Tests for a node's data folder and identity file."""

from pathlib import Path

import pytest

from aeorsync.errors import RetryableStartupError
from aeorsync.node.storage.access.accounts import new_root_key
from aeorsync.node.storage.data_folder import DataFolder, Identity, read_identity, write_identity


def test_first_writer_of_a_shared_identity_file_wins(tmp_path: Path) -> None:
    path = tmp_path / "identity"
    first, second = (
        Identity(DataFolder.generate_signing_key().to_text(), new_root_key(0)[1]) for _ in range(2)
    )
    assert write_identity(path, first) == first
    assert write_identity(path, second) == first
    assert read_identity(path) == first
    assert [one.name for one in tmp_path.iterdir()] == ["identity"]
    assert path.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("link", ["data", "data/packs"])
def test_a_node_waits_for_the_disk_that_a_symlink_points_to(tmp_path: Path, link: str) -> None:
    (tmp_path / link).parent.mkdir(exist_ok=True)
    (tmp_path / link).symlink_to(tmp_path / "disk")
    with pytest.raises(RetryableStartupError, match="mount its disk"):
        DataFolder(tmp_path / "data").check_usable()
    (tmp_path / "disk").mkdir()
    DataFolder(tmp_path / "data").check_usable()


def test_a_link_to_a_lost_disk_advises_a_restore_instead_of_an_empty_folder(tmp_path) -> None:
    link = tmp_path / "data"
    link.symlink_to(tmp_path / "disk")
    with pytest.raises(RetryableStartupError, match="aeorsync backup restore"):
        DataFolder(link).check_usable()
