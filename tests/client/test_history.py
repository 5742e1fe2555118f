"""The server's two history lists are merged into one list without duplicates."""

from aeorsync.client.history import merge_versions
from aeorsync.client.model import HistoryRow, RetainedVersion, Version


def row(snapshot: str, change: str, version: str | None = None, at: int = 0) -> HistoryRow:
    """Build a history row for a snapshot or for the current state."""
    return HistoryRow(
        id="",
        snapshot=snapshot,
        timestamp=1_000_000,
        change_type=change,
        version=version,
        updated_at=at,
        content_hash=f"hash of {version}",
    )


def kept(version: str, end: str, since: int, until: int, of: str = "") -> RetainedVersion:
    return RetainedVersion(
        version=version,
        end=end,
        written_at=since,
        given_up_at=until,
        content_hash=f"hash of {of or version}",
    )


def told(found: list[Version]) -> list[tuple[str, int, str | None, int, str | None]]:
    return [(one.id, one.written_at, one.end, one.ended_at, one.snapshot) for one in found]


def test_version_in_both_lists_appears_once_with_its_snapshot() -> None:
    rows = [row("HEAD", "modified", "c", 30), row("monday", "added", "a", 10)]
    past = [kept("b", "replaced", 20, 30), kept("a", "replaced", 10, 20)]
    assert told(merge_versions(rows, past)) == [
        ("c", 30, None, 0, None),
        ("b", 20, "replaced", 30, None),
        ("a", 10, "replaced", 20, "monday"),
    ]


def test_current_version_can_also_belong_to_a_snapshot() -> None:
    assert told(merge_versions([row("monday", "added", "a", 10)], [])) == [
        ("a", 10, None, 0, "monday")
    ]


def test_deleted_version_appears_once_although_its_deletion_has_another_id() -> None:
    rows = [row("HEAD", "deleted"), row("monday", "added", "a", 10)]
    past = [kept("d", "deleted", 9, 40, of="a")]
    assert told(merge_versions(rows, past)) == [("d", 10, "deleted", 40, "monday")]


def test_file_restored_after_a_deletion_is_a_separate_version() -> None:
    rows = [row("HEAD", "modified", "c", 60), row("friday", "added", "a", 50)]
    past = [kept("d", "deleted", 9, 40, of="a")]
    assert told(merge_versions(rows, past)) == [
        ("c", 60, None, 0, None),
        ("a", 50, "replaced", 0, "friday"),
        ("d", 9, "deleted", 40, None),
    ]
