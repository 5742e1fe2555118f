"""A node that may have missed deletions syncs only when the manual says that it does."""

from itertools import product

import pytest

from aeorsync.core.replication import absence
from aeorsync.core.replication.absence import Action, Event, State, absence_state, decide_action

CASES = """
A node that ran recently syncs, and there is nothing to decide.
    CURRENT    NO_CLOCK_GAP    NONE
    CURRENT    CLIENT_REQUEST  SYNC
    CURRENT    PEER_REQUEST    SYNC
    CURRENT    PEER_CONNECTED  SYNC
    CURRENT    NONE_MISSED     NONE
    CURRENT    NONE_REPORTED   NONE
    CURRENT    USER_KEEPS      REJECT
    CURRENT    USER_DELETES    REJECT
A gap as long as the retention time stops syncing, unless the clock was wrong.
    CURRENT    CLOCK_GAP       PAUSE
    ISOLATED   CLOCK_GAP       PAUSE
    RETURNED   CLOCK_GAP       NONE
    RETURNED   NO_CLOCK_GAP    RESUME
A node that ran without contact serves its folders, and compares with the first member it reaches.
    ISOLATED   NO_CLOCK_GAP    NONE
    ISOLATED   CLIENT_REQUEST  SYNC
    ISOLATED   PEER_REQUEST    WAIT
    ISOLATED   PEER_CONNECTED  COMPARE
    ISOLATED   NONE_MISSED     NONE
    ISOLATED   NONE_REPORTED   NONE
    ISOLATED   USER_KEEPS      REJECT
    ISOLATED   USER_DELETES    REJECT
A node that returns waits for another node. If none exists, `decide keep` lets it continue alone.
    RETURNED   CLIENT_REQUEST  REJECT
    RETURNED   PEER_REQUEST    REJECT
    RETURNED   PEER_CONNECTED  COMPARE
    RETURNED   NONE_MISSED     RESUME
    RETURNED   NONE_REPORTED   WAIT
    RETURNED   USER_KEEPS      RESUME
    RETURNED   USER_DELETES    REJECT
After `--merge` it compares in the same way, but neither the clock nor `decide keep` ends the wait.
    JOINING    CLOCK_GAP       NONE
    JOINING    NO_CLOCK_GAP    NONE
    JOINING    CLIENT_REQUEST  REJECT
    JOINING    PEER_REQUEST    REJECT
    JOINING    PEER_CONNECTED  COMPARE
    JOINING    NONE_MISSED     RESUME
    JOINING    NONE_REPORTED   WAIT
    JOINING    USER_KEEPS      REJECT
    JOINING    USER_DELETES    REJECT
A node with files that the others deleted syncs with no one until a user decides.
    UNDECIDED  CLOCK_GAP       NONE
    UNDECIDED  NO_CLOCK_GAP    NONE
    UNDECIDED  CLIENT_REQUEST  REJECT
    UNDECIDED  PEER_REQUEST    REJECT
    UNDECIDED  PEER_CONNECTED  REJECT
    UNDECIDED  NONE_MISSED     NONE
    UNDECIDED  NONE_REPORTED   NONE
    UNDECIDED  USER_KEEPS      RESOLVE
    UNDECIDED  USER_DELETES    RESOLVE
"""
ROWS = [tuple(line.split()) for line in CASES.splitlines() if line.startswith(" ")]
EITHER, YES, NO = (False, True), (True,), (False,)


@pytest.mark.parametrize(("state", "event", "action"), ROWS)
def test_each_event_in_each_state_has_the_documented_action(
    state: str, event: str, action: str
) -> None:
    assert decide_action(State[state], Event[event]) is Action[action]


def test_the_cases_are_complete_and_match_the_table_in_the_docstring() -> None:
    lines = map(str.split, absence.__doc__.rpartition("\n\n")[2].splitlines())
    (_, *states), _, *rows = lines
    table = {
        (state, event, action.replace("-", "NONE"))
        for event, *actions in rows
        for state, action in zip(states, actions, strict=True)
    }
    assert table == set(ROWS)
    assert {row[:2] for row in ROWS} == set(product(State.__members__, Event.__members__))


@pytest.mark.parametrize(
    ("facts", "state"),
    [
        ((YES, EITHER, EITHER, EITHER), State.UNDECIDED),
        ((NO, YES, EITHER, EITHER), State.JOINING),
        ((NO, NO, YES, EITHER), State.RETURNED),
        ((NO, NO, NO, YES), State.ISOLATED),
        ((NO, NO, NO, NO), State.CURRENT),
    ],
)
def test_the_most_restrictive_fact_determines_the_state(
    facts: tuple[tuple[bool, ...], ...], state: State
) -> None:
    names = ("has_missed_deletions", "is_joining", "was_offline", "is_contact_overdue")
    for values in product(*facts):
        assert absence_state(**dict(zip(names, values, strict=True))) is state
