"""Grants, denials, links and policies follow their items, and never reach a successor."""

from typing import Any

import pytest

from aeorsync.node.storage.access import bound_rules
from aeorsync.node.storage.access.accounts import KEY_SCHEMA
from aeorsync.node.storage.access.json_records import RecordStore
from tests.support.api.bindings import (
    NONE,
    READ,
    WRITE,
    Holder,
    delete,
    expire_tombstones,
    move,
    now,
    put,
    suspensions,
)
from tests.support.api.nodes import NodeClient


def test_a_grant_follows_its_folder_and_a_path_rule_does_not(call):
    put(call, "/client/miller")
    guest, program = (
        Holder(call, {"/client": READ}, ["/client"]),
        Holder(call, {"/client": READ}, []),
    )
    move(call, "/client", "/archive/miller")
    put(call, "/client/novak")
    paths = "/archive/miller/miller", "/client/novak"
    assert [guest.read(path) for path in paths] == ["/client/miller", None]
    assert [program.read(path) for path in paths] == [None, "/client/novak"]
    assert suspensions(call) == []


def test_the_moving_commit_stores_the_new_globs_for_older_nodes(call):
    put(call, "/docs/hr/pay")
    eve = Holder(call, {"/docs/hr": NONE, "/docs": READ}, ["/docs/hr"])
    move(call, "/docs/hr", "/docs/people")
    stored = RecordStore(call.repository, KEY_SCHEMA).get(eve.id)
    assert {"/docs/people/**", "/docs/hr/**"} <= {r.glob for r in stored.rules if r.is_denial}


def test_a_denial_covers_every_name_of_its_folder_and_the_successors(call):
    put(call, "/docs/team/hr/pay", "/docs/open")
    eve = Holder(call, {"/docs/team/hr": NONE, "/docs": READ}, ["/docs/team/hr"])
    move(call, "/docs/team", "/docs/crew")
    move(call, "/docs/crew/hr", "/docs/2025")
    put(call, "/docs/team/hr/next")
    move(call, "/docs/team/hr", "/docs/2026")
    assert eve.read("/docs/2025/pay") is eve.read("/docs/2026/next") is None
    assert "pay" not in call("GET", "/files/deleted?path=/docs", headers=eve.headers).text
    assert (eve.read("/docs/open"), suspensions(call)) == ("/docs/open", [])


def test_announced_backups_that_are_never_uploaded_do_not_make_a_key_unusable(call):
    put(call, "/docs/pay", "/docs/open")
    eve = Holder(call, {"/docs/pay": NONE, "/docs": READ}, ["/docs/pay"])
    for save in range(12):
        backups = [f"/docs/pay.{save}.{number}.tmp" for number in range(50)]
        copies = [{"path": "/docs/pay", "created": 0, "to": backup} for backup in backups]
        call.json("POST", "/sync/copies", json={"items": copies})
        call("PUT", "/files/docs/pay", content=f"save {save}").raise_for_status()
    assert (eve.read("/docs/open"), eve.read("/docs/pay")) == ("/docs/open", None)


def test_deleting_and_recreating_a_denied_folder_suspends_nothing(call):
    put(call, "/docs/hr/pay", "/docs/open")
    eve = Holder(call, {"/docs/hr": NONE, "/docs": READ}, ["/docs/hr"])
    for _ in range(2):
        delete(call, "/docs/hr")
        assert eve.read("/docs/open")
        put(call, "/docs/hr/pay")
    move(call, "/docs/hr", "/docs/people")
    assert (eve.read("/docs/people/pay"), eve.read("/docs/open")) == (None, "/docs/open")
    assert suspensions(call) == []


def test_the_denial_of_a_deleted_folder_moves_with_its_parent(call):
    put(call, "/docs/team/hr/pay", "/docs/team/open")
    eve = Holder(call, {"/docs/team/hr": NONE, "/docs": READ}, ["/docs/team/hr"])
    delete(call, "/docs/team/hr")
    move(call, "/docs/team", "/docs/crew")
    put(call, "/docs/crew/hr/pay")  # as a computer does that was offline
    assert (eve.read("/docs/crew/hr/pay"), eve.read("/docs/crew/open")) == (
        None,
        "/docs/team/open",
    )


def test_the_denial_of_a_folder_that_a_restore_deletes_moves_back_with_its_parent(call):
    put(call, "/docs/team/open")
    before = now(call)
    move(call, "/docs/team", "/docs/crew")
    put(call, "/docs/crew/hr/pay")
    eve = Holder(call, {"/docs/crew/hr": NONE, "/docs": READ}, ["/docs/crew/hr"])
    call.json("POST", "/versions/restore/docs", json={"at": before})
    put(call, "/docs/team/hr/bonus")  # as a computer does that was offline
    assert eve.read("/docs/team/hr/bonus") is None
    assert eve.read("/docs/team/open") == "/docs/team/open"


def commit_origins(call: NodeClient, folders: list[str], *origins: dict[str, str]) -> None:
    body = {"folders": [{"path": path} for path in folders], "origins": origins}
    call.json("POST", "/blobs/commit", json=body)


def test_a_denial_covers_an_offline_rename_of_a_folder_that_was_moved_and_then_deleted(call):
    put(call, "/docs/hr/pay", "/docs/open")
    eve = Holder(call, {"/docs/hr": NONE, "/docs": READ}, ["/docs/hr"])
    move(call, "/docs/hr", "/docs/old")
    delete(call, "/docs/old")
    commit_origins(call, ["/docs/people"], {"path": "/docs/people", "source": "/docs/hr"})
    put(call, "/docs/people/pay")
    assert (eve.read("/docs/people/pay"), eve.read("/docs/open")) == (None, "/docs/open")


def test_a_restore_resumes_the_grant_of_a_folder_that_a_client_replaced_in_place(call):
    put(call, "/docs/client/plan")
    guest = Holder(call, {"/docs/client": READ}, ["/docs/client"])
    before = now(call)
    commit_origins(call, ["/docs/client"], {"path": "/docs/client"})
    assert suspensions(call) == [("/docs/client", "replaced")]
    call.json("POST", "/versions/restore/docs", json={"at": before})
    assert (guest.read("/docs/client/plan"), suspensions(call)) == ("/docs/client/plan", [])


def test_a_denied_file_survives_any_number_of_saves_through_temporary_names(call):
    put(call, "/docs/pay", "/docs/open")
    eve = Holder(call, {"/docs/pay": NONE, "/docs": READ}, ["/docs/pay"])
    for number in range(60):
        backup = f"/docs/~WRL{number:04}.tmp"
        move(call, "/docs/pay", backup)
        assert eve.read(backup) is None
        put(call, "/docs/pay", text=f"secret {number}")
        delete(call, backup)
    assert call.json("GET", "/files/deleted?path=/docs", headers=eve.headers)["items"] == []
    assert (eve.read("/docs/open"), suspensions(call)) == ("/docs/open", [])


def test_too_many_renames_of_a_denied_folder_suspend_the_key_until_it_is_resumed(
    call, monkeypatch
):
    monkeypatch.setattr(bound_rules, "MAX_FOLLOWED_RULES", 100)
    put(call, "/docs/hr0/pay", "/docs/open")
    eve = Holder(call, {"/docs/hr0": NONE, "/docs": READ}, ["/docs/hr0"])
    for number in range(50):
        move(call, f"/docs/hr{number}", f"/docs/hr{number + 1}")
    assert eve.read("/docs/open") is None
    assert suspensions(call) == [("/docs/hr50", "too_many_rules")]
    call.json("POST", "/auth/suspensions/resume", json={"id": eve.id, "path": "/docs/hr50"})
    assert (eve.read("/docs/open"), eve.read("/docs/hr50/pay")) == ("/docs/open", None)


@pytest.mark.parametrize("keeps_logs", [True, False])
def test_rotating_a_denied_log_does_not_end_the_access(call, keeps_logs):
    put(call, "/docs/log", "/docs/open")
    eve = Holder(call, {"/docs/log": NONE, "/docs": READ}, ["/docs/log"])
    for number in range(55):
        move(call, "/docs/log", f"/docs/log-{number}")
        put(call, "/docs/log")
        if not keeps_logs:
            delete(call, f"/docs/log-{number}")
            expire_tombstones(call)
    listed = eve.read("/docs/")
    assert ("/docs/open" in listed, "/docs/log" in listed, suspensions(call)) == (True, False, [])
    assert keeps_logs or len(RecordStore(call.repository, KEY_SCHEMA).get(eve.id).rules) <= 100


@pytest.fixture
def twice_renamed(call: NodeClient) -> Holder:
    """A key that is denied /docs/hr, which became /docs/misc and then /docs/staff."""
    put(call, "/docs/hr/pay", "/docs/hr/bonus")
    eve = Holder(call, {"/docs/hr": NONE, "/docs": WRITE}, ["/docs/hr"])
    move(call, "/docs/hr", "/docs/misc")
    delete(call, "/docs/misc/bonus")
    move(call, "/docs/misc", "/docs/staff")
    now(call)
    return eve


def test_a_name_that_a_denied_folder_once_had_is_free_without_its_past(call, twice_renamed):
    eve = twice_renamed
    call.json("PUT", "/files/docs/misc/menu", content="soup", headers=eve.headers)
    assert call.json("GET", "/files/deleted?path=/docs", headers=eve.headers)["items"] == []
    assert "/docs/misc" not in call("GET", "/auth/keys").text
    expire_tombstones(call)
    move(call, "/docs/misc", "/docs/canteen")
    assert (eve.read("/docs/canteen/menu"), eve.read("/docs/staff/pay")) == ("soup", None)
    move(call, "/docs/staff", "/docs/misc")
    assert (eve.read("/docs/misc/pay"), suspensions(call)) == (None, [])


def test_a_writer_that_missed_the_rename_of_a_denied_folder_shows_nothing(call, twice_renamed):
    put(call, "/docs/misc/pay")
    assert twice_renamed.read("/docs/misc/pay") is None


def test_a_denial_keeps_its_own_name_in_a_renamed_parent(call):
    put(call, "/docs/team/hr/pay")
    eve = Holder(call, {"/docs/team/hr": NONE, "/docs": READ}, ["/docs/team/hr"])
    move(call, "/docs/team", "/docs/crew")
    move(call, "/docs/crew/hr", "/docs/2025")
    put(call, "/docs/crew/hr/next")
    assert eve.read("/docs/crew/hr/next") is None


def test_an_exception_inside_a_shared_folder_moves_with_it(call):
    put(call, "/client/notes/private", "/client/offer")
    guest = Holder(call, {"/client/notes": NONE, "/client": READ}, ["/client"])
    move(call, "/client", "/done")
    assert (guest.read("/done/offer"), guest.read("/done/notes/private")) == (
        "/client/offer",
        None,
    )


def test_a_key_that_a_guest_made_follows_no_further_than_the_guest(call):
    put(call, "/client/miller")
    guest = Holder(call, {"/client": READ}, ["/client"])
    child = call.json("POST", "/auth/keys", json={}, headers=guest.headers)["key"]
    guest.headers = {"authorization": f"Bearer {child}"}
    move(call, "/client", "/done")
    put(call, "/client/novak")
    assert (guest.read("/done/miller"), guest.read("/client/novak")) == ("/client/miller", None)


def test_a_replaced_folder_suspends_its_grant_until_the_owner_resumes_it(call):
    put(call, "/client/miller", "/other/file")
    guest = Holder(call, {"/client": WRITE, "/other": READ}, ["/client", "/other"])
    delete(call, "/client")
    assert suspensions(call) == []
    put(call, "/client/novak")
    assert (guest.read("/client/novak"), guest.read("/other/file")) == (None, "/other/file")
    assert suspensions(call) == [("/client", "replaced")]
    request = {"id": guest.id, "path": "/client"}
    assert suspensions(call, headers=guest.headers) == []
    assert (
        call.status("POST", "/auth/suspensions/resume", json=request, headers=guest.headers) == 404
    )
    call.json("POST", "/auth/suspensions/resume", json=request)
    assert (guest.read("/client/novak"), suspensions(call)) == ("/client/novak", [])


def test_a_resumed_guest_never_sees_what_the_owner_removed_before_resuming(call):
    put(call, "/client/miller")
    guest = Holder(call, {"/client": WRITE}, ["/client"])
    delete(call, "/client")
    put(call, "/client/novak", "/client/menu")
    now(call)
    delete(call, "/client/novak")
    call.json("POST", "/auth/suspensions/resume", json={"id": guest.id, "path": "/client"})
    now(call)
    delete(call, "/client/menu")
    for path in ("/client/novak", "/client/menu"):
        call("POST", "/files/restore", json={"path": path}, headers=guest.headers)
    assert (guest.read("/client/novak"), guest.read("/client/menu")) == (None, "/client/menu")


def test_a_guest_who_recreates_the_shared_folder_keeps_it(call):
    put(call, "/client/miller")
    guest = Holder(call, {"/client": WRITE}, ["/client"])
    delete(call, "/client")
    call.json("PUT", "/files/client/again", content="again", headers=guest.headers)
    assert guest.read("/client/again") == "again"


def test_editing_the_rules_of_a_key_keeps_them_following(call):
    put(call, "/docs/hr/pay")
    eve = Holder(call, {"/docs/hr": NONE, "/docs": READ}, ["/docs/hr"])
    [listed] = [key for key in call.json("GET", "/auth/keys") if key["key_id"] == eve.id]
    assert listed["follow"] == ["/docs/hr"]
    call.json("PATCH", f"/auth/keys/{eve.id}", json={"rules": [*listed["rules"], {"/x": READ}]})
    move(call, "/docs/hr", "/docs/people")
    assert eve.read("/docs/people/pay") is None


def test_following_a_path_that_no_rule_names_is_refused(call):
    body = {"rules": [{"/docs/**": READ}], "follow": ["/other"]}
    assert call.status("POST", "/auth/keys", json=body) == 400


def test_a_restore_gives_each_grant_its_own_folder_back(call):
    put(call, "/client/miller")
    miller = Holder(call, {"/client": READ}, ["/client"])
    before = now(call)
    move(call, "/client", "/done")
    put(call, "/client/novak")
    novak = Holder(call, {"/client": READ}, ["/client"])
    call.json("POST", "/versions/restore/", json={"at": before})
    assert (miller.read("/client/miller"), novak.read("/client/miller")) == (
        "/client/miller",
        None,
    )
    assert suspensions(call) == [("/client", "replaced")]


def test_a_guest_finds_nothing_that_left_the_folder_before_the_grant(call):
    put(call, "/trip/passport", "/trip/beach", "/trip/diary")
    old = {
        name: call("GET", f"/files/trip/{name}").headers["x-aeorsync-version"]
        for name in ("passport", "diary")
    }
    call.json("POST", "/versions/snapshots", json={"name": "early"})
    before = now(call)
    move(call, "/trip/passport", "/passport")
    put(call, "/trip/diary", text="censored")
    now(call)
    guest = Holder(call, {"/trip": WRITE}, ["/trip"])
    after = now(call)
    delete(call, "/trip/beach")

    def ask(method: str, url: str, **fields: Any):
        return call(method, url, headers=guest.headers, **fields)

    for name, version in old.items():
        assert guest.read(f"/trip/{name}", version=version) is None
        assert guest.read(f"/trip/{name}", snapshot="early") is None
        assert ask("POST", f"/versions/restore/trip/{name}", json={"version": version}).is_error
    assert ask("POST", "/files/restore", json={"path": "/trip/passport"}).status_code == 404
    assert ask("GET", "/versions/history/trip/passport").status_code == 404
    assert ask("POST", "/versions/restore/trip", json={"at": before}).status_code == 404
    for url in ("/files/deleted?path=/trip", "/versions/timeline/trip"):
        listing = ask("GET", url).text
        assert ("beach" in listing, "passport" in listing) == (True, False)
    assert ask("POST", "/versions/restore/trip", json={"at": after}).is_success
    assert (guest.read("/trip/beach"), guest.read("/trip/diary")) == ("/trip/beach", "censored")


def test_a_policy_is_copied_to_the_new_path_of_its_folder(call):
    put(call, "/docs/notes/today")
    call.repository.policies.update("/docs/notes", {"conflicts": "merge"}).result()
    move(call, "/docs", "/home")
    policies = call.repository.policies
    assert (
        policies.at("/home/notes/x").conflicts == policies.at("/docs/notes/x").conflicts == "merge"
    )


@pytest.mark.parametrize("zones", [(), ("attic",)])
def test_a_policy_that_discards_versions_leaves_the_old_name_and_returns(call, zones):
    put(call, "/logs/today")
    policies = call.repository.policies
    fields = {"conflicts": "newest", "keep_versions": 0, "zones": zones or None}
    policies.update("/logs", fields).result()
    for old, new in (("/logs", "/old"), ("/old", "/logs")):
        move(call, old, new)
        effective = [(p.conflicts, p.keep_versions, p.zones) for p in map(policies.at, (old, new))]
        assert effective == [("keep", None, zones), ("newest", 0, zones)]


@pytest.mark.parametrize("may_see", ["/from", "/to"])
def test_locating_tells_nothing_about_a_hidden_path(call, may_see):
    put(call, "/from/file", "/to/other")
    listed = call.json("POST", "/sync/diff", json={})["changes"]["files_added"]
    [created] = [file["created"] for file in listed if file["path"] == "/from/file"]
    move(call, "/from/file", "/to/file")
    request = {"items": {"/from/file": created}}
    assert (
        call.json("POST", "/sync/locate", json=request)["items"]["/from/file"]["path"]
        == "/to/file"
    )
    reply = call.json(
        "POST", "/sync/locate", json=request, headers=Holder(call, {may_see: READ}, []).headers
    )
    assert reply == {"items": {"/from/file": {"state": "gone"}}}


def test_a_restore_after_ransomware_has_renamed_a_shared_file_keeps_the_grant(call):
    put(call, "/docs/menu")
    guest = Holder(call, {"/docs/menu": READ}, ["/docs/menu"])
    before = now(call)
    put(call, "/docs/menu", text="encrypted")
    move(call, "/docs/menu", "/docs/menu.locked")
    call.json("POST", "/versions/restore/docs", json={"at": before})
    assert (guest.read("/docs/menu"), suspensions(call)) == ("/docs/menu", [])
