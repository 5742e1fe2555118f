"""What an app says about a file is kept and listed, or refused."""

from urllib.parse import urljoin

import pytest

from aeorsync.node.storage.content.files import FileReader
from tests.support.api.apps import FILES, App, approve_app, rows_of

SPACES = 'xmlns:d="DAV:" xmlns:oc="http://owncloud.org/ns" xmlns:nc="http://nextcloud.org/ns"'
SHA1_OF_ABC = "SHA1:a9993e364706816aba3e25717850c26c9cd0d89d"
RCLONE = "rclone/v1.73.3"


def patch(app, path, name, text, action="set"):
    change = f"<d:{action}><d:prop><{name}>{text}</{name}></d:prop></d:{action}>"
    body = f"<d:propertyupdate {SPACES}>{change}</d:propertyupdate>"
    return app("PROPPATCH", FILES + path, body).status_code


def listing(app, path, name):
    body = f"<d:propfind {SPACES}><d:prop><{name}/></d:prop></d:propfind>"
    return app("PROPFIND", FILES + path, body, depth="0")


def listed(app, path, name):
    [row] = rows_of(listing(app, path, name)).values()
    return row.get(name.partition(":")[2])


def test_a_favorite_belongs_to_one_person_who_only_needs_to_read(ada, app, bob):
    path = "/ada/trip/a"
    ada.json("PUT", f"/files{path}", content="a")
    assert patch(bob, path, "oc:favorite", "1") == 404
    ada.share("/ada/trip", "bob")
    assert patch(bob, path, "oc:favorite", "1") == 207
    assert [listed(viewer, path, "oc:favorite") for viewer in (app, bob)] == ["0", "1"]
    assert "favorite" not in ada("PROPFIND", f"/dav{path}").text
    assert patch(bob, path, "nc:metadata-files-live-photo", "b") == 403
    app("COPY", FILES + path, destination=f"{FILES}/ada/trip/copy")
    assert listed(bob, "/ada/trip/copy", "oc:favorite") == "0"
    assert patch(bob, path, "oc:favorite", "", "remove") == 207
    assert listed(bob, path, "oc:favorite") == "0"


@pytest.mark.parametrize("is_moved_by_app", [True, False])
def test_properties_follow_a_rename_by_any_route(call, ada, is_moved_by_app):
    app = App(call, approve_app(ada))
    ada.json("PUT", "/files/ada/old/other", content="other")
    app("PUT", f"{FILES}/old/a", b"a", x_oc_ctime="1700000000")
    app.send_parts("up", {"1": b"b"})
    app.finish("up", "/old/b", x_oc_ctime="1600000000.5")
    for path in ("/old", "/old/a", "/old/b"):
        patch(app, path, "oc:favorite", "1")
    patch(app, "/old/a", "nc:metadata-files-live-photo", "b&amp;c")
    if is_moved_by_app:
        app("MOVE", f"{FILES}/old", destination=f"{FILES}/new")
    else:
        ada.json("PATCH", "/files/ada/old", json={"to": "/ada/new"})
    assert listed(app, "/new", "oc:favorite") == "1"
    patch(app, "/new/b", "oc:favorite", "0")
    assert [listed(app, f"/new/{name}", "oc:favorite") for name in "ab"] == ["1", "0"]
    assert listed(app, "/new/a", "nc:metadata-files-live-photo") == "b&c"
    times = [listed(app, f"/new/{name}", "nc:creation_time") for name in "ab"]
    assert times == ["1700000000", "1600000000"]


@pytest.mark.parametrize("name", ["oc:tags", "d:displayname", "oc:checksums", "d:lastmodified"])
def test_a_property_that_would_not_be_listed_is_refused(app, name):
    app("PUT", f"{FILES}/ada/a", b"a")
    assert patch(app, "/ada/a", name, "text") == 403


def test_a_checksum_is_listed_without_reading_and_never_for_other_content(ada, app, monkeypatch):
    app("PUT", f"{FILES}/ada/a", b"abc", oc_checksum=SHA1_OF_ABC)
    checksum = f"<oc:checksum>{SHA1_OF_ABC}</oc:checksum>"
    assert patch(app, "/ada/a", "oc:checksums", checksum) == 207  # rclone repeats it with a date
    monkeypatch.delattr(FileReader, "_unpack")
    assert checksum in listing(app, "/ada/a", "oc:checksums").text
    monkeypatch.undo()
    ada.json("PUT", "/files/ada/a", content="xyz")
    assert "SHA1" not in listing(app, "/ada/a", "oc:checksums").text


def test_a_file_from_another_route_has_a_checksum_once_rclone_has_downloaded_it(call, ada, app):
    ada.json("PUT", "/files/ada/a", content="abc")
    assert App(call, app.key, RCLONE)("GET", f"{FILES}/ada/a").content == b"abc"
    assert SHA1_OF_ABC in listing(app, "/ada/a", "oc:checksums").text


def test_rclone_sees_the_files_behind_a_proxy_that_strips_a_subpath(call, app):
    app("PUT", f"{FILES}/ada/a", b"a")
    url = f"https://nas.example/cloud{FILES}/ada/"
    hrefs = App(call, app.key, RCLONE).list("/ada/")
    assert [urljoin(url, href) for href in hrefs] == [url, url + "a"]


@pytest.mark.parametrize(
    ("seconds", "date"),
    [("0", "Thu, 01 Jan 1970 00:00:01 GMT"), ("5000000000", "Thu, 31 Dec 2105 23:59:59 GMT")],
)
def test_a_date_that_the_desktop_app_rejects_is_shown_as_the_nearest_valid_one(app, seconds, date):
    app("PUT", f"{FILES}/ada/a", b"a", x_oc_mtime=seconds)
    assert app.property("/ada/a", "getlastmodified") == date
    assert app("GET", f"{FILES}/ada/a").headers["last-modified"] == date
