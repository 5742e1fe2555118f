"""Tests for detecting copied data folders and for permanently rejected nodes."""

from datetime import UTC, datetime

import pytest

from aeorsync.core.auth.certificates import CertificateAuthority
from aeorsync.core.auth.serials import Serial
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import (
    AeorError,
    DuplicateNodeError,
    RemovedError,
    RevokedError,
    UnavailableError,
)
from aeorsync.node.api.web import problems
from aeorsync.node.cluster.members.roster import (
    LATE_REQUEST_GRACE_S,
    RUN_EXPIRY_S,
    DuplicateNodes,
    RejectionState,
)
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.revocations import Revocations
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.messages import error_from_response


class SimulatedNodeRuns:
    """Simulates requests from different runs of a node."""

    def __init__(self) -> None:
        self.now = 0.0
        self.duplicates = DuplicateNodes(lambda: self.now)

    def refused(self, *runs: int, after_s: float = 0, node: int = 7) -> list[int]:
        """Return the runs whose requests are rejected as coming from a copy."""
        self.now += after_s
        found = []
        for run in runs:
            try:
                self.duplicates.record_request(node, run)
            except DuplicateNodeError as error:
                found += [run] if "copy" in error.message else [error]
        return found


def test_node_may_restart_any_number_of_times() -> None:
    runs = SimulatedNodeRuns()
    assert not any(runs.refused(call // 3, after_s=100) for call in range(3, 900))


def test_later_of_two_concurrent_runs_is_rejected() -> None:
    runs = SimulatedNodeRuns()
    assert runs.refused(1, 2) == []
    assert runs.refused(1, 2, 1, after_s=LATE_REQUEST_GRACE_S + 1) == [2]
    for _ in range(3):
        assert runs.refused(2, 1, after_s=100) == [2]
    assert runs.refused(2, node=8) == []
    # The original restarts, and then the copy restarts.
    assert runs.refused(3, 4) == []
    assert runs.refused(3, 4, 3, after_s=LATE_REQUEST_GRACE_S + 1) == [4]


@pytest.mark.parametrize(
    ("late_s", "refused", "silent_s"),
    [(LATE_REQUEST_GRACE_S - 1, [], 100), (LATE_REQUEST_GRACE_S + 1, [2], RUN_EXPIRY_S + 1)],
    ids=["a little", "for very long"],
)
def test_request_delayed_across_a_restart_locks_no_run_out_permanently(
    late_s: float, refused: list[int], silent_s: float
) -> None:
    runs = SimulatedNodeRuns()
    assert runs.refused(1, 2) == []
    assert runs.refused(1, 2, after_s=late_s) == refused
    assert runs.refused(2, after_s=silent_s) == runs.refused(2, after_s=1000) == []


def parsed_error(kind: type[AeorError], about: int = 1) -> AeorError:
    """Return another node's error response, as parsed by `remote.messages`."""
    error = kind("http://8 answered 403")
    error.remote_message = f"node {about} may not"
    return error


async def rejection_state_after(repository: Repository, *heard: AeorError) -> RejectionState:
    made = RejectionState(repository)
    await made.load()
    for error in heard:
        await made.record_error(8, error)
    return made


@pytest.mark.parametrize("kind", [RemovedError, DuplicateNodeError, RevokedError])
async def test_rejected_node_refuses_writes_but_a_disconnected_node_accepts_them(
    ours: Repository, kind: type[AeorError]
) -> None:
    away = UnavailableError("http://8 does not answer")
    assert (
        await rejection_state_after(ours, away, parsed_error(RemovedError, about=8))
    ).reason is None
    assert "aeorsync leave -D" in (await rejection_state_after(ours, parsed_error(kind))).reason


async def test_removal_is_permanent_and_other_rejections_last_until_the_peer_accepts(
    ours: Repository,
) -> None:
    twin = await rejection_state_after(ours, parsed_error(DuplicateNodeError))
    twin.record_acceptance(9)
    assert twin.reason
    twin.record_acceptance(8)
    assert twin.reason is None
    (await rejection_state_after(ours, parsed_error(RemovedError))).record_acceptance(8)
    assert "removed" in (await rejection_state_after(ours)).reason


async def test_replicated_membership_record_is_enough_to_detect_removal(ours: Repository) -> None:
    Members(ours).add_missing((1, 8))
    Members(ours).remove(1)
    assert "removed" in (await rejection_state_after(ours)).reason


async def test_another_process_of_the_same_store_learns_of_a_removal(
    ours: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(type(ours.store), "is_shared", True)
    other, caretaker = (
        await rejection_state_after(ours),
        await rejection_state_after(ours, parsed_error(RemovedError)),
    )
    await other.refresh_from_shared_store()
    assert other.reason == caretaker.reason


async def test_new_certificate_is_accepted_after_a_revocation_dated_in_the_future(
    ours: Repository, theirs: Repository
) -> None:
    authority, now = CertificateAuthority(SigningKey(b"k" * 32)), datetime(2027, 1, 1, tzinfo=UTC)
    ahead, revoked = int(now.timestamp()) + 86_400, Revocations(theirs)
    revoked.add([int(Serial(1, ahead, ahead))])
    with pytest.raises(RevokedError) as refused:
        revoked.reject_if_revoked(1, int(authority.issue(b"a" * 32, 1, ["nas"], now).serial))
    told = problems.error_response(refused.value)
    await rejection_state_after(
        ours, error_from_response("http://8", told.status_code, "", bytes(told.body))
    )
    fresh = authority.issue(b"b" * 32, 1, ["nas"], now, Revocations(ours).revoked_until(1))
    revoked.reject_if_revoked(1, int(fresh.serial))
    assert revoked.revoked_at(1) is None
