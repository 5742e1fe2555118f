"""The decision about one path, for every combination of three states."""

import itertools
from functools import cache

import pytest

from aeorsync.core.reconcile import (
    FOLDER,
    Action,
    Base,
    Decision,
    Direction,
    KeepReason,
    State,
    SyncPolicy,
    has_same_content,
    reconcile,
)
from aeorsync.core.versions import Kind

STATES = [
    None,
    FOLDER,
    State(Kind.SYMLINK, b"a", mtime_ns=1),
    State(Kind.SYMLINK, b"b", mtime_ns=2),
    *(
        State(Kind.FILE, content, executable, mtime)
        for content in (b"one", b"two", b"three")
        for executable in (False, True)
        for mtime in (1, 2)
    ),
]
POLICIES = [
    SyncPolicy(direction, delete_local, delete_remote)
    for direction in Direction
    for delete_local in (True, False)
    for delete_remote in (True, False)
]
EVERYTHING = SyncPolicy()


@cache
def decisions() -> list[tuple[State | None, State | None, State | None, SyncPolicy, Decision]]:
    """Every combination of three states, with everything allowed and under another policy."""
    others = itertools.cycle(one for one in POLICIES if one != EVERYTHING)
    cases = itertools.product(STATES, repeat=3)
    return [
        (*case, policy, reconcile(*case, policy))
        for case in cases
        for policy in (EVERYTHING, next(others))
    ]


def states_after_action(
    decision: Decision, agreed: State | None, local: State | None, remote: State | None
) -> tuple[State | None, State | None, State | None]:
    """Return the synced, local and remote states after the action."""
    return {
        Action.DOWNLOAD: (remote, remote, remote),
        Action.UPLOAD: (local, local, local),
        Action.DELETE_LOCAL: (None, None, remote),
        Action.DELETE_REMOTE: (None, local, None),
        Action.RECORD: (local, local, remote),
        Action.FORGET: (None, local, remote),
    }.get(decision.verb, (agreed, local, remote))


def test_decision_loses_no_content_that_only_one_side_has() -> None:
    for agreed, local, remote, _, decision in decisions():
        _, here, there = states_after_action(decision, agreed, local, remote)
        beside = remote if decision.verb is Action.UPLOAD and decision.is_conflict else None
        # What both sides agreed on is what one of them edited or deleted on purpose.
        assert contents(local, remote) <= contents(here, there, beside, agreed), decision


def test_reconciling_again_after_the_action_does_nothing() -> None:
    for *states, policy, decision in decisions():
        again = reconcile(*states_after_action(decision, *states), policy)
        assert (
            again == decision if decision.verb is Action.KEEP else again.verb is Action.NOTHING
        ), states


def test_the_sides_are_treated_alike() -> None:
    for agreed, local, remote, _, one in decisions()[::2]:
        other = reconcile(agreed, remote, local, EVERYTHING)
        if one.is_conflict or other.is_conflict:
            assert one == other, (agreed, local, remote)
        # Where nobody can tell whose times are right, the server's are.
        elif local is None or remote is None or not has_same_content(local, remote):
            assert other.verb is MIRROR.get(one.verb, one.verb), (agreed, local, remote)


def test_equal_contents_are_never_in_conflict() -> None:
    for agreed, local, remote, _, decision in decisions():
        is_clash = decision.is_conflict or decision.reason is KeepReason.CLASH
        assert not (has_same_content(local, remote) and is_clash), (agreed, local, remote)


def test_only_files_unchanged_since_the_last_sync_are_deleted() -> None:
    for agreed, local, remote, _, decision in decisions():
        if decision.verb is Action.DELETE_LOCAL:
            assert (remote, has_same_content(local, agreed)) == (None, True), (agreed, local)
        if decision.verb is Action.DELETE_REMOTE:
            assert (local, has_same_content(remote, agreed)) == (None, True), (agreed, remote)


@pytest.mark.parametrize("policy", POLICIES, ids=str)
def test_decision_respects_the_sync_direction(policy: SyncPolicy) -> None:
    verbs = {decision.verb for *_, its, decision in decisions() if its == policy}
    pulls, pushes = policy.direction is not Direction.PUSH, policy.direction is not Direction.PULL
    assert (Action.DOWNLOAD in verbs, Action.UPLOAD in verbs) == (pulls, pushes)
    assert (Action.DELETE_LOCAL in verbs) == (pulls and policy.delete_local)
    assert (Action.DELETE_REMOTE in verbs) == (pushes and policy.delete_remote)


def test_a_change_on_one_side_never_waits_where_everything_is_allowed() -> None:
    for agreed, other in itertools.permutations(STATES, 2):
        given, taken = (
            reconcile(agreed, *two, EVERYTHING) for two in itertools.permutations((other, agreed))
        )
        assert given.verb is (Action.UPLOAD if other else Action.DELETE_REMOTE)
        assert taken.verb is MIRROR[given.verb]


MIRROR = {
    Action.DOWNLOAD: Action.UPLOAD,
    Action.UPLOAD: Action.DOWNLOAD,
    Action.DELETE_LOCAL: Action.DELETE_REMOTE,
    Action.DELETE_REMOTE: Action.DELETE_LOCAL,
}


def contents(*some: State | None) -> set[tuple[Kind, bytes]]:
    return {(state.kind, state.content) for state in some if state is not None}


OLD = State(Kind.FILE, b"old", mtime_ns=1)
MINE = State(Kind.FILE, b"mine", mtime_ns=2)
THEIRS = State(Kind.FILE, b"theirs", mtime_ns=3)
TOUCHED = State(Kind.FILE, b"old", mtime_ns=9)


@pytest.mark.parametrize(
    ("agreed", "local", "remote", "expected"),
    [
        (OLD, MINE, THEIRS, Decision(Action.UPLOAD, Base.SYNCED, is_conflict=True)),
        (None, MINE, THEIRS, Decision(Action.UPLOAD, Base.NOTHING, is_conflict=True)),
        (FOLDER, MINE, THEIRS, Decision(Action.UPLOAD, Base.NOTHING, is_conflict=True)),
        (OLD, MINE, None, Decision(Action.UPLOAD, Base.NOTHING)),
        (OLD, None, THEIRS, Decision(Action.DOWNLOAD)),
        (OLD, None, TOUCHED, Decision(Action.DOWNLOAD)),
        (OLD, TOUCHED, None, Decision(Action.UPLOAD, Base.NOTHING)),
        (OLD, MINE, TOUCHED, Decision(Action.UPLOAD, Base.REMOTE)),
        (OLD, TOUCHED, THEIRS, Decision(Action.DOWNLOAD)),
        (None, OLD, TOUCHED, Decision(Action.DOWNLOAD)),
        (OLD, None, None, Decision(Action.FORGET)),
        (None, OLD, OLD, Decision(Action.RECORD)),
        (None, FOLDER, THEIRS, Decision(Action.KEEP, reason=KeepReason.CLASH)),
        (OLD, FOLDER, OLD, Decision(Action.UPLOAD)),
        (OLD, OLD, FOLDER, Decision(Action.DOWNLOAD)),
    ],
)
def test_decisions_match_the_expected_table(
    agreed: State | None, local: State | None, remote: State | None, expected: Decision
) -> None:
    assert reconcile(agreed, local, remote, EVERYTHING) == expected
