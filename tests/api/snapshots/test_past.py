"""The text before the last save can be had again, without any snapshot."""

import pytest

from aeorsync.api.snapshots import restores
from aeorsync.core.hashing import chunk_id
from aeorsync.core.thinning import DAY_MS, HOUR_MS
from tests.api.conftest import Browser


def pass_ms(call: Browser, ms: int) -> int:
    """Let time go by; return what the clock says then."""
    clock = call.here.node.wall
    clock.now += ms  # type: ignore[attr-defined]
    return clock.now_ms()


def kept(call: Browser, path: str, **fields: str) -> list[dict[str, object]]:
    answer = call("GET", f"/versions/history/{path}", **fields)
    return answer.json()["kept"] if answer.status_code == 200 else []


@pytest.fixture
def days(call: Browser) -> list[int]:
    """Moments in the life of a folder, between its changes."""
    moments = []
    call("PUT", "/files/d/a.txt", content=b"monday")
    call("PUT", "/files/d/b.txt", content=b"stays")
    call("PUT", "/files/d/c.txt", content=b"deleted on tuesday")
    moments.append(pass_ms(call, HOUR_MS))
    pass_ms(call, DAY_MS)
    call("PUT", "/files/d/a.txt", content=b"tuesday")
    call("DELETE", "/files/d/c.txt")
    moments.append(pass_ms(call, HOUR_MS))
    pass_ms(call, DAY_MS)
    call("PUT", "/files/d/a.txt", content=b"wednesday")
    call("PUT", "/files/d/new/e.txt", content=b"new")
    pass_ms(call, HOUR_MS)
    return moments


def text(call: Browser, url: str) -> str | None:
    answer = call("GET", url)
    return answer.text if answer.status_code == 200 else None


@pytest.mark.usefixtures("days")
def test_each_replaced_version_is_listed_read_and_brought_back(call: Browser) -> None:
    tuesday, monday = kept(call, "d/a.txt")
    assert [one["end"] for one in (tuesday, monday)] == ["replaced", "replaced"]
    assert monday["written_at"] < monday["given_up_at"] <= tuesday["written_at"]
    assert monday["restore"] == f"aeorsync restore /d/a.txt --version {monday['version']}"
    assert text(call, f"/files/d/a.txt?version={monday['version']}") == "monday"
    body = {"version": monday["version"]}
    done = call("POST", "/versions/restore/d/a.txt", json=body).json()
    assert (done["changed"], text(call, "/files/d/a.txt")) == (1, "monday")
    assert [one["end"] for one in kept(call, "d/a.txt")] == ["replaced", "replaced", "replaced"]
    call("POST", "/versions/restore/d/a.txt", json={"version": done["kept"][0]["version"]})
    assert text(call, "/files/d/a.txt") == "wednesday"


def test_a_folder_is_shown_and_then_made_what_it_was_at_a_moment(
    call: Browser, days: list[int]
) -> None:
    url, body = "/versions/restore/d", {"at": days[0]}
    looked = call("POST", url, json={**body, "dry_run": True}).json()
    assert (looked["restored"], looked["changed"], looked["unknown"]) == (False, 4, [])
    assert [(one["path"], one["change"]) for one in looked["changes"]] == [
        ("/d/a.txt", "older"),
        ("/d/c.txt", "back"),
        ("/d/new", "gone"),
        ("/d/new/e.txt", "gone"),
    ]
    assert text(call, "/files/d/a.txt") == "wednesday"
    done = call("POST", url, json=body).json()
    undo = {"at": done["before"]}
    assert {**done, "restored": False, "before": None} == looked
    assert text(call, "/files/d/a.txt") == "monday"
    assert text(call, "/files/d/b.txt") == "stays"
    assert text(call, "/files/d/c.txt") == "deleted on tuesday"
    assert [one["name"] for one in call("GET", "/files/d/").json()["items"]] == [
        "a.txt", "b.txt", "c.txt"
    ]  # fmt: skip
    pass_ms(call, HOUR_MS)
    call("POST", url, json=undo)
    assert text(call, "/files/d/a.txt") == "wednesday"
    assert text(call, "/files/d/c.txt") is None
    assert text(call, "/files/d/new/e.txt") == "new"


@pytest.mark.usefixtures("days")
def test_what_is_deleted_now_is_in_the_list_until_something_is_written_there(
    call: Browser,
) -> None:
    for _ in range(2):
        [gone] = kept(call, "d/c.txt")
        assert (gone["end"], gone["written_at"] < gone["given_up_at"]) == ("deleted", True)
        url = f"/files/d/c.txt?version={gone['version']}"
        assert text(call, url) == "deleted on tuesday"
        call("POST", "/versions/restore/d/c.txt", json={"version": gone["version"]})
        assert text(call, "/files/d/c.txt") == "deleted on tuesday"


def test_what_was_deleted_by_then_stays_away(call: Browser, days: list[int]) -> None:
    call("POST", "/versions/restore/d", json={"at": days[1]})
    assert text(call, "/files/d/a.txt") == "tuesday"
    assert text(call, "/files/d/c.txt") is None
    assert text(call, "/files/d/new/e.txt") is None


def test_a_deleted_file_of_a_camera_with_a_wrong_clock_comes_back_with_its_folder(
    call: Browser,
) -> None:
    call("PUT", "/files/d/a.jpg", content=b"a boat", headers={"X-AeorSync-Mtime": str(1 << 42)})
    then = pass_ms(call, HOUR_MS)
    pass_ms(call, HOUR_MS)
    call("DELETE", "/files/d?recursive=true")
    pass_ms(call, HOUR_MS)
    done = call("POST", "/versions/restore/d", json={"at": then}).json()
    assert done["unknown"] == []
    assert text(call, "/files/d/a.jpg") == "a boat"


def test_a_path_of_which_nothing_from_then_is_kept_stays_as_it_is(
    call: Browser, days: list[int]
) -> None:
    call("PUT", "/sync/policies", json={"path": "/d", "keep_versions": "0"})
    call("PUT", "/files/x.txt", content=b"old")
    call("PUT", "/files/d/b.txt", content=b"changed while nothing was kept")
    done = call("POST", "/versions/restore/d", json={"at": days[0]}).json()
    assert done["unknown"] == ["/d/b.txt"]
    assert text(call, "/files/d/b.txt") == "changed while nothing was kept"


@pytest.mark.parametrize(
    ("body", "status"),
    [
        ({"at": 1 << 60}, 400),
        ({"at": 5, "version": "1-1"}, 400),
        ({"dry_run": True, "version": "1-1"}, 400),
        ({"at": "monday"}, 422),
    ],
)
def test_what_is_no_moment_changes_nothing(
    call: Browser, days: list[int], body: dict[str, object], status: int
) -> None:
    del days
    assert call("POST", "/versions/restore/d", json=body).status_code == status
    assert text(call, "/files/d/a.txt") == "wednesday"


def test_a_file_whose_old_bytes_nobody_has_does_not_hold_up_the_others(
    call: Browser, days: list[int]
) -> None:
    call.here.node.repository.store.quarantine([chunk_id(b"monday")])
    done = call("POST", "/versions/restore/d", json={"at": days[0]}).json()
    assert done["unknown"] == ["/d/a.txt"]
    assert text(call, "/files/d/a.txt") == "wednesday"
    assert text(call, "/files/d/c.txt") == "deleted on tuesday"
    assert call("POST", "/versions/restore/d/a.txt", json={"at": days[0]}).status_code == 503


def test_what_was_in_a_folder_that_was_renamed_since_is_read_at_its_old_place(
    call: Browser, days: list[int]
) -> None:
    call("PATCH", "/files/d", json={"to": "/e"})
    pass_ms(call, 5000)
    call("PUT", "/files/e/a.txt", content=b"after the move")
    [file] = call(
        "POST", "/versions/restore/e/a.txt", json={"at": days[0], "dry_run": True}
    ).json()["changes"]
    assert (file["path"], file["was_at"], file["kind"]) == ("/e/a.txt", "/d/a.txt", "file")
    assert text(call, f"/files{file['was_at']}?version={file['version']}") == "monday"
    call("POST", "/versions/restore/e", json={"at": days[0]})
    assert text(call, "/files/e/a.txt") == "monday"
    assert text(call, "/files/e/c.txt") == "deleted on tuesday"
    assert text(call, "/files/e/new/e.txt") is None
    assert text(call, "/files/d/a.txt") is None


def test_a_long_history_is_told_page_by_page(call: Browser) -> None:
    for number in range(8):
        call("PUT", "/files/log", content=b"%d" % number)
        pass_ms(call, 5000)
        if number % 3 == 0:
            call("POST", "/versions/snapshots", json={"name": f"{number}"})
    whole = call("GET", "/versions/history/log").json()
    assert (len(whole["history"]), len(whole["kept"]), whole["next"]) == (4, 7, None)
    rows, kept_there, after = [], [], ""
    while after is not None:
        page = call("GET", f"/versions/history/log?limit=2&after={after}").json()
        rows, kept_there, after = rows + page["history"], kept_there + page["kept"], page["next"]
    assert (rows, kept_there) == (whole["history"], whole["kept"])


def test_what_would_change_in_a_large_folder_is_told_page_by_page(
    call: Browser, days: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restores, "_MOST", 2)
    call("PUT", "/sync/policies", json={"path": "/d", "keep_versions": "0"})
    call("PUT", "/files/d/b.txt", content=b"changed while nothing was kept")
    body, told, after = {"at": days[0], "dry_run": True}, [], None
    while after is not None or not told:
        page = call("POST", "/versions/restore/d", json={**body, "after": after}).json()
        assert (page["changed"], page["stays"]) == (4, 1)
        told += [one["path"] for one in page["changes"]] + page["unknown"]
        after = page["next"]
    assert told == ["/d/a.txt", "/d/b.txt", "/d/c.txt", "/d/new", "/d/new/e.txt"]


@pytest.mark.parametrize("way", ["at", "version", "snapshot"])
def test_nothing_is_restored_over_what_the_caller_has_not_seen(
    call: Browser, days: list[int], way: str
) -> None:
    call("POST", "/versions/snapshots", json={"name": "s"})
    seen = call("HEAD", "/files/d/a.txt").headers["etag"]
    call("PUT", "/files/d/a.txt", content=b"thursday")
    monday = kept(call, "d/a.txt")[-1]["version"]
    body = {"at": {"at": days[0]}, "version": {"version": monday}, "snapshot": {"snapshot": "s"}}[
        way
    ]
    url = "/versions/restore/d/a.txt"
    assert call("POST", url, json=body, headers={"If-Match": seen}).status_code == 412
    assert text(call, "/files/d/a.txt") == "thursday"
    now = call("HEAD", "/files/d/a.txt").headers["etag"]
    assert call("POST", url, json=body, headers={"If-Match": now}).status_code == 200
    assert text(call, "/files/d/a.txt") != "thursday"
