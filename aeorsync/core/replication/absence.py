"""Decides whether a node that may have missed deletions can sync.

`cluster.members.absence` gives the reasons, stores the facts and carries out the actions. The
first row that applies gives the node's state:

    fact                                                        state
    ----                                                        -----
    a peer has deleted files that this node still has           UNDECIDED
    it has joined another cluster and has not compared files    JOINING
    it did not run for the retention time                       RETURNED
    it has had no peer contact for the retention time           ISOLATED
    otherwise                                                   CURRENT

The state and an event give the action. A dash means that nothing happens.

    event              CURRENT   ISOLATED   RETURNED   JOINING   UNDECIDED
    -----              -------   --------   --------   -------   ---------
    CLOCK_GAP          PAUSE     PAUSE      -          -         -
    NO_CLOCK_GAP       -         -          RESUME     -         -
    CLIENT_REQUEST     SYNC      SYNC       REJECT     REJECT    REJECT
    PEER_REQUEST       SYNC      WAIT       REJECT     REJECT    REJECT
    PEER_CONNECTED     SYNC      COMPARE    COMPARE    COMPARE   REJECT
    NONE_MISSED        -         -          RESUME     RESUME    -
    NONE_REPORTED      -         -          WAIT       WAIT      -
    USER_KEEPS         REJECT    REJECT     RESUME     REJECT    RESOLVE
    USER_DELETES       REJECT    REJECT     REJECT     REJECT    RESOLVE
"""

from enum import StrEnum, auto


class State(StrEnum):
    """The state of a node with respect to deletions that it may have missed."""

    CURRENT = auto()
    ISOLATED = auto()
    RETURNED = auto()
    JOINING = auto()
    UNDECIDED = auto()


class Event(StrEnum):
    """An occasion for a decision."""

    CLOCK_GAP = auto()  # by the clock, the node did not run for the retention time
    NO_CLOCK_GAP = auto()
    CLIENT_REQUEST = auto()  # a folder client wants to sync
    PEER_REQUEST = auto()  # another node wants to sync
    PEER_CONNECTED = auto()  # this node has reached a peer
    NONE_MISSED = auto()  # a comparison with a reliable peer found no deleted file
    NONE_REPORTED = auto()  # the same, but that peer may have missed deletions itself
    USER_KEEPS = auto()  # aeorsync peers decide keep
    USER_DELETES = auto()  # aeorsync peers decide delete


class Action(StrEnum):
    """A node's response to an event."""

    NONE = auto()
    SYNC = auto()
    REJECT = auto()
    WAIT = auto()  # for a limited time, until the node has compared its files with a reliable peer
    PAUSE = auto()  # stop syncing, if the node has peers
    COMPARE = auto()  # look for files that the peer has deleted
    RESUME = auto()  # start syncing again
    RESOLVE = auto()  # delete or restore the files, then resume


def absence_state(
    *, has_missed_deletions: bool, is_joining: bool, was_offline: bool, is_contact_overdue: bool
) -> State:
    """Return a node's state."""
    if has_missed_deletions:
        return State.UNDECIDED
    if is_joining:
        return State.JOINING
    if was_offline:
        return State.RETURNED
    return State.ISOLATED if is_contact_overdue else State.CURRENT


def decide_action(state: State, event: Event) -> Action:  # noqa: PLR0911  # one case per rule
    """Return what a node in this state does about an event."""
    match event, state:
        case Event.CLOCK_GAP, State.CURRENT | State.ISOLATED:
            return Action.PAUSE
        case Event.PEER_REQUEST, State.ISOLATED:
            return Action.WAIT
        case Event.PEER_CONNECTED, State.ISOLATED | State.RETURNED | State.JOINING:
            return Action.COMPARE
        case Event.CLIENT_REQUEST | Event.PEER_REQUEST | Event.PEER_CONNECTED, _:
            return Action.SYNC if state in {State.CURRENT, State.ISOLATED} else Action.REJECT
        case Event.NO_CLOCK_GAP | Event.USER_KEEPS, State.RETURNED:
            return Action.RESUME
        case Event.NONE_MISSED, State.RETURNED | State.JOINING:
            return Action.RESUME
        case Event.NONE_REPORTED, State.RETURNED | State.JOINING:
            return Action.WAIT
        case Event.USER_KEEPS | Event.USER_DELETES, _:
            return Action.RESOLVE if state is State.UNDECIDED else Action.REJECT
        case _:
            return Action.NONE
