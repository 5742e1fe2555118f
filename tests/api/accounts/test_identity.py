"""Adding a person and signing one in are different acts, and neither affects anyone else."""

import random

import pytest

from tests.support.api.people import Login, sign_in


def invite(call, name, **terms):
    return call("POST", "/invitations", json={"person": name, "sign_in": True, **terms})


def test_the_reply_says_whether_a_person_was_added(call):
    assert [invite(call, name).json()["is_new"] for name in ("Anna", "anna")] == [True, False]


def test_adding_needs_a_free_name_and_signing_in_needs_a_known_one(call):
    assert invite(call, "Anna", is_new=True).status_code == 201
    assert invite(call, "anna", is_new=True, is_admin=True).status_code == 409
    assert invite(call, "Ana", is_new=False).status_code == 404
    assert invite(call, "anna", is_new=False).status_code == 201
    [anna] = call.json("GET", "/auth/people")["items"]
    assert (anna["name"], anna["is_admin"]) == ("Anna", False)


@pytest.mark.parametrize("folder", ["Le\u0323\u0302", "L\u00ea\u0323"])
def test_a_new_person_never_gets_a_folder_in_another_unicode_form(call, folder):
    call("PUT", f"/files/{folder}/review", content=b"secret").raise_for_status()
    assert invite(call, "L\u1ec7").status_code == 409


def test_a_guest_gains_nothing_when_the_host_signs_in_on_that_computer(call):
    ada = sign_in(call, "ada")
    assert ada.can_write("/ada/photos/1")
    assert ada.can_write("/ada/diary")
    guest = ada.invite("gran", path="/ada/photos")
    visit = Login(call, invite(call, "ada").json()["code"], "gran", guest.key)
    assert visit.can_read("/ada/diary")
    assert not guest.can_read("/ada/diary")
    assert (
        Login(call, invite(call, "ada").json()["code"], "gran", guest.key, visit.key).id
        == visit.id
    )


def test_the_list_of_people_counts_replaced_and_deleted_files_but_no_renamed_ones(call):
    ada = sign_in(call, "ada")
    for name, size in [("a", 40_000), ("a", 10_000), ("b", 20_000)]:
        content = random.Random(size).randbytes(size)
        ada("PUT", f"/files/ada/{name}", content=content).raise_for_status()
    ada("DELETE", "/files/ada/b").raise_for_status()
    ada("PATCH", "/files/ada/a", json={"to": "/ada/c"}).raise_for_status()
    [person] = call.json("GET", "/auth/people?sizes=true")["items"]
    assert person["bytes"] == 10_000
    assert person["history_bytes"] == pytest.approx(60_000, abs=500)
