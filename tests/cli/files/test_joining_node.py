"""File commands say that a node in its first sync may lack files."""

import json
from collections.abc import Iterator

import pytest

from aeorsync import Client
from aeorsync.config.settings import Exit
from tests.support.cluster.joining import node_in_first_sync
from tests.support.commands.processes import node

__all__ = ["node"]


@pytest.fixture(autouse=True)
def _joining(node, aeorsync, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    del aeorsync  # it clears the variables first
    monkeypatch.setenv("AEORSYNC_URL", node.url)
    monkeypatch.setenv("AEORSYNC_KEY", node.key)
    with Client(node.url, node.key) as client:
        client.put("/joining/a", b"arrived")
    with node_in_first_sync():
        yield


def test_get_of_a_folder_fetches_what_has_arrived_and_fails(aeorsync, tmp_path):
    done = aeorsync("get", "/joining", "-o", "back", "--json", code=Exit.NODE_UNREACHABLE)
    [problem] = json.loads(done.out)["problems"]
    assert problem["path"] == "/joining"
    assert "first sync" in problem["error"]
    assert (tmp_path / "back/a").read_bytes() == b"arrived"


def test_get_of_a_file_succeeds(aeorsync):
    assert aeorsync("get", "/joining/a").err == ""


@pytest.mark.parametrize("command", ["ls", "tree", "find", "du"])
def test_a_listing_warns_that_files_may_be_missing(aeorsync, command):
    assert "first sync" in aeorsync(command, "/joining").err
