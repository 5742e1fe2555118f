"""Whoever opens the page resolves a conflict in two clicks, and can take it back."""

import re
from collections.abc import Callable, Iterator

import httpx
import pytest
from playwright.sync_api import Page, expect

from tests.console.conftest import Shot
from tests.support.browser import PHONE, sign_in
from tests.support.nodes import NodeProcess

PLAN = b"Monday: dig\nTuesday: plant\nWednesday: water\nThursday: rest\n"
ADAS = PLAN.replace(b"dig", b"dig deep")
BOBS = PLAN.replace(b"water", b"water twice")


@pytest.fixture
def files(node: NodeProcess) -> Iterator[httpx.Client]:
    """The node, with no conflict but those of the test."""
    with node.client() as client:
        client.post("/sync/conflicts", json={"pick": "winner", "prefix": "/"}).raise_for_status()
        yield client


def disagree(files: httpx.Client, path: str, *texts: bytes, base: bytes | None = PLAN) -> None:
    """Write versions of which no writer knew another; the last one is shown."""
    seen = '""'
    if base is not None:
        seen = files.put(f"/files{path}", content=base).raise_for_status().headers["ETag"]
    for text in texts:
        known = {"X-AeorSync-Base": seen}
        files.put(f"/files{path}", content=text, headers=known).raise_for_status()


def opened(page: Page, path: str = "") -> None:
    """Look at the conflicts, or at one of them."""
    page.evaluate("path => location.hash = `#/conflicts${path}`", path)
    title = page.get_by_role("heading", level=1)
    expect(title).to_have_text(re.compile("^Conflicts$|more than one version$"))


def read(files: httpx.Client, path: str) -> bytes:
    return files.get(f"/files{path}").raise_for_status().content


def waits(files: httpx.Client) -> list[str]:
    return [item["path"] for item in files.get("/sync/conflicts").json()["items"]]


def undo(page: Page) -> None:
    page.locator("#notices").get_by_role("button", name="Undo").click()


def test_one_click_combines_changes_of_different_places(
    page: Page, files: httpx.Client, shot: Shot, accessible: Callable[[], None]
) -> None:
    disagree(files, "/combine.txt", ADAS, BOBS)
    opened(page)
    expect(page.get_by_text("They changed different places")).to_be_visible()
    expect(page.locator("mark", has_text="twice")).to_be_visible()
    shot("conflict-combine")
    accessible()
    page.get_by_role("button", name="Combine both").click()
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert read(files, "/combine.txt") == ADAS.replace(b"water", b"water twice")
    undo(page)
    expect(page.get_by_role("button", name="Combine both")).to_be_visible()
    assert waits(files) == ["/combine.txt"]


def test_one_click_keeps_one_version_and_another_brings_the_conflict_back(
    page: Page, files: httpx.Client
) -> None:
    disagree(files, "/keep.txt", ADAS, BOBS)
    opened(page)
    page.get_by_role("region", name="Version:").last.get_by_role("button", name="Keep").click()
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert read(files, "/keep.txt") == ADAS
    undo(page)
    expect(page.get_by_role("heading", name="keep.txt")).to_be_visible()
    assert waits(files) == ["/keep.txt"]
    assert read(files, "/keep.txt") == BOBS


def test_a_decision_is_taken_back_after_a_reload(page: Page, files: httpx.Client) -> None:
    disagree(files, "/later.txt", ADAS, BOBS)
    opened(page)
    page.get_by_role("region", name="Version:").last.get_by_role("button", name="Keep").click()
    expect(page.locator("#notices").get_by_role("button", name="Undo")).to_be_visible()
    page.reload()
    page.get_by_role("button", name="Undo").click()
    expect(page.get_by_role("heading", name="later.txt")).to_be_visible()
    assert waits(files) == ["/later.txt"]


def test_versions_go_by_their_people_also_where_one_wrote_two(
    page: Page, files: httpx.Client
) -> None:
    for name, labels in {"cleo": ("desk", "laptop"), "dan": ("phone",)}.items():
        person = {"username": name, "rules": [{"**": "crudl---"}]}
        user = files.post("/system/users", json=person).raise_for_status().json()
        for label in labels:
            asked = {"user_id": user["user_id"], "label": label}
            key = files.post("/auth/keys/admin", json=asked).raise_for_status().json()["api_key"]
            fields = {"X-AeorSync-Base": '""', "Authorization": f"Bearer {key}"}
            files.put("/files/people.txt", content=label, headers=fields).raise_for_status()
    opened(page)
    for name in ("cleo on desk", "cleo on laptop", "dan on phone"):
        expect(page.get_by_role("region", name=f"Version: {name}")).to_be_visible()


def test_both_versions_stay_as_two_files_until_that_is_taken_back(
    page: Page, files: httpx.Client
) -> None:
    files.post("/files/mkdir", json={"path": "/two"})
    disagree(files, "/two/both.txt", ADAS, BOBS)
    opened(page)
    page.get_by_role("button", name="Keep both as two files").click()
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    names = [item["name"] for item in files.get("/files/two/").json()["items"]]
    assert len(names) == 2
    assert sorted(read(files, f"/two/{name}") for name in names) == sorted((ADAS, BOBS))
    undo(page)
    expect(page.get_by_role("heading", name="both.txt")).to_be_visible()
    assert [item["name"] for item in files.get("/files/two/").json()["items"]] == ["both.txt"]


def test_where_both_changed_one_place_somebody_chooses_by_keyboard(
    page: Page, files: httpx.Client, shot: Shot, accessible: Callable[[], None]
) -> None:
    disagree(files, "/choose.txt", ADAS, PLAN.replace(b"dig", b"sleep"))
    opened(page)
    combine = page.get_by_role("button", name="Combine both")
    expect(combine).to_be_disabled()
    shot("conflict-choose")
    accessible()
    page.get_by_role("button", name="Keep both as two files").focus()
    for _ in range(20):
        page.keyboard.press("Tab")
        if page.evaluate("document.activeElement.type") == "radio":
            break
    page.keyboard.press("ArrowRight")
    expect(combine).to_be_enabled()
    combine.focus()
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert read(files, "/choose.txt") == ADAS


def test_on_a_phone_one_conflict_at_a_time_fills_the_page(
    page: Page, files: httpx.Client, shot: Shot, accessible: Callable[[], None]
) -> None:
    for name in ("/first.txt", "/second.txt"):
        disagree(files, name, ADAS, BOBS)
    width, height = PHONE
    page.set_viewport_size({"width": width, "height": height})
    opened(page)
    page.get_by_role("link", name="first.txt").click()
    expect(page.get_by_role("button", name="Combine both")).to_be_visible()
    shot("conflict-phone")
    accessible()
    page.get_by_role("link", name="Back to the list").click()
    page.get_by_role("link", name="second.txt").click()
    page.get_by_role("button", name="Combine both").click()
    expect(page.get_by_role("link", name="first.txt")).to_be_visible()
    assert waits(files) == ["/first.txt"]


def test_of_three_versions_all_can_be_combined(
    page: Page, files: httpx.Client, shot: Shot
) -> None:
    disagree(files, "/three.txt", ADAS, BOBS, PLAN.replace(b"rest", b"harvest"))
    opened(page)
    expect(page.get_by_role("region", name="Version:")).to_have_count(3)
    shot("conflict-three")
    page.get_by_role("button", name="Combine all 3").click()
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    everything = ADAS.replace(b"water", b"water twice").replace(b"rest", b"harvest")
    assert read(files, "/three.txt") == everything


def test_a_deletion_stands_against_what_the_other_changed(
    page: Page, files: httpx.Client, shot: Shot
) -> None:
    seen = files.put("/files/gone.txt", content=PLAN).headers["ETag"]
    files.put("/files/gone.txt", content=ADAS)
    files.delete("/files/gone.txt", headers={"X-AeorSync-Base": seen}).raise_for_status()
    opened(page)
    expect(page.get_by_text("deleted in one place while it was changed")).to_be_visible()
    expect(page.locator("mark", has_text="deep")).to_be_visible()
    shot("conflict-deletion")
    page.get_by_role("button", name="Delete it").click()
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert files.head("/files/gone.txt").status_code == 404


def test_pictures_lie_beside_each_other_or_over_each_other(
    page: Page, files: httpx.Client, shot: Shot, accessible: Callable[[], None]
) -> None:
    svg = b'<svg xmlns="http://www.w3.org/2000/svg" width="60" height="40">%b</svg>'
    square, circle = b'<rect width="40" height="40"/>', b'<circle cx="20" cy="20" r="20"/>'
    disagree(files, "/logo.svg", svg % square, svg % circle, base=None)
    opened(page)
    expect(page.get_by_role("img", name="logo.svg")).to_have_count(2)
    expect(page.get_by_text(re.compile("60 . 40"))).to_have_count(2)
    page.get_by_role("radio", name="Over each other").check()
    line = page.get_by_role("slider", name="How much is seen of")
    line.press("End")
    expect(line).to_have_value("100")
    shot("conflict-pictures")
    accessible()


def test_many_are_resolved_at_once_in_one_folder_and_come_back_at_once(
    page: Page, files: httpx.Client, shot: Shot
) -> None:
    for name in ("/many/a.txt", "/many/b.txt", "/other/c.txt"):
        disagree(files, name, ADAS, BOBS)
    opened(page)
    page.get_by_role("combobox", name="Folder").select_option("/many")
    expect(page.get_by_role("checkbox", name="Choose c.txt")).to_have_count(0)
    page.get_by_role("checkbox", name="Choose all").check()
    shot("conflict-many")
    page.get_by_role("button", name="Resolve…").click()
    page.get_by_role("menuitem", name="Keep what is shown for now").click()
    expect(page.get_by_text("2 conflicts resolved.").first).to_be_visible()
    assert waits(files) == ["/other/c.txt"]
    undo(page)
    expect(page.get_by_role("checkbox", name="Choose a.txt")).to_be_visible()
    assert waits(files) == ["/many/a.txt", "/many/b.txt", "/other/c.txt"]


def test_somebody_who_was_slower_reads_that_it_is_resolved(
    page: Page, files: httpx.Client
) -> None:
    disagree(files, "/slow.txt", ADAS, BOBS)
    opened(page)
    expect(page.get_by_role("button", name="Combine both")).to_be_visible()
    files.post("/sync/conflicts/slow.txt", json={"pick": "loser"}).raise_for_status()
    expect(page.get_by_text("Somebody resolved this meanwhile")).to_be_visible()
    assert read(files, "/slow.txt") == ADAS


def test_names_and_texts_that_look_like_markup_stay_text(page: Page, files: httpx.Client) -> None:
    name, text = "<img src=x onerror=alert(1)>.txt", b"<script>alert(%d)</script>\n"
    disagree(files, f"/{name}", text % 1, text % 2, base=text % 3)
    opened(page)
    expect(page.get_by_role("heading", name=name)).to_be_visible()
    expect(page.get_by_text("<script>alert(", exact=False).first).to_be_visible()
    page.get_by_role("button", name="Keep both as two files").click()
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()


def test_each_version_says_who_wrote_it_and_where(
    page: Page, node: NodeProcess, files: httpx.Client
) -> None:
    seen = files.put("/files/team.txt", content=PLAN).headers["ETag"]
    for name, text in (("ada", ADAS), ("bob", BOBS)):
        rules = [{"**": "crudl---"}]
        user = files.post("/system/users", json={"username": name, "rules": rules}).json()
        key = files.post("/auth/keys", json={"user_id": user["user_id"]}).json()["key"]
        with node.client(key) as client:
            base = {"X-AeorSync-Base": seen}
            client.put("/files/team.txt", content=text, headers=base).raise_for_status()
    named = files.get("/sync/status").json()["name"]
    opened(page)
    expect(page.get_by_text("bob and ada changed it at the same time.")).to_be_visible()
    expect(page.get_by_role("region", name="Version: ada")).to_contain_text(f"on {named}")
    page.get_by_role("button", name="Keep this: ada").click()
    expect(page.get_by_text("Kept ada's version of team.txt.").first).to_be_visible()
    assert read(files, "/team.txt") == ADAS


def test_a_limited_key_resolves_what_it_may_change_and_sees_nothing_else(
    stranger: Page, node: NodeProcess, files: httpx.Client
) -> None:
    disagree(files, "/mine/plan.txt", ADAS, BOBS)
    disagree(files, "/secret/plan.txt", ADAS, BOBS)
    rules = [{"/mine/**": "crudl---"}, {"**": "--------"}]
    key = files.post("/auth/keys", json={"rules": rules}).json()["key"]
    sign_in(stranger, node, key)
    opened(stranger)
    expect(stranger.get_by_text("secret")).to_have_count(0)
    stranger.get_by_role("button", name="Combine both").click()
    expect(stranger.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert waits(files) == ["/secret/plan.txt"]


def test_a_file_and_a_folder_of_one_name_both_stay(
    page: Page, second: NodeProcess, files: httpx.Client, shot: Shot
) -> None:
    with second.client() as other:
        (link,) = other.get("/sync/peers").json()["items"]
        pause = f"/sync/peers/{link['node_id']}"
        other.patch(pause, json={"enabled": False}).raise_for_status()
        files.put("/files/contact", content=b"a file").raise_for_status()
        other.put("/files/contact/inside.txt", content=b"in a folder").raise_for_status()
        other.patch(pause, json={"enabled": True}).raise_for_status()
    opened(page)
    expect(page.get_by_text("It is a file and a folder of the same name")).to_be_visible()
    shot("conflict-file-and-folder")
    page.get_by_role("button", name="Keep both").click()
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert read(files, "/contact/inside.txt") == b"in a folder"


def test_the_words_about_a_version_have_room_in_a_window_of_middle_size(
    page: Page, files: httpx.Client
) -> None:
    disagree(files, "/plan.txt", ADAS, BOBS)
    page.set_viewport_size({"width": 1200, "height": 800})
    opened(page, "/plan.txt")
    box = page.get_by_role("heading", name="shown for now").bounding_box()
    assert box is not None
    assert box["width"] > 200
