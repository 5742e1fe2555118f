"""A WebDAV save that keeps a backup under a name of its own leaves the link with the document."""

import pytest

from tests.api.api_requests import advance_clock, put
from tests.support.api.public_links import request_as_visitor


def move(call, path: str, to: str) -> None:
    assert call("MOVE", f"/dav{path}", headers={"destination": f"http://node/dav{to}"}).is_success


@pytest.mark.parametrize("has_temporary", [False, True])
def test_a_link_stays_with_the_document_and_a_denial_covers_the_backup(call, share, has_temporary):
    put(call, "/plan", b"first")
    url = share("/plan")["url"]
    rules = [{"/plan": "--------"}, {"/plan/**": "--------"}, {"**": "-r--l---"}]
    key = call.json("POST", "/auth/keys", json={"rules": rules, "follow": ["/plan"]})["key"]
    put(call, "/menu")
    for text in (b"second", b"third"):
        advance_clock(call, 5)
        if has_temporary:
            call("PUT", "/dav/sedAb12Cd", content=text)
        move(call, "/plan", "/plan.old")
        if has_temporary:
            move(call, "/sedAb12Cd", "/plan")
        else:
            call("PUT", "/dav/plan", content=text)
        assert request_as_visitor(call, url).content == text
        names = ("plan", "plan.old", "menu")
        assert [call.status("GET", f"/files/{n}", token=key) for n in names] == [404, 404, 200]


@pytest.mark.parametrize("doubt", ["late", "other name", "other document", "other folder"])
def test_a_link_follows_a_file_that_was_archived(call, share, doubt):
    put(call, "/d/plan", b"shared")
    put(call, "/d/draft", b"private")
    url = share("/d/plan")["url"]
    if doubt == "other folder":
        move(call, "/d", "/e")
        call("MKCOL", "/dav/d")
    else:
        move(call, "/d/plan", "/d/sent" if doubt == "other name" else "/d/plan.old")
    advance_clock(call, 3 if doubt == "late" else 0)
    if doubt == "other document":
        move(call, "/d/draft", "/d/plan")
    else:
        call("PUT", "/dav/d/plan", content=b"private")
    assert request_as_visitor(call, url).content == b"shared"


@pytest.mark.parametrize(
    ("old_path", "has_temporary", "served"),
    [
        ("/invoice-miller.txt", False, b"first"),
        ("/invoice-miller.txt", True, b"first"),
        ("/old/invoice.txt", False, b"first"),
        ("/old/invoice.txt", True, b"second"),
    ],
)
def test_a_file_that_keeps_its_extension_is_a_backup_only_as_rsync_makes_it(
    call, share, old_path, has_temporary, served
):
    put(call, "/invoice.txt", b"first")
    put(call, "/old/other")
    url = share("/invoice.txt")["url"]
    advance_clock(call, 5)
    if has_temporary:
        call("PUT", "/dav/.invoice.txt.Ab12Cd", content=b"second")
    move(call, "/invoice.txt", old_path)
    if has_temporary:
        move(call, "/.invoice.txt.Ab12Cd", "/invoice.txt")
    else:
        call("PUT", "/dav/invoice.txt", content=b"second")
    assert request_as_visitor(call, url).content == served
