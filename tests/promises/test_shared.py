"""Three processes of one node neither lose nor duplicate data (the short form)."""

from pathlib import Path

from tools.shared.rounds import Shared


def test_three_processes_lose_and_duplicate_nothing_when_their_backends_fail(
    tmp_path: Path,
) -> None:
    world = Shared(tmp_path, 3, print, large=20 << 20)
    world.pause_s = 0.25  # the test covers fault timing, not throughput
    try:
        record = world.run(["caretaker", "bucket", "database", "failover"])
    finally:
        world.close()
    assert record.wrong == []
    assert sum(record.faults.values()) == 4
    assert record.counts["acknowledged"] > 40
    assert record.counts["events"] > 0
