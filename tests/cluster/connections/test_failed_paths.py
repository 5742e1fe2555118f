"""Tests that a node reports a position only with all paths that its cycles have left out."""

from aeorsync.node.cluster.connections.failed_paths import FailedPaths
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.wire.peers import PositionAhead


def pulled(cursor: str, *failed: bytes) -> CycleReport:
    return CycleReport(final_cursor=cursor, failed_keys=failed, problem_count=len(failed))


def test_failed_files_are_reported_until_a_cycle_from_the_recorded_cursor() -> None:
    paths = FailedPaths()
    paths.record_cycle(pulled("1", b"a"), None)
    paths.record_cycle(pulled("2", b"b"), "1")
    paths.record_cycle(pulled("3"), "2")
    assert paths.position == PositionAhead("3", ["/a", "/b"])
    paths.record_cycle(pulled("4", b"b"), None)
    assert paths.position == PositionAhead("4", ["/b"])


def test_no_position_is_reported_after_an_entry_was_rejected_at_an_unknown_path() -> None:
    paths = FailedPaths()
    paths.record_cycle(CycleReport(final_cursor="1", failed_keys=(b"a",), problem_count=2), None)
    assert paths.position is None
    paths.record_cycle(pulled("2"), "1")
    assert paths.position is None
