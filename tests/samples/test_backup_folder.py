"""A backup of format 1 yields its files and keys."""

import subprocess
from hashlib import sha256
from pathlib import Path

import pytest

from aeorsync.node.storage.backup.destination import SECRET_FILES
from aeorsync.node.storage.backup.inspection import read_origin
from tests.support.storage.backups import back_up, opened
from tests.support.storage.repositories import files


@pytest.mark.starts_process
def test_a_backup_of_format_1_is_read_whole(tmp_path: Path) -> None:
    archive = Path(__file__).with_name("backup-1.tar.xz")
    subprocess.run(["tar", "xf", archive, "-C", tmp_path], check=True)
    origin = read_origin(tmp_path / "sample")
    assert (origin.host, origin.path) == ("sample", "/mnt/node")
    assert not back_up(tmp_path / "sample", tmp_path / "restored").is_damaged
    with opened(tmp_path / "restored") as repository:
        contents, secrets = files(repository), SECRET_FILES.all(repository)
    assert contents["/notes/plan.txt"] == b"final"
    assert contents["/large"] == bytes(range(256)) * 2000
    assert {name: sha256(secret).hexdigest() for name, secret in secrets.items()} == {
        "signing.key": "94ae34d46a1646dc00ef8c5fd73087854847c9e5902deb134680d421d20f5dc8",
        "node.pem": "efd1c6cbdd7d4a7ca59928a6b370786c34ef85c7b963cc39de4e4834daa4f7f0",
    }
