"""Tests for restarting a node that joined another cluster while running."""

from pathlib import Path

from aeorsync.core.auth.tokens import SigningKey
from aeorsync.node.server.open_data import is_join_needed
from aeorsync.node.storage.data_folder import DataFolder, GrantedJoin
from tests.support.storage.repositories import memory_repository
from tests.support.timing.loops import run


def test_restart_with_the_old_join_address_does_not_rejoin_the_old_cluster(tmp_path: Path) -> None:
    folder, repository = DataFolder(tmp_path), memory_repository()
    key = SigningKey(b"k" * 32).to_text()
    folder.save_granted_join(GrantedJoin("http://there", 2, key, settled="http://former"))
    assert not run(is_join_needed(folder, repository, "http://former", may_rejoin=True))
    repository.close()
