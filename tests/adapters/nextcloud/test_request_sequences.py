"""Whole sessions of the Android and iOS apps, with the headers and properties that they send."""

import hashlib
from base64 import b64encode
from email.utils import parsedate_to_datetime
from xml.etree import ElementTree as ET

import pytest

from tests.support.api.apps import ANDROID, DESKTOP, FILES, UPLOADS, App, rows_of
from tests.support.api.dav import DAV

IOS = "Mozilla/5.0 (iOS) Nextcloud-iOS/7.0.0"
SERVER = "https://cloud.example"
ANDROID_PROPERTIES = {
    "d": "creationdate displayname getcontentlength getcontenttype getetag getlastmodified "
    "resourcetype",
    "oc": "comments-unread favorite fileid id owner-display-name owner-id permissions size",
    "nc": "color creation_time file-metadata-gps file-metadata-size has-preview hidden "
    "is-encrypted lock lock-owner lock-owner-displayname lock-owner-editor lock-owner-type "
    "lock-time lock-timeout lock-token metadata-files-live-photo metadata-photos-gps "
    "metadata-photos-size mount-type note rich-workspace share-download-limits sharees "
    "system-tags upload_time",
}
IN_EVERY_ROW = {
    "getetag",
    "getlastmodified",
    "resourcetype",
    "id",
    "fileid",
    "permissions",
    "size",
}


def propfind(app, url, depth, **names_by_prefix):
    names = "".join(
        f"<{prefix}:{name}/>" for prefix, text in names_by_prefix.items() for name in text.split()
    )
    body = (
        '<d:propfind xmlns:d="DAV:" xmlns:oc="http://owncloud.org/ns" '
        f'xmlns:nc="http://nextcloud.org/ns"><d:prop>{names}</d:prop></d:propfind>'
    )
    return app("PROPFIND", url, body, depth=depth)


@pytest.mark.parametrize("agent", [ANDROID, IOS, DESKTOP], ids=["android", "ios", "desktop"])
def test_an_app_finds_the_server_logs_in_and_opens_its_files(call, ada, agent):
    stranger = App(call, "", agent)
    status = stranger("GET", "/status.php").json()
    assert (status["installed"], status["maintenance"]) == (True, False)
    assert stranger("GET", "/ocs/v2.php/cloud/capabilities?format=json").status_code == 200
    for method, url in (("HEAD", "/remote.php/dav"), ("PROPFIND", "/remote.php/dav/files//")):
        challenge = stranger(method, url)
        assert (challenge.status_code, challenge.headers["www-authenticate"][:5]) == (401, "Basic")

    flow = stranger("POST", "/index.php/login/v2").json()
    ada.json("POST", "/auth/app-logins/" + flow["login"].rpartition("/")[2], json={})
    login = stranger("POST", flow["poll"]["endpoint"], f"token={flow['poll']['token']}").json()

    def send(method, url):
        credentials = b64encode(f"{login['loginName']}:{login['appPassword']}".encode()).decode()
        headers = {"authorization": f"Basic {credentials}", "ocs_apirequest": "true"}
        return App(call, agent=agent)(method, url, **headers)  # the header replaces root's key

    for version, code in (("v1", 100), ("v2", 200)):
        user = send("GET", f"/ocs/{version}.php/cloud/user?format=json").json()["ocs"]
        assert (user["meta"]["statuscode"], user["data"]["id"]) == (code, login["loginName"])
    server = send("GET", "/ocs/v2.php/cloud/capabilities?format=json").json()["ocs"]["data"]
    assert server["version"]["string"] == status["versionstring"]
    assert server["capabilities"]["dav"]["chunking"] == "1.0"
    assert send("HEAD", f"/remote.php/dav/files/{login['loginName']}/").status_code == 200
    for optional in ("/remote.php/dav/avatars/ada/32.png", "/ocs/v2.php/core/navigation/apps"):
        assert send("GET", optional).status_code == 404


@pytest.mark.parametrize("folder", ["/", "/ada/", "/ada/implicit/"])
def test_android_and_ios_can_parse_every_row_of_a_listing(ada, app, folder):
    for path, content in (("implicit/empty", b""), ("implicit/a.jpg", b"photo")):
        ada.json("PUT", f"/files/ada/{path}", content=content)
    listing = propfind(app, FILES + folder, "1", **ANDROID_PROPERTIES)
    rows = list(ET.fromstring(listing.content))  # noqa: S314 - our own response
    assert (rows[0].findtext(f"{DAV}href"), len(rows) > 1) == (FILES + folder, True)
    for row in rows:
        first = row.find(f"{DAV}propstat")  # iOS reads no other
        assert first.findtext(f"{DAV}status") == "HTTP/1.1 200 OK"
        values = {value.tag.split("}")[1]: value.text for value in first.find(f"{DAV}prop")}
        is_file = not row.findtext(f"{DAV}href").endswith("/")
        assert values.keys() >= IN_EVERY_ROW | {*["getcontentlength", "getcontenttype"] * is_file}
        # Android fails on an empty number or date.
        assert {name for name, text in values.items() if not text} <= {
            "resourcetype",
            "displayname",
        }
        assert int(values["fileid"]) > 0 <= int(values["size"])
        assert parsedate_to_datetime(values["getlastmodified"]).timestamp() > 0


@pytest.mark.parametrize("agent", [ANDROID, IOS], ids=["android", "ios"])
def test_a_phone_notices_a_change_then_edits_copies_moves_and_deletes(call, app, agent):
    def folder_etag():
        return rows_of(propfind(app, f"{FILES}/ada/", "0", d="getetag"))["/ada/"]["getetag"]

    app.agent, before, plan = agent, folder_etag(), f"{FILES}/ada/plan.txt"
    call.json("PUT", "/files/ada/plan.txt", content="theirs")
    assert before != folder_etag() == folder_etag()
    row = rows_of(propfind(app, f"{FILES}/ada/", "1", **ANDROID_PROPERTIES))["/ada/plan.txt"]
    download = app("GET", plan)
    assert (download.content, download.headers["etag"]) == (b"theirs", row["getetag"])
    edit = app("PUT", plan, b"mine", if_match=row["getetag"], x_oc_mtime="1700000000")
    assert (edit.status_code, edit.headers["oc-fileid"]) == (204, row["id"])

    folder = app("MKCOL", f"{FILES}/ada/old")
    assert folder.headers["oc-fileid"] == app.property("/ada/old", "id")
    for method, target in (("COPY", "/ada/old/copy.txt"), ("MOVE", "/ada/moved.txt")):
        destination = SERVER + FILES + target
        assert app(method, plan, destination=destination, overwrite="T").status_code == 201
        assert call.read(target) == b"mine"
    assert app.property("/ada/old/copy.txt", "id") != row["id"]
    assert app.property("/ada/moved.txt", "id") == row["id"]
    assert app("DELETE", f"{FILES}/ada/old").status_code == 204
    assert list(app.list("/ada")) == ["/ada/", "/ada/moved.txt"]


def test_android_resumes_a_large_upload_at_the_sum_of_the_listed_parts(call, app):
    film, destination = b"a long film", f"{SERVER}{FILES}/ada/film.mp4"
    name = hashlib.md5(b"film.mp41700000000789%d" % len(film), usedforsecurity=False).hexdigest()
    upload = f"{UPLOADS}/{name}"

    def begin():
        app("MKCOL", upload, destination=destination)  # it ignores the status
        parts = propfind(app, upload, "1", d="getcontenttype getcontentlength resourcetype")
        return sum(int(row.get("getcontentlength", 0)) for row in rows_of(parts).values())

    assert begin() == 0
    assert app("PUT", f"{upload}/000001", film[:6], destination=destination).status_code == 201
    assert begin() == 6
    assert app("PUT", f"{upload}/000002", film[6:], destination=destination).status_code == 201
    assert app("HEAD", f"{FILES}/ada/film.mp4").status_code == 404
    stored = app.finish(name, "/ada/film.mp4", overwrite="T", x_oc_mtime="1700000000")
    row = app.list("/ada")["/ada/film.mp4"]
    assert (stored.status_code, call.read("/ada/film.mp4")) == (201, film)
    assert (stored.headers["etag"], stored.headers["oc-fileid"]) == (row["getetag"], row["id"])
    assert row["getlastmodified"] == "Tue, 14 Nov 2023 22:13:20 GMT"


@pytest.mark.parametrize("header", ["x_nc_webdav_auto_mkcol", "x_nc_webdav_automkcol"])
def test_ios_sends_a_large_file_to_a_folder_that_does_not_exist_yet(call, app, header):
    app.agent, upload, path = IOS, f"{UPLOADS}/4F1C-9A", "/ada/Photos/2026/a.mov"
    headers = {"destination": SERVER + FILES + path, "oc_total_length": "9", header: "1"}
    assert app("PROPFIND", upload, depth="0").status_code == 404
    assert app("MKCOL", upload, **headers).status_code == 201
    for number, part in enumerate((b"long ", b"film"), 1):
        assert app("PUT", f"{upload}/{number}", part, **headers).status_code == 201
    times = {"x_oc_mtime": "1700000000.25", "x_oc_ctime": "1700000000.25"}
    stored = app("MOVE", f"{upload}/.file", overwrite="T", **headers, **times)
    assert (stored.status_code, call.read(path)) == (201, b"long film")
    assert stored.headers["oc-fileid"] == app.property(path, "id")
