"""Limits on a person take only what they name, and replies explain them."""

import unicodedata

import pytest

from tests.support.api.people import sign_in

ACCENTS = "a" + "\u0301" * 450 + "\u0316" * 450


@pytest.fixture
def kim(call):
    login = sign_in(call, "kim")
    for path in ("/kim/a", "/family/a", "/family/gifts/a", "/family/tax/a", "/other/a"):
        call.json("PUT", f"/files{path}", content="{}")
    call.json("POST", "/auth/shares", json={"path": "/family", "person": "kim"})
    return login


def change(call, **patch):
    [user] = call.json("GET", "/system/users")["items"]
    return call.json("PATCH", f"/system/users/{user['user_id']}", json=patch)


def test_hiding_a_folder_takes_only_that_folder_and_grants_nothing(call, kim):
    assert "reduced" not in change(call, hide=["/family/gifts"])
    once = change(call, hide=["/family/tax"])
    assert change(call, hide=["/family/tax"])["bounds"] == once["bounds"]
    call.json("PATCH", "/files/family/gifts", json={"to": "/family/presents"})
    assert [item["path"] for item in kim.json("GET", "/files/family/")["items"]] == ["/family/a"]
    assert kim.can_write("/kim/a")
    assert not kim.can_write("/family/a")
    assert not kim.can_read("/family/presents/a")
    assert not kim.can_read("/other/a")
    change(call, rules=[])
    assert kim.can_read("/family/presents/a")


def test_a_change_of_rules_names_the_folders_that_it_takes(call, kim):
    assert change(call, rules=[{"**": "-r--l---"}])["reduced"] == ["/kim"]
    assert change(call, rules=[{"/other/**": "-r--l---"}])["reduced"] == ["/", "/family", "/kim"]
    change(call, hide=["/other/b"])
    assert kim.can_read("/other/a")
    assert change(call, rules=[])["reduced"] == ["/other"]


@pytest.mark.usefixtures("kim")
def test_hiding_a_folder_from_an_administrator_reports_the_loss(call):
    call.json("POST", "/auth/shares", json={"path": "/", "person": "kim", "role": "own"})
    assert change(call, hide=["/other"])["reduced"] == ["/"]


@pytest.mark.parametrize("top", ["/family", "/other"])
def test_a_refused_write_is_explained_only_where_the_path_is_visible(kim, top):
    for reply in (
        kim("PUT", f"/files{top}/a", content="x"),
        kim("PUT", f"/files{top}/new", content="x"),
        kim("DELETE", f"/files{top}/a"),
        kim("PATCH", f"/files{top}/a", json={"to": "/kim/b"}),
        kim("PATCH", "/files/kim/a", json={"to": f"{top}/b"}),
        kim("POST", "/files/mkdir", json={"path": f"{top}/b"}),
        kim("POST", "/files/restore", json={"path": f"{top}/b"}),
        kim("POST", "/blobs/commit", json={"files": [{"path": f"{top}/b", "chunks": []}]}),
    ):
        assert reply.status_code == 404
        assert ("permission" in reply.text) == (top == "/family"), reply.url


def test_no_request_makes_the_node_sort_a_long_run_of_accents(call, kim, monkeypatch):
    lengths = [0]
    normalize = unicodedata.normalize

    def measure(form, text):
        lengths.append(len(text))
        return normalize(form, text)

    monkeypatch.setattr(unicodedata, "normalize", measure)
    assert kim.share("/kim/a", ACCENTS).is_client_error
    assert kim.share(ACCENTS, "kim").is_client_error
    assert call("POST", "/system/users", json={"username": ACCENTS}).is_client_error
    kim("POST", "/invitations", json={"path": "/kim", "person": ACCENTS})
    kim("POST", "/auth/keys", json={"label": ACCENTS})
    kim("POST", "/auth/keys", json={"public_link": {"path": "/kim/a", "password": ACCENTS}})
    kim("PUT", "/links/kim/link", json={"target": f"/{ACCENTS}"})
    kim("GET", "/files/deleted", params={"name": ACCENTS})
    scope = f"<from><scope><href>//{ACCENTS}/files/me</href></scope></from>"
    search = f'<searchrequest xmlns="DAV:"><basicsearch>{scope}</basicsearch></searchrequest>'
    kim("SEARCH", "/remote.php/dav", content=search)
    assert max(lengths) < len(ACCENTS)
