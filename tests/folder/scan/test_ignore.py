"""Ignore rules and the paths that they exclude from a scan."""

import time
from unittest.mock import patch

import pytest

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.scan import ignore
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME, MAX_FILE_SIZE, Ignore, PathFilter
from aeorsync.device.folder.scan.patterns import MAX_PATTERNS, parse
from aeorsync.system import files, volumes
from tests.support.folders.local import ScannedFolder


@pytest.fixture(autouse=True)
def tree(world: ScannedFolder) -> None:
    world.make("a/b/x.log", "a/b/keep.log", "a/x.txt", "build/out", "top.log")


def test_patterns_apply_recursively_and_deeper_ignore_files_win(world: ScannedFolder) -> None:
    (world.path / IGNORE_FILE_NAME).write_text("*.log\n/build/\n")
    (world.path / "a/b" / IGNORE_FILE_NAME).write_text("!keep.log\n")
    assert set(world.scan()) == {
        IGNORE_FILE_NAME,
        "a",
        "a/b",
        f"a/b/{IGNORE_FILE_NAME}",
        "a/b/keep.log",
        "a/x.txt",
    }


def test_command_line_excludes_override_ignore_files(world: ScannedFolder) -> None:
    (world.path / IGNORE_FILE_NAME).write_text("!*.log\n")
    world.ignore(exclude=["*.log"])
    assert not [path for path in world.scan() if path.endswith(".log")]


def test_include_patterns_limit_the_scan_to_matches_and_their_contents(
    world: ScannedFolder,
) -> None:
    world.ignore(include=["a/b", "*.txt"])
    assert set(world.scan()) == {"a/b", "a/b/keep.log", "a/b/x.log", "a/x.txt"}
    world.record_synced(world.scan())
    assert world.scan() == {}


def test_newly_ignored_paths_leave_the_ledger_without_counting_as_deleted(
    world: ScannedFolder,
) -> None:
    world.record_synced(world.scan())
    (world.path / IGNORE_FILE_NAME).write_text("a/\n")
    assert set(world.scan()) == {IGNORE_FILE_NAME}
    assert [path for path, _ in world.ledger.synced_below()] == ["build", "top.log", "build/out"]
    (world.path / "a/x.txt").unlink()
    (world.path / IGNORE_FILE_NAME).unlink()
    found = world.scan()
    assert "a/x.txt" not in found
    assert found["a/b/x.log"].synced is None


def test_remote_paths_are_filtered_like_local_ones(world: ScannedFolder) -> None:
    (world.path / IGNORE_FILE_NAME).write_text("*.log\n/build/\n")
    selection = PathFilter(world.root, Ignore.parse())
    assert selection.includes("new/file.txt", is_folder=False)
    assert not selection.includes("new/file.log", is_folder=False)
    assert not selection.includes("build/new/file.txt", is_folder=False)
    assert not selection.includes("a/.aeorsync-tmp-0123abcd-s-0", is_folder=False)
    only = PathFilter(world.root, Ignore.parse(include=["a/"]))
    assert only.includes("a/b/c/d", is_folder=False)
    assert not only.includes("c/d", is_folder=False)
    assert not only.includes("c", is_folder=True)


@pytest.mark.parametrize("line", ["[a", "[[:nonsense:]]", "[" * 500, "a\\", "!", "/"])
def test_an_invalid_pattern_is_reported_and_the_other_patterns_apply(
    world: ScannedFolder, line: str
) -> None:
    (world.path / IGNORE_FILE_NAME).write_text(f"*.log\n{line}\n")
    assert "top.log" not in world.scan()
    assert [(one.path, one.why) for one in world.problems] == [("", ProblemReason.UNREADABLE)]
    assert f"{IGNORE_FILE_NAME}, line 2" in world.problems[0].message


PATTERNS = "build/\r\n*.log\r\ncaf\u00e9.txt\r\n"


@pytest.mark.parametrize(
    "encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32", "utf-32-be"]
)
def test_ignore_files_work_in_utf_8_utf_16_and_utf_32(world: ScannedFolder, encoding: str) -> None:
    mark = "\ufeff" if encoding.endswith("-be") else ""
    (world.path / IGNORE_FILE_NAME).write_bytes((mark + PATTERNS).encode(encoding))
    (world.path / "caf\u00e9.txt").touch()
    assert set(world.scan()) == {IGNORE_FILE_NAME, "a", "a/b", "a/x.txt"}
    assert not world.problems


UNCLEAR = {
    "in a code page": PATTERNS.encode("latin-1"),
    "in UTF-16 without a mark": PATTERNS.encode("utf-16-le"),
    "cut in UTF-16": PATTERNS.encode("utf-16")[:-1],
    "with line ends of old Macs": b"*.log\rbuild/\r",
    "with NUL bytes": b"*.log\n\0\0\0\0",
    "too long": b"#" * (MAX_FILE_SIZE + 1),
    "too many": b"a\n" * 20_000,
    "too many stars": (b"?*" * 400 + b"\n") * 1500,
    "a line too long": b"x" * 60_000,
}


@pytest.mark.parametrize("data", UNCLEAR.values(), ids=UNCLEAR)
def test_an_invalid_ignore_file_blocks_its_directory_until_it_is_removed(
    world: ScannedFolder, data: bytes
) -> None:
    world.record_synced(world.scan())
    before = dict(world.ledger.synced_below())
    (world.path / "a/b" / IGNORE_FILE_NAME).write_bytes(data)
    (world.path / "a/b/passwords").touch()
    (world.path / "a/b/x.log").unlink()
    assert set(world.scan()) == {f"a/b/{IGNORE_FILE_NAME}"}
    assert [one.path for one in world.problems] == ["a/b"]
    assert "; " in world.problems[0].message
    assert dict(world.ledger.synced_below()) == before
    (world.path / "a/b" / IGNORE_FILE_NAME).unlink()
    assert set(world.scan()) == {"a/b/passwords", "a/b/x.log"}


def test_an_ignore_file_must_be_a_regular_file(world: ScannedFolder) -> None:
    (world.path / "a" / IGNORE_FILE_NAME).symlink_to(world.path / "top.log")
    (world.path / "build" / IGNORE_FILE_NAME).mkdir()
    assert set(world.scan()) == {"a", f"a/{IGNORE_FILE_NAME}", "build", "top.log"}
    assert {one.path for one in world.problems} == {"a", "build"}


def test_the_scan_waits_for_an_ignore_file_that_is_being_written(world: ScannedFolder) -> None:
    with (world.path / IGNORE_FILE_NAME).open("w") as file:
        assert not world.scan()
        assert ProblemReason.CHANGING in {one.why for one in world.problems}
        file.write("*.log\n")
    assert "a/x.txt" in world.scan()
    assert "top.log" not in world.scan()


def test_an_unchanged_ignore_file_is_not_locked_against_its_editor_at_every_scan(
    world: ScannedFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = volumes.capabilities
    monkeypatch.setattr(
        volumes, "capabilities", lambda top: real(top)._replace(has_mandatory_locks=True)
    )
    monkeypatch.setattr(ignore, "_complete_contents", {})
    (world.path / IGNORE_FILE_NAME).write_text("*.log\n")
    with (
        SafeRoot(world.path, "0123abcd") as root,
        root.open_directory() as top,
        patch.object(files, "is_open_for_writing", side_effect=[False, True]) as is_written,
    ):
        for _ in range(3):
            assert ignore._read_ignore_file(top, IGNORE_FILE_NAME) == b"*.log\n"
        assert is_written.call_count == 1
        (world.path / IGNORE_FILE_NAME).write_text("")
        with pytest.raises(ignore._UnreadableRulesError):
            ignore._read_ignore_file(top, IGNORE_FILE_NAME)


def test_matching_a_name_is_fast_with_the_maximum_number_of_patterns() -> None:
    found = parse([f"*{number}*a*b*c*" for number in range(MAX_PATTERNS)], print)
    began = time.process_time()
    for number in range(20):
        found.verdict("x/" * 50, f"{number}ab" * 60, is_folder=False)
    assert time.process_time() - began < 20 * 0.1
