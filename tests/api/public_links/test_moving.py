"""A public link follows its file or folder when that is moved."""

import pytest

from tests.api.api_requests import advance_clock, put
from tests.support.api.nodes import NodeClient
from tests.support.api.public_links import CreateLink, newest_link, request_as_visitor
from tests.support.storage.repositories import put_many


def move(call: NodeClient, path: str, to: str, **fields: str) -> int:
    reply = call("PATCH", f"/files{path}", json={"to": to}, **fields)
    assert reply.status_code == 200, reply.text
    return reply.json().get("public_links", 0)


def test_links_follow_a_moved_folder_and_its_contents(call: NodeClient, share: CreateLink) -> None:
    put(call, "/d/deep/a", b"a")
    put(call, "/dd/b", b"b")
    urls = [share(path)["url"] for path in ("/d", "/d/deep", "/d/deep/a", "/dd/b")]
    assert move(call, "/d", "/new [place]") == 3
    assert [request_as_visitor(call, url).status_code for url in urls] == [200] * 4
    assert request_as_visitor(call, urls[2]).content == b"a"
    put(call, "/d/deep/a", b"something else")
    assert request_as_visitor(call, urls[2]).content == b"a"
    item = call.json("GET", "/auth/keys")[-2]
    assert item["public_link"]["path"] == "/new [place]/deep/a"
    glob = r"/new \[place\]/deep/a"
    assert [rule["glob"] for rule in item["rules"]] == [glob, f"{glob}/**"]


def test_a_file_that_is_saved_by_a_move_stays_shared(call: NodeClient, share: CreateLink) -> None:
    put(call, "/plan", b"old")
    url = share("/plan")["url"]
    put(call, "/a.tmp", b"new")
    to = {"destination": "http://node/dav/plan"}
    assert call.status("MOVE", "/dav/a.tmp", headers=to) == 204
    assert request_as_visitor(call, url).content == b"new"
    put(call, "/b.tmp", b"newer")
    reply = call("PATCH", "/files/b.tmp", json={"to": "/plan", "replace": True})
    assert reply.status_code == 200
    assert request_as_visitor(call, url).content == b"newer"
    call("DELETE", "/files/plan")
    put(call, "/c.tmp", b"another")
    move(call, "/c.tmp", "/plan")
    assert request_as_visitor(call, url).status_code == 404


def dav(call: NodeClient, method: str, path: str, to: str = "", agent: str = "Word") -> None:
    headers = {"user-agent": agent, "destination": f"http://node/dav{to}"}
    reply = call(method, f"/dav{path}", headers=headers)
    assert reply.status_code in {200, 201, 204}, reply.text


@pytest.mark.parametrize("has_colleague", [False, True])
def test_a_file_stays_shared_when_word_sets_it_aside_to_save_it(
    call: NodeClient, share: CreateLink, *, has_colleague: bool
) -> None:
    put(call, "/plan.docx", b"old")
    url = share("/plan.docx")["url"]
    for aside, text in (("/~WRL1.tmp", b"new"), ("/~WRL2.tmp", b"newer")):
        dav(call, "GET", "/plan.docx")
        if has_colleague:
            put(call, "/plan.docx", b"Bob's")
        put(call, "/~WRD.tmp", text)
        dav(call, "MOVE", "/plan.docx", aside)
        dav(call, "MOVE", "/~WRD.tmp", "/plan.docx")
        dav(call, "DELETE", aside)
        assert request_as_visitor(call, url).content == text
    assert newest_link(call)["path"] == "/plan.docx"


@pytest.mark.parametrize(("seconds", "agent"), [(61, "Word"), (0, "Finder")])
def test_link_does_not_return_to_its_old_path_after_an_unrelated_deletion(
    call: NodeClient, share: CreateLink, seconds: int, agent: str
) -> None:
    put(call, "/plan", b"shared")
    url = share("/plan")["url"]
    dav(call, "MOVE", "/plan", "/plan 2025")
    put(call, "/plan", b"private")
    assert request_as_visitor(call, url).content == b"shared"
    advance_clock(call, seconds)
    dav(call, "DELETE", "/plan 2025", agent=agent)
    assert request_as_visitor(call, url).status_code == 404


def test_file_that_another_key_put_at_the_old_path_is_not_served(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/plan", b"shared")
    url = share("/plan")["url"]
    bobs = call.json("POST", "/auth/keys", json={})["key"]
    dav(call, "MOVE", "/plan", "/aside")
    assert call.status("PUT", "/files/plan", content=b"Bob's", token=bobs) == 201
    dav(call, "DELETE", "/aside")
    assert request_as_visitor(call, url).status_code == 404


def test_file_hidden_from_the_mover_stays_in_place_with_its_link(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/d/open", b"1")
    put(call, "/d/closed", b"2")
    urls = [share(path)["url"] for path in ("/d/open", "/d/closed")]
    key = call.here.key(("/d/closed", "--------"), ("**", "crudl---"))
    assert move(call, "/d", "/e", token=key) == 1
    assert [request_as_visitor(call, url).content for url in urls] == [b"1", b"2"]


def test_link_is_suspended_while_its_file_is_outside_the_rules_of_its_key(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/docs/a", b"1")
    key = call.here.key(("/docs/**", "-r--l---"))
    url = share("/docs/a", token=key)["url"]
    move(call, "/docs/a", "/private")
    assert request_as_visitor(call, url).status_code == 404
    move(call, "/private", "/docs/b")
    assert request_as_visitor(call, url).content == b"1"


def test_key_does_not_learn_the_hidden_path_that_its_shared_file_moved_to(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/docs/a")
    key = call.json("POST", "/auth/keys", json={"rules": [{"/docs/**": "-r--l---"}]})["key"]
    made = share("/docs/a", token=key)
    move(call, "/docs/a", "/hidden/place")
    listed = call("GET", "/auth/keys", token=key)
    renamed = call("PATCH", f"/auth/keys/{made['key_id']}", json={"label": "b"}, token=key)
    assert "hidden" not in listed.text + renamed.raise_for_status().text
    assert listed.json()[-1]["public_link"]["state"] == "resting"
    assert call.json("GET", "/files/share-links?path=/hidden/place", token=key)["links"] == []
    assert newest_link(call)["path"] == "/hidden/place"


def test_move_in_a_fork_moves_no_link_and_a_restore_reactivates_a_link(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/a", b"1")
    url = share("/a")["url"]
    call.json("POST", "/versions/forks", json={"name": "try"})
    move(call, "/a?fork=try", "/b")
    assert request_as_visitor(call, url).content == b"1"
    call("DELETE", "/files/a")
    assert request_as_visitor(call, url).status_code == 404
    call.json("POST", "/files/restore", json={"path": "/a"})
    assert request_as_visitor(call, url).content == b"1"


@pytest.mark.parametrize(
    ("shared", "path", "to"),
    [("/one/a", "/two/a", "/one/a"), ("/one", "/two", "/one"), ("/one/a", "/two", "/one")],
)
def test_file_created_in_the_same_commit_is_not_mistaken_for_the_shared_one(
    call: NodeClient, share: CreateLink, shared: str, path: str, to: str
) -> None:
    put_many(call.repository, ["/one/a", "/two/a"])
    url = share(shared)["url"]
    assert call.status("DELETE", f"/files{to}?recursive=true") == 200
    move(call, path, to)
    assert request_as_visitor(call, url).status_code == 404


def test_the_link_of_a_deleted_file_does_not_reach_its_namesake_in_a_renamed_folder(call, share):
    put_many(call.repository, ["/d/offer", "/d/salaries"])  # one commit, so one identity
    url = share("/d/offer")["url"]
    call.json("DELETE", "/files/d/offer")
    move(call, "/d", "/e")
    move(call, "/e/salaries", "/e/offer")
    assert request_as_visitor(call, url).status_code == 404
