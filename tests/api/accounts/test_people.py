"""A share reaches all devices of its person and nobody else, and ends everywhere at once."""

from unittest.mock import patch

import pytest

from aeorsync.core.auth import devices
from aeorsync.core.auth.public_links import PublicLink
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.versions import Kind
from tests.support.api.dav import create_as_other_node
from tests.support.api.people import Login, sign_in
from tests.support.api.public_links import CURL, JSON, request_as_visitor

DAY_MS = 86_400_000
PLAN = "/ada/trip/plan"


@pytest.fixture
def ada(call):
    login = sign_in(call, "ada")
    assert login.can_write(PLAN)
    assert login.can_write("/ada/diary")
    return login


@pytest.fixture
def bob(call):
    return sign_in(call, "bob")


def make_link(login, path):
    made = login.json("POST", "/auth/keys", json={"public_link": {"path": path}})
    return "/s/" + made["url"].rpartition("/")[2]


def link_works(call, link):
    return call("GET", link, token="", headers=CURL).is_success


def listed_shares(login):
    shares = login.json("GET", "/auth/shares")["items"]
    return [(share["path"], share["person"], share["role"]) for share in shares]


@pytest.mark.usefixtures("ada")
def test_a_new_person_has_a_folder_that_no_other_member_sees(bob):
    assert [item["path"] for item in bob.json("GET", "/files/")["items"]] == ["/bob"]
    assert not bob.can_read(PLAN)
    assert not bob.can_write("/ada/note")
    assert not bob.can_write("/note")
    assert listed_shares(bob) == [("/bob", "bob", "own")]
    people = bob.json("GET", "/auth/people")["items"]
    assert {person["name"]: person["folder"] for person in people} == {"ada": None, "bob": "/bob"}


def test_an_existing_folder_is_never_given_to_a_new_person_of_its_name(call):
    call.json("PUT", "/files/eve/taxes", content="secret")
    reply = call("POST", "/invitations", json={"person": "eve", "sign_in": True})
    assert (reply.status_code, "--no-folder" in reply.text) == (409, True)
    assert call.json("GET", "/system/users")["items"] == []
    assert not sign_in(call, "eve", has_folder=False).can_read("/eve/taxes")


def test_a_share_reaches_all_logins_at_once_and_unsharing_ends_what_they_made(call, ada, bob):
    app = bob.json("POST", "/auth/keys", json={"label": "scanner"})["key"]
    phone = bob.invite("phone", person="bob", sign_in=True)
    assert ada.share("/ada/trip", "Bob").status_code == 201
    assert (bob.can_read(PLAN), phone.can_read(PLAN)) == (True, True)
    assert call.status("GET", f"/dav{PLAN}", token=app) == 200
    assert not phone.can_read("/ada/diary")
    assert not phone.can_write(PLAN)
    link, guest = make_link(phone, PLAN), bob.invite(path="/ada/trip", may_write=False)
    assert link_works(call, link)
    assert guest.can_read(PLAN)

    ada.unshare("/ada/trip", "bob").raise_for_status()
    assert [login.can_read(PLAN) for login in (bob, phone, guest)] == [False] * 3
    assert call.status("GET", f"/dav{PLAN}", token=app) == 404
    assert bob.can_write("/bob/note")
    ada.share("/ada/trip", "bob").raise_for_status()
    assert not link_works(call, link)
    assert not guest.can_read(PLAN)


def test_a_share_follows_its_folder_and_never_reaches_a_successor(ada, bob):
    ada.share("/ada/trip", "bob", "edit").raise_for_status()
    ada.json("PATCH", "/files/ada/trip", json={"to": "/ada/2026"})
    assert ada.can_write("/ada/trip/surprise")
    assert bob.can_write("/ada/2026/plan")
    assert not bob.can_read("/ada/trip/surprise")
    assert ("/ada/2026", "bob", "edit") in listed_shares(ada)
    ada.unshare("/ada/2026", "bob").raise_for_status()
    assert not bob.can_read("/ada/2026/plan")


def test_a_person_cannot_delete_or_move_the_folder_that_was_shared(ada, bob):
    ada.share("/ada/trip", "bob", "edit").raise_for_status()
    assert bob("PATCH", "/files/ada/trip", json={"to": "/bob/trip"}).is_client_error
    bob("DELETE", "/files/ada/trip?recursive=true")
    assert ada("GET", "/files/ada/trip/").status_code == 200


def test_a_shared_file_can_be_edited_and_its_neighbors_stay_hidden(ada, bob):
    assert ada.can_write("/ada/trip/budget")
    ada.share(PLAN, "bob", "edit").raise_for_status()
    assert bob.can_write(PLAN)
    assert not bob.can_read("/ada/trip/budget")
    assert not bob.can_write("/ada/trip/new")


@pytest.mark.parametrize("with_history", [False, True])
def test_a_share_shows_earlier_deletions_only_on_request(call, ada, bob, with_history):
    assert ada.can_write("/ada/trip/draft")
    ada.json("DELETE", "/files/ada/trip/draft")
    call.here.wait(2000)
    ada.share("/ada/trip", "bob", with_history=with_history).raise_for_status()
    assert ("draft" in bob("GET", "/files/deleted?path=/ada/trip").text) is with_history


def test_a_share_expires_with_the_links_that_were_made_with_it(call, ada, bob):
    ada.share("/ada/trip", "bob", expires_in_days=2).raise_for_status()
    link = make_link(bob, PLAN)
    call.here.wait(DAY_MS)
    assert (bob.can_read(PLAN), link_works(call, link)) == (True, True)
    call.here.wait(DAY_MS + 1000)
    assert (bob.can_read(PLAN), link_works(call, link)) == (False, False)
    assert bob.can_write("/bob/note")


def test_a_guest_cannot_edit_after_its_host_may_only_view(ada, bob):
    ada.share("/ada/trip", "bob", "edit").raise_for_status()
    guest = bob.invite(path="/ada/trip")
    assert guest.can_write(PLAN)
    ada.share("/ada/trip", "bob", "view").raise_for_status()
    assert (bob.can_read(PLAN), bob.can_write(PLAN), guest.can_write(PLAN)) == (True, False, False)


def test_no_guest_or_earlier_key_of_a_user_gains_that_users_shares(call, ada):
    call.json("PUT", "/files/club/rules", content="x")
    code = call.json("POST", "/invitations", json={"path": "/club", "person": "bob"})["code"]
    earlier = Login(call, code, "club computer")
    bob = sign_in(call, "bob")
    guest = bob.invite(path="/bob", person="Mira")
    ada.share("/ada/trip", "bob").raise_for_status()
    assert bob.can_read(PLAN)
    assert earlier.can_read("/club/rules")
    assert not earlier.can_write("/bob/note")
    for key in (earlier, guest):
        assert not key.can_read(PLAN)
        assert key("POST", "/invitations", json={"person": "bob", "sign_in": True}).is_client_error
        assert key("PUT", "/auth/password", json={"password": "x" * 20}).status_code == 403
        assert key("GET", "/auth/people").status_code == 403
        assert "trip" not in key("GET", "/auth/shares").text + key("GET", "/auth/keys").text


def test_only_the_owner_chooses_the_people_of_a_folder(call, ada, bob):
    eve = sign_in(call, "eve")
    assert bob.share("/ada/trip", "bob").status_code == 404
    ada.share("/ada/trip", "bob", "edit").raise_for_status()
    assert bob.share("/ada/trip", "eve").status_code == 403
    assert bob.unshare("/ada/trip", "ada").status_code == 403
    assert ada.share("/ada/trip", "eve", "own").status_code == 403
    assert ada.share("/", "ada", "own").status_code == 403
    assert ada.share("/ada/trip", "nobody").status_code == 404
    assert not eve.can_read(PLAN)
    bob.unshare("/ada/trip", "bob").raise_for_status()  # anyone may leave
    assert not bob.can_read(PLAN)


@pytest.mark.parametrize("terms", [{"person": "ada"}, {"person": "bob", "is_admin": True}])
@pytest.mark.usefixtures("ada")
def test_a_member_signs_in_nobody_else_and_promotes_nobody(bob, terms):
    assert bob("POST", "/invitations", json={"sign_in": True, **terms}).status_code == 403
    assert not bob.can_read(PLAN)


@pytest.mark.usefixtures("bob")
def test_an_app_password_reads_and_writes_but_manages_nothing(call):
    admin = sign_in(call, "ada", is_admin=True)
    app = admin.json("POST", "/auth/keys", json={"label": "scanner"})["key"]
    assert call.status("PUT", "/dav/ada/scan", token=app, content="x") == 201
    for method, url, body in (
        ("POST", "/auth/shares", {"path": "/ada", "person": "bob"}),
        ("POST", "/invitations", {"person": "ada", "sign_in": True}),
        ("PUT", "/auth/password", {"password": "x" * 20}),
        ("GET", "/system/users", None),
    ):
        assert call.status(method, url, token=app, json=body) == 403


@pytest.mark.usefixtures("ada")
def test_an_administrator_manages_the_server_but_never_obtains_its_signing_key(call):
    admin = sign_in(call, "grace", is_admin=True)
    assert admin.can_read(PLAN)
    assert admin("GET", "/system/users").status_code == 200
    assert admin("POST", "/invitations", json={"is_for_node": True}).status_code == 403
    assert admin("POST", "/sync/join", json={}).status_code == 403
    assert admin("POST", "/auth/keys/admin", json={"user_id": str(ROOT)}).status_code == 403


@pytest.mark.usefixtures("ada")
def test_a_former_administrator_keeps_nothing_of_other_peoples_files(call):
    admin = sign_in(call, "grace", is_admin=True)
    link = make_link(admin, PLAN)
    code = admin.json("POST", "/invitations", json={"person": "ada", "sign_in": True})["code"]
    call.json("DELETE", "/auth/shares", params={"path": "/", "person": "grace"})
    assert not admin.can_read(PLAN)
    assert admin("GET", "/system/users").status_code == 403
    assert not link_works(call, link)
    assert call.status("POST", "/console/session", token="", json={"key": code}) == 401
    assert admin.can_write("/grace/note")


def test_revoking_a_lost_laptop_ends_its_links_and_leaves_the_other_devices(call, ada, bob):
    phone = ada.invite("phone", person="ada", sign_in=True)
    ada.share("/ada/trip", "bob").raise_for_status()
    of_laptop, of_phone = make_link(ada, PLAN), make_link(phone, PLAN)
    assert bob("DELETE", f"/devices/{ada.id}").status_code == 404
    revoked = phone.json("DELETE", f"/devices/{ada.id}")
    assert "bob" in str(revoked["kept"])  # a thief may have made this share
    assert [login.can_read(PLAN) for login in (ada, phone, bob)] == [False, True, True]
    assert (link_works(call, of_laptop), link_works(call, of_phone)) == (False, True)


def test_a_suspended_person_has_no_access_until_reactivated(call, ada):
    link = make_link(ada, PLAN)
    [person] = call.json("GET", "/auth/people")["items"]
    for is_active in (False, True):
        call.json("PATCH", f"/system/users/{person['user_id']}", json={"is_active": is_active})
        assert (ada.can_read(PLAN), link_works(call, link)) == (is_active, is_active)


def test_a_computer_that_signs_in_again_stays_one_device(call, ada):
    code = call.json("POST", "/invitations", json={"person": "ada", "sign_in": True})["code"]
    assert Login(call, code, "laptop", ada.key).id == ada.id
    assert [device["name"] for device in ada.json("GET", "/devices")["items"]] == ["laptop"]


def test_the_record_of_a_login_allows_nothing_by_itself(call):
    """An older node ignores the field that makes it a login, and applies only its rules."""
    sign_in(call, "ada", is_admin=True)
    [login] = (key for key in call.here.node.accounts.all() if key.login)
    assert login.rules == devices.NO_RIGHTS


def test_a_shared_file_is_suspended_while_another_file_is_in_conflict_with_it(call, ada, bob):
    ada.share(PLAN, "bob").raise_for_status()
    call.here.wait(2000)
    create_as_other_node(call, PLAN, Kind.FILE)
    assert not bob.can_read(PLAN)
    [suspension] = ada.json("GET", "/auth/suspensions")["suspensions"]
    ada.json("POST", "/auth/suspensions/resume", json={"id": suspension["id"], "path": PLAN})
    assert bob.can_read(PLAN)


@pytest.mark.usefixtures("ada")
def test_an_emergency_reset_makes_administrators_ordinary_members(call):
    admin = sign_in(call, "grace", is_admin=True)
    call.here.node.accounts.reset_root(call.repository.now_ms())
    assert (admin.can_read(PLAN), admin.can_write("/grace/note")) == (False, True)


def test_a_link_names_the_person_who_made_it_but_never_the_host_of_a_guest(call, ada):
    def sender(login):
        return request_as_visitor(call, make_link(login, "/ada/trip"), JSON).json()["sender"]

    assert sender(ada) == "ada"
    assert sender(ada.invite(path="/ada/trip", person="Mira")) is None
    assert sender(call) is None


def test_a_link_names_its_sender_only_after_the_password(call, bob):
    body = {"public_link": {"path": "/bob", "hand_in": True, "password": "sesame"}}
    link = "/s/" + bob.json("POST", "/auth/keys", json=body)["url"].rpartition("/")[2]
    assert "bob" not in request_as_visitor(call, link, JSON).text
    assert request_as_visitor(call, link, JSON, password="sesame").json()["sender"] == "bob"


def test_a_name_without_its_accents_suggests_a_person_but_no_unlisted_user(call, ada):
    sign_in(call, "Jérôme")
    call.json("POST", "/system/users", json={"username": "Zoë"})
    refusal = ada.share("/ada/trip", "jerome")
    assert (refusal.status_code, "Jérôme" in refusal.json()["error"]) == (404, True)
    assert "Zoë" not in ada.share("/ada/trip", "Zoe").json()["error"]


def test_a_link_made_before_0_5_does_not_start_to_name_its_maker(call, ada):
    def as_older_node(**fields):
        fields.pop("shows_sender", None)
        return PublicLink(**fields)

    with patch("aeorsync.node.api.accounts.public_links.PublicLink", as_older_node):
        link = make_link(ada, "/ada/trip")
    assert request_as_visitor(call, link, JSON).json()["sender"] is None
