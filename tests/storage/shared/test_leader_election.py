"""Tests that the lease holder does the leader's work or restarts."""

from contextlib import suppress
from unittest.mock import AsyncMock, Mock, patch

from aeorsync.errors import UnavailableError
from aeorsync.node.server.leader_election import LeaderElection
from tests.support.timing.loops import until


async def test_process_restarts_if_taking_over_leadership_fails() -> None:
    store = Mock(has_lost_commits=False, send_heartbeat=Mock(side_effect=["http://another", None]))
    work, restart = AsyncMock(side_effect=UnavailableError("the database went away")), Mock()
    election = LeaderElection(Mock(), store, "http://this", work, restart)
    await election.check_lease()
    with suppress(UnavailableError):
        await election.check_lease()
    assert (work.await_count, restart.call_count) == (1, 1)


async def test_lease_is_renewed_while_the_leader_is_slow_to_start() -> None:
    store, restart = Mock(has_lost_commits=False, send_heartbeat=Mock(return_value=None)), Mock()

    async def work() -> None:
        await until(lambda: store.send_heartbeat.call_count > 3)

    with patch("aeorsync.node.server.leader_election.HEARTBEAT_S", 0.001):
        await LeaderElection(Mock(), store, "http://this", work, restart).check_lease()
    restart.assert_not_called()
