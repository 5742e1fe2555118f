"""The current client continues the mounts of a release (mount ledger 3 and 4)."""

import sqlite3
from contextlib import closing

import pytest
from msgspec.structs import replace

from aeorsync import Client
from aeorsync.device.service.mounts import MountPoint, mount_states
from tests.support.folders.mounted import MountProcess
from tests.support.nodes.processes import NodeProcess
from tests.support.storage.samples import Sample, of_kind

pytestmark = of_kind("mounts")


@pytest.mark.parametrize(("name", "version"), [("plain", 3), ("private", 4)])
def test_a_mount_keeps_its_files_and_pins_and_sends_its_changes(
    sample: Sample, node: NodeProcess, name: str, version: int
) -> None:
    mount = MountProcess(sample.path / name, f"{node.url}/{name}", node.key)
    home = sample.path / name / "state/aeorsync"
    [state] = mount_states(home)
    with closing(sqlite3.connect(state.record.ledger)) as ledger:
        assert ledger.execute("PRAGMA user_version").fetchone() == (version,)
    # The state belongs to the mount point, which had another path when the sample was made.
    state.save(replace(state.settings, directory=str(mount.path)))
    state.folder.parent.rename(MountPoint.at(home, mount.path).scratch.parent)

    expected = {
        "online.txt": f"{name} online\n",
        "pinned.txt": f"{name} pinned\n",
        "edited.txt": "edited offline\n",
    }
    with mount, Client(node.url, node.key) as client:
        status = mount.await_in_sync()
        assert (status["state"], status["pinned"]) == ("in-sync", ["edited.txt", "pinned.txt"])
        assert not (mount.state.backing / "online.txt").exists()
        assert {file.name: file.read_text() for file in mount.path.glob("*.txt")} == expected
        server = client
        if name == "private":
            server = client.private("/private", passphrase=sample.facts["passphrase"])
        paths = [entry.path for entry in server.walk(f"/{name}")]
        assert {path.rpartition("/")[2]: server.read(path).decode() for path in paths} == expected
        assert client.conflicts() == []
