"""`aeorsync sync release --withheld`: only a command that names them releases withheld files."""

import json
from pathlib import Path

import pytest

from aeorsync.config.settings import Exit
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    FolderRegistry,
    FolderState,
    StatusRecord,
    StoredProblem,
)
from tests.support.commands.in_process import Call
from tests.support.messages import assert_mentions

URL = "http://files.example:6830"
PATHS = ["shop/.env", "shop/build", "shopping"]


@pytest.fixture
def place(tmp_path: Path) -> FolderRecord:
    (tmp_path / "docs/shop").mkdir(parents=True)
    for path in PATHS:
        (tmp_path / "docs" / path).touch()
    place = FolderRegistry(tmp_path / "state/aeorsync").new_record(tmp_path / "docs", URL, "/docs")
    place.create_directory()
    problems = [StoredProblem(path, "withheld", "") for path in PATHS]
    place.write(
        StatusRecord(local=str(tmp_path / "docs"), url=URL, path="/docs", problems=problems)
    )
    with Ledger(place.ledger) as ledger:
        ledger.journal.withheld.update(dict.fromkeys(PATHS, 0))
    return place


def withheld_paths(place: FolderRecord) -> list[str]:
    with Ledger(place.ledger) as ledger:
        return list(ledger.journal.withheld.all())


def test_release_withheld_releases_only_what_is_at_or_below_the_path(
    aeorsync: Call, place: FolderRecord, tmp_path: Path
) -> None:
    done = aeorsync("sync", "release", "--withheld", tmp_path / "docs/shop", "--json")
    assert json.loads(done.out)["released"]["count"] == 2
    assert withheld_paths(place) == ["shopping"]
    assert "shopping" in aeorsync("sync", "release", "--withheld", tmp_path / "docs").out
    assert withheld_paths(place) == []


def test_a_path_that_is_gone_is_not_released(
    aeorsync: Call, place: FolderRecord, tmp_path: Path
) -> None:
    docs = tmp_path / "docs"
    (docs / "shopping").unlink()
    aeorsync("sync", "release", "--withheld", docs / "shopping", code=Exit.USAGE)
    assert "shopping" not in aeorsync("sync", "release", "--withheld", docs).out
    assert withheld_paths(place) == ["shopping"]


def test_nothing_else_releases_withheld_files(
    aeorsync: Call, place: FolderRecord, tmp_path: Path
) -> None:
    docs = tmp_path / "docs"
    aeorsync("sync", "release", docs, code=Exit.USAGE)
    aeorsync("sync", "release", "--withheld", code=Exit.USAGE)
    aeorsync("sync", "release", "--withheld", docs / "other", code=Exit.USAGE)
    aeorsync("sync", "status", "--withheld", code=Exit.USAGE)
    inside = aeorsync("sync", "release", "--withheld", docs / "shop/build/x", code=Exit.USAGE)
    assert "all of shop/build is withheld" in inside.err
    assert withheld_paths(place) == PATHS


def test_status_explains_withheld_paths_once_and_hides_no_other_problem(
    aeorsync: Call, place: FolderRecord, tmp_path: Path
) -> None:
    problems = [
        StoredProblem(f"{n}.txt", "withheld", f"it was ignored. Run `aeorsync sync release {n}`")
        for n in range(30)
    ]
    problems.append(StoredProblem("video.mp4", "refused", "it is too large"))
    local = str(tmp_path / "docs")
    place.write(
        StatusRecord(
            local=local, url=URL, path="/docs", state=FolderState.PROBLEMS, problems=problems
        )
    )
    text = aeorsync("sync", "status", code=Exit.PROBLEMS).out
    assert_mentions(text, "0.txt", "29 other paths", "video.mp4")
    assert text.count("it was ignored") == 1
