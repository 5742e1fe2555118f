"""Which notifications the desktop app sends, and what its tray shows."""

from pathlib import Path
from typing import Any

import pytest

from aeorsync.device.desktop import instance
from aeorsync.device.desktop.alerts import DAY_MS, GRACE_S, AlertHistory, find_alerts
from aeorsync.device.desktop.summary import Badge, summarize
from aeorsync.device.folder.ledger.registry import FolderState, StoredProblem
from aeorsync.device.folder.ledger.user_pauses import Pause, PauseReason
from aeorsync.device.folder.model.events import Conflicted, Side
from aeorsync.device.service.folder_list import FolderList, HeldDeletions, ListedFolder
from aeorsync.device.service.folder_status import ClientState
from tests.support.desktop.alerts import NOW, PAUSED, folder

METERED = Pause(PauseReason.METERED, NOW, NOW + 90_000)
HOLD = HeldDeletions(side=Side.REMOTE, count=60, summary="60 deleted.", restore="", release="")
HELD_PROBLEM = StoredProblem("", "held", "")


@pytest.fixture(autouse=True)
def _own_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))


def in_conflict(*paths: str, **options: Any) -> ListedFolder:
    conflicts = [Conflicted(path, ()) for path in paths]
    return folder(FolderState.CONFLICTS, conflicts=conflicts, conflict_count=len(paths), **options)


def stopped(name: str = "notes") -> ListedFolder:
    return folder(FolderState.STOPPED, ClientState.NONE, name=name, reason="it has exited")


def offline(hours: int, waiting: int) -> ListedFolder:
    since = NOW - hours * 3_600_000
    return folder(FolderState.OFFLINE, ClientState.WAITING, offline_since=since, waiting=waiting)


def notified(*folders: ListedFolder, expires_at: int | None = None) -> list[str]:
    """Start the app afresh, let the grace period pass, and return the texts that it shows."""
    history, listing = AlertHistory(), FolderList(folders)
    expiries = {} if expires_at is None else {folders[0].local: expires_at}
    alerts = find_alerts(listing, expiries, NOW)
    history.find_due(alerts, listing, 0)
    due = history.find_due(alerts, listing, GRACE_S)
    for notification in due:
        history.mark_reported(notification)
    return [one.text for one in due]


@pytest.mark.parametrize(
    ("troubled", "text"),
    [
        (in_conflict("todo.md"), "notes/todo.md"),
        (folder(FolderState.PROBLEMS, held=(HOLD,)), "notes: 60 deleted."),
        (stopped(), "notes: it has exited"),
        (offline(49, 3), "notes: offline for 2 days, with 3 changes to send."),
    ],
)
def test_a_cause_is_notified_once_across_restarts_and_again_if_it_returns(
    troubled: ListedFolder, text: str
) -> None:
    assert [one.splitlines()[0] for one in notified(troubled)] == [text]
    assert notified(troubled) == []
    assert notified(folder(FolderState.WAITING, ClientState.STARTING)) == []
    assert notified(folder(FolderState.PAUSED, ClientState.PAUSED, pause=PAUSED)) == []
    assert notified(troubled) == []
    assert notified(folder()) == []
    assert len(notified(troubled)) == 1


def test_new_conflicts_share_one_notification_that_leaves_out_the_known_ones() -> None:
    notified(in_conflict("old"))
    [text] = notified(in_conflict("old", *"abcde"))
    assert text.splitlines()[:4] == ["notes/a", "notes/b", "notes/c", "and 2 more"]


def test_a_stopped_service_causes_one_notification_for_all_folders() -> None:
    assert notified(stopped("a"), stopped("b")) == ["a: it has exited\nb: it has exited"]


def test_a_service_that_starts_after_the_desktop_app_is_not_reported_as_stopped() -> None:
    history = AlertHistory()
    for seconds, state in ((0, stopped()), (30, stopped()), (40, folder()), (70, stopped())):
        listing = FolderList((state,))
        assert history.find_due(find_alerts(listing, {}, NOW), listing, seconds) == []


def test_held_deletions_are_not_notified_again_after_the_ledger_was_unreadable() -> None:
    holding = folder(FolderState.PROBLEMS, held=(HOLD,), problems=[HELD_PROBLEM])
    notified(holding)
    notified(folder(FolderState.PROBLEMS, problems=[HELD_PROBLEM]))
    assert notified(holding) == []


def test_offline_is_notified_only_after_a_day_and_with_unsent_changes() -> None:
    assert notified(offline(23, 3)) == notified(offline(100, 0)) == []


def test_a_key_is_notified_once_within_30_days_of_its_expiry() -> None:
    assert notified(folder(), expires_at=NOW + 31 * DAY_MS) == []
    [text] = notified(folder(), expires_at=NOW + 29 * DAY_MS + 1)
    assert "expires within 30 days" in text
    assert notified(folder()) == notified(folder(), expires_at=NOW + 29 * DAY_MS + 1) == []


def test_a_folder_that_was_synced_once_by_hand_is_ignored() -> None:
    once = in_conflict("a", client=ClientState.NONE, is_configured=False)
    assert notified(once) == []
    assert summarize(FolderList((once,)), NOW).lines == ("No synced folders yet",)


def test_a_file_name_cannot_add_lines_reverse_text_or_flood_a_notification() -> None:
    [text] = notified(in_conflict("a\nb\u202e\udcff" + "x" * 5000 + ".md"))
    name, _advice = text.splitlines()
    assert name.startswith(r"notes/a\nb\u202e\udcff")
    assert (name[-4:], len(name)) == ("x.md", 201)


@pytest.mark.parametrize("content", ["", "{", "3", "[[1]]", "[[[], 2, 3]]"])
def test_a_damaged_history_only_repeats_notifications(content: str) -> None:
    instance.write_state_file("notified.json", content)
    assert len(notified(in_conflict("a"))) == 1


@pytest.mark.parametrize(
    ("folders", "badge", "lines"),
    [
        ([folder()], Badge.NONE, ["Up to date"]),
        ([folder(FolderState.WAITING, waiting=1200)], Badge.SYNCING, ["Syncing 1,200 files"]),
        ([offline(1, 0)], Badge.OFFLINE, ["Offline"]),
        ([folder(client=ClientState.NONE)], Badge.ERROR, ["1 folder not syncing"]),
        ([folder(pause=METERED)], Badge.PAUSED, ["Paused on a metered network"]),
        ([folder(pause=PAUSED), folder(name="b")], Badge.PAUSED, ["1 folder paused"]),
        ([folder(held=(HOLD,), problem_count=1)], Badge.WARNING, ["60 deletions to confirm"]),
        ([folder(problem_count=2)], Badge.WARNING, ["2 files not synced"]),
        ([folder(settings_problem="bad")], Badge.ERROR, ["Error in aeorsync.toml"]),
        ([in_conflict("a", pause=PAUSED)], Badge.WARNING, ["1 conflict", "Paused"]),
    ],
)
def test_the_tray_shows_every_state_with_the_most_urgent_first(
    folders: list[ListedFolder], badge: Badge, lines: list[str]
) -> None:
    summary = summarize(FolderList(tuple(folders)), NOW)
    assert (summary.badge, list(summary.lines)) == (badge, lines)
