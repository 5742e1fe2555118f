"""The two tables of the mass-deletion guard, row by row."""

from itertools import product

import pytest

from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.device.folder.guard.deletion_rules import Limits, SideFacts, Verdict, decide, judge
from aeorsync.device.folder.guard.holds import HeldPaths
from aeorsync.device.folder.ledger.recent import RecentDeletion

FILES_IN_FOLDER = 100
NOW_MS = 1_800_000_000_000


def paths(count, start=0):
    return frozenset(f"file {number}" for number in range(start, start + count))


def deletions(files, at_ms=NOW_MS):
    return [
        RecentDeletion(path, b"", 0, at_ms, FILES_IN_FOLDER, is_young=False)
        for path in sorted(files)
    ]


def limits(current="50%", previous="50%", **fields):
    parse = DeleteLimit.parse
    return Limits(current=parse(current), previous=parse(previous), **fields)


FEW, MANY = paths(5), paths(60)
WAITING = HeldPaths(waiting=MANY)
CASES = {
    "under the limit": (FEW, {}, limits(), "counted"),
    "over the limit": (MANY, {}, limits(), "held"),
    "over the limit while watching": (MANY, {}, limits(is_watching=True), "held"),
    "over the limit with earlier ones": (
        FEW,
        {"earlier": deletions(paths(48, start=10), NOW_MS - 1000)},
        limits(),
        "held",
    ),
    "released": (MANY, {"held": HeldPaths(released=MANY)}, limits(), "confirmed"),
    "confirmed elsewhere": (MANY, {"confirmed_elsewhere": MANY}, limits(), None),
    "confirmed elsewhere, but the limit is strict": (
        MANY,
        {"confirmed_elsewhere": MANY},
        limits("20", "20"),
        "held",
    ),
    "confirmed at the terminal": (MANY, {}, limits(confirmed_paths=MANY), "confirmed"),
    "one more than were confirmed": (MANY, {}, limits(confirmed_paths=paths(59)), "held"),
    "the rest of a hold": (FEW, {"held": WAITING}, limits(), "held"),
    "the rest of a hold that was a move": (
        FEW,
        {"held": WAITING, "routine": MANY - FEW},
        limits(),
        "counted",
    ),
    "the limit is raised for one run": (MANY, {}, limits("90%"), "confirmed"),
    "the limit is raised to end a hold": (FEW, {"held": WAITING}, limits("100%"), "confirmed"),
    "the limit is raised for good": (MANY, {}, limits("90%", is_watching=True), "counted"),
}


@pytest.mark.parametrize(("files", "facts", "allowed", "expected"), CASES.values(), ids=CASES)
def test_deletions_get_the_result_of_their_row(files, facts, allowed, expected):
    decision = decide(SideFacts(planned=deletions(files), **facts), allowed)
    results = {
        "held": decision.held,
        "confirmed": decision.confirmed,
        "counted": {deletion.path for deletion in decision.counted},
    }
    assert results == {name: files if name == expected else set() for name in results}


def test_a_hold_that_the_pass_has_not_examined_stays_and_holds_new_deletions():
    facts = SideFacts(planned=deletions(["new"]), held=WAITING, unchecked=MANY)
    assert decide(facts, limits()).held == MANY | {"new"}


def test_earlier_deletions_stop_counting_only_after_a_review():
    earlier = deletions(paths(10, start=70), NOW_MS - 1000)
    released = SideFacts(planned=deletions(MANY), earlier=earlier, held=HeldPaths(released=MANY))
    assert decide(released, limits()).forgotten == earlier
    few_elsewhere = SideFacts(planned=deletions(FEW), earlier=earlier, confirmed_elsewhere=FEW)
    assert decide(few_elsewhere, limits()).forgotten == []


def test_only_a_confirmation_lets_deletions_over_the_limit_through():
    others = "has_hold", "is_same_limit", "is_watching", "is_over_previous_limit"
    for values in product((False, True), repeat=len(others)):
        flags = dict(zip(others, values, strict=True))
        assert judge(is_confirmed=False, is_over_limit=True, **flags) is Verdict.HELD
