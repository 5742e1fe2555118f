"""The requests of the phone apps, and the listings on which all of these clients rely."""

import random

import pytest

from aeorsync.core.private.layout import MARKER_TYPE
from aeorsync.node.adapters.nextcloud import file_ids, properties
from aeorsync.node.api.dav import changes
from aeorsync.node.storage.tree import move_records
from aeorsync.node.storage.tree.views import View
from tests.support.api.apps import ANDROID, DESKTOP, FILES, SEARCH_OF_PHOTOS, UPLOADS, App, rows_of
from tests.support.api.people import sign_in
from tests.support.storage.repositories import put


def move(call, path, to):
    call.json("PATCH", f"/files{path}", json={"to": to})


def test_the_camera_upload_of_android(app):
    folder, photo = f"{FILES}/ada/Camera/2026", f"{FILES}/ada/Camera/2026/IMG%201.jpg"
    steps = [
        ("GET", "/status.php", 200),
        ("GET", "/ocs/v2.php/cloud/user?format=json", 200),
        ("HEAD", f"{FILES}/", 200),
        ("GET", "/ocs/v2.php/cloud/capabilities?format=json", 200),
        ("GET", "/index.php/204", 204),
        ("HEAD", folder, 404),
        ("MKCOL", folder, 409),
        ("MKCOL", f"{FILES}/ada/Camera", 201),
        ("MKCOL", folder, 201),
        ("HEAD", photo, 404),
        ("HEAD", f"{FILES}/bob/hidden.jpg", 404),
        ("POST", "/index.php/core/wipe/check?format=json", 404),
    ]
    assert [(method, url, app(method, url).status_code) for method, url, _ in steps] == steps
    stored = app("PUT", photo, b"photo", oc_total_length="5", x_oc_mtime="1700000000")
    row = app.list("/ada/Camera/2026")["/ada/Camera/2026/IMG 1.jpg"]
    assert (stored.headers["oc-etag"], stored.headers["oc-fileid"]) == (row["getetag"], row["id"])
    assert (row["getlastmodified"], row["size"]) == ("Tue, 14 Nov 2023 22:13:20 GMT", "5")
    assert app("PUT", photo, b"other", if_match='"old"').status_code == 412
    assert app("PUT", photo, b"shor", oc_total_length="5").status_code == 400
    assert (
        app("MOVE", photo, destination=f"https://cloud.example{FILES}/ada/a.jpg").status_code
        == 201
    )
    assert app("GET", f"{FILES}/ada/a.jpg").content == b"photo"
    assert app("DELETE", f"{FILES}/ada/a.jpg").status_code == 204


def test_the_uploads_of_ios(app):
    headers = {"x_oc_mtime": "1700000000.25", "x_nc_webdav_auto_mkcol": "1"}
    stored = app("PUT", f"{FILES}/ada/Photos/2026/a.jpg", b"photo", **headers)
    assert (stored.status_code, stored.headers["x-oc-mtime"]) == (201, "accepted")
    assert app("PROPFIND", f"{UPLOADS}/A1", depth="0").status_code == 404
    app.send_parts("A1", {"1": b"long ", "2": b"film"})
    assert app.finish("A1", "/ada/Films/b.mov", oc_total_length="9", **headers).status_code == 201
    assert (
        app("COPY", f"{FILES}/ada/Films/b.mov", destination=f"{FILES}/ada/c.mov").status_code
        == 201
    )
    assert app("GET", f"{FILES}/ada/c.mov").content == b"long film"
    assert app("PUT", f"{FILES}/new/a.jpg", b"photo", **headers).is_client_error
    assert list(app.list()) == ["/", "/ada/"]
    listing = app("PROPFIND", f"{FILES}/ada", depth="1")
    assert listing.headers["content-type"] == "application/xml; charset=utf-8"
    assert all(f"<{name}>" in listing.text for name in ("d:response", "d:getetag", "oc:fileid"))


def test_a_refusal_has_a_message_that_the_apps_show_and_names_stay_text(app):
    assert app("PUT", f"{FILES}/ada/%3Cb%3E%26%23.txt", b"x").status_code == 201
    assert list(app.list("/ada")) == ["/ada/", "/ada/<b>&#.txt"]
    refusal = app("PROPFIND", f"{FILES}/ada", b"<propfind")
    assert (refusal.status_code, "<s:message>the body is not valid XML" in refusal.text) == (
        400,
        True,
    )
    assert app("MOVE", f"{FILES}/ada/x", destination="/dav/ada/y").status_code == 400


def test_the_etag_of_a_folder_changes_with_anything_below_it_and_with_the_access(call, app, ada):
    def etags():
        return [app.property(path, "getetag") for path in ("/", "/ada", "/ada/other")]

    for path in ("/ada/a/b/c/file", "/ada/other/file"):
        assert ada.can_write(path)
    call.json("PUT", "/files/club/news", content="x")
    before = etags()
    assert etags() == before
    call.json("PUT", "/files/ada/a/b/c/file", content="edited")
    edited = etags()
    assert [old == new for old, new in zip(before, edited, strict=True)] == [False, False, True]
    call.json("POST", "/auth/shares", json={"path": "/club", "person": "ada"})
    assert etags()[0] != edited[0]


@pytest.mark.parametrize(("agent", "letters"), [(DESKTOP, "GRCK"), (ANDROID, "GR")])
def test_only_the_desktop_client_is_told_that_a_read_only_folder_accepts_files(
    call, app, agent, letters
):
    call.json("PUT", "/files/club/news", content="x")
    call.json("POST", "/auth/shares", json={"path": "/club", "person": "ada"})
    app.agent = agent
    assert [row["permissions"] for row in app.list("/club").values()] == [letters, letters]
    assert app("PUT", f"{FILES}/club/mine", b"x").status_code == 403


def test_symlinks_are_omitted_and_a_conflict_shows_both_versions(call):
    call.json("PUT", "/links/link", json={"target": "plan"})
    for text in ("one", "two"):
        call.json("PUT", "/files/plan", content=text, headers={"x-aeorsync-base": '""'})
    app = App(call)
    rows = app.list()
    assert {app("GET", FILES + path).text for path in rows if path != "/"} == {"one", "two"}
    assert len({row["fileid"] for row in rows.values()}) == len(rows) == 3


@pytest.mark.parametrize("seed", range(8))
def test_ids_are_unique_and_follow_their_items_through_any_moves(call, seed):
    """Each file holds its own first name, and each folder has such a file."""
    rng, app, known = random.Random(seed), App(call), {}
    for path in ("a/u", "a/b/u", "a/b/v", "c/u"):
        call.json("PUT", f"/files/first/{path}", content=path)
    call.json(
        "POST", "/files/copy", json={"paths": ["/first"], "destination": "/top", "exact": True}
    )
    for step in range(14):
        rows = app.list("/top", "infinity")
        assert len({row["fileid"] for row in rows.values()}) == len(rows)
        for path in (path for path in rows if not path.endswith("/")):
            assert known.setdefault(call.read(path), rows[path]["fileid"]) == rows[path]["fileid"]
        call.here.wait(rng.choice([0, 1, 5000]))
        source = rng.choice(list(rows)[1:])
        folder = rng.choice(
            [path for path in rows if path.endswith("/") and not path.startswith(source)]
        )
        target = folder + rng.choice("abc" if source.endswith("/") else "uvw")
        if target not in rows and f"{target}/" not in rows:
            move(call, source.rstrip("/"), target)
            assert app.property(target, "fileid") == rows[source]["fileid"]
            if rng.random() < 0.4:
                call.json(
                    "PUT", f"/files{source}{'u' * source.endswith('/')}", content=f"new {step}"
                )
    assert len(set(known.values())) == len(known)


def test_an_id_outlasts_the_record_of_its_move_until_a_purge(call, monkeypatch):
    app = App(call)
    call.json("PUT", "/files/old/file", content="x")
    first = app.property("/old/file", "fileid")
    move(call, "/old", "/new")
    assert app.property("/new/file", "fileid") == first
    monkeypatch.setattr(move_records, "record_key", lambda *_: None)  # as when they have expired
    assert app.property("/new/file", "fileid") == first
    file_ids.forget_moves(call.repository)
    assert app.property("/new/file", "fileid") != first


def test_records_of_moves_expire_with_their_files_and_no_id_changes(call, monkeypatch):
    app = App(call)
    call.json("PUT", "/files/a/first", content="x")
    for source, target in (("/a", "/b"), ("/b", "/c")):
        call.here.wait(5000)
        move(call, source, target)
    call.here.wait(5000)
    call.json("PUT", "/files/c/later", content="y")
    call.json("DELETE", "/files/c/first")
    before = [app.property(path, "fileid") for path in ("/c", "/c/later")]
    # As when the tree has forgotten the moves and deletions.
    monkeypatch.setattr(move_records, "record_key", lambda *_: None)
    monkeypatch.setattr(View, "tombstones", lambda *_: ())
    properties.remove_unused_records(call.here.node)
    assert [app.property(path, "fileid") for path in ("/c", "/c/later")] == before
    assert call.repository.list_records("file id moves").keys() == {"/b", "/c"}
    monkeypatch.setattr(View, "walk", lambda *_: ())
    properties.remove_unused_records(call.here.node)
    assert not call.repository.list_records("file id moves")


def test_the_photo_tab_finds_the_newest_media_that_the_app_may_see(call, app):
    sign_in(call, "bob").json("PUT", "/files/bob/secret.jpg", content="x")
    files = {"old.jpg": 900_000_000, "a.jpg": 1_600_000_000, "b.mp4": 1_700_000_000}
    for name, seconds in (files | {"c.png": 1_500_000_000, "d.txt": 1_800_000_000}).items():
        app(
            "PUT", f"{FILES}/ada/{name}", name.encode(), x_oc_mtime=str(seconds)
        ).raise_for_status()
    assert list(rows_of(app("SEARCH", "/remote.php/dav", SEARCH_OF_PHOTOS))) == [
        "/ada/b.mp4",
        "/ada/a.jpg",
    ]
    everything = SEARCH_OF_PHOTOS.replace(b">2<", b">9<")
    assert len(rows_of(app("SEARCH", "/remote.php/dav", everything))) == 3
    assert app("SEARCH", "/remote.php/dav", everything.replace(b"2001-", b"x")).status_code == 400


def test_an_upload_does_not_overwrite_the_target_of_a_symlink_that_it_cannot_see(call, app):
    call.json("PUT", "/files/ada/dir/plan", content="kept")
    call.json("PUT", "/links/ada/link", json={"target": "dir/plan"})
    call.json("PUT", "/links/ada/folder", json={"target": "dir"})
    for path in ("/ada/link", "/ada/folder/plan"):
        assert app("PUT", FILES + path, b"new").status_code == 403
        app.send_parts(name := str(len(path)), {"1": b"new"})
        assert app.finish(name, path).status_code == 403
    assert call.read("/ada/dir/plan") == b"kept"


def test_a_private_folder_is_neither_listed_as_a_file_nor_deleted_with_its_parent(call, app):
    call.json("PUT", "/files/ada/a/diary", content="x", headers={"content-type": MARKER_TYPE})
    assert list(app.list("/ada/a")) == ["/ada/a/"]
    assert app("DELETE", f"{FILES}/ada/a").status_code == 403


def test_a_private_folder_is_not_deleted_with_a_folder_far_above_it(call, app):
    path = "/ada/a/b/c/diary"
    call.json("PUT", f"/files{path}", content="x", headers={"content-type": MARKER_TYPE})
    assert app("DELETE", f"{FILES}/ada/a").status_code == 403
    assert call.status("GET", f"/files{path}") == 200


def test_the_etag_of_an_upload_does_not_stand_for_an_edit_just_after_it(call, app, monkeypatch):
    store = changes.put

    async def store_and_edit(*arguments):
        response = await store(*arguments)
        put(call.repository, "/ada/plan", b"edited elsewhere")
        return response

    with monkeypatch.context() as patch:
        patch.setattr(changes, "put", store_and_edit)
        etag = app("PUT", f"{FILES}/ada/plan", b"first").headers["oc-etag"]
    assert app("PUT", f"{FILES}/ada/plan", b"second", if_match=etag).status_code == 412
    assert call.read("/ada/plan") == b"edited elsewhere"


def test_a_file_of_1970_has_a_date_that_the_desktop_client_accepts(app):
    app("PUT", f"{FILES}/ada/old", b"x", x_oc_mtime="0").raise_for_status()
    assert app.property("/ada/old", "getlastmodified") == "Thu, 01 Jan 1970 00:00:01 GMT"


def test_no_change_of_a_share_renews_the_fingerprint(call, app):
    app.agent = DESKTOP
    share = {"path": "/trip", "person": "ada"}
    call.json("PUT", "/files/trip/plan", content="plan")
    before = app.property("/", "data-fingerprint")
    for role in ("view", "edit", "view"):
        call.json("POST", "/auth/shares", json={**share, "role": role})
        call.json("PUT", "/files/trip/plan", content=role)
        assert app.property("/trip", "data-fingerprint") == before
    call.json("DELETE", "/auth/shares", params=share)
    assert app.property("/", "data-fingerprint") == before
    held_row = app.list("/")["/trip/"]
    call.json("PUT", "/files/trip/secret", content="secret")
    assert app.list("/")["/trip/"] == held_row
    assert app("PROPFIND", f"{FILES}/trip").status_code == 404


@pytest.mark.parametrize("url", [FILES, "/remote.php/webdav"])
def test_a_file_manager_finds_webdav_without_locks(app, url):
    """gvfs and davfs2 mount nothing without this response."""
    reply = app("OPTIONS", url)
    assert (reply.status_code, reply.headers.get("dav")) == (200, "1, 3")
    assert "LOCK" not in reply.headers["allow"]


def test_a_part_of_an_old_chunked_upload_is_not_confirmed_as_a_file(app):
    url = f"{FILES}/ada/film.mp4-chunking-77-2-0"
    assert app("PUT", url, b"half", oc_chunked="1").status_code == 400
    assert app("GET", url).status_code == 404
