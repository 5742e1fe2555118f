"""The current client keeps syncing a folder that has followed a rename (folder ledger 5)."""

import sqlite3
from contextlib import closing

import pytest

from tests.samples.opening import run, settle_in
from tests.support.nodes.processes import NodeProcess
from tests.support.storage.samples import Sample, of_kind

pytestmark = of_kind("moved")


@pytest.mark.parametrize("named_path", ["/trip", "/rome"])
def test_a_moved_folder_continues_at_its_new_path(
    sample: Sample, node: NodeProcess, named_path: str
) -> None:
    [ledger] = sample.path.glob("state/aeorsync/folders/*/ledger.sqlite3")
    with closing(sqlite3.connect(ledger)) as database:
        assert database.execute("PRAGMA user_version").fetchone() == (5,)
    folder = sample.path / "folders/trip"
    settle_in(sample, folder, node.url)
    (folder / "plan.txt").write_text("edited")
    (folder / "tickets.txt").unlink()
    run(sample, "sync", str(folder), f"{node.url}{named_path}")
    assert node.paths() == {"/rome/plan.txt"}
    assert node.read("/rome/plan.txt") == b"edited"
