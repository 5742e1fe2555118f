"""`/s/{put_symlink}`: visitors without a key browse and download only the shared files."""

import io
import zipfile
from typing import Any
from urllib.parse import quote, unquote
from uuid import UUID

import pytest

from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.paths import parse
from aeorsync.node.api.state.node import PublicLinkSettings
from aeorsync.node.storage.changes.operations import FileState, put_file
from tests.api.api_requests import (
    advance_clock,
    assert_no_commits,
    pages,
    put,
    put_files,
    put_symlink,
    status_and_code,
)
from tests.support.api.nodes import NodeClient, Start
from tests.support.api.public_links import (
    BROWSER_HEADERS,
    CURL,
    JSON,
    CreateLink,
    newest_link,
    request_as_visitor,
)

SPECIAL_CHARACTER_NAME = "ä\"<b>&'\u05d0\u05d1 #?%.txt"


def listed_names(reply: Any) -> list[str]:
    return [one["name"] for one in reply.raise_for_status().json()["items"]]


def create_reader_key(call: NodeClient, *rules: dict[str, str]) -> dict[str, str]:
    """Create a key for a new user who may read ``/docs``, except as ``rules`` say."""
    body = {"username": "ada", "rules": [*rules, {"/docs/**": "-r--l---"}, {"/docs": "-r--l---"}]}
    user = call.json("POST", "/system/users", json=body)["user_id"]
    return {**call.json("POST", "/auth/keys", json={"user_id": user}), "user_id": user}


def test_a_link_shows_what_was_shared_and_nothing_else(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/private/photos/a.jpg", b"12345")
    put(call, "/private/photos/Trip/b.jpg", b"123")
    put(call, "/private/letter.txt", b"secret")
    made = share("/private/photos", title="Summer")
    assert made["url"].startswith("http://node/s/")
    assert "key" not in made
    reply = request_as_visitor(call, made["url"], JSON)
    shown = reply.json()
    assert (shown["title"], shown["hand_in"]) == ("Summer", False)
    returned = [(one["name"], one["size"], one["files"]) for one in shown["items"]]
    assert returned == [("Trip", 3, 1), ("a.jpg", 5, None)]
    assert listed_names(request_as_visitor(call, f"{made['url']}/Trip", JSON)) == ["b.jpg"]
    assert "private" not in reply.text
    for way in ("..%2Fletter.txt", "../letter.txt", "%2e%2e/letter.txt", "none", "a.jpg/x"):
        refused = call.raw("GET", f"{made['url'][11:]}/{way}".encode())
        assert refused.status_code in {200, 400, 404}, way
        assert b"secret" not in refused.content, way
    for kind in (CURL, JSON):
        assert request_as_visitor(call, f"{made['url']}/none", kind).status_code == 404


def test_a_program_gets_the_bytes_of_a_file_or_an_archive(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/d/a.txt", b"hello")
    put(call, "/d/deep/b", b"b")
    url = share("/d")["url"]
    whole = zipfile.ZipFile(io.BytesIO(request_as_visitor(call, url).content))
    assert sorted(whole.namelist()) == ["d/", "d/a.txt", "d/deep/", "d/deep/b"]
    assert request_as_visitor(call, f"{url}/a.txt").content == b"hello"
    assert request_as_visitor(call, share("/d/a.txt")["url"]).content == b"hello"
    assert (
        request_as_visitor(call, f"{url}/a.txt", headers={"range": "bytes=1-2"}).content == b"el"
    )
    put_symlink(call, "/d/latest", "deep")
    reply = request_as_visitor(call, f"{url}/latest")
    assert 'filename="latest.zip"' in reply.headers["content-disposition"]
    assert zipfile.ZipFile(io.BytesIO(reply.content)).read("deep/b") == b"b"


def test_a_browser_gets_a_file_unless_it_has_it_already(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/a.txt", b"hello")
    url = share("/a.txt")["url"]
    for way in ("preview", "download"):
        first = request_as_visitor(call, f"{url}?{way}=1", BROWSER_HEADERS)
        again = request_as_visitor(
            call,
            f"{url}?{way}=1",
            BROWSER_HEADERS,
            headers={"if-none-match": first.headers["etag"]},
        )
        assert (first.content, again.status_code, again.content) == (b"hello", 304, b"")


def test_symlink_does_not_expose_hidden_system_files(call: NodeClient, share: CreateLink) -> None:
    put(call, "/.aeordb-config/mail.json", b"secret")
    put(call, "/a", b"1")
    put_symlink(call, "/mail", ".aeordb-config/mail.json")
    url = share("/")["url"]
    assert listed_names(request_as_visitor(call, url, JSON)) == ["a"]
    for name in ("mail", ".aeordb-config/mail.json"):
        assert request_as_visitor(call, f"{url}/{name}").status_code == 404


def test_a_browser_gets_a_page_that_names_no_file(call: NodeClient, share: CreateLink) -> None:
    put(call, "/d/diary.txt")
    url = share("/d", title='<script>alert(1)</script> & "Söhne"')["url"]
    reply = request_as_visitor(call, url, BROWSER_HEADERS)
    assert reply.headers["content-type"] == "text/html; charset=utf-8"
    assert "&lt;script&gt;alert(1)&lt;/script&gt; &amp; &quot;Söhne&quot;" in reply.text
    assert "<script>alert" not in reply.text
    assert "diary" not in reply.text
    assert reply.headers["x-robots-tag"] == "noindex"
    assert reply.headers["referrer-policy"] == "no-referrer"
    assert "default-src 'self'" in reply.headers["content-security-policy"]
    assert request_as_visitor(call, url, {"user-agent": "WhatsApp/2"}).text == reply.text


def test_files_are_served_as_sandboxed_attachments(call: NodeClient, share: CreateLink) -> None:
    put(call, "/d/x.html", b"<script>1</script>", content_type="text/html")
    put(call, "/d/x.pdf", b"%PDF", content_type="application/pdf")
    url = share("/d")["url"]
    for name in ("x.html", "x.pdf"):
        for way in ("download", "preview"):
            reply = request_as_visitor(call, f"{url}/{name}?{way}=1", BROWSER_HEADERS)
            assert reply.headers["content-disposition"].startswith("attachment")
            assert reply.headers["content-security-policy"] == "sandbox"
            assert reply.headers["x-content-type-options"] == "nosniff"
            assert reply.headers["x-robots-tag"] == "noindex"
            assert not [field for field in reply.headers if field.startswith("x-aeor")]


def test_names_with_special_characters_are_preserved(call: NodeClient, share: CreateLink) -> None:
    put(call, quote(f"/odd [*]/{SPECIAL_CHARACTER_NAME}"), b"odd")
    url = share("/odd [*]")["url"]
    assert listed_names(request_as_visitor(call, url, JSON)) == [SPECIAL_CHARACTER_NAME]
    reply = request_as_visitor(call, f"{url}/{quote(SPECIAL_CHARACTER_NAME)}")
    assert reply.content == b"odd"
    assert (
        unquote(reply.headers["content-disposition"].rpartition("''")[2]) == SPECIAL_CHARACTER_NAME
    )


def test_file_recreated_at_a_shared_path_is_not_served(
    call: NodeClient, share: CreateLink
) -> None:
    for path in ("/d/a.txt", "/d"):
        put(call, "/d/a.txt", b"old")
        url = share(path)["url"]
        put(call, "/d/a.txt", b"new")
        assert request_as_visitor(call, url, JSON).status_code == 200
        assert call.status("DELETE", f"/files{path}?recursive=true") == 200
        assert request_as_visitor(call, url).status_code == 404
        advance_clock(call, 1)
        put(call, "/d/a.txt", b"other")
        assert request_as_visitor(call, url).status_code == 404
        assert newest_link(call)["state"] == "resting"


def test_revoked_or_expired_link_returns_410(call: NodeClient, share: CreateLink) -> None:
    put(call, "/a", b"1")
    made = share("/a")
    assert request_as_visitor(call, made["url"]).status_code == 200
    assert call.status("DELETE", f"/auth/keys/{made['key_id']}") == 200
    gone = request_as_visitor(call, made["url"])
    assert status_and_code(gone) == (410, "ENDED")
    page = request_as_visitor(call, made["url"], BROWSER_HEADERS)
    assert (page.status_code, 'data-state="ended"' in page.text) == (410, True)
    late = share("/a", days=1)["url"]
    advance_clock(call, 86_401)
    assert request_as_visitor(call, late).status_code == 410


def test_link_stops_working_when_its_creator_loses_access(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/docs/a")
    key = create_reader_key(call)
    url = share("/docs", token=key["key"])["url"]
    for change, status in (
        ({"is_active": False}, 410),
        ({"is_active": True}, 200),
        ({"rules": [{"/else": "-r--l---"}]}, 404),
    ):
        call("PATCH", f"/system/users/{key['user_id']}", json=change)
        assert request_as_visitor(call, url).status_code == status, change


def test_transferred_link_outlives_its_creator_and_keeps_its_restrictions(
    call: NodeClient, share: CreateLink
) -> None:
    put_files(call, "/docs/open", "/docs/closed")
    key = create_reader_key(call, {"/docs/closed": "--------"})
    made, patch = share("/docs", token=key["key"]), {"user_id": str(ROOT)}
    assert listed_names(request_as_visitor(call, made["url"], JSON)) == ["open"]
    assert call.status("PATCH", f"/auth/keys/admin/{key['key_id']}", json=patch) == 400
    own = f"/auth/keys/{made['key_id']}"
    assert call.status("PATCH", own, token=key["key"], json=patch) == 403
    assert call.status("PATCH", f"/auth/keys/admin/{made['key_id']}", json=patch) == 200
    assert call.status("DELETE", f"/system/users/{key['user_id']}") == 200
    assert listed_names(request_as_visitor(call, made["url"], JSON)) == ["open"]
    assert request_as_visitor(call, f"{made['url']}/open").content == b"/docs/open"
    assert request_as_visitor(call, f"{made['url']}/closed").status_code == 404


def test_link_never_grants_more_than_its_creator_has(call: NodeClient, share: CreateLink) -> None:
    put(call, "/docs/open/a", b"1")
    put(call, "/docs/closed/b", b"2")
    put(call, "/else/c", b"3")
    key = call.here.key(("/docs/closed/**", "--------"), ("/docs/**", "-r--l---"))
    url = share("/docs", token=key)["url"]
    assert listed_names(request_as_visitor(call, f"{url}/open", JSON)) == ["a"]
    assert listed_names(request_as_visitor(call, f"{url}/closed", JSON)) == []
    assert request_as_visitor(call, f"{url}/closed/b").status_code == 404
    assert "closed/b" not in str(
        zipfile.ZipFile(io.BytesIO(request_as_visitor(call, url).content)).namelist()
    )
    for path, more in (("/else", {}), ("/docs", {"hand_in": True}), ("/none", {})):
        body = {"public_link": {"path": path, **more}}
        refused = call("POST", "/auth/keys", json=body, token=key)
        assert refused.status_code == 404, refused.text


def test_link_secret_is_not_a_bearer_token(call: NodeClient, share: CreateLink) -> None:
    put(call, "/a", b"1")
    made = share("/a")
    secret = made["url"].rpartition("/")[2]
    for bearer in (secret, f"aeor_k_{UUID(made['key_id']).hex[:16]}_{'0' * 64}"):
        assert call.status("GET", "/files/a", token=bearer) == 401


def test_password_is_required_before_anything_is_revealed(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/d/a.txt", b"hello")
    url = share("/d", title="Our plans", password="süß", days=2)["url"]
    for kind in (CURL, JSON, BROWSER_HEADERS):
        for place in ("", "/a.txt", "/none", "?download=1"):
            reply = request_as_visitor(call, url + place, kind)
            assert reply.status_code == 401
            assert "plans" not in reply.text
    assert (
        request_as_visitor(call, url)
        .headers["www-authenticate"]
        .endswith('Basic realm="aeorsync"')
    )
    assert (
        "basic"
        not in request_as_visitor(call, url, BROWSER_HEADERS)
        .headers.get("www-authenticate", "")
        .lower()
    )
    assert request_as_visitor(call, url, password="suess").status_code == 401
    right = request_as_visitor(call, f"{url}/a.txt", password="süß")
    assert right.content == b"hello"
    cookie = right.headers["set-cookie"]
    assert f"Path={url[11:]}" in cookie
    assert "HttpOnly" in cookie
    known = {"cookie": cookie.partition(";")[0]}
    assert "Our plans" in request_as_visitor(call, url, BROWSER_HEADERS, headers=known).text
    advance_clock(call, 86_401)
    assert request_as_visitor(call, url, BROWSER_HEADERS, headers=known).status_code == 401


def test_password_limit_refuses_the_right_guess_too_but_not_a_visitor_with_a_cookie(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/a", b"1")
    one, other = (share("/a", password=word)["url"] for word in ("one", "other"))
    cookie = request_as_visitor(call, one, password="one").headers["set-cookie"].partition(";")[0]
    statuses = [request_as_visitor(call, one, password=f"no{n}").status_code for n in range(12)]
    assert (statuses[0], statuses[-1]) == (401, 429)
    assert request_as_visitor(call, one, password="one").status_code == 429
    assert request_as_visitor(call, one, headers={"cookie": cookie}).status_code == 200
    advance_clock(call, 61)
    assert request_as_visitor(call, one, password="one").status_code == 200
    assert request_as_visitor(call, other, password="other").status_code == 200


def test_links_can_be_turned_off(start: Start) -> None:
    call = start(sharing=PublicLinkSettings(is_enabled=False))
    put(call, "/a")
    assert call.status("POST", "/auth/keys", json={"public_link": {"path": "/a"}}) == 403


def test_invalid_request_creates_no_link(call: NodeClient) -> None:
    put(call, "/a")
    for requested, status in (
        ({"path": "/d/../a"}, 400),
        ({"path": "/none"}, 404),
        ({"path": "/.aeordb-system/api-keys"}, 404),
        ({"path": "/a", "downloads": 0}, 400),
        ({"path": "/a", "hand_in": True}, 404),
        ({"path": "/a", "space": 5}, 400),
        ({"path": "/a", "title": "a\u202eb"}, 400),
        ({"path": "/a", "password": ""}, 400),
        ({"path": "/a", "secret_hash": "x"}, 422),
        ({}, 422),
    ):
        with assert_no_commits(call):
            assert call.status("POST", "/auth/keys", json={"public_link": requested}) == status, (
                requested
            )


def test_revoked_links_do_not_count_toward_the_key_limit(
    call: NodeClient, share: CreateLink, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.node.storage.access.accounts.MAX_KEYS", 3)
    put(call, "/docs/a")
    key = create_reader_key(call)["key"]
    for _ in range(5):
        made = share("/docs/a", token=key)
        assert call.status("DELETE", f"/auth/keys/{made['key_id']}") == 200


def test_links_keys_and_tokens_honor_expires_in_minutes(call: NodeClient) -> None:
    put(call, "/a")
    life = {"expires_in_minutes": 2}
    url = call.json("POST", "/auth/keys", json={**life, "public_link": {"path": "/a"}})["url"]
    key = call.json("POST", "/auth/keys", json=life)["key"]
    token = call.json("POST", "/auth/token", json={"api_key": key})["token"]

    def statuses() -> list[int]:
        by_key = [call.status("GET", "/files/a", token=one) for one in (key, token)]
        return [request_as_visitor(call, url).status_code, *by_key]

    advance_clock(call, 110)
    assert statuses() == [200, 200, 200]
    advance_clock(call, 20)
    assert statuses() == [410, 401, 401]


def test_folder_listing_can_be_paginated(call: NodeClient, share: CreateLink) -> None:
    for path in ("a", "b/1", "b/2", "b.txt", "c/1", "d"):
        put(call, f"/d/{path}")
    put_symlink(call, "/d/bb", "/elsewhere")
    url = share("/d")["url"]
    returned = pages(lambda after: request_as_visitor(call, f"{url}?limit=2&after={after}", JSON))
    found = [[(one["name"], one["files"]) for one in page["items"]] for page in returned]
    assert found == [[("a", None), ("b", 2)], [("b.txt", None), ("c", 1)], [("d", None)]]
    assert listed_names(request_as_visitor(call, url, JSON)) == ["b", "c", "a", "b.txt", "d"]


def test_symlinks_in_an_archive_reveal_no_path_outside_the_share(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/home/d/a")
    targets = {"near": "../a", "far": "/home/d/a", "out": "../../letter", "off": "/home/letter"}
    for name, target in targets.items():
        put_symlink(call, f"/home/d/l/{name}", target)
    whole = zipfile.ZipFile(io.BytesIO(request_as_visitor(call, share("/home/d")["url"]).content))
    returned = {name: whole.read(name) for name in whole.namelist() if name.startswith("d/l/")}
    assert returned == {"d/l/": b"", "d/l/near": b"../a", "d/l/far": b"../a"}


def test_creating_a_link_does_not_reveal_whether_a_hidden_folder_exists(call: NodeClient) -> None:
    put_files(call, "/docs/closed/a", "/docs/open/a")
    rules = [{"/docs/closed*": "--------"}, {"/docs/closed*/**": "--------"}, {"**": "crudl---"}]
    key = call.json("POST", "/auth/keys", json={"rules": rules})["key"]
    for name, status in (("closed", 404), ("closed too", 404), ("open", 201)):
        body = {"public_link": {"path": f"/docs/{name}", "hand_in": True}}
        assert call.status("POST", "/auth/keys", json=body, token=key) == status, name


def put_without_folder_entry(call: NodeClient, path: str) -> None:
    """Store a file without an entry for its folder, as a peer may."""
    file = FileState(call.repository.store_bytes(b"x"), "text/plain")
    call.repository.commit(lambda it: put_file(it, parse(path), file, has_folder=True)).result(30)


def test_a_folder_without_an_entry_stays_shared_until_it_is_deleted(
    call: NodeClient, share: CreateLink
) -> None:
    put_without_folder_entry(call, "/d/a")
    look, hand_in = share("/d")["url"], share("/d", hand_in=True)["url"]
    assert request_as_visitor(call, f"{hand_in}/b", method="PUT", content=b"b").status_code == 201
    assert listed_names(request_as_visitor(call, look, JSON)) == ["a", "b"]
    assert call.status("DELETE", "/files/d?recursive=true") == 200
    put(call, "/d/other")
    assert request_as_visitor(call, look, JSON).status_code == 404


def test_link_by_a_read_only_key_writes_no_folder_and_reveals_no_hidden_file(
    call: NodeClient, share: CreateLink
) -> None:
    put_without_folder_entry(call, "/docs/open/a")
    put_without_folder_entry(call, "/docs/d/closed")
    key = create_reader_key(call, {"/docs/d/closed": "--------"})["key"]
    body = {"public_link": {"path": "/docs/d"}}
    assert call.status("POST", "/auth/keys", json=body, token=key) == 404
    share("/docs/open", token=key)
    with call.repository.view() as view:
        assert view.visible_at(parse("/docs/open")) is None


def test_a_link_to_a_file_shows_nothing_of_a_folder_of_that_name(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/plan", b"shared")
    url = share("/plan")["url"]
    put_without_folder_entry(call, "/plan/private")
    assert (
        request_as_visitor(call, url).content,
        request_as_visitor(call, f"{url}/private").status_code,
    ) == (b"shared", 404)


def test_a_key_that_may_do_nothing_is_not_given_the_links_of_its_user(
    call: NodeClient, share: CreateLink
) -> None:
    put(call, "/docs/a")
    user = {"user_id": call.json("POST", "/system/users", json={"username": "bo"})["user_id"]}
    reading = call.json("POST", "/auth/keys", json={**user, "rules": [{"/docs/**": "-r--l---"}]})
    bare = call.json("POST", "/auth/keys", json=user)["key"]
    url = share("/docs/a", token=reading["key"])["url"]
    for requested in ("/auth/keys", "/files/share-links?path=/docs/a"):
        assert url in call("GET", requested, token=reading["key"]).text
        assert url not in call("GET", requested, token=bare).text


def test_link_whose_creator_lost_all_rules_cannot_be_transferred(
    call: NodeClient, share: CreateLink
) -> None:
    put_files(call, "/docs/open", "/docs/closed")
    key = create_reader_key(call, {"/docs/closed": "--------"})
    made = share("/docs", token=key["key"])
    call.json("PATCH", f"/system/users/{key['user_id']}", json={"rules": []})
    taken = call("PATCH", f"/auth/keys/admin/{made['key_id']}", json={"user_id": str(ROOT)})
    assert (request_as_visitor(call, f"{made['url']}/closed").status_code, taken.status_code) == (
        404,
        409,
    )
