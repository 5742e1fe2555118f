"""A rejection lasts until a cycle from the recorded position shows that it has ended."""

from aeorsync.node.cluster.connections.rejections import Rejections
from aeorsync.wire.peers import ReportedCycle, SyncAcknowledgement

SUMMARY = "1 rejected, first /image: the disk is full"
PARTIAL, CLEAN = ReportedCycle("pull", 1, error=SUMMARY), ReportedCycle("pull", 1, files=1)


def test_a_cycle_that_resumes_past_a_rejected_entry_does_not_end_the_rejection() -> None:
    rejections = Rejections()
    for record in (rejections.record_received, rejections.record_pushed):
        record(SUMMARY, is_whole=True)
        record(None, is_whole=False)
    assert (rejections.here, rejections.by_peer) == (SUMMARY, SUMMARY)
    rejections.record_received(None, is_whole=True)
    rejections.record_pushed(None, is_whole=True)
    assert (rejections.here, rejections.by_peer) == (None, None)


def test_a_peer_rejects_until_it_acknowledges_a_cursor() -> None:
    rejections = Rejections()
    rejections.record_peer_pulls([PARTIAL, CLEAN], SyncAcknowledgement(None))
    rejections.record_peer_pulls([CLEAN], None)
    assert rejections.by_peer == SUMMARY
    rejections.record_peer_pulls([PARTIAL], SyncAcknowledgement("cursor"))
    assert rejections.by_peer is None


def test_a_peer_that_sends_no_acknowledgements_rejects_until_a_pull_is_complete() -> None:
    rejections = Rejections()
    rejections.record_peer_pulls([PARTIAL], None)
    assert rejections.by_peer == SUMMARY
    rejections.record_peer_pulls([CLEAN], None)
    assert rejections.by_peer is None


def test_a_cancelled_pull_and_a_rejected_push_are_no_rejections_by_the_peer() -> None:
    rejections = Rejections()
    stopped = ReportedCycle("pull", 1, error="stopped by a person; the next run resumes")
    rejections.record_peer_pulls([stopped, ReportedCycle("push", 1, error=SUMMARY)], None)
    assert rejections.by_peer is None
