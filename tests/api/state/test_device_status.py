"""`GET /devices` shows a folder as in sync only while that is true."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.auth.tokens import ROOT
from aeorsync.node.api.accounts import device_status
from aeorsync.node.api.accounts.device_status import granted_folder_status
from aeorsync.node.cluster import device_reports
from aeorsync.node.storage.store.local_records import RAW, LocalRecord
from aeorsync.wire.device_reports import (
    REPORT_LIFETIME_S,
    Cause,
    ClientStatus,
    FolderStatus,
    SyncState,
)
from tests.api.api_requests import assert_no_commits, put_files
from tests.api.report_requests import (
    hex_id,
    listed_clients,
    report_body,
    send_report,
    shown_states,
)
from tests.support.api.devices import add_device
from tests.support.api.nodes import NodeClient, Start, run_node_with_client
from tests.support.seeded import seeded_uuid
from tests.support.timing.clock import AdjustableClock, FakeClock

IN_SYNC = [("in-sync", "")]
LIFETIME_MS = REPORT_LIFETIME_S * 1000
DAY_MS = 86_400_000
NOTES = ("/notes{,/**}", "crudl---")


def test_report_shows_name_system_last_contact_and_state_without_a_commit(
    call: NodeClient,
) -> None:
    key, record = call.here.make_key(label="backup")
    before = call.here.node.wall.now_ms()
    with assert_no_commits(call):
        send_report(call, key)
    after = call.here.node.wall.now_ms()
    call.here.wait(5000)
    (client,) = listed_clients(call)
    assert (client["name"], client["system"], client["version"]) == ("laptop", "Linux", "1.0")
    assert (client["key_id"], client["key_label"]) == (str(record.key_id), "backup")
    assert before <= client["last_contact"] <= after
    shown = {"path": "/notes", "state": "in-sync", "cause": "", "reason": ""}
    assert client["folders"] == [shown | {"last_in_sync": client["last_contact"]}]


def test_device_is_unknown_until_it_reports_each_folder(call: NodeClient) -> None:
    node = call.here.node
    key, _ = add_device(node.accounts, node.wall.now_ms(), "/notes", "/photos")

    def shown() -> tuple[object, ...]:
        reply = call.json("GET", "/devices", token=key)
        (device,) = reply["items"]
        assert reply["clients"] == []
        states = [(one["state"], one["cause"]) for one in device["folders"]]
        return device["system"], device["last_contact"] is not None, *states

    # A released client syncs with the device's key, but never reports.
    assert call.status("PUT", "/files/notes/a", content=b"a", token=key) == 201
    unknown = "unknown", "no-report"
    assert shown() == (None, False, unknown, unknown)
    send_report(call, key)
    assert shown() == ("Linux", True, ("in-sync", ""), unknown)
    call.here.wait(90 * DAY_MS)
    assert shown() == ("Linux", True, ("stopped", "silent"), unknown)


@pytest.mark.parametrize("state", ["in-sync", "syncing", "paused", "held"])
def test_device_that_died_silently_is_shown_as_stopped(call: NodeClient, state: str) -> None:
    send_report(call, state=state)
    call.here.wait(LIFETIME_MS - 1000)
    assert shown_states(call) == [(state, "")]
    call.here.wait(1000)
    assert shown_states(call) == [("stopped", "silent")]
    send_report(call)
    assert shown_states(call) == IN_SYNC


def test_setting_the_clock_back_does_not_keep_a_dead_device_in_sync(start: Start) -> None:
    clock = AdjustableClock()
    call = start(wall=clock)
    send_report(call)
    call.here.wait(LIFETIME_MS)
    clock.ahead = -DAY_MS
    assert shown_states(call) == [("stopped", "silent")]


@pytest.mark.parametrize("changed", ["/notes/in/a", "/notes.private/x"])
def test_change_on_the_server_ends_in_sync_until_the_next_report(
    call: NodeClient, changed: str
) -> None:
    send_report(call)
    put_files(call, "/notes2/a", "/other")
    assert shown_states(call) == IN_SYNC
    put_files(call, changed)
    assert shown_states(call) == [("syncing", "server-changes")]
    send_report(call)
    assert shown_states(call) == IN_SYNC


def test_report_is_outdated_if_too_many_changes_follow_to_check(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(device_status, "_MAX_SCANNED_CHANGES", 2)
    send_report(call)
    put_files(call, "/notes/a", "/b", "/c", "/d")
    assert shown_states(call) == [("syncing", "server-changes")]


@pytest.mark.parametrize("is_changed", [False, True], ids=["later", "after a change"])
def test_single_sync_does_not_stay_in_sync(call: NodeClient, *, is_changed: bool) -> None:
    send_report(call, is_final=True)
    assert shown_states(call) == IN_SYNC
    if is_changed:
        put_files(call, "/notes/a")
    else:
        call.here.wait(LIFETIME_MS)
    assert shown_states(call) == [("stopped", "finished")]


@pytest.mark.parametrize(
    ("reported", "shown"),
    [
        (("stopped", "disk"), ("stopped", "disk")),
        (("held", "deletions"), ("held", "deletions")),
        (("syncing", "changes"), ("stopped", "exited")),
    ],
)
def test_client_that_exited_keeps_its_reason_and_when_it_was_last_in_sync(
    call: NodeClient, reported: tuple[str, str], shown: tuple[str, str]
) -> None:
    send_report(call)
    in_sync_at = listed_clients(call)[0]["last_contact"]
    call.here.wait(DAY_MS)
    send_report(call, state=reported[0], cause=reported[1], is_final=True)
    call.here.wait(DAY_MS)
    assert shown_states(call) == [shown]
    assert abs(listed_clients(call)[0]["folders"][0]["last_in_sync"] - in_sync_at) < 100


def test_every_cause_has_a_reason_that_fits_a_line(call: NodeClient) -> None:
    reasons = set()
    causes = [*(set(Cause) - {Cause.NONE, Cause.FORGOTTEN}), "from-a-newer-client"]
    for cause in causes:
        send_report(call, state="stopped", cause=cause, count=1)
        reasons.add(listed_clients(call)[0]["folders"][0]["reason"])
    assert len(reasons) == len(causes)
    assert all(0 < len(reason) <= 66 for reason in reasons)


def test_delayed_report_does_not_replace_a_later_one(call: NodeClient) -> None:
    send_report(call, state="held", sequence=2)
    send_report(call, sequence=1)
    assert shown_states(call) == [("held", "")]
    send_report(call, sequence=1, run_id=hex_id(2))
    assert shown_states(call) == IN_SYNC


def test_granted_folder_shows_the_worst_state_of_the_folders_synced_in_it() -> None:
    folders = [
        FolderStatus(path=path, state=state, cause="", reason="", last_in_sync=None)
        for path, state in (("/a/x", SyncState.IN_SYNC), ("/a/y", SyncState.HELD))
    ]
    texts = {"name": "", "system": "", "version": ""}
    clients = [
        ClientStatus(
            key_id=None, key_label=None, user_id=ROOT, last_contact=1, folders=folders, **texts
        )
    ]
    states = [granted_folder_status(path, clients).state for path in ("/a", "/a/x/in", "/ab")]
    assert states == [SyncState.HELD, SyncState.IN_SYNC, SyncState.UNKNOWN]


def test_nested_folders_show_their_own_states(call: NodeClient) -> None:
    node = call.here.node
    key, _ = add_device(node.accounts, node.wall.now_ms(), "/notes", "/notes/in")
    send_report(call, key)
    send_report(call, key, path="/notes/in", folder_id="ab" * 8, state="paused")
    (device,) = call.json("GET", "/devices", token=key)["items"]
    states = {folder["path"]: folder["state"] for folder in device["folders"]}
    assert states == {"/notes": "in-sync", "/notes/in": "paused"}


# Who sees what


def test_limited_key_sees_only_clients_of_its_user_and_folders_that_it_may_list(
    call: NodeClient,
) -> None:
    ada = call.here.make_user(rules=(KeyRule("/**", "crudl---"),)).user_id
    keys = {
        "ada": call.here.make_key(user_id=ada)[0],
        "bo": call.here.make_key(user_id=call.here.make_user(rules=(KeyRule(*NOTES),)).user_id)[0],
        "guest": call.here.key(NOTES),
        "other guest": call.here.key(NOTES),
    }
    for name, key in keys.items():
        send_report(call, key, name=name)
    send_report(call, keys["ada"], name="ada", folder_id=hex_id(2), path="/hush")
    send_report(call, name="root without a key")
    (client,) = listed_clients(call, call.here.make_key(user_id=ada, rules=(KeyRule(*NOTES),))[0])
    assert (client["name"], [one["path"] for one in client["folders"]]) == ("ada", ["/notes"])
    assert [one["name"] for one in listed_clients(call, keys["guest"])] == ["guest"]
    assert len(listed_clients(call)) == 5


def test_hidden_change_does_not_alter_the_state_that_a_limited_key_sees(call: NodeClient) -> None:
    key = call.here.key(("/notes/hush", "--------"), NOTES)
    put_files(call, "/notes/a")
    send_report(call, key)
    put_files(call, "/notes/hush")
    assert shown_states(call, key) == IN_SYNC


def test_key_cannot_change_the_reports_of_another_key(call: NodeClient) -> None:
    send_report(call, call.here.key(NOTES), state="held", is_final=True)
    send_report(call, call.here.key(NOTES), known=[], folder_id=hex_id(2))
    assert shown_states(call) == [("held", ""), *IN_SYNC]


def test_client_is_not_listed_after_revocation_or_30_days(call: NodeClient) -> None:
    key, record = call.here.make_key()
    send_report(call, key, name="revoked")
    send_report(call, name="absent")
    call.json("DELETE", f"/auth/keys/{record.key_id}")
    assert [one["name"] for one in listed_clients(call)] == ["absent"]
    call.here.wait(30 * DAY_MS)
    assert listed_clients(call) == []


# Folders that are no longer synced


def test_folder_that_the_computer_has_forgotten_is_no_longer_listed(call: NodeClient) -> None:
    send_report(call, folder_id=hex_id(2), path="/forgotten", is_final=True)
    send_report(call, folder_id=hex_id(3), path="/kept", is_final=True)
    send_report(call, folder_id=hex_id(4), path="/just-started")
    send_report(call, known=[hex_id(1), hex_id(3)])
    paths = [one["path"] for one in listed_clients(call)[0]["folders"]]
    assert paths == ["/just-started", "/kept", "/notes"]


def test_computer_that_lost_its_state_directory_is_listed_once(call: NodeClient) -> None:
    send_report(call, state="stopped", is_final=True)
    send_report(call, known=[], client_id=hex_id(2), folder_id=hex_id(2))
    assert shown_states(call) == IN_SYNC


# Bounds


@pytest.mark.parametrize(
    "changes",
    [
        {"name": "x" * 65},
        {"name": "\x1b[31m"},
        {"system": "a\nb"},
        {"path": "notes"},
        {"path": "/a/../b"},
        {"path": "/.aeordb-system/keys"},
        {"path": "/ü" * 400},
        {"state": "fine"},
        {"cause": "secret.txt is unreadable"},
        {"reason": "secret.txt is unreadable"},
        {"count": -1},
        {"folder_id": "../x"},
    ],
    ids=lambda changes: str(changes)[:30],
)
def test_malformed_report_is_rejected_and_changes_nothing(
    common: NodeClient, changes: dict[str, Any]
) -> None:
    response = common("POST", "/devices/reports", json={"report": report_body(**changes)})
    assert response.status_code == 422
    assert listed_clients(common) == []


def test_flood_of_reports_is_bounded_and_evicts_only_those_of_its_key(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(device_reports, "MAX_REPORTS", 5)
    send_report(call, call.here.key(NOTES), name="quiet")
    noisy = call.here.key(NOTES)
    for number in range(10):
        send_report(call, noisy, client_id=seeded_uuid().hex[:16], name=f"noisy {number}")
    names = [one["name"] for one in listed_clients(call)]
    assert names == ["noisy 6", "noisy 7", "noisy 8", "noisy 9", "quiet"]


# Restarts


def test_restarted_node_keeps_the_last_contact_but_claims_nothing_in_sync(
    loop: asyncio.Runner, tmp_path: Path
) -> None:
    clock = FakeClock(1_800_000_000_000)
    with run_node_with_client(loop, tmp_path, wall=clock) as call:
        send_report(call)
        send_report(call, folder_id=hex_id(2), path="/z", state="stopped", is_final=True)
        last_contact = listed_clients(call)[0]["last_contact"]
        call.run(call.here.node.member.device_reports.save(call.repository, clock))
    with run_node_with_client(loop, tmp_path, wall=clock) as call:
        call.run(call.here.node.member.device_reports.load(call.repository, clock))
        assert shown_states(call) == [("unknown", "node-restarted"), ("stopped", "")]
        assert abs(listed_clients(call)[0]["last_contact"] - last_contact) < 100
        call.here.wait(LIFETIME_MS)
        assert shown_states(call)[0] == ("stopped", "silent")
        send_report(call)
        assert shown_states(call)[0] == ("in-sync", "")


def test_sync_passes_cause_no_disk_write_but_a_new_problem_is_saved(call: NodeClient) -> None:
    node, record = call.here.node, LocalRecord("device-reports", "all", RAW)

    def saved_after(wait_ms: int, **changes: Any) -> bytes | None:
        call.here.wait(wait_ms)
        send_report(call, **changes)
        call.run(node.member.device_reports.save_if_due(call.repository, node.wall))
        return record.read(call.repository)

    first = saved_after((4 * 3_600_000 - node.wall.now_ms()) % 86_400_000)  # at 04:00
    assert first is not None
    assert saved_after(120_000, state="syncing", cause="changes") == first
    assert saved_after(120_000) == first
    second = saved_after(0, state="held", cause="deletions")
    assert second != first
    assert saved_after(120_000, state="held", cause="deletions") == second
    assert saved_after(3_600_000, state="held", cause="deletions") == second
    assert saved_after(86_400_000, state="held", cause="deletions") != second
    third = saved_after(120_000)
    assert saved_after(3_600_000, state="syncing", cause="changes") != third


def test_unreadable_saved_reports_are_ignored(call: NodeClient) -> None:
    LocalRecord("device-reports", "all", RAW).write(call.repository, b"\xff")
    call.run(call.here.node.member.device_reports.load(call.repository, call.here.node.wall))
    send_report(call)
    assert shown_states(call) == IN_SYNC
