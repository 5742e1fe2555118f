"""kill -9 under load, with an oracle that knows every acknowledged write; the short form."""

import time
from pathlib import Path

from tests.tools.kills.rounds import MOMENTS, Kills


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
