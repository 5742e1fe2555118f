"""`/s/{link}`: people without a key look and download, and see nothing else."""

import io
import zipfile
from typing import Any
from urllib.parse import unquote
from uuid import UUID

import pytest

from aeorsync.api.state.node import Sharing
from aeorsync.core.auth.tokens import ROOT
from tests.api.conftest import Browser, MakeNode
from tests.api.public_links.conftest import CURL, JSON, PAGE, Make, ask, later, put

ODD = "ä\"<b>&'\u05d0\u05d1 #?%.txt"


def names(reply: Any) -> list[str]:
    assert reply.status_code == 200, reply.text
    return [one["name"] for one in reply.json()["items"]]


def test_a_link_shows_what_was_shared_and_nothing_else(call: Browser, share: Make) -> None:
    put(call, "/private/photos/a.jpg", b"12345")
    put(call, "/private/photos/Trip/b.jpg", b"123")
    put(call, "/private/letter.txt", b"secret")
    made = share("/private/photos", title="Summer")
    assert made["url"].startswith("http://node/s/")
    assert "key" not in made
    reply = ask(call, made["url"], JSON)
    shown = reply.json()
    assert (shown["title"], shown["hand_in"]) == ("Summer", False)
    assert [(one["name"], one["size"], one["files"]) for one in shown["items"]] == [
        ("Trip", 3, 1),
        ("a.jpg", 5, None),
    ]
    assert names(ask(call, f"{made['url']}/Trip", JSON)) == ["b.jpg"]
    assert "private" not in reply.text
    for way in ("..%2Fletter.txt", "../letter.txt", "%2e%2e/letter.txt", "none", "a.jpg/x"):
        for kind in (CURL, JSON):
            refused = call.raw("GET", f"{made['url'][11:]}/{way}".encode())
            assert refused.status_code in {200, 400, 404}
            assert b"secret" not in refused.content
            assert ask(call, f"{made['url']}/none", kind).status_code == 404


def test_a_program_gets_the_bytes(call: Browser, share: Make) -> None:
    put(call, f"/d/{'a.txt'}", b"hello")
    put(call, "/d/deep/b", b"b")
    url = share("/d")["url"]
    whole = zipfile.ZipFile(io.BytesIO(ask(call, url).content))
    assert sorted(whole.namelist()) == ["d/", "d/a.txt", "d/deep/", "d/deep/b"]
    assert ask(call, f"{url}/a.txt").content == b"hello"
    assert ask(call, f"{url}/a.txt", headers={"range": "bytes=1-2"}).content == b"el"
    one = share("/d/a.txt")["url"]
    assert ask(call, one).content == b"hello"
    assert ask(call, f"{one}?download=1", PAGE).content == b"hello"


def test_a_browser_that_has_a_file_already_is_told_so(call: Browser, share: Make) -> None:
    put(call, "/a.txt", b"hello")
    url = share("/a.txt")["url"]
    for way in ("preview", "download"):
        tag = ask(call, f"{url}?{way}=1", PAGE).headers["etag"]
        again = ask(call, f"{url}?{way}=1", PAGE, headers={"if-none-match": tag})
        assert (again.status_code, again.content) == (304, b"")


def test_a_symlink_to_a_folder_is_downloaded_as_that_folder(call: Browser, share: Make) -> None:
    put(call, "/d/deep/b", b"b")
    assert call("PUT", "/links/d/latest", json={"target": "deep"}).status_code == 201
    reply = ask(call, f"{share('/d')['url']}/latest")
    assert 'filename="latest.zip"' in reply.headers["content-disposition"]
    assert zipfile.ZipFile(io.BytesIO(reply.content)).read("deep/b") == b"b"


def test_what_the_root_hides_is_not_shown_by_a_symlink(call: Browser, share: Make) -> None:
    put(call, "/.aeordb-config/mail.json", b"secret")
    put(call, "/a", b"1")
    target = {"target": ".aeordb-config/mail.json"}
    assert call("PUT", "/links/mail", json=target).status_code == 201
    url = share("/")["url"]
    assert names(ask(call, url, JSON)) == ["a"]
    for name in ("mail", ".aeordb-config/mail.json"):
        assert ask(call, f"{url}/{name}").status_code == 404


def test_a_browser_gets_a_page_that_names_no_file(call: Browser, share: Make) -> None:
    put(call, "/d/diary.txt")
    url = share("/d", title='<script>alert(1)</script> & "Söhne"')["url"]
    reply = ask(call, url, PAGE)
    assert reply.headers["content-type"] == "text/html; charset=utf-8"
    assert "&lt;script&gt;alert(1)&lt;/script&gt; &amp; &quot;Söhne&quot;" in reply.text
    assert "<script>alert" not in reply.text
    assert "diary" not in reply.text
    assert reply.headers["x-robots-tag"] == "noindex"
    assert reply.headers["referrer-policy"] == "no-referrer"
    assert "default-src 'self'" in reply.headers["content-security-policy"]
    assert ask(call, url, {"user-agent": "WhatsApp/2"}).text == reply.text


def test_contents_are_saved_and_never_run(call: Browser, share: Make) -> None:
    put(call, "/d/x.html", b"<script>1</script>", **{"content-type": "text/html"})
    put(call, "/d/x.pdf", b"%PDF", **{"content-type": "application/pdf"})
    url = share("/d")["url"]
    for name in ("x.html", "x.pdf"):
        for way in ("download", "preview"):
            reply = ask(call, f"{url}/{name}?{way}=1", PAGE)
            assert reply.headers["content-disposition"].startswith("attachment")
            assert reply.headers["content-security-policy"] == "sandbox"
            assert reply.headers["x-content-type-options"] == "nosniff"
            assert reply.headers["x-robots-tag"] == "noindex"
            assert not [field for field in reply.headers if field.startswith("x-aeor")]


def test_names_of_any_letters_stay_what_they_are(call: Browser, share: Make) -> None:
    assert call.client.put  # the name is sent percent-encoded
    url = share_odd(call, share)
    assert names(ask(call, url, JSON)) == [ODD]
    reply = ask(call, f"{url}/{quoted(ODD)}")
    assert reply.content == b"odd"
    said = reply.headers["content-disposition"]
    assert unquote(said.rpartition("''")[2]) == ODD


def quoted(name: str) -> str:
    return "".join(f"%{byte:02X}" for byte in name.encode())


def share_odd(call: Browser, share: Make) -> str:
    put(call, f"/odd%20%5B*%5D/{quoted(ODD)}", b"odd")
    url: str = share("/odd [*]")["url"]
    return url


def test_what_takes_the_place_of_what_was_shared_is_not_shown(call: Browser, share: Make) -> None:
    for path in ("/d/a.txt", "/d"):
        put(call, "/d/a.txt", b"old")
        url = share(path)["url"]
        put(call, "/d/a.txt", b"new")
        assert ask(call, url, JSON).status_code == 200
        assert call("DELETE", f"/files{path}?recursive=true").status_code == 200
        assert ask(call, url).status_code == 404
        later(call, 1)
        put(call, "/d/a.txt", b"other")
        assert ask(call, url).status_code == 404
        assert call("GET", "/auth/keys").json()[-1]["public_link"]["state"] == "resting"


def test_a_link_ends_as_keys_do(call: Browser, share: Make) -> None:
    put(call, "/a", b"1")
    made = share("/a")
    assert ask(call, made["url"]).status_code == 200
    assert call("DELETE", f"/auth/keys/{made['key_id']}").status_code == 200
    gone = ask(call, made["url"])
    assert (gone.status_code, gone.json()["code"]) == (410, "ENDED")
    page = ask(call, made["url"], PAGE)
    assert (page.status_code, 'data-state="ended"' in page.text) == (410, True)
    late = share("/a", days=1)["url"]
    later(call, 86_401)
    assert ask(call, late).status_code == 410


def test_a_link_ends_with_its_maker(call: Browser, share: Make) -> None:
    put(call, "/docs/a", b"1")
    rules = [{"/docs/**": "-r--l---"}, {"/docs": "-r--l---"}]
    body = {"username": "ada", "rules": rules}
    ada = call("POST", "/system/users", json=body).json()["user_id"]
    key = call("POST", "/auth/keys", json={"user_id": ada}).json()["key"]
    url = share("/docs", token=key)["url"]
    assert names(ask(call, url, JSON)) == ["a"]
    call("PATCH", f"/system/users/{ada}", json={"is_active": False})
    assert ask(call, url).status_code == 410
    call("PATCH", f"/system/users/{ada}", json={"is_active": True})
    assert ask(call, url).status_code == 200
    call("PATCH", f"/system/users/{ada}", json={"rules": [{"/else": "-r--l---"}]})
    assert ask(call, url).status_code == 404


def test_a_link_can_be_taken_over_before_its_maker_goes(call: Browser, share: Make) -> None:
    put(call, "/docs/a", b"1")
    body = {"username": "ada", "rules": [{"/docs/**": "-r--l---"}]}
    ada = call("POST", "/system/users", json=body).json()["user_id"]
    made = call("POST", "/auth/keys", json={"user_id": ada}).json()
    link = share("/docs/a", token=made["key"])
    patch = {"json": {"user_id": str(ROOT)}}
    assert call("PATCH", f"/auth/keys/admin/{made['key_id']}", **patch).status_code == 400
    mine = f"/auth/keys/{link['key_id']}"
    assert call("PATCH", mine, token=made["key"], **patch).status_code == 403
    assert call("PATCH", f"/auth/keys/admin/{link['key_id']}", **patch).status_code == 200
    assert call("DELETE", f"/system/users/{ada}").status_code == 200
    assert ask(call, link["url"]).content == b"1"


def test_a_link_that_was_taken_over_shows_no_more_than_before(call: Browser, share: Make) -> None:
    put(call, "/docs/open", b"1")
    put(call, "/docs/closed", b"2")
    rules = [{"/docs/closed": "--------"}, {"/docs/**": "-r--l---"}, {"/docs": "-r--l---"}]
    body = {"username": "ada", "rules": rules}
    ada = call("POST", "/system/users", json=body).json()["user_id"]
    key = call("POST", "/auth/keys", json={"user_id": ada}).json()["key"]
    link = share("/docs", token=key)
    assert names(ask(call, link["url"], JSON)) == ["open"]
    patch = {"user_id": str(ROOT)}
    assert call("PATCH", f"/auth/keys/admin/{link['key_id']}", json=patch).status_code == 200
    assert names(ask(call, link["url"], JSON)) == ["open"]
    assert ask(call, f"{link['url']}/closed").status_code == 404


def test_a_link_never_does_more_than_its_maker(call: Browser, share: Make) -> None:
    put(call, "/docs/open/a", b"1")
    put(call, "/docs/closed/b", b"2")
    put(call, "/else/c", b"3")
    rules = [{"/docs/closed/**": "--------"}, {"/docs/**": "-r--l---"}]
    key = call("POST", "/auth/keys", json={"rules": rules}).json()["key"]
    url = share("/docs", token=key)["url"]
    assert names(ask(call, f"{url}/open", JSON)) == ["a"]
    assert names(ask(call, f"{url}/closed", JSON)) == []
    assert ask(call, f"{url}/closed/b").status_code == 404
    assert "closed/b" not in str(zipfile.ZipFile(io.BytesIO(ask(call, url).content)).namelist())
    for path, more in (("/else", {}), ("/docs", {"hand_in": True}), ("/none", {})):
        body = {"public_link": {"path": path, **more}}
        refused = call("POST", "/auth/keys", json=body, token=key)
        assert refused.status_code == 404, refused.text


def test_the_address_is_no_key(call: Browser, share: Make) -> None:
    put(call, "/a", b"1")
    made = share("/a")
    secret = made["url"].rpartition("/")[2]
    for bearer in (secret, f"aeor_k_{UUID(made['key_id']).hex[:16]}_{'0' * 64}"):
        assert call("GET", "/files/a", token=bearer).status_code == 401


def test_a_password_is_asked_for_before_anything_is_told(call: Browser, share: Make) -> None:
    put(call, "/d/a.txt", b"hello")
    url = share("/d", title="Our plans", password="süß", days=2)["url"]
    for kind in (CURL, JSON, PAGE):
        for place in ("", "/a.txt", "/none", "?download=1"):
            reply = ask(call, url + place, kind)
            assert reply.status_code == 401
            assert "plans" not in reply.text
    assert ask(call, url).headers["www-authenticate"].endswith('Basic realm="aeorsync"')
    assert "basic" not in ask(call, url, PAGE).headers.get("www-authenticate", "").lower()
    assert ask(call, url, password="suess").status_code == 401
    right = ask(call, f"{url}/a.txt", password="süß")
    assert right.content == b"hello"
    cookie = right.headers["set-cookie"]
    assert f"Path={url[11:]}" in cookie
    assert "HttpOnly" in cookie
    known = {"cookie": cookie.partition(";")[0]}
    assert "Our plans" in ask(call, url, PAGE, headers=known).text
    later(call, 86_401)
    assert ask(call, url, PAGE, headers=known).status_code == 401


def test_guessing_a_password_is_slow_for_who_guesses_only(call: Browser, share: Make) -> None:
    put(call, "/a", b"1")
    one, other = (share("/a", password=word)["url"] for word in ("one", "other"))
    assert ask(call, one, password="one").status_code == 200
    statuses = [ask(call, one, password=f"no{n}").status_code for n in range(12)]
    assert (statuses[0], statuses[-1]) == (401, 429)
    assert ask(call, one, password="one").status_code == 200
    later(call, 61)
    assert ask(call, other, password="other").status_code == 200


def test_links_can_be_turned_off(loop: Any, make_node: MakeNode, tmp_path: Any) -> None:
    context = make_node(tmp_path, sharing=Sharing(is_on=False))
    here = loop.run(context.__aenter__())
    call = Browser(loop, here)
    put(call, "/a")
    refused = call("POST", "/auth/keys", json={"public_link": {"path": "/a"}})
    assert refused.status_code == 403
    loop.run(context.__aexit__(None, None, None))


@pytest.mark.parametrize(
    ("link", "status"),
    [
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
    ],
)
def test_what_makes_no_sense_makes_no_link(
    call: Browser, link: dict[str, Any], status: int
) -> None:
    put(call, "/a")
    before = len(call("GET", "/auth/keys").json())
    reply = call("POST", "/auth/keys", json={"public_link": link})
    assert reply.status_code == status, reply.text
    assert len(call("GET", "/auth/keys").json()) == before


def test_links_that_have_ended_leave_room_for_others(
    call: Browser, share: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.storage.records.accounts.MAX_KEYS", 3)
    put(call, "/docs/a")
    user = call.here.make_user(username="bo")
    assert user.user_id != ROOT
    call("PATCH", f"/system/users/{user.user_id}", json={"rules": [{"/docs/**": "-r--l---"}]})
    key = call("POST", "/auth/keys", json={"user_id": str(user.user_id)}).json()["key"]
    for _ in range(5):
        made = share("/docs/a", token=key)
        assert call("DELETE", f"/auth/keys/{made['key_id']}").status_code == 200


def test_links_and_keys_of_minutes_end_on_time_with_their_tokens(call: Browser) -> None:
    put(call, "/a")
    life = {"expires_in_minutes": 2}
    url = call("POST", "/auth/keys", json={**life, "public_link": {"path": "/a"}}).json()["url"]
    key = call("POST", "/auth/keys", json=life).json()["key"]
    token = call("POST", "/auth/token", json={"api_key": key}).json()["token"]

    def statuses() -> list[int]:
        by_key = [call("GET", "/files/a", token=one).status_code for one in (key, token)]
        return [ask(call, url).status_code, *by_key]

    later(call, 110)
    assert statuses() == [200, 200, 200]
    later(call, 20)
    assert statuses() == [410, 401, 401]


def test_a_folder_is_listed_page_by_page_for_who_asks_so(call: Browser, share: Make) -> None:
    for path in ("a", "b/1", "b/2", "b.txt", "c/1", "d"):
        put(call, f"/d/{path}")
    assert call("PUT", "/links/d/bb", json={"target": "/elsewhere"}).status_code == 201
    url = share("/d")["url"]
    pages, after = [], ""
    while after is not None:
        page = ask(call, f"{url}?limit=2&after={after}", JSON).json()
        pages.append([(one["name"], one["files"]) for one in page["items"]])
        after = page["next"]
    assert pages == [[("a", None), ("b", 2)], [("b.txt", None), ("c", 1)], [("d", None)]]
    assert names(ask(call, url, JSON)) == ["b", "c", "a", "b.txt", "d"]
