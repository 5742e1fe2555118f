"""kill -9 under load, with an oracle that knows every acknowledged write; the short form."""

import time
from pathlib import Path
from types import SimpleNamespace

import httpx
import pytest

from tools.kills.load import GROUP_SIZE, OwnWriter
from tools.kills.oracle import Findings
from tools.kills.rounds import MOMENTS, Kills


def test_no_acknowledged_write_is_lost_and_no_deleted_file_returns(tmp_path: Path) -> None:
    world = Kills(tmp_path, 46, 2, print)
    world.pause_s = 0.05  # the test covers kill timing, not throughput
    try:
        record = world.run(5, time.monotonic() + 200)
    finally:
        world.close()
    assert record.wrong == []
    assert record.moments == dict.fromkeys(MOMENTS, 1), "the seed is chosen for that"
    assert record.counts["acknowledged"] > 30
    assert record.counts["paths heard of"] > 30


@pytest.mark.parametrize(("stored", "is_wrong"), [(GROUP_SIZE, False), (GROUP_SIZE - 2, True)])
def test_the_check_of_a_commit_is_right_even_if_a_kill_interrupts_it(stored, is_wrong) -> None:
    stage = SimpleNamespace(findings=Findings())
    writer = OwnWriter(stage, seed=0, number=0, home=0)
    group = writer.groups[0]
    writer.begin_commit({path: f"content of {path}" for path in group})
    on_node = {path: f"content of {path}" for path in group[:stored]}
    kills_at = [group[-2]]

    def read(_node, path):
        if path in kills_at:
            kills_at.clear()
            raise httpx.ReadError("killed")
        return httpx.Response(200), on_node.get(path)

    writer.read = read
    with pytest.raises(httpx.ReadError):
        writer.look(0)
    writer.look(0)
    assert bool(stage.findings.wrong) == is_wrong
