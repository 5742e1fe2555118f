"""When a watched folder needs a sync pass, and which paths that pass scans."""

import pytest

from aeorsync.device.folder.context import RemainingWork
from aeorsync.device.folder.model.events import Problem, ProblemReason
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.watch.triggers import (
    MAX_CHANGING_RETRY_S,
    MAX_OWN_CHANGES_DELAY_S,
    MAX_PATHS_PER_PASS,
    PassTriggers,
)
from aeorsync.runtime.clock import SystemClock

SOME = frozenset({"x"})


def test_a_local_change_is_scanned_once() -> None:
    reasons = PassTriggers()
    assert (reasons.pop_next_scope(0), reasons.next_due_time()) == (None, None)
    reasons.add_local(["x"])
    assert reasons.pop_next_scope(0) == ScanScope("local", SOME, remote=False)
    assert reasons.pop_next_scope(0) is None


def test_the_latest_changes_go_first() -> None:
    reasons = PassTriggers()
    reasons.add_local(map(str, range(MAX_PATHS_PER_PASS + 1)))
    reasons.add_local(["0"])
    latest = frozenset({"0", *map(str, range(2, MAX_PATHS_PER_PASS + 1))})
    assert reasons.pop_next_scope(0) == ScanScope("local", latest, remote=False)
    assert reasons.pop_next_scope(0) == ScanScope("local", frozenset({"1"}), remote=False)


def test_a_notification_of_our_own_commit_triggers_no_pass() -> None:
    reasons = PassTriggers()
    reasons.add_local(["x"])
    reasons.pop_next_scope(0)
    reasons.add_remote(["x"], "ours")  # before the response was recorded
    reasons.pass_ended(RemainingWork(root_hash="ours"), {}, 0, is_large=False)
    assert reasons.pop_next_scope(0) is None
    reasons.add_remote(["x"], "ours")  # or after that
    assert reasons.pop_next_scope(0) is None


@pytest.mark.parametrize("is_late", [False, True])
def test_commits_by_others_before_or_after_ours_trigger_a_pass(*, is_late: bool) -> None:
    reasons = PassTriggers()
    reasons.pass_ended(RemainingWork(root_hash="ours"), {}, 0, is_large=False)
    told = ["ours", "theirs"] if is_late else ["theirs"]
    for root in told:
        reasons.add_remote(["x"], root)
    assert reasons.pop_next_scope(0) == ScanScope("remote", frozenset())
    # An earlier root hash is a change again once the client has read a different one.
    reasons.pass_ended(RemainingWork(root_hash="theirs"), {}, 0, is_large=False)
    reasons.add_remote(["x"], "ours")
    assert reasons.pop_next_scope(0) == ScanScope("remote", frozenset())


def test_a_notification_without_a_root_hash_always_triggers_a_pass() -> None:
    reasons = PassTriggers()
    reasons.pass_ended(RemainingWork(root_hash="ours"), {}, 0, is_large=False)
    reasons.add_remote(["x"])
    reasons.add_remote(["x"], "ours")
    assert reasons.pop_next_scope(0) == ScanScope("remote", frozenset())


def test_remote_changes_wait_for_local_edits_only_after_a_large_upload() -> None:
    reasons = PassTriggers()
    reasons.add_remote()
    reasons.add_local(["x"])
    assert reasons.pop_next_scope(0) == ScanScope("local", SOME)
    reasons.pass_ended(RemainingWork(has_remote_changes=True), {}, 0, is_large=True)
    reasons.add_remote()
    assert reasons.pop_next_scope(0) is None
    reasons.add_local(["x"])
    assert reasons.pop_next_scope(0) == ScanScope("local", SOME, remote=False)
    at = reasons.next_due_time()
    assert at
    assert reasons.pop_next_scope(at) == ScanScope("remote", frozenset())
    reasons.pass_ended(RemainingWork(has_remote_changes=True), {}, 0, is_large=True)
    reasons.add_local(None)
    assert reasons.pop_next_scope(0) == ScanScope("interval", None)


def test_remote_changes_wait_for_local_edits_only_up_to_a_maximum() -> None:
    reasons = PassTriggers()
    reasons.pass_ended(RemainingWork(has_remote_changes=True), {}, 0, is_large=True)
    now = 0.0
    while now < MAX_OWN_CHANGES_DELAY_S:
        reasons.add_local(["x"])
        assert reasons.pop_next_scope(now) == ScanScope("local", SOME, remote=False)
        now += 0.1
    reasons.add_local(["x"])
    assert reasons.pop_next_scope(now) == ScanScope("local", SOME)


@pytest.mark.parametrize(
    ("path", "seconds_later", "is_urgent"),
    [("downloaded", 0.1, False), ("downloaded", 2, True), ("saved", 0.1, True)],
)
def test_late_events_of_an_interrupted_pass_do_not_interrupt_its_continuation(
    monkeypatch: pytest.MonkeyPatch, path: str, seconds_later: float, *, is_urgent: bool
) -> None:
    triggers = PassTriggers()
    triggers.urgent_changes.own_paths.add("downloaded")
    monkeypatch.setattr(SystemClock, "monotonic", lambda _: 0.0)
    triggers.pass_ended(RemainingWork(deferred=["x"]), {}, 0, is_large=False)
    assert triggers.pop_next_scope(0) == ScanScope("local", SOME, remote=False)
    monkeypatch.setattr(SystemClock, "monotonic", lambda _: seconds_later)
    triggers.add_local([path])
    assert triggers.urgent_changes.is_set == is_urgent


def test_deferred_paths_are_resumed_after_urgent_ones() -> None:
    reasons = PassTriggers()
    reasons.pass_ended(RemainingWork(deferred=["x"]), {}, 0, is_large=False)
    reasons.add_local(["urgent"])
    assert reasons.pop_next_scope(0) == ScanScope("local", frozenset({"urgent"}), remote=False)
    assert reasons.pop_next_scope(0) == ScanScope("local", SOME, remote=False)
    assert reasons.pop_next_scope(0) is None
    assert reasons.pop_next_scope(0, has_finished_transfer=True) == ScanScope(
        "local", frozenset(), remote=False
    )


def test_changed_paths_are_still_scanned_by_name_after_a_full_pass() -> None:
    """A file is only read on disks with unreliable timestamps if the pass names its path."""
    reasons = PassTriggers()
    reasons.add_local(SOME)
    reasons.add_local(None)
    assert reasons.pop_next_scope(0) == ScanScope("interval", None)
    assert reasons.pop_next_scope(0) == ScanScope("local", SOME, remote=False)


def test_a_failed_pass_is_retried_with_the_same_paths_and_a_remote_query() -> None:
    reasons = PassTriggers()
    reasons.pass_failed(ScanScope("local", SOME, remote=False))
    assert reasons.pop_next_scope(0) == ScanScope("retry", SOME, remote=True, all_pending=True)
    reasons.pass_failed(ScanScope())
    assert reasons.pop_next_scope(0) == ScanScope("retry", None)
    assert reasons.pop_next_scope(0) is None


def test_a_file_that_stays_open_is_retried_at_the_maximum_interval() -> None:
    reasons = PassTriggers()
    reasons.pass_ended(RemainingWork(retry_paths={"x"}), {"x": 5000}, 100, is_large=False)
    assert reasons.next_due_time() == 100 + MAX_CHANGING_RETRY_S
    assert reasons.pop_next_scope(100) is None
    assert reasons.pop_next_scope(100 + MAX_CHANGING_RETRY_S) == ScanScope(
        "local", SOME, remote=False
    )


def test_disk_errors_are_retried_with_exponential_backoff() -> None:
    reasons, now, pauses = PassTriggers(), 0.0, list[float]()
    problems = [Problem("x", ProblemReason.DISK, ""), Problem("y", ProblemReason.NAME, "")]
    look = ScanScope("local", SOME)
    for _ in range(8):
        reasons.schedule_retries(look, problems, now)
        at = reasons.next_due_time()
        assert at
        assert reasons.pop_next_scope(now) is None
        pauses.append(at - now)
        now = at
        again = reasons.pop_next_scope(now)
        assert again == ScanScope("retry", SOME, remote=False, all_pending=True)
        look = again
    assert pauses == [5, 10, 20, 40, 80, 160, 300, 300]
    reasons.schedule_retries(look, [], now)
    assert reasons.next_due_time() is None


def test_a_lagging_server_causes_a_full_retry_pass() -> None:
    reasons = PassTriggers()
    reasons.schedule_retries(ScanScope(), [Problem("x", ProblemReason.UNHEARD, "")], 0)
    at = reasons.next_due_time()
    assert at
    assert reasons.pop_next_scope(at) == ScanScope("retry", None)
    reasons.schedule_retries(ScanScope(), [], at)
    assert reasons.next_due_time() is None


def test_a_file_in_use_is_retried_by_timer_with_backoff_until_it_can_be_opened() -> None:
    reasons = PassTriggers(has_mandatory_locks=True)
    in_use = [Problem("x", ProblemReason.CHANGING, "is open in another program")]
    scope, now, delays = ScanScope(), 0.0, []
    for _ in range(7):
        reasons.schedule_retries(scope, in_use, now)
        reasons.schedule_retries(ScanScope("local", frozenset({"y"})), [], now)
        assert reasons.pop_next_scope(now) is None
        delays.append(reasons.next_due_time() - now)
        now += delays[-1]
        scope = reasons.pop_next_scope(now)
        assert scope == ScanScope("local", SOME, remote=True)
    assert delays == [1, 2, 4, 8, 16, MAX_CHANGING_RETRY_S, MAX_CHANGING_RETRY_S]
    reasons.schedule_retries(scope, [], now)
    assert reasons.next_due_time() is None


def test_without_mandatory_locks_a_changing_file_waits_for_its_next_event() -> None:
    reasons = PassTriggers()
    reasons.schedule_retries(ScanScope(), [Problem("x", ProblemReason.CHANGING, "")], 0)
    assert reasons.next_due_time() is None
