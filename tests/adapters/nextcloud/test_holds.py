"""What a node holds for a desktop app is shown to its person, and only proof or they end it."""

import pytest

from aeorsync.node.adapters.nextcloud import upload_records
from aeorsync.node.storage.access import accounts
from aeorsync.node.storage.store.startup_checks import mark_possible_rollback
from tests.support.api.apps import DESKTOP, FILES, UPLOADS, App, approve_app
from tests.support.api.people import sign_in

OLD_DATE = "1700000000"
WEEKS_MS = 20 * 86_400_000


@pytest.fixture
def desktop(call, ada):
    return App(call, approve_app(ada), DESKTOP)


def holds_of(person):
    apps = person.json("GET", "/devices/holds")["items"]
    return {held["path"]: held["reason"] for app in apps for held in app["paths"]}


def upload_old_file(desktop, name="old.txt"):
    return desktop("PUT", f"{FILES}/{name}", b"old", x_oc_mtime=OLD_DATE).status_code


@pytest.fixture
def held_id(call, ada, desktop):
    """The id of Ada's app, which has tried to upload a file that she had deleted."""
    ada("PUT", "/files/ada/old.txt", content=b"old").raise_for_status()
    ada("DELETE", "/files/ada/old.txt").raise_for_status()
    call.here.wait(1000)
    desktop.list()
    assert upload_old_file(desktop) == 412
    return ada.json("GET", "/devices/holds")["items"][0]["id"]


def test_only_its_person_sees_and_releases_a_hold(call, ada, desktop, held_id):
    bob, url, body = sign_in(call, "bob"), f"/devices/holds/{held_id}", {"paths": ["/ada/old.txt"]}
    assert (holds_of(ada), holds_of(bob)) == ({"/ada/old.txt": "deleted"}, {})
    [entry] = ada.json("GET", "/attention")["items"]
    assert entry["command"] == f"aeorsync devices release {held_id}"
    assert bob("POST", url, json=body).status_code == 404
    assert len(ada.json("POST", url, json=body)["released"]) == 1
    assert ada.json("POST", url, json=body)["released"] == []
    assert ada.json("GET", "/attention")["items"] == []
    assert upload_old_file(desktop) == 201


def test_a_file_that_the_app_was_to_delete_is_held_again_if_it_is_uploaded(ada, desktop, held_id):
    ada.json("POST", f"/devices/holds/{held_id}", json={"paths": ["/ada/old.txt"], "delete": True})
    assert "/old.txt/" not in desktop.list()
    assert upload_old_file(desktop) == 412
    assert "/old.txt/" in desktop.list()


@pytest.mark.usefixtures("held_id")
def test_a_hold_ends_when_its_file_is_restored(ada, desktop):
    ada("PUT", "/files/ada/old.txt", content=b"old").raise_for_status()
    assert "/old.txt" in desktop.list()
    assert holds_of(ada) == {}


@pytest.mark.parametrize("has_finished", [False, True])
def test_refused_files_are_protected_until_the_app_has_finished_a_run(call, desktop, has_finished):
    mark_possible_rollback(call.repository)
    for _ in range(3):  # each of them may have been interrupted
        desktop.list()
        call.here.wait(1000)
    if has_finished:
        assert upload_old_file(desktop) == 201
    call.here.wait(WEEKS_MS)
    desktop.list()
    assert upload_old_file(desktop, "missing/lost.txt") == (409 if has_finished else 412)
    assert ("/missing/" in desktop.list()) != has_finished


def test_a_lost_file_that_finds_no_room_is_tried_again_instead_of_held(
    call, ada, desktop, monkeypatch
):
    mark_possible_rollback(call.repository)
    before = desktop.list()["/"]["data-fingerprint"]
    monkeypatch.setattr(upload_records, "MAX_BYTES", 1)
    reply = desktop("MKCOL", f"{UPLOADS}/up", oc_total_length="2", destination=f"{FILES}/film")
    assert reply.status_code == 412
    assert desktop.list()["/"]["data-fingerprint"] != before
    assert holds_of(ada) == {}


def test_a_returned_share_stays_protected_through_runs_that_only_list(call, ada, desktop):
    share = {"path": "/trip", "person": "ada", "role": "edit"}
    call("PUT", "/files/trip/plan.txt", content=b"plan").raise_for_status()
    call("POST", "/auth/shares", json=share).raise_for_status()
    desktop.list()
    call("DELETE", "/auth/shares?path=/trip&person=ada").raise_for_status()
    call("POST", "/auth/shares", json=share).raise_for_status()
    for _ in range(4):
        desktop.list()
        call.here.wait(1000)
    assert desktop("DELETE", f"{FILES}/Shared with me/trip/plan.txt").status_code == 403
    assert holds_of(ada) == {"/trip": "returned"}


def share_trip(call):
    share = {"path": "/trip", "person": "ada", "role": "edit"}
    call("PUT", "/files/trip/plan.txt", content=b"plan").raise_for_status()
    call("POST", "/auth/shares", json=share).raise_for_status()


def unshare_trip(call):
    call("DELETE", "/auth/shares?path=/trip&person=ada").raise_for_status()


def delete_plan(desktop):
    return desktop("DELETE", f"{FILES}/Shared with me/trip/plan.txt").status_code


@pytest.mark.parametrize("delete", [False, True])
@pytest.mark.parametrize("times_shared", [1, 2])
def test_an_ended_share_that_was_released_is_protected_when_it_returns(
    call, ada, desktop, times_shared, delete
):
    for _ in range(times_shared):
        share_trip(call)
        desktop.list()
        unshare_trip(call)
        desktop.list()
    [app] = ada.json("GET", "/devices/holds")["items"]
    assert holds_of(ada) == {"/trip": "no-access"}
    url, body = f"/devices/holds/{app['id']}", {"paths": ["/trip"], "delete": delete}
    ada.json("POST", url, json=body)
    assert ada.json("GET", "/devices/holds")["items"] == []
    assert ada.json("POST", url, json=body)["released"] == []
    share_trip(call)
    desktop.list()
    assert (delete_plan(desktop), holds_of(ada)) == (403, {"/trip": "returned"})
    ada.json("POST", url, json=body)
    assert delete_plan(desktop) == 204


@pytest.mark.parametrize("has_returned", [False, True])
def test_a_new_login_protects_only_a_share_that_has_returned(call, ada, has_returned):
    if has_returned:
        share_trip(call)
        unshare_trip(call)
    share_trip(call)
    desktop = App(call, approve_app(ada), DESKTOP)
    desktop.list()
    assert delete_plan(desktop) == (403 if has_returned else 204)


def test_a_share_is_protected_that_ended_and_returned_while_the_app_used_another_node(
    call, desktop
):
    desktop.list()
    share_trip(call)
    unshare_trip(call)
    share_trip(call)
    desktop.list()
    assert delete_plan(desktop) == 403


def test_a_new_login_protects_a_share_whose_end_only_the_old_login_remembers(
    call, ada, desktop, monkeypatch
):
    share_trip(call)
    desktop.list()
    unshare_trip(call)
    desktop.list()
    monkeypatch.setattr(accounts, "KEY_RETENTION_MS", 0)
    call.here.wait(1000)
    assert call.json("POST", "/system/tasks/cleanup")["keys_cleaned"]
    share_trip(call)
    again = App(call, approve_app(ada), DESKTOP)
    again.list()
    assert delete_plan(again) == 403
