"""Whether a node is in step, where the peer has to come to it."""

from aeorsync.cluster.links.status import OFFER_MS, LinkStatus
from aeorsync.cluster.peers.records import LinkRecord
from aeorsync.core.replication.peer_state import LinkEvent
from tests.support.clock import FakeClock

RECORD = LinkRecord(id=1, address="http://127.0.0.1:1")


def test_a_peer_that_pushes_keeps_us_in_step_until_it_falls_silent() -> None:
    wall = FakeClock()
    status = LinkStatus(wall, is_paused=False)
    assert status.tell(RECORD).behind_since is not None
    status.note_offer()
    taken_at = wall.now
    status.note_failure("cannot reach it")
    wall.now += OFFER_MS - 100
    assert status.tell(RECORD).behind_since is None
    assert status.tell(RECORD).last_offer_at == taken_at
    wall.now += 200
    assert status.tell(RECORD).behind_since == taken_at


def test_pushes_excuse_no_lag_of_a_link_that_is_active() -> None:
    status = LinkStatus(FakeClock(), is_paused=False)
    status.note_offer()
    status.step(RECORD, LinkEvent.CONNECTED)
    status.step(RECORD, LinkEvent.CLOCK_SETTLED)
    status.note_news()
    assert status.tell(RECORD).behind_since is not None


def test_what_was_pushed_before_a_link_broke_does_not_hide_that_it_is_broken() -> None:
    wall = FakeClock()
    status = LinkStatus(wall, is_paused=False)
    status.note_offer()
    status.step(RECORD, LinkEvent.CONNECTED)
    status.step(RECORD, LinkEvent.CLOCK_SETTLED)
    status.note_success()
    assert status.tell(RECORD).behind_since is None
    status.step(RECORD, LinkEvent.LOST)
    assert status.tell(RECORD).behind_since is not None
    status.note_offer()
    assert status.tell(RECORD).behind_since is None
