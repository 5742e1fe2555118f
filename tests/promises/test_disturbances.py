"""No file that nobody deleted is lost under any two disturbances of a simulated world."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.runtime.concurrency import threads
from tests.support.timing.crews import InlineCrew
from tools.worlds.kinds import KINDS
from tools.worlds.servers import Addresses
from tools.worlds.truth import Truth
from tools.worlds.worlds import Plan, draw, judge


class AtOnce(threads.ThreadWorkerPool):
    """Runs each blocking call inline. `./scripts/try worlds` uses real threads."""

    submit = InlineCrew.submit


@pytest.fixture(scope="module")
def addresses() -> Iterator[Addresses]:
    """The addresses at which the nodes of all worlds listen."""
    with threads.use_worker_pool(AtOnce()), Addresses() as made:
        yield made


@pytest.mark.parametrize("seed", range(2))
def test_no_undeleted_file_is_lost_in_a_random_world(
    addresses: Addresses, base: Path, seed: int
) -> None:
    verdict = judge(addresses, base / "world", draw(seed))
    assert not verdict.wrong, "\n".join(verdict.log)


@pytest.mark.parametrize("name", KINDS)
def test_no_file_is_lost_by_each_kind_of_disturbance(
    addresses: Addresses, base: Path, name: str
) -> None:
    verdict = judge(addresses, base / "world", draw(1, [name], [name]))
    assert not verdict.wrong, "\n".join(verdict.log)


def test_the_record_that_sync_forget_keeps_is_not_uploaded_with_the_state_directory(
    addresses: Addresses, base: Path
) -> None:
    # With this seed, Bob forgets his folder, and then moves his state directory into it.
    verdict = judge(addresses, base / "world", draw(954403))
    assert any("forgets the folder" in line for line in verdict.log)
    assert any("home lies in the folder" in line for line in verdict.log)
    assert not verdict.wrong, "\n".join(verdict.log)


def test_a_link_in_place_of_a_directory_that_was_never_uploaded_loses_nothing(
    addresses: Addresses, base: Path
) -> None:
    # With this seed, Ada only pulls while she makes the directory and moves it to another disk.
    verdict = judge(addresses, base / "world", draw(712669))
    assert any("uploaded series" in line for line in verdict.log)
    assert not verdict.wrong, "\n".join(verdict.log)


def test_files_return_from_the_stand_ins_that_a_backup_has_kept(
    addresses: Addresses, base: Path
) -> None:
    verdict = judge(addresses, base / "world", draw(473994))
    assert any("in place of films/report.txt" in line for line in verdict.log)
    assert any("back from a backup" in line for line in verdict.log)
    assert not verdict.wrong, "\n".join(verdict.log)


# Tests of the checker

PLAN = ("1", "plan.txt")
NEWER = ("2", "plan.txt")


@pytest.fixture
def truth() -> Truth:
    """Ada wrote a plan, and Bob has it."""
    truth = Truth()
    truth.made("Ada", PLAN)
    truth.saw("Ada", {PLAN}, {PLAN})
    truth.saw("Bob", {PLAN}, {PLAN})
    return truth


def test_checker_reports_a_missing_undeleted_version_as_lost(truth: Truth) -> None:
    assert truth.lost({PLAN}, before={PLAN}) == []
    assert truth.lost(set(), before={PLAN}) == ["lost: '1' of plan.txt (by Ada)"]
    assert truth.lost(set(), before=set()) == [], "it was not there before this pass"
    assert truth.lost(set()) == ["lost: '1' of plan.txt (by Ada)"]


def test_checker_allows_a_seen_version_to_be_deleted_but_not_to_return(truth: Truth) -> None:
    truth.ended("Bob", PLAN, "deleted")
    assert truth.lost(set()) == []
    assert truth.back({PLAN}) == ["back: '1' of plan.txt, deleted by Bob"]


def test_deletion_covers_only_the_versions_that_its_author_saw(truth: Truth) -> None:
    truth.ended("Ada", PLAN, "deleted")
    truth.made("Ada", PLAN)
    truth.ended("Bob", PLAN, "deleted")
    assert truth.lost(set()) == ["lost: '1' of plan.txt (by Ada)"]


def test_one_of_the_kept_versions_of_a_conflict_must_remain(truth: Truth) -> None:
    truth.made("Bob", NEWER)
    for who in ("Bob", "Ada"):
        truth.saw(who, {PLAN, NEWER}, {PLAN, NEWER})
    for who, gone, kept in (("Ada", NEWER, PLAN), ("Bob", PLAN, NEWER)):
        truth.ended(who, gone, "given up")
        truth.made(who, kept, is_kept=True)
    assert truth.lost({PLAN}) == truth.lost({NEWER}) == []
    truth.ended("Cy", PLAN, "deleted", leaves_none=True)
    assert len(truth.lost(set())) == 2, "Cy had an older one"
    truth.ended("Ada", PLAN, "deleted", leaves_none=True)
    assert truth.lost(set()) == []


def test_renaming_the_remaining_version_of_a_conflict_loses_nothing(
    addresses: Addresses, base: Path
) -> None:
    settled = [["next", "settled-crosswise"]] * 3
    plan = Plan((("settled-crosswise", 0),), 1, (*settled, ["rename", 1, 0]))
    verdict = judge(addresses, base / "world", plan)
    assert any("renames notes/minutes.txt" in line for line in verdict.log)
    assert not verdict.wrong, "\n".join(verdict.log)


def test_checker_reports_foreign_and_misplaced_content(truth: Truth) -> None:
    assert truth.foreign({PLAN}) == []
    assert truth.foreign({("key", "signing.key")}) == ["foreign: 'key' at signing.key"]
    assert truth.foreign({("1", "secret.txt")}) == ["misplaced: '1' at secret.txt"]


def test_the_same_seed_makes_the_same_world() -> None:
    assert draw(5) == draw(5) != draw(6)
