"""A node reports private folders and never writes into one on its own."""

import io
import zipfile
from typing import Any

import pytest

from aeorsync.core.private import layout
from aeorsync.node.search.formats import extractor_for
from tests.api.api_requests import advance_clock
from tests.support.api.dav import LOCK_BODY, Dav, dav
from tests.support.api.nodes import NodeClient
from tests.support.api.private_folders import ROOT, STORE, create_private_folder, put
from tests.support.api.public_links import CreateLink, request_as_visitor, share
from tests.support.api.search import Searcher, _in_this_process, node
from tests.support.messages import assert_mentions

__all__ = ["_in_this_process", "dav", "node", "share"]


def change(call: NodeClient) -> None:
    """Change each kind of entry in the private folder, and the plain file beside it."""
    advance_clock(call, 3600)
    put(call, ROOT, layout.MARKER_CONTENT + b"\n", layout.MARKER_TYPE)
    put(call, f"{STORE}/pepperAAA", b"sealed later")
    put(call, f"{STORE}/DDD", b"new")
    call("DELETE", f"/files{STORE}/BBB?recursive=true").raise_for_status()
    put(call, "/home/plain.txt", b"of tuesday", "text/plain")
    advance_clock(call, 3600)


def state(call: NodeClient) -> dict[str, str]:
    """Return the hashes of the marker file and the files of the store."""
    items = call("GET", "/files/?depth=-1").json()["items"]
    return {one["path"]: one["content_hash"] for one in items if one["path"].startswith(ROOT)}


def post(call: NodeClient, url: str, **body: Any) -> Any:
    return call.json("POST", url, json=body)


def record_restore_points(call: NodeClient) -> dict[str, tuple[str, dict[str, Any]]]:
    """Record the current state and return the requests that restore it."""
    root = post(call, "/versions/snapshots", name="monday")["root_hash"]
    at = call.here.node.wall.now_ms() + 1000
    return {
        "snapshot": ("/versions/restore", {"name": "monday"}),
        "root": (f"/versions/promote?hash={root}", {}),
        "folder": ("/versions/restore/home", {"snapshot": "monday"}),
        "moment": ("/versions/restore/home", {"at": at}),
    }


WAYS = pytest.mark.parametrize("way", ["snapshot", "root", "folder", "moment"])

# Restoring


@WAYS
def test_restore_skips_a_private_folder_and_reports_it(call: NodeClient, way: str) -> None:
    create_private_folder(call)
    url, body = record_restore_points(call)[way]
    change(call)
    before = state(call)
    done = post(call, url, **body)
    assert (done["changed"], done["private"]) == (1, [ROOT])
    assert state(call) == before
    assert call("GET", "/files/home/plain.txt").content == b"pepper of monday"


@pytest.mark.parametrize(
    ("way", "was"),
    [
        ("snapshot", "/home"),
        ("snapshot", "/elsewhere"),
        ("root", "/home/diary/plain.txt"),
        ("folder", "/home"),
        ("folder", "/home/diary/plain.txt"),
        ("moment", "/home"),
        ("moment", "/home/diary/plain.txt"),
        ("moment", "/elsewhere"),
    ],
)
def test_restore_keeps_a_newer_private_folder_and_its_parent(
    call: NodeClient, way: str, was: str
) -> None:
    put(call, was, b"plain", "text/plain")
    url, body = record_restore_points(call)[way]
    advance_clock(call, 3600)
    call("DELETE", f"/files/{was.split('/')[1]}?recursive=true").raise_for_status()
    create_private_folder(call)
    advance_clock(call, 3600)
    before = state(call)
    assert post(call, url, **body)["private"] == [ROOT]
    assert state(call) == before
    [home] = call("GET", "/files/?glob=home").json()["items"]
    assert (home["entry_type"], home["conflict"], bool(home["etag"])) == (3, False, True)


@WAYS
def test_fully_deleted_private_folder_is_restored_completely(call: NodeClient, way: str) -> None:
    create_private_folder(call)
    url, body = record_restore_points(call)[way]
    before = state(call)
    advance_clock(call, 3600)
    call("DELETE", "/files/home?recursive=true").raise_for_status()
    advance_clock(call, 3600)
    assert not post(call, url, **body).get("private")
    assert state(call) == before


def test_parts_of_a_private_folder_cannot_be_restored_separately(
    call: NodeClient,
) -> None:
    create_private_folder(call)
    at = record_restore_points(call)["moment"][1]["at"]
    asked = []
    for path in (ROOT, STORE, f"{STORE}/pepperAAA"):
        version = call("HEAD", f"/files{path}").headers.get("X-AeorSync-Version")
        bodies = [{"snapshot": "monday"}, {"at": at}] + [{"version": version}] * (path != STORE)
        asked += [(f"/versions/restore{path}", body) for body in bodies]
    for path in (f"{STORE}/BBB/CCC", f"{STORE}/BBB"):
        asked += [("/files/restore", {"path": path, "recursive": one}) for one in (False, True)]
    change(call)
    before = state(call)
    for url, body in asked:
        reply = call("POST", url, json=body)
        assert reply.status_code == 409, (url, body)
        assert reply.json()["error"].startswith(f"{ROOT} is private")
    assert state(call) == before


def test_dry_run_reports_skipped_private_folders_and_changes_in_a_store(call: NodeClient) -> None:
    create_private_folder(call)
    url, body = record_restore_points(call)["moment"]
    change(call)
    above = post(call, url, **body, dry_run=True)
    assert [one["path"] for one in above["changes"]] == ["/home/plain.txt"]
    inside = post(call, f"/versions/restore{STORE}", **body, dry_run=True)
    assert (above["private"], inside["private"], inside["changed"]) == ([ROOT], [ROOT], 4)


def test_deleted_marker_file_and_store_can_be_restored_in_any_order(call: NodeClient) -> None:
    create_private_folder(call)
    before = state(call)
    for first, second in (ROOT, STORE), (STORE, ROOT):
        for path in ROOT, STORE:
            call("DELETE", f"/files{path}?recursive=true").raise_for_status()
        for path in first, second:
            post(call, "/files/restore", path=path, recursive=True)
        assert state(call) == before


def test_deleted_store_is_not_restored_into_a_new_private_folder(call: NodeClient) -> None:
    create_private_folder(call)
    call("DELETE", "/files/home?recursive=true").raise_for_status()
    advance_clock(call, 3600)
    put(call, f"{STORE}/{layout.KDF_FILE}", b"{}", "application/json")
    done = post(call, "/files/restore", path="/home", recursive=True)
    assert (done["paths"], done["private"]) == (["/home/plain.txt"], [ROOT])
    assert list(state(call)) == [f"{STORE}/{layout.KDF_FILE}"]


def test_promoting_a_fork_does_not_change_a_private_folder(call: NodeClient) -> None:
    create_private_folder(call)
    before = state(call)
    post(call, "/versions/forks", name="trial")
    call("DELETE", "/files/home?recursive=true&fork=trial").raise_for_status()
    put(call, "/new.txt?fork=trial", b"new")
    done = post(call, "/versions/forks/trial/promote")
    assert (done["changed"], done["private"]) == (2, [ROOT])
    assert state(call) == before
    # The fork keeps its changes to the private folder, and the rest is not applied twice.
    assert call("GET", f"/files{ROOT}?fork=trial").status_code == 404
    assert post(call, "/versions/forks/trial/promote")["changed"] == 0


# WebDAV, public links, ZIP


def test_webdav_can_read_a_private_folder_and_move_its_parent_but_not_write(
    call: NodeClient, dav: Dav
) -> None:
    create_private_folder(call)
    call.json("PUT", "/links/door", json={"target": STORE})
    before = state(call)
    for method, path, body, to in (
        ("PUT", ROOT, "plain", None),
        ("PUT", f"{STORE}/new.txt", "plain", None),
        ("PUT", f"{STORE}/pepperAAA", "plain", None),
        ("PUT", "/door/new.txt", "plain", None),
        ("MKCOL", f"{STORE}/new", "", None),
        ("LOCK", f"{STORE}/new.txt", LOCK_BODY, None),
        ("DELETE", ROOT, "", None),
        ("DELETE", f"{STORE}/BBB", "", None),
        ("MOVE", STORE, "", "/away"),
        ("MOVE", "/home/plain.txt", "", ROOT),
        ("COPY", "/home/plain.txt", "", f"{STORE}/plain.txt"),
    ):
        reply = dav(method, path, body, **({"destination": to} if to else {}))
        assert (reply.status_code, f"{ROOT} is private" in reply.text) == (403, True), path
    assert state(call) == before
    assert dav("GET", ROOT).content == layout.MARKER_CONTENT
    assert dav("MOVE", "/home", destination="/house").status_code == 201
    assert dav("GET", "/house/diary.private/BBB/CCC").content == b"sealed too"


def test_a_name_alone_makes_no_folder_private(dav: Dav) -> None:
    assert dav("MKCOL", "/notes.private").status_code == 201
    assert dav("PUT", "/notes.private/a.txt", "plain").status_code == 201
    assert dav("PUT", "/notes", "plain").status_code == 201


def test_upload_link_cannot_write_into_a_private_folder(
    call: NodeClient, share: CreateLink
) -> None:
    post(call, "/files/mkdir", path=STORE)
    url = share(STORE, hand_in=True)["url"]  # no link can be created once the folder is private
    create_private_folder(call)
    before = state(call)
    reply = request_as_visitor(call, f"{url}/a.txt", method="PUT", content=b"x")
    assert (reply.status_code, "private folder" in reply.text) == (403, True)
    # An upload link on the parent reveals no names: they count as taken, like any other.
    above = share("/home", hand_in=True)["url"]
    for name in "diary", "diary.private/a.txt":
        assert (
            request_as_visitor(call, f"{above}/{name}", method="PUT", content=b"x").status_code
            == 201
        )
    new = {f"{ROOT} (2)", f"{ROOT} (2).private/a.txt"}
    assert {path: one for path, one in state(call).items() if path not in new} == before


def test_zip_contains_the_marker_file_or_the_ciphertext(call: NodeClient) -> None:
    create_private_folder(call)
    held = {}
    for path in ROOT, STORE:
        reply = call("POST", "/files/download", json={"paths": [path]}).raise_for_status()
        with zipfile.ZipFile(io.BytesIO(reply.content)) as archive:
            held[path] = {archive.read(name) for name in archive.namelist()}
    assert held[ROOT] == {layout.MARKER_CONTENT}
    assert held[STORE] > {b"pepper, sealed", b"sealed too"}


# Search


def test_search_finds_the_marker_file_and_refuses_to_search_the_store(node: Searcher) -> None:
    create_private_folder(node)
    assert node.paths("pepper") == ["/home/plain.txt"]
    assert node.paths("diary") == [ROOT]
    for query, found in {"words=pepper": [], "name=diary": [ROOT], "words=kdf": []}.items():
        assert [one["path"] for one in node("GET", f"/files/?{query}").json()["items"]] == found
    for folder in (ROOT, f"{ROOT}/2026", STORE, f"{STORE}/BBB"):
        reply = node("GET", "/search", params={"q": "pepper", "in": folder})
        assert reply.status_code == 400, folder
        assert_mentions(reply.json()["error"], f"{ROOT} is private", "search")
    assert extractor_for("pepperAAA", layout.SEALED_TYPE) is None, (
        "ciphertext is not read for the index"
    )
