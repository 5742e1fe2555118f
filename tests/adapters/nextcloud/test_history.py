"""The trash and the versions of a file show and restore what the key may, and no more."""

from email.utils import parsedate_to_datetime
from urllib.parse import quote

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.node.adapters.nextcloud import history
from aeorsync.node.adapters.nextcloud.listings import ListedFiles
from tests.storage.stores import lose_chunks
from tests.support.api import private_folders
from tests.support.api.apps import FILES, App, rows_of

TRASH, VERSIONS = "/remote.php/dav/trashbin/ada", "/remote.php/dav/versions/ada"


def write(call, path, *texts):
    for text in texts:
        call.here.wait(120_000)
        call.json("PUT", f"/files{quote(path)}", content=text)


def delete(call, path):
    call.here.wait(120_000)
    assert App(call)("DELETE", FILES + quote(path)).status_code == 204


def members(app, url):
    return dict(list(rows_of(app("PROPFIND", quote(url), depth="1")).items())[1:])


def trash(app, url=f"{TRASH}/trash"):
    """Return the URLs of the deleted entries, by their original location."""
    return {row["trashbin-original-location"]: href for href, row in members(app, url).items()}


def restore(app, url):
    top = TRASH if url.startswith(TRASH) else VERSIONS
    return app("MOVE", quote(url), destination=f"https://cloud.example{top}/restore/target")


def versions_url(app, path):
    return f"{VERSIONS}/versions/{app.property(path, 'fileid')}"


def versions(app, url):
    """Return the URLs of past versions by their content, in the order of the listing."""
    return {app("GET", href).raise_for_status().text: href for href in members(app, url)}


def share_club(call, **terms):
    call.here.wait(120_000)
    call.json("POST", "/auth/shares", json={"path": "/club", "person": "ada", **terms})


@pytest.mark.parametrize("name", ["a.txt", "<b>&#%2F ~1~0é.txt"])
def test_a_deleted_file_is_listed_with_its_id_and_returns_to_its_place(call, app, name):
    write(call, f"/ada/docs/{name}", "hello")
    file_id = app.property(f"/ada/docs/{name}", "fileid")
    delete(call, f"/ada/docs/{name}")
    [(url, row)] = members(app, f"{TRASH}/trash").items()
    assert (row["trashbin-filename"], row["size"], row["fileid"]) == (name, "5", file_id)
    assert row["trashbin-original-location"] == f"ada/docs/{name}"
    assert restore(app, url).status_code == 201
    assert app("GET", FILES + quote(f"/ada/docs/{name}")).text == "hello"
    assert trash(app) == {}


def test_a_deleted_folder_is_one_entry_and_returns_without_what_was_deleted_earlier(call, app):
    for name in ("old", "a", "sub/b"):
        write(call, f"/ada/docs/{name}", name)
    delete(call, "/ada/docs/old")
    delete(call, "/ada/docs")
    [url] = trash(app).values()
    inside = trash(app, url)
    assert set(inside) == {"ada/docs/old", "ada/docs/a", "ada/docs/sub"}
    assert list(trash(app, inside["ada/docs/sub"])) == ["ada/docs/sub/b"]
    assert restore(app, url).status_code == 201
    assert [call.read(f"/ada/docs/{name}") for name in ("a", "sub/b")] == [b"a", b"sub/b"]
    assert list(trash(app)) == ["ada/docs/old"]


def test_the_trash_is_bounded_and_keeps_the_newest_deletions(call, app, monkeypatch):
    monkeypatch.setattr(history, "MAX_ROWS", 2)
    for name in "bac":
        write(call, f"/ada/{name}", name)
        delete(call, f"/ada/{name}")
    assert list(trash(app)) == ["ada/c", "ada/a"]


def test_a_renamed_file_is_not_in_the_trash_and_keeps_its_versions(call, app):
    write(call, "/ada/docs/a", "one", "two")
    url = versions_url(app, "/ada/docs/a")
    call.json("PATCH", "/files/ada/docs/a", json={"to": "/ada/docs/b"})
    call.json("PATCH", "/files/ada/docs", json={"to": "/ada/papers"})
    write(call, "/ada/docs/a", "another file")
    assert trash(app) == {}
    assert restore(app, versions(app, url)["one"]).status_code == 204
    assert (call.read("/ada/papers/b"), call.read("/ada/docs/a")) == (b"one", b"another file")


def test_a_restore_from_the_trash_never_replaces_a_new_file(call, app):
    write(call, "/ada/a", "old")
    delete(call, "/ada/a")
    url = trash(app)["ada/a"]
    write(call, "/ada/a", "new")
    assert restore(app, url).status_code == 409
    assert call.read("/ada/a") == b"new"


def test_no_app_deletes_permanently(call, app):
    write(call, "/ada/a", "x")
    delete(call, "/ada/a")
    for client in (app, App(call)):
        for url in (f"{TRASH}/trash", trash(app)["ada/a"]):
            refusal = client("DELETE", url)
            assert (refusal.status_code, "aeorsync purge" in refusal.text) == (403, True)
    assert list(trash(app)) == ["ada/a"]


def test_android_restores_a_version_by_its_date_even_if_several_share_a_second(call, app):
    for text in ("one", "two", "three", "four"):
        call.json("PUT", "/files/ada/a", content=text)
        call.here.wait(1)
    url = versions_url(app, "/ada/a")
    call.here.node.feature_state(ListedFiles).clear()  # as after a restart
    listed = versions(app, url)
    assert list(listed) == ["three", "two", "one"]
    for href, row in members(app, url).items():
        assert href == f"{url}/{parsedate_to_datetime(row['getlastmodified']).timestamp():.0f}"
    assert restore(app, listed["two"]).status_code == 204
    assert call.read("/ada/a") == b"two"
    assert versions(app, url).keys() >= {"one", "three", "four"}


def test_the_history_of_a_hidden_file_looks_missing(call, app, bob):
    write(call, "/bob/a", "one", "two")
    write(call, "/bob/gone", "x")
    delete(call, "/bob/gone")
    url = versions_url(bob, "/bob/a")
    version, deleted = versions(bob, url)["one"], trash(bob)["bob/gone"]
    file_id = url.rpartition("/")[2]

    def responses(change):
        replies = [app("PROPFIND", change(url)), app("GET", change(version))]
        replies += [restore(app, change(version)), restore(app, change(deleted))]
        replies += [app("PROPFIND", change(deleted))]
        return [(reply.status_code, reply.text.replace("none", "gone")) for reply in replies]

    hidden = responses(str)
    assert hidden == responses(lambda text: text.replace(file_id, "7").replace("gone", "none"))
    assert {status for status, _ in hidden} == {404}
    assert trash(app) == {}


@pytest.mark.parametrize("with_history", [False, True])
def test_a_share_shows_no_history_from_before_its_period(call, app, with_history):
    write(call, "/club/plan", "secret", "shared")
    for name in ("before", "after"):
        write(call, f"/club/{name}", "x")
    delete(call, "/club/before")
    share_club(call, role="edit", with_history=with_history)
    write(call, "/club/plan", "new")
    delete(call, "/club/after")
    url, root = versions_url(app, "/club/plan"), App(call)
    assert list(versions(app, url)) == ["shared", *["secret"] * with_history]
    assert list(trash(app)) == ["club/after", *["club/before"] * with_history]
    old_version, old_file = versions(root, url)["secret"], trash(root)["club/before"]
    replies = [app("GET", old_version), restore(app, old_version)]
    replies += [app("PROPFIND", old_file), restore(app, old_file)]
    expected = [200, 204, 207, 201] if with_history else [404] * 4
    assert [reply.status_code for reply in replies] == expected


def test_a_read_only_person_sees_the_history_but_restores_nothing(call, app):
    write(call, "/club/gone", "x")
    share_club(call)
    write(call, "/club/plan", "one", "two")
    delete(call, "/club/gone")
    assert restore(app, versions(app, versions_url(app, "/club/plan"))["one"]).status_code == 403
    assert "no permission for this change" in restore(app, trash(app)["club/gone"]).text
    assert (call.read("/club/plan"), list(trash(app))) == (b"two", ["club/gone"])


def test_the_files_of_a_private_folder_are_not_listed_and_return_only_together(call):
    private_folders.create_private_folder(call)
    app = App(call)
    call.json("DELETE", f"/files{private_folders.SEALED}")
    assert trash(app) == {}
    refusal = restore(app, f"{TRASH}/trash{private_folders.SEALED}")
    assert (refusal.status_code, "is private" in refusal.text) == (409, True)
    call.here.wait(120_000)
    call.json("DELETE", "/files/home?recursive=true")  # an app may not
    [url] = trash(app).values()
    assert list(trash(app, url)) == ["home/plain.txt"]
    assert restore(app, url).status_code == 201
    assert call.read(f"{private_folders.STORE}/pepperAAA") == b"pepper, sealed"


def test_a_restore_that_had_to_leave_something_out_says_so(call):
    for path in ("/home/diary/plain.txt", "/home/other.txt"):
        write(call, path, "plain")
    delete(call, "/home")
    app = App(call)
    [url] = trash(app).values()
    call.here.wait(120_000)
    private_folders.create_private_folder(call)
    partial = restore(app, url)
    assert (partial.status_code, private_folders.ROOT in partial.text) == (409, True)
    assert call.read("/home/other.txt") == b"plain"


def test_a_restore_names_a_file_whose_content_is_gone(call):
    write(call, "/home/here", "here")
    write(call, "/home/gone", "gone")
    delete(call, "/home")
    lose_chunks(call.repository.store, [chunk_id(b"gone")])
    app = App(call)
    partial = restore(app, trash(app)["home"])
    assert (partial.status_code, "/home/gone" in partial.text) == (409, True)
    assert call.read("/home/here") == b"here"


def test_bad_requests_are_refused_with_a_message_and_change_nothing(call, app):
    write(call, "/ada/a", "one", "two")
    write(call, "/ada/gone", "x")
    delete(call, "/ada/gone")
    url = versions_url(app, "/ada/a")
    replies = [
        app("MOVE", trash(app)["ada/gone"], destination=f"{FILES}/ada/elsewhere"),
        app("MOVE", versions(app, url)["one"]),
        app("PROPFIND", f"{TRASH}/trash", b"<propfind"),
        app("PROPFIND", url, depth="2"),
        app("PROPFIND", f"{TRASH}/trash/ada~1..~1bob"),
        app("PROPFIND", f"{TRASH}/other"),
        app("PROPFIND", f"{VERSIONS}/versions/{'9' * 5000}"),
        app("PROPFIND", versions_url(app, "/ada")),
        app("GET", f"{url}/x"),
        restore(app, f"{url}/1"),
        restore(app, f"{TRASH}/trash"),
    ]
    assert [reply.status_code for reply in replies] == [400] * 5 + [404] * 6
    assert all("<s:message>" in reply.text for reply in replies)
    assert (call.read("/ada/a"), list(trash(app))) == (b"two", ["ada/gone"])


def test_the_trash_and_the_versions_follow_a_renamed_folder(call):
    app = App(call)
    write(call, "/inbox/receipt", "draft", "final")
    delete(call, "/inbox/receipt")
    call.json("PATCH", "/files/inbox", json={"to": "/taxes"})
    assert list(trash(app)) == ["taxes/receipt"]
    assert restore(app, trash(app)["taxes/receipt"]).status_code == 201
    urls = members(app, versions_url(app, "/taxes/receipt"))
    assert ([app("GET", url).text for url in urls], trash(app)) == (["draft"], {})
