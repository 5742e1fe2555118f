"""Public links through the OCS Share API: each requested restriction applies, or is refused."""

import json
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from urllib.parse import urlencode
from xml.etree.ElementTree import fromstring

import pytest

from aeorsync.node.api.state.node import PublicLinkSettings
from tests.support.api import private_folders
from tests.support.api.apps import DESKTOP, App
from tests.support.api.nodes import run_node_with_client

SHARES = "/ocs/v2.php/apps/files_sharing/api/v1/shares"
DAY_MS = 86_400_000


@pytest.fixture(autouse=True)
def _photo(call, ada):  # noqa: ARG001
    call.json("PUT", "/files/ada/album/a.txt", content="hello")


def send(app, method, url=SHARES, **fields):
    """Send a form and ask for JSON, as iOS does."""
    headers = {"accept": "application/json", "ocs_apirequest": "true"}
    return app(method, url, urlencode(fields), **headers)


def data(reply):
    return reply.raise_for_status().json()["ocs"]["data"]


def create(app, path="/ada/album", **fields):
    return send(app, "POST", **{"path": path, "shareType": 3, **fields})


def listed(app, **query):
    return data(send(app, "GET", f"{SHARES}?{urlencode(query)}"))


def visit(call, link, method="GET", name="a.txt", password=None):
    basic = "Basic " + b64encode(f":{password}".encode()).decode()
    headers = {} if password is None else {"authorization": basic}
    query = "?download=true" if method == "GET" else ""  # the page itself names no file
    request = call.client.build_request(method, f"/s/{link['token']}/{name}{query}")
    del request.headers["authorization"]
    request.headers.update(headers)
    return call.run(call.client.send(request)).status_code


def day(call, days):
    today = datetime.fromtimestamp(call.here.node.wall.now_ms() // 1000, UTC).date()
    return (today + timedelta(days)).isoformat()


def test_android_creates_reads_changes_and_deletes_a_link_in_xml(call, app):
    def request(method, url, body=None, **headers):
        reply = app(method, url, body, ocs_apirequest="true", **headers)
        return reply.status_code, fromstring(reply.text)  # noqa: S314

    _, created = request("POST", SHARES, "path=/ada/album/&shareType=3&shareWith=")
    assert created.find("data")[0].tag == "id"
    assert 0 < int(created.findtext("data/id")) < 2**31
    url, link = (
        f"{SHARES}/{created.findtext('data/id')}",
        {"token": created.findtext("data/token")},
    )
    assert visit(call, link) == 200
    change = {"label": "<b>&é", "expireDate": day(call, 3), "password": "", "note": ""}
    change |= {"permissions": "17", "hideDownload": "false"}
    change["attributes"] = '[{"scope":"permissions","key":"download","value":true}]'
    assert request("PUT", url, json.dumps(change), content_type="application/json")[0] == 200
    shown = {field.tag: field.text for field in request("GET", url)[1].find("data/element")}
    assert (shown["label"], shown["expiration"]) == ("<b>&é", f"{day(call, 3)} 00:00:00")
    assert (shown["password"], shown["file_source"]) == (
        None,
        app.property("/ada/album", "fileid"),
    )
    status, refusal = request("POST", SHARES, "path=/ada/album&shareType=3&note=x")
    assert (status, "note" in refusal.findtext("meta/message")) == (403, True)
    assert request("DELETE", url)[1].findtext("meta/statuscode") == "200"
    assert (visit(call, link) >= 400, listed(app)) == (True, [])


def test_the_password_and_the_expiry_of_a_new_link_are_enforced(call, app):
    link = data(create(app, password="sésame & co", expireDate=day(call, 2)))
    assert link["expiration"] == f"{day(call, 2)} 00:00:00"
    assert [visit(call, link, password=text) for text in (None, "x", "sésame & co")] == [
        401,
        401,
        200,
    ]
    for password in (link["password"], "sésame & co"):  # iOS repeats every setting
        repeated = {"password": password, "expireDate": link["expiration"], "attributes": "[]"}
        assert data(send(app, "PUT", f"{SHARES}/{link['id']}", **repeated)) == link
    call.here.wait(2 * DAY_MS + 60_000)
    assert (visit(call, link, password="sésame & co") >= 400, listed(app)) == (True, [])


def test_an_upload_link_accepts_files_and_shows_none(call, app):
    link = data(create(app, permissions=4, publicUpload="true"))
    assert (link["permissions"], visit(call, link, "PUT", "new.txt")) == (4, 201)
    assert (visit(call, link) >= 400, visit(call, data(create(app)))) == (True, 200)


@pytest.mark.parametrize(
    "fields",
    [
        {"shareType": 0, "shareWith": "bob"},
        {"shareType": "x"},
        {"permissions": 15},
        {"permissions": "all"},
        {"publicUpload": "true"},
        {"hideDownload": "true"},
        {"attributes": '[{"scope":"permissions","key":"download","value":false}]'},
        {"sendPasswordByTalk": "true"},
        {"futureRestriction": "1"},
        {"expireDate": "2001-01-01"},
        {"expireDate": "9999-01-01"},
        {"expireDate": "soon"},
        {"label": "two\nlines"},
        {"password": "x" * 5000},
        {"path": "/ada/../bob"},
    ],
    ids=lambda fields: str(fields)[:40],
)
def test_a_setting_that_a_link_cannot_have_is_refused_and_changes_nothing(app, fields):
    link = data(create(app))
    for refusal in (create(app, **fields), send(app, "PUT", f"{SHARES}/{link['id']}", **fields)):
        meta = refusal.json()["ocs"]["meta"]
        assert (meta["status"], meta["statuscode"]) == ("failure", refusal.status_code)
        assert refusal.status_code in {400, 403}
    assert listed(app) == [link]


@pytest.mark.parametrize("body", [b"", b"path=%ff&shareType=3", b"\xff", b"{", b"[]"])
def test_a_malformed_body_creates_no_link(app, body):
    assert app("POST", SHARES, body).status_code in {400, 422}
    assert listed(app) == []


def test_an_existing_link_can_end_earlier_but_keeps_its_password_and_kind(call, app):
    link = data(create(app, password="sesame"))
    url = f"{SHARES}/{link['id']}"
    changes = [{"password": ""}, {"password": "other"}, {"permissions": 4}, {"expireDate": ""}]
    for change in (*changes, {"expireDate": day(call, 31)}):
        assert send(app, "PUT", url, label="new", **change).status_code == 400
    assert listed(app) == [link]
    assert send(app, "PUT", url, expireDate=day(call, 1)).status_code == 200
    call.here.wait(DAY_MS)
    assert visit(call, link, password="sesame") >= 400
    url = f"{SHARES}/{data(create(App(call)))['id']}"
    assert (
        day(call, 99) in data(send(App(call), "PUT", url, expireDate=day(call, 99)))["expiration"]
    )


def test_a_link_follows_its_renamed_file_and_is_listed_by_path(call, app):
    folder, file = (data(create(app, path))["id"] for path in ("/ada/album", "/ada/album/a.txt"))
    call.json("PATCH", "/files/ada/album/a.txt", json={"to": "/ada/album/b.txt"})

    def ids(**query):
        return [link["id"] for link in listed(app, **query)]

    assert (ids(path="/ada/album/"), ids(path="/ada/album/b.txt")) == ([folder], [file])
    assert ids(path="/ada/album", subfiles="true") == [file]
    assert ids(path="/ada/album/a.txt") == ids(shared_with_me="true") == []


def test_the_links_and_paths_of_another_person_look_missing(call, app, bob):
    link = data(create(app))
    for method in ("GET", "PUT", "DELETE"):
        hidden, missing = (send(bob, method, f"{SHARES}/{name}") for name in (link["id"], "0"))
        assert (hidden.status_code, hidden.text) == (404, missing.text)
    assert create(bob).text == create(bob, "/ada/other").text.replace("other", "album")
    assert (create(bob).status_code, listed(bob), visit(call, link)) == (404, [], 200)


def test_a_read_only_person_links_only_for_viewing_and_only_while_the_share_lasts(call, bob):
    call.json("POST", "/auth/shares", json={"path": "/ada/album", "person": "bob"})
    assert create(bob, permissions=4).status_code == 404
    link = data(create(bob))
    assert (visit(call, link), visit(call, link, "PUT", "new.txt") >= 400) == (200, True)
    call.json("DELETE", "/auth/shares?path=/ada/album&person=bob")
    assert (visit(call, link) >= 400, listed(bob)) == (True, [])


def test_a_private_folder_gets_no_link(call):
    private_folders.create_private_folder(call)
    for path in (private_folders.ROOT, private_folders.STORE):
        assert "private folder" in create(App(call), path).json()["ocs"]["meta"]["message"]
    assert listed(App(call)) == []


def test_the_search_for_people_succeeds_and_reveals_nobody(app, bob):
    result = data(send(bob, "GET", SHARES.replace("shares", "sharees?search=ada")))
    nobody = {"users": [], "groups": [], "remotes": [], "remote_groups": [], "emails": []}
    assert result == {"exact": nobody, **nobody}
    assert (
        send(app, "GET", SHARES.replace("v2.php", "v1.php")).json()["ocs"]["meta"]["statuscode"]
        == 100
    )


def sharing_capabilities(app):
    return data(app("GET", "/ocs/v2.php/cloud/capabilities"))["capabilities"]["files_sharing"]


def test_only_phones_are_told_to_ask_for_a_password(call, app):
    phone, desktop = (
        sharing_capabilities(one)["public"] for one in (app, App(call, agent=DESKTOP))
    )
    assert phone["password"] == {"enforced": False, "askForOptionalPassword": True}
    assert not desktop["password"]["askForOptionalPassword"]


def test_a_node_without_public_links_offers_and_creates_none(loop, tmp_path):
    settings = PublicLinkSettings(is_enabled=False)
    with run_node_with_client(loop, tmp_path / "other", sharing=settings) as call:
        app = App(call)
        assert not sharing_capabilities(app)["api_enabled"]
        assert "R" not in app.property("/", "permissions")
        assert create(app, "/").status_code == 403
