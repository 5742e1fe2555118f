"""Commands that run in this process, on a private folder that no other test uses."""

import pytest

from aeorsync import Client
from tests.support.commands.processes import environment, node, run
from tests.support.private.fast_kdf import quick_stretch

__all__ = ["environment", "node", "quick_stretch", "run"]


@pytest.fixture
def client(node):
    with Client(node.url, node.key) as made:
        yield made


@pytest.fixture
def root(client, run, tmp_path, monkeypatch):
    """The path of the folder; commands have its passphrase."""
    assert run
    path = f"/{tmp_path.name}/diary"
    client.make_private(path, passphrase="sesame")
    monkeypatch.setenv("AEORSYNC_PASSPHRASE", "sesame")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return path


@pytest.fixture
def diary(client, root):
    return client.private(root, passphrase="sesame")


@pytest.fixture
def here(run, tmp_path):
    """The working directory of the commands."""
    assert run
    return tmp_path / "here"
