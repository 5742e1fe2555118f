"""A public link survives a save by temporary file, and follows no file into the trash."""

import pytest

from tests.api.api_requests import advance_clock, put
from tests.support.api.nodes import NodeClient
from tests.support.api.public_links import CreateLink, newest_link, request_as_visitor
from tests.support.storage.repositories import put_many

EACH_ROUTE = pytest.mark.parametrize("route", ["webdav", "api", "batch"])
EACH_REPLACING_ROUTE = pytest.mark.parametrize("route", ["webdav", "api"])


def move(call: NodeClient, route: str, path: str, to: str, token: str | None = None) -> None:
    if route == "webdav":
        headers = {"destination": f"http://node/dav{to}"}
        reply = call("MOVE", f"/dav{path}", headers=headers, token=token)
    elif route == "api":
        reply = call("PATCH", f"/files{path}", json={"to": to, "replace": True}, token=token)
    else:
        change = {"op": "move", "path": path, "to": to}
        reply = call("POST", "/files/batch", json={"changes": [change]}, token=token)
    assert reply.is_success, reply.text
    assert call.status("GET", f"/files{path}") == 404, reply.text


@EACH_ROUTE
def test_a_link_is_suspended_while_its_file_is_in_a_trash_directory(
    call: NodeClient, share: CreateLink, route: str
) -> None:
    put(call, "/.trash/files/other")
    put(call, "/d/pay", b"salaries")
    urls = [share(path)["url"] for path in ("/d", "/d/pay")]
    move(call, route, "/d", "/.trash/files/d")
    assert [request_as_visitor(call, url).status_code for url in urls] == [404, 404]
    move(call, route, "/.trash/files/d", "/d")
    assert [request_as_visitor(call, url).status_code for url in urls] == [200, 200]
    move(call, route, "/d/pay", "/.trash/files/pay")
    put(call, "/d/pay", b"another")
    assert request_as_visitor(call, urls[1]).status_code == 404


@EACH_REPLACING_ROUTE
def test_a_link_serves_the_new_text_after_an_emacs_save(
    call: NodeClient, share: CreateLink, route: str
) -> None:
    put(call, "/plan.txt", b"old")
    url = share("/plan.txt")["url"]
    for text in (b"new", b"newer"):
        move(call, route, "/plan.txt", "/plan.txt~")
        assert request_as_visitor(call, url).status_code == 404
        put(call, "/plan.txt", text)
        assert request_as_visitor(call, url).content == text
    assert newest_link(call)["path"] == "/plan.txt"


@EACH_ROUTE
def test_a_link_survives_a_save_by_delete_and_rename(
    call: NodeClient, share: CreateLink, route: str
) -> None:
    put(call, "/family.kdbx", b"old")
    url = share("/family.kdbx")["url"]
    put(call, "/family.kdbx.tmp.17", b"new")
    call("DELETE", "/files/family.kdbx")
    advance_clock(call, 1)
    move(call, route, "/family.kdbx.tmp.17", "/family.kdbx")
    assert request_as_visitor(call, url).content == b"new"


@pytest.mark.parametrize("doubt", ["late", "other key"])
@EACH_ROUTE
def test_a_file_that_comes_late_or_from_another_key_is_no_save(
    call: NodeClient, share: CreateLink, route: str, doubt: str
) -> None:
    put(call, "/plan", b"shared")
    url = share("/plan")["url"]
    put(call, "/new.tmp", b"private")
    move(call, route, "/plan", "/old.tmp")
    advance_clock(call, 61 if doubt == "late" else 1)
    key = call.json("POST", "/auth/keys", json={})["key"] if doubt == "other key" else None
    move(call, route, "/new.tmp", "/plan", token=key)
    assert request_as_visitor(call, url).status_code == 404


@EACH_REPLACING_ROUTE
def test_another_document_that_is_moved_over_a_shared_one_is_not_served(
    call: NodeClient, share: CreateLink, route: str
) -> None:
    put_many(call.repository, ["/smith.pdf", "/jones.pdf"])
    smith, jones = (share(path)["url"] for path in ("/smith.pdf", "/jones.pdf"))
    move(call, route, "/jones.pdf", "/smith.pdf")
    assert [request_as_visitor(call, url).status_code for url in (smith, jones)] == [404, 200]


@EACH_REPLACING_ROUTE
def test_a_save_by_temporary_file_keeps_the_permission_bits(call: NodeClient, route: str) -> None:
    headers = {"x-aeorsync-mode": "700"}
    assert call.status("PUT", "/files/run", content=b"old", headers=headers) == 201
    put(call, "/run.tmp", b"new")
    move(call, route, "/run.tmp", "/run")
    assert call("HEAD", "/files/run").headers["x-aeorsync-mode"] == "700"


def test_a_link_follows_its_file_out_of_the_trash(call: NodeClient, share: CreateLink) -> None:
    put(call, "/d/menu", b"soup")
    url = share("/d/menu")["url"]
    move(call, "api", "/d/menu", "/.trash/menu")
    move(call, "api", "/.trash/menu", "/menu")
    assert request_as_visitor(call, url).content == b"soup"


@pytest.mark.parametrize(("shared", "changed"), [("/d/a", "/d/a"), ("/d", "/d/a"), ("/d", "/d/c")])
def test_a_link_serves_its_deleted_contents_if_they_return_and_nothing_else(
    call: NodeClient, share: CreateLink, shared: str, changed: str
) -> None:
    def check_out() -> None:
        put(call, "/d/a", b"a")
        put(call, "/d/sub/b", b"b")

    def state() -> tuple[int, int]:
        suspensions = call.json("GET", "/auth/suspensions")["suspensions"]
        return request_as_visitor(call, url).status_code, len(suspensions)

    check_out()
    url = share(shared)["url"]
    for _ in range(2):
        call.json("DELETE", "/files/d?recursive=true")
        check_out()
        assert state() == (200, 0)
    put(call, changed, b"private")
    assert state() == (404, 1)
