"""The details of a timeline say who did what to which files, as the activity page shows it."""

from typing import Any
from urllib.parse import urlsplit

import pytest

from aeorsync.core.timeline.changes import FileChange
from aeorsync.core.timeline.details import MAX_PARTS, split_entry
from tests.support.api.invitations import accept
from tests.support.api.nodes import NodeClient

HOUR_MS = 3_600_000


def details(call: NodeClient, path: str = "/", key: str | None = None) -> list[dict[str, Any]]:
    page = call.json("GET", f"/versions/timeline{path}?details=true", token=key)
    return [detail for entry in page["entries"] for detail in entry["details"]]


def write(call: NodeClient, path: str, text: str = "", key: str | None = None, **headers: str):
    call.here.wait(10)
    reply = call("PUT", f"/files{path}", content=text or path, token=key, headers=headers)
    return reply.raise_for_status()


def move(call: NodeClient, path: str, to: str, key: str | None = None) -> None:
    call.here.wait(HOUR_MS)
    call.json("PATCH", f"/files{path}", json={"to": to}, token=key)


@pytest.fixture
def root(call: NodeClient) -> None:
    """Replace the client's token by a key, which outlasts the hours that pass."""
    call.client.headers["authorization"] = f"Bearer {call.here.make_key()[0]}"


pytestmark = pytest.mark.usefixtures("root")


def test_activity_names_the_person_device_and_files_and_groups_bursts(call: NodeClient) -> None:
    key = accept(call, "/", person="Bo Lindqvist")["key"]
    for number in range(8):
        write(call, f"/Photos/2026/{number}.jpg", key=key)
    write(call, "/notes/a.md", key=key)
    call.here.wait(HOUR_MS)
    write(call, "/notes/a.md", "new", key)
    move(call, "/notes/a.md", "/notes/b.md", key)
    move(call, "/Photos/2026", "/Archive", key)
    call.here.wait(HOUR_MS)
    call.json("DELETE", "/files/Archive/7.jpg", token=key)
    found = details(call)
    assert [(o["action"], o["count"], o["folder"], o["renamed_to"]) for o in found] == [
        ("deleted", 1, "/Archive", None),
        ("renamed", 8, "/Photos/2026", "/Archive"),
        ("renamed", 1, "/notes", "/notes"),
        ("changed", 1, "/notes", None),
        ("added", 1, "/notes", None),
        ("added", 8, "/Photos/2026", None),
    ]
    assert {(o["author"]["username"], o["author"]["label"]) for o in found} == {
        ("Bo Lindqvist", "laptop")
    }
    renamed = {"path": "/notes/a.md", "renamed_to": "/notes/b.md", "current_path": "/notes/b.md"}
    assert found[2]["files"] == [renamed]
    now = [one["current_path"] for one in found[-1]["files"]]
    assert now == [None, *(f"/Archive/{number}.jpg" for number in (6, 5, 4, 3))]
    assert details(call, "/Photos")[0]["files"][-1]["renamed_to"].startswith("/Archive/")


@pytest.mark.parametrize("folder", ["/", "/open"])
def test_a_rename_across_the_boundary_of_a_key_looks_like_an_addition_and_a_deletion(
    call: NodeClient, folder: str
) -> None:
    key = call.here.key(("/open/**", "-r--l---"), ("**", "--------"))
    write(call, "/hush/first")
    move(call, "/hush/first", "/open/a")
    move(call, "/open/a", "/hush/second")
    move(call, "/hush/second", "/open/b")
    found = details(call, folder, key)
    assert [(one["action"], one["renamed_to"], *one["files"][0].values()) for one in found] == [
        ("added", None, "/open/b", None, "/open/b"),
        ("deleted", None, "/open/a", None, None),
        ("added", None, "/open/a", None, None),
    ]


def test_hidden_activity_changes_no_count_cursor_or_grouping(call: NodeClient) -> None:
    key = call.here.key(("/open/**", "-r--l---"), ("**", "--------"))

    def pages() -> list[Any]:
        url = "/versions/timeline/?details=true&limit=1"
        first = call.json("GET", url, token=key)
        return [first, call.json("GET", f"{url}&before={first['next']}", token=key)]

    for number in range(3):
        write(call, f"/open/{number}")
        write(call, "/hush/a", str(number))
        call.here.wait(HOUR_MS)
    before = pages()
    write(call, "/hush/b")
    call.json("DELETE", "/files/hush?recursive=true")
    assert pages() == before
    assert [page["entries"][0]["details"][0]["count"] for page in before] == [1, 1]
    assert "hush" not in str(before)


def test_an_upload_through_a_public_link_is_attributed_to_the_link(call: NodeClient) -> None:
    call.json("POST", "/files/mkdir", json={"path": "/inbox"})
    request = {"label": "Yearbook", "public_link": {"path": "/inbox", "hand_in": True}}
    url = urlsplit(call.json("POST", "/auth/keys", json=request)["url"]).path
    call("PUT", f"{url.rstrip('/')}/me.jpg", content=b"me", token="").raise_for_status()
    [detail] = details(call)
    assert (detail["author"]["is_link"], detail["author"]["label"]) == (True, "Yearbook")


@pytest.mark.parametrize(("authors", "expected"), [(2, {1, 2}), (MAX_PARTS + 1, {0})])
def test_an_entry_has_a_bounded_number_of_details_that_count_every_file(
    authors: int, expected: set[int]
) -> None:
    changes = [FileChange(n, b"%d\0a" % n, "added", 1 + n % authors) for n in range(100)]
    parts = split_entry(changes, b"")
    assert {part.author for part in parts} == expected
    assert sum(len(part.changes) for part in parts) == 100


def test_a_merge_is_listed_as_merged_also_after_a_later_edit(call: NodeClient) -> None:
    base = write(call, "/list.txt", "milk\neggs\n").headers["ETag"]
    for text in ("oat milk\neggs\n", "milk\neggs\ntea\n"):
        call.here.wait(HOUR_MS)
        write(call, "/list.txt", text, **{"X-AeorSync-Base": base})
    call.here.wait(HOUR_MS)
    call.json("POST", "/sync/conflicts/list.txt", json={"pick": "merge"})
    expected = ["merged", "changed", "changed", "added"]
    assert [one["action"] for one in details(call)] == expected
    call.here.wait(HOUR_MS)
    write(call, "/list.txt", "bread\n")
    assert [one["action"] for one in details(call)] == ["changed", *expected]


@pytest.fixture
def people(call: NodeClient) -> list[str]:
    """Return the keys of Ada, Bob and Cy."""
    labels = ("ada", "bob", "cy")
    return [call.json("POST", "/auth/keys", json={"label": one})["key"] for one in labels]


def who_did_what(call: NodeClient, path: str = "/", key: str | None = None) -> list[str]:
    found = details(call, path, key)
    return [f"{one['author'] and one['author']['label']} {one['action']}" for one in found]


def test_resolving_or_restoring_a_conflict_is_not_attributed_to_the_writers(
    call: NodeClient, people: list[str]
) -> None:
    ada, bob, cy = people
    base = write(call, "/a.txt", "first", ada).headers["ETag"]
    for key in (ada, bob):
        call.here.wait(HOUR_MS)
        write(call, "/a.txt", key[-8:], key, **{"X-AeorSync-Base": base})
    call.here.wait(HOUR_MS)
    picked = call.json("POST", "/sync/conflicts/a.txt", json={"pick": "loser"}, token=cy)
    edits = ["bob changed", "ada changed", "ada added"]
    assert who_did_what(call) == ["None changed", *edits]
    call.here.wait(HOUR_MS)
    call.json("POST", "/sync/conflicts/a.txt", json={"undo": picked["version"]}, token=cy)
    assert who_did_what(call) == ["None changed", "None changed", *edits]


def test_a_file_that_is_moved_in_is_attributed_to_who_moved_it(
    call: NodeClient, people: list[str]
) -> None:
    ada, bob, _ = people
    write(call, "/hush/a", key=ada)
    write(call, "/hush/folder/b", key=ada)
    move(call, "/hush/a", "/open/a", bob)
    move(call, "/hush/folder", "/open/folder", bob)
    key = call.here.key(("/open/**", "-r--l---"), ("**", "--------"))
    assert who_did_what(call, "/open") == who_did_what(call, "/", key) == ["bob added"] * 2


@pytest.mark.parametrize(("path", "text"), [("/a.md", "unrelated"), ("/copy.txt", "same")])
def test_a_deletion_and_another_persons_new_file_are_not_a_rename(
    call: NodeClient, people: list[str], path: str, text: str
) -> None:
    ada, bob, _ = people
    write(call, "/a.txt", "same", ada)
    call.here.wait(HOUR_MS)
    call.json("DELETE", "/files/a.txt", token=ada)
    write(call, path, text, bob)
    assert who_did_what(call) == ["bob added", "ada deleted", "ada added"]


def test_a_rename_of_another_persons_file_is_a_rename(call: NodeClient, people: list[str]) -> None:
    ada, bob, _ = people
    write(call, "/a.txt", key=ada)
    move(call, "/a.txt", "/b.txt", bob)
    assert who_did_what(call) == ["bob renamed", "ada added"]


def test_a_deletion_among_moves_out_of_a_folder_is_listed(call: NodeClient) -> None:
    paths = [f"/d/{number:02}" for number in range(40)]
    for path in paths:
        write(call, path)
    call.here.wait(HOUR_MS)
    for path in paths:
        if path == "/d/02":
            call.json("DELETE", f"/files{path}")
        else:
            call.json("PATCH", f"/files{path}", json={"to": f"/archive{path}"})
    counts = {one["action"]: one["count"] for one in details(call, "/d")}
    assert counts == {"added": 40, "renamed": 39, "deleted": 1}


def test_a_change_does_not_link_to_a_later_file_with_the_same_name(call: NodeClient) -> None:
    write(call, "/a", "first")
    move(call, "/a", "/b")
    call.here.wait(HOUR_MS)
    write(call, "/a", "second")
    assert [one["files"][0]["current_path"] for one in details(call)] == ["/a", "/b", None]


def test_the_rename_of_an_emptied_file_stays_a_rename(call: NodeClient, people: list[str]) -> None:
    ada, bob, _ = people
    write(call, "/a.txt", key=ada)
    call.here.wait(HOUR_MS)
    call.json("PUT", "/files/a.txt", content=b"", token=ada)
    move(call, "/a.txt", "/b.txt", bob)
    assert who_did_what(call) == ["bob renamed", "ada changed", "ada added"]
    write(call, "/b.txt", key=ada)
    assert who_did_what(call) == ["ada changed", "bob renamed", "ada changed", "ada added"]


def test_only_the_changes_that_make_up_a_burst_are_marked_as_damage(
    call: NodeClient, people: list[str]
) -> None:
    ada, bob, _ = people
    for name in ("old", "notes", *"123456"):
        write(call, f"/{name}", key=ada)
    call.here.wait(HOUR_MS)
    for name in "123":
        call.json("DELETE", f"/files/{name}", token=ada)
    write(call, "/notes", "edited", bob)
    call.json("PATCH", "/files/old", json={"to": "/new"}, token=bob)
    write(call, "/fresh", key=ada)
    for name in "456":
        call.json("DELETE", f"/files/{name}", token=ada)
    marks = dict(zip(who_did_what(call), (one["is_damage"] for one in details(call)), strict=True))
    assert marks == {
        "ada deleted": True,
        "ada added": False,
        "bob renamed": False,
        "bob changed": False,
    }


@pytest.mark.parametrize("source", ["trash", "time", "snapshot"])
def test_a_restore_is_attributed_to_who_restored_not_to_who_wrote(
    call: NodeClient, people: list[str], source: str
) -> None:
    ada, bob, cy = people
    for name in "abc":
        write(call, f"/docs/{name}", key=ada)
    call.json("POST", "/versions/snapshots", json={"name": "good"})
    good_ms = details(call)[0]["ended_at"] + 1000
    call.here.wait(HOUR_MS)
    call.json("DELETE", "/files/docs?recursive=true", token=bob)
    if source != "trash":
        write(call, "/docs/a", "spoiled", bob)
    call.here.wait(HOUR_MS)
    url, body = {
        "trash": ("/files/restore", {"path": "/docs", "recursive": True}),
        "time": ("/versions/restore/docs", {"at": good_ms}),
        "snapshot": ("/versions/restore/docs", {"snapshot": "good"}),
    }[source]
    call.json("POST", url, json=body, token=cy)
    assert (who_did_what(call)[0], details(call)[0]["count"]) == ("cy restored", 3)
    call.here.wait(HOUR_MS)
    write(call, "/docs/a", "later", ada)
    assert who_did_what(call)[:2] == ["ada changed", "cy restored"]
    call.here.wait(HOUR_MS)
    call.json("DELETE", "/files/docs/b", token=bob)
    restorers = {one for one in who_did_what(call) if one.endswith("restored")}
    assert restorers - {"None restored"} == {"cy restored"}
