"""Three folders end in a state that is consistent with what each user had seen.

These tests run a small sample of the possible histories.
"""

import json
import random
from pathlib import Path

import pytest

from tools.folders.trees import Leaf, Seen
from tools.histories.histories import Explanation, judge
from tools.histories.steps import History, make, shorten

KEPT = sorted((Path(__file__).parent / "histories").glob("*.json"))
pytestmark = pytest.mark.usefixtures("one_thread")  # `./scripts/try histories` uses real threads


@pytest.mark.parametrize("seed", range(4))
def test_every_history_is_explained(base: Path, seed: int) -> None:
    assert judge(base / "run", make(seed, (1, 5)[seed % 2])).wrong == []


@pytest.mark.parametrize("seed", range(2))
def test_nothing_is_lost_when_servers_are_restored_from_older_backups(
    base: Path, seed: int
) -> None:
    assert judge(base / "run", make(seed, (1, 5)[seed % 2], goes_back=True)).wrong == []


@pytest.mark.parametrize("file", KEPT, ids=lambda file: file.stem)
def test_regression_history_passes(base: Path, file: Path) -> None:
    assert judge(base / "run", json.loads(file.read_text())).wrong == []


# Tests of the checker


def seen(*shown: tuple[str, str], copies: dict[str, set[str]] | None = None) -> Seen:
    return Seen({path: Leaf("file", content) for content, path in shown}, copies or {}, [])


def test_checker_reports_a_missing_version_as_lost() -> None:
    truth = Explanation()
    truth.born(("1", "f"))
    assert truth.wrong(seen(), may_return=False) == ["lost: 1 of f"]
    assert truth.wrong(seen(), may_return=True) == ["lost: 1 of f"]
    assert truth.wrong(seen(("1", "f")), may_return=False) == []


def test_checker_reports_a_replaced_version_that_returns() -> None:
    truth = Explanation()
    truth.born(("1", "f"))
    truth.end(("1", "f"))
    truth.born(("2", "f"))
    assert truth.wrong(seen(("2", "f")), may_return=False) == []
    back = seen(("2", "f"), copies={"f": {"1"}})
    assert truth.wrong(back, may_return=False) == ["unexplained: 1 of f"]
    assert truth.wrong(seen(("3", "g"), ("2", "f")), may_return=True) == ["foreign: 3 of g"]


def test_checker_requires_both_concurrent_versions() -> None:
    truth = Explanation()
    truth.born(("1", "f"))
    truth.born(("2", "f"))
    assert truth.wrong(seen(("1", "f")), may_return=False) == ["lost: 2 of f"]
    assert truth.wrong(seen(("1", "f"), copies={"f": {"2"}}), may_return=False) == []


def test_checker_allows_one_discarded_version_of_a_conflict_to_remain() -> None:
    truth = Explanation()
    truth.born(("1", "f"))
    truth.born(("2", "f"))
    truth.end(("1", "f"))
    truth.end(("2", "f"))
    assert truth.wrong(seen(("2", "f")), may_return=False) == []


def test_checker_requires_one_name_of_a_file_that_two_users_rename() -> None:
    truth = Explanation()
    truth.born(("1", "f"))
    for name in ("g", "h"):
        truth.renamed("1", "f", name)
        truth.end(("1", "f"))
        truth.born(("1", name))
    assert truth.wrong(seen(("1", "g")), may_return=False) == []
    assert truth.wrong(seen(), may_return=False) == ["lost: 1 of g", "lost: 1 of h"]
    assert truth.wrong(seen(("1", "f")), may_return=False) == ["unexplained: 1 of f"]


def test_failing_history_is_shrunk_to_the_relevant_steps() -> None:
    source = random.Random(1)
    history: History = [["sync", source.randrange(3)] for _ in range(40)]
    history[13], history[31] = ["cut"], ["heal"]

    def fails(some: History) -> bool:
        return ["cut"] in some and ["heal"] in some

    assert shorten(history, fails) == [["cut"], ["heal"]]


def test_the_same_seed_makes_the_same_history() -> None:
    assert make(5, 3) == make(5, 3) != make(6, 3)
