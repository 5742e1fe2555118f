"""The attention list tells the right people what to do, for as long as the trouble lasts."""

import shlex
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from aeorsync.core.replication.failure_detector import Presence
from aeorsync.errors import CorruptError
from aeorsync.node.api.attention import access_entries, node_entries
from aeorsync.node.api.state import damaged_files
from aeorsync.node.api.state.backups import BackupMonitor
from aeorsync.node.storage.backup.state import BackupState, write_state
from aeorsync.node.storage.content import files as content_files
from aeorsync.node.storage.maintenance.scrub import scrub
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.node_reports import NodeReport
from aeorsync.wire.peer_states import PeerState, SyncStatus
from aeorsync.wire.public_address import PublicAddressStatus
from tests.api.report_requests import report_body
from tests.storage.stores import flip_bit, pack_files
from tests.support.api.bindings import READ, Holder, delete, move, put
from tests.support.api.nodes import NodeClient, Start
from tests.support.api.people import sign_in
from tests.support.storage.rot import rot
from tests.support.timing.clock import FakeClock

DAY_MS = 86_400_000
CONTENT = "the only copy of a tax return"


def attention(call: NodeClient, token: str | None = None) -> list[dict[str, Any]]:
    """Return the list, which the reply to a report must have too."""
    items = call.json("GET", "/attention", token=token)["items"]
    reply = call.json("POST", "/devices/reports", json={"report": report_body()}, token=token)
    assert reply["attention"] == items
    return list(items)


def damage_file(call: NodeClient, folder: Path, path: str) -> None:
    put(call, path, text=CONTENT)
    assert attention(call) == []
    (pack,) = (pack for pack in pack_files(folder) if CONTENT.encode() in pack.read_bytes())
    flip_bit(pack, pack.read_bytes().index(CONTENT.encode()))
    assert call("GET", f"/files{path}").status_code == 500


def set_peer(call: NodeClient, monkeypatch: pytest.MonkeyPatch, **changes: Any) -> None:
    fields = {"state": "disconnected", "since": call.here.node.wall.now_ms()} | changes
    peer = PeerState(
        node_id=2,
        address="http://attic",
        label="attic",
        last_sync_at=None,
        sync_status=SyncStatus(),
        sync_paths=None,
        reason=None,
        **fields,
    )
    monkeypatch.setattr(call.here.node.member, "peers", lambda: [peer])


def test_only_administrators_learn_about_the_node(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    administrator, member = sign_in(call, "Ada", is_admin=True), sign_in(call, "Bo")
    limited_key = call.here.key(("/notes{,/**}", "crudl---"))
    monkeypatch.setattr(node_entries, "disk_used_fraction", lambda _: 0.957)
    (entry,) = attention(call, administrator.key)
    assert "95 % full" in entry["text"]
    assert attention(call, member.key) == attention(call, limited_key) == []
    monkeypatch.setattr(node_entries, "disk_used_fraction", lambda _: 0.9)
    assert attention(call, administrator.key) == []


def test_an_administrator_who_syncs_a_home_learns_about_the_node(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    administrator = sign_in(call, "Ada", is_admin=True)
    monkeypatch.setattr(node_entries, "disk_used_fraction", lambda _: 0.957)
    request = {"json": {"report": report_body()}, "headers": {"Aeorsync-Home": "1"}}
    reply = call.json("POST", "/devices/reports", token=administrator.key, **request)
    assert [entry["id"] for entry in reply["attention"]] == ["disk-full"]


@pytest.mark.parametrize("fix", ["upload", "replace", "delete"])
def test_a_damaged_file_is_listed_until_it_is_fixed(
    start: Start, tmp_path: Path, fix: str
) -> None:
    call = start(tmp_path / "node")
    damage_file(call, tmp_path / "node", "/tax.txt")
    assert "/tax.txt" in attention(call)[0]["text"]
    move(call, "/tax.txt", "/moved.txt")
    assert "/moved.txt" in attention(call)[0]["text"]
    if fix == "delete":
        delete(call, "/moved.txt")
    else:
        put(call, "/moved.txt", text=CONTENT if fix == "upload" else "newer")
    assert attention(call) == []


@pytest.mark.parametrize("kept_as", ["snapshot keep", "replaced", "deleted"])
@pytest.mark.parametrize("end", ["upload", "month"])
def test_damaged_history_is_listed_until_it_is_repaired_or_a_month_is_over(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kept_as: str, end: str
) -> None:
    call = start(tmp_path / "node")
    put(call, "/tax.txt", text=CONTENT)
    is_in_snapshot = kept_as == "snapshot keep"
    if is_in_snapshot:
        call.json("POST", "/versions/snapshots", json={"name": "keep"})
    if kept_as == "deleted":
        delete(call, "/tax.txt")
    else:
        put(call, "/tax.txt", text="newer")
    rot(tmp_path / "node", CONTENT.encode())
    scrub(call.repository)
    (entry,) = attention(call)
    assert entry["id"] == "files-damaged"
    assert f" /tax.txt ({kept_as if is_in_snapshot else 'old version'})" in entry["text"]
    if end == "upload":
        put(call, "/found.txt", text=CONTENT)
    else:
        monkeypatch.setattr(content_files, "LOST_RETENTION_MS", -1)
    assert attention(call) == []


def test_reports_read_neither_all_files_nor_all_shares_again(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    call = start(tmp_path / "node")
    damage_file(call, tmp_path / "node", "/tax.txt")
    before = attention(call)
    too_slow = Mock(side_effect=AssertionError)
    monkeypatch.setattr(damaged_files, "find_unreadable_files", too_slow)
    monkeypatch.setattr(access_entries, "find_suspensions", too_slow)
    put(call, "/other.txt")
    reply = call.json("POST", "/devices/reports", json={"report": report_body()})
    assert reply["attention"] == before


def test_a_damaged_database_is_listed_and_not_walked_for_each_report(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    call = start(tmp_path / "node")
    damage_file(call, tmp_path / "node", "/tax.txt")
    walk = Mock(side_effect=CorruptError("a tree node is damaged"))
    monkeypatch.setattr(damaged_files, "find_unreadable_files", walk)
    assert [entry["id"] for entry in attention(call)] == ["database-damaged"]
    assert walk.call_count == 1


def test_a_file_that_stays_damaged_for_months_is_still_listed_after_a_restart(
    start: Start, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    call = start(tmp_path / "node")
    damage_file(call, tmp_path / "node", "/tax.txt")
    before = attention(call)
    with monkeypatch.context() as patches:
        patches.setattr(content_files, "LOST_RETENTION_MS", -1)  # the month is over
        assert call.json("GET", "/attention")["items"] == before
    assert list(damaged_files.DamagedFiles().find(call.here.node.repository, 0)) == ["/tax.txt"]


def test_a_suspended_share_is_listed_for_its_maker_until_it_is_resumed(call: NodeClient) -> None:
    put(call, "/a b/old.txt")
    member = sign_in(call, "Bo")
    call.json("POST", "/auth/shares", json={"person": "Bo", "path": "/a b"})
    assert attention(call) == []
    delete(call, "/a b")
    put(call, "/a b/new.txt")
    (entry,) = attention(call)
    assert entry["text"].startswith("The share of /a b with Bo is suspended")
    assert attention(call, member.key) == []
    *command, share_id, path = shlex.split(entry["command"])
    assert command == ["aeorsync", "keys", "resume"]
    call.json("POST", "/auth/suspensions/resume", json={"id": share_id, "path": path})
    assert attention(call) == []


def restore(call: NodeClient, entry: dict[str, Any]) -> None:
    *command, path = shlex.split(entry["command"])
    assert command == ["aeorsync", "restore"]
    call.json("POST", "/files/restore", json={"path": path, "recursive": True})


@pytest.mark.parametrize("loss", ["deleted", "deleted with its folder", "trashed"])
@pytest.mark.parametrize("path", ["/top/a b", "/top/a b/plan.txt"])
def test_a_share_whose_item_is_gone_is_listed_until_it_is_restored(
    call: NodeClient, path: str, loss: str
) -> None:
    put(call, "/top/a b/plan.txt")
    member = sign_in(call, "Bo")
    call.json("POST", "/auth/shares", json={"person": "Bo", "path": path})
    assert attention(call) == []
    if loss == "trashed":
        move(call, path, "/.trash/old")
    else:
        delete(call, path if loss == "deleted" else "/top")
    (entry,) = attention(call)
    assert entry["kind"] == "missing"
    assert entry["text"].startswith(f"Bo has lost {path}:")
    assert f"aeorsync share '{path}' --with Bo --stop" in entry["text"]
    assert attention(call, member.key) == []
    restore(call, entry)
    assert attention(call) == []
    assert call("GET", "/files/top/a b/plan.txt", token=member.key).status_code == 200


def test_a_deleted_share_is_restored_where_its_folder_has_moved(call: NodeClient) -> None:
    put(call, "/top/trip/plan.txt")
    member = sign_in(call, "Bo")
    call.json("POST", "/auth/shares", json={"person": "Bo", "path": "/top/trip"})
    delete(call, "/top/trip")
    move(call, "/top", "/archive")
    (entry,) = attention(call)
    restore(call, entry)
    assert attention(call) == []
    assert call("GET", "/files/archive/trip/plan.txt", token=member.key).status_code == 200


@pytest.mark.parametrize("end", ["revoked", "a week later"])
def test_a_link_whose_item_is_gone_is_not_listed_for_ever(call: NodeClient, end: str) -> None:
    put(call, "/plan.txt")
    link = call.json("POST", "/auth/keys", json={"public_link": {"path": "/plan.txt"}})
    delete(call, "/plan.txt")
    (entry,) = attention(call)
    assert f"aeorsync keys revoke {link['key_id']}" in entry["text"]
    if end == "revoked":
        call.json("DELETE", f"/auth/keys/{link['key_id']}")
    else:
        call.here.wait(7 * DAY_MS - 1000)
        assert attention(call) == [entry]
        call.here.wait(2000)
    assert attention(call) == []


def test_a_link_is_not_promised_back_if_a_restore_brings_another_file(call: NodeClient) -> None:
    put(call, "/plan.txt", "/other.txt")
    link = call.json("POST", "/auth/keys", json={"public_link": {"path": "/plan.txt"}})
    move(call, "/other.txt", "/plan.txt")
    delete(call, "/plan.txt")
    (entry,) = attention(call)
    assert entry["command"] == f"aeorsync keys revoke {link['key_id']}"


@pytest.mark.parametrize("is_finished", [True, False])
@pytest.mark.parametrize("is_moved_aside", [True, False])
def test_a_save_is_listed_only_if_it_is_never_finished(
    call: NodeClient, *, is_moved_aside: bool, is_finished: bool
) -> None:
    put(call, "/plan.txt")
    call.json("POST", "/auth/keys", json={"public_link": {"path": "/plan.txt"}})
    put(call, "/new.tmp")
    if is_moved_aside:
        move(call, "/plan.txt", "/plan.txt~")
    else:
        delete(call, "/plan.txt")
    assert attention(call) == []
    if is_finished:
        move(call, "/new.tmp", "/plan.txt")
    call.here.wait(61_000)
    assert [entry["kind"] for entry in attention(call)] == ([] if is_finished else ["missing"])


def test_a_long_list_ends_with_the_number_of_the_rest(call: NodeClient) -> None:
    paths = [f"/all/{number}" for number in range(52)]
    put(call, *paths)
    for some in (paths[:26], paths[26:]):
        Holder(call, dict.fromkeys(some, READ), some)
    delete(call, "/all")
    put(call, *paths)
    entries = attention(call)
    assert len({entry["id"] for entry in entries}) == 50
    assert entries[-1]["text"].startswith("3 more")


def test_a_node_is_lost_after_a_day_offline(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_peer(call, monkeypatch, presence=Presence.FAILED)
    assert attention(call) == []
    long_ago = call.here.node.wall.now_ms() - DAY_MS - 1
    set_peer(call, monkeypatch, presence=Presence.FAILED, since=long_ago)
    assert "attic is offline" in attention(call)[0]["text"]
    set_peer(call, monkeypatch, presence=Presence.FAILED, since=long_ago, enabled=False)
    assert attention(call) == []


def test_a_lost_node_is_listed_even_if_this_node_restarts_every_day(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_ms = call.here.node.wall.now_ms()
    last_week = {"presence": Presence.FAILED, "behind_since": now_ms - 7 * DAY_MS}
    set_peer(call, monkeypatch, **last_week)
    assert attention(call) == []  # the peer may be starting too
    set_peer(call, monkeypatch, **last_week, since=now_ms - DAY_MS // 12)
    assert "attic is offline" in attention(call)[0]["text"]


def test_trouble_of_a_peer_is_listed_while_it_is_connected(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    entry = AttentionItem(id="disk-full", kind="disk", text="Full.")
    reports = call.here.node.member.reports
    reports.members |= {2}
    reports.record_heartbeat(2, NodeReport(attention=(entry,)), "")
    monkeypatch.setattr(call.here.node.member, "node_names", lambda: {2: "attic"})
    assert attention(call)[0]["text"] == "On the node attic: Full."
    reports.record_disconnect(2)
    assert attention(call) == []


@pytest.mark.parametrize(
    ("days_left", "reason", "words"),
    [(15, "No.", None), (3, None, None), (3, "No.", "expires within"), (-1, "No.", "has expired")],
)
def test_a_certificate_is_listed_if_it_ends_soon_and_cannot_be_renewed(
    start: Start, tmp_path: Path, days_left: int, reason: str | None, words: str | None
) -> None:
    clock = FakeClock(1_800_000_000_000)
    expires_at = clock.now_ms() + days_left * DAY_MS
    status = PublicAddressStatus(state="active", name="n", expires_at=expires_at, reason=reason)
    call = start(tmp_path / "node", wall=clock, public_address=SimpleNamespace(status=status))
    assert [words in entry["text"] for entry in attention(call)] == ([True] if words else [])


@pytest.mark.parametrize(
    ("changes", "entry_id", "command"),
    [
        ({"error": "usb is gone"}, "backup-failed", "aeorsync backup run usb -D"),
        ({"good_ms": 1}, "backup-old", "aeorsync backup run usb -D"),
        ({"disk_risk": "is in memory"}, "backup-unsafe", "aeorsync backup init usb -D"),
    ],
)
def test_a_backup_is_listed_until_it_is_good(
    start: Start, tmp_path: Path, changes: dict[str, Any], entry_id: str, command: str
) -> None:
    clock = FakeClock(1_800_000_000_000)
    call = start(tmp_path / "node", wall=clock, backups=BackupMonitor(tmp_path, clock))
    assert attention(call) == []
    write_state(tmp_path, BackupState("usb", **{"good_ms": clock.now_ms()} | changes))
    (entry,) = attention(call)
    assert (entry["id"], entry["command"]) == (entry_id, f"{command} {tmp_path}")
    write_state(tmp_path, BackupState("usb", good_ms=clock.now_ms()))
    assert attention(call) == []
