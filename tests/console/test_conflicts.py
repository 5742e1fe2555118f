"""The Conflicts page: resolving a conflict in two clicks, and undoing the resolution."""

import re

import httpx
import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.console.actions import (
    ADAS_VERSION,
    BOBS_VERSION,
    PLAN,
    conflict_paths,
    create_conflict,
    expect_text,
    file_sizes,
    press,
    put,
    read,
)
from tests.support.console.browser import (
    PHONE,
    PageErrors,
    audit_accessibility,
    check_layout,
    containing,
    navigate,
)
from tests.support.nodes.processes import NodeProcess

pytestmark = pytest.mark.usefixtures("no_conflicts")


def open_conflicts(page: Page, path: str = "") -> None:
    """Open the conflict list, or the conflict at a path."""
    navigate(page, f"conflicts{path}")
    title = page.get_by_role("heading", level=1)
    expect(title).to_have_text(re.compile("^Conflicts$|conflicting versions$"))


def expect_no_conflicts(page: Page) -> None:
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()


def test_non_overlapping_changes_are_merged_with_one_click(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/combine.txt")
    open_conflicts(page)
    expect_text(page, containing("The changes can be merged"))
    expect(page.locator("mark", has_text="twice")).to_be_visible()
    audit_accessibility(page, "conflict-combine")
    press(page, "Merge both")
    expect_no_conflicts(page)
    assert read(client, f"{folder}/combine.txt") == ADAS_VERSION.replace(b"water", b"water twice")
    press(page.locator("#notices"), "Undo")
    expect(page.get_by_role("button", name="Merge both")).to_be_visible()
    assert conflict_paths(client) == [f"{folder}/combine.txt"]


def test_the_node_merges_a_list_and_the_history_says_merged(
    page: Page, client: httpx.Client, folder: str
) -> None:
    path = f"{folder}/list.md"
    create_conflict(client, path, b"- milk\n- tea", b"- milk\n- eggs", base=b"- milk")
    open_conflicts(page)
    press(page, "Merge both")
    expect_no_conflicts(page)
    assert read(client, path) == b"- milk\n- eggs\n- tea"
    navigate(page, f"history{path}")
    versions = page.get_by_role("region", name="Versions")
    expect(versions.get_by_role("link", name=containing("merged"))).to_have_count(3)
    expect(versions).not_to_contain_text("discarded")


def test_a_merge_that_the_node_refuses_is_not_offered_with_one_click(
    page: Page, client: httpx.Client, folder: str
) -> None:
    base = b"a = 1\nb = 2\n"
    create_conflict(client, f"{folder}/a.toml", b"k = 1\n" + base, base + b"k = 2\n", base=base)
    open_conflicts(page)
    expect_text(page, containing("a repeated key"))
    expect_text(page, containing("choose the lines to keep in 2 sections"))
    expect(page.get_by_role("button", name="Merge both")).to_be_disabled()


def test_versions_in_different_encodings_cannot_be_merged(
    page: Page, client: httpx.Client, folder: str
) -> None:
    sides = ("ä".encode("cp1252") + PLAN, PLAN + "ä".encode())
    create_conflict(client, f"{folder}/mixed.txt", *sides)
    open_conflicts(page)
    expect_text(page, containing("cannot be merged safely"))
    expect(page.get_by_role("button", name="Merge both")).to_have_count(0)


def test_lines_can_be_chosen_by_hand_instead_of_the_automatic_merge(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/hand.txt")
    open_conflicts(page)
    press(page, "Choose lines")
    page.get_by_role("group", name="Lines to keep").first.get_by_role("radio").first.check()
    press(page, "Merge both")
    expect_no_conflicts(page)
    assert read(client, f"{folder}/hand.txt") == BOBS_VERSION
    navigate(page, f"history{folder}/hand.txt")
    expect(page.get_by_role("region", name="Versions")).to_contain_text("discarded")


def test_the_history_says_merged_after_lines_of_both_sides_were_chosen(
    page: Page, client: httpx.Client, folder: str
) -> None:
    path = f"{folder}/both.txt"
    create_conflict(client, path, b"a\nleft\n", b"a\nright\n", base=b"a\nold\n")
    open_conflicts(page)
    page.get_by_role("group", name="Lines to keep").get_by_role(
        "radio", name="Keep both, in order"
    ).check()
    press(page, "Merge both")
    expect_no_conflicts(page)
    navigate(page, f"history{path}")
    versions = page.get_by_role("region", name="Versions")
    expect(versions.get_by_role("link", name=containing("merged"))).to_have_count(3)
    expect(versions).not_to_contain_text("discarded")


def test_chosen_lines_can_be_undone_behind_a_proxy_that_weakens_etags(
    page: Page, client: httpx.Client, folder: str
) -> None:
    def weaken_etag(route: Route) -> None:
        if route.request.method != "HEAD":
            return route.fallback()
        headers = client.head(f"/files{folder}/weak.txt").headers
        return route.fulfill(headers={**headers, "etag": f"W/{headers['etag']}"})

    create_conflict(client, f"{folder}/weak.txt")
    open_conflicts(page)
    page.route("**/files/**/weak.txt", weaken_etag)
    press(page, "Choose lines")
    press(page, "Merge both")
    expect_text(page.locator("#notices"), containing("Merged the versions"))
    assert page.locator("#notices").get_by_role("button", name="Undo").is_visible()
    press(page.locator("#notices"), "Undo")
    expect_text(page, containing("is in conflict again"))
    assert conflict_paths(client) == [f"{folder}/weak.txt"]


def test_keeping_one_version_can_be_undone_after_a_reload(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/keep.txt")
    open_conflicts(page)
    press(page.get_by_role("region", name=containing("Version:")).last, containing("Keep"))
    expect_no_conflicts(page)
    assert read(client, f"{folder}/keep.txt") == ADAS_VERSION
    expect(page.locator("#notices").get_by_role("button", name="Undo")).to_be_visible()
    page.reload()
    expect(page.get_by_role("heading", name="Recently resolved", level=2)).to_be_visible()
    press(page, "Undo")
    expect(page.get_by_role("heading", name="keep.txt")).to_be_visible()
    assert conflict_paths(client) == [f"{folder}/keep.txt"]
    assert read(client, f"{folder}/keep.txt") == BOBS_VERSION


def test_versions_are_labeled_with_user_and_key_name(
    page: Page, client: httpx.Client, folder: str
) -> None:
    for name, labels in {"cleo": ("desk", "laptop"), "dan": ("phone",)}.items():
        person = {"username": name, "rules": [{"**": "crudl---"}]}
        user = client.post("/system/users", json=person).raise_for_status().json()
        for label in labels:
            key_request = {"user_id": user["user_id"], "label": label}
            key = (
                client.post("/auth/keys/admin", json=key_request)
                .raise_for_status()
                .json()["api_key"]
            )
            fields = {"X-AeorSync-Base": '""', "Authorization": f"Bearer {key}"}
            put(client, f"{folder}/people.txt", label.encode(), **fields)
    open_conflicts(page)
    for name in ("cleo on desk", "cleo on laptop", "dan on phone"):
        expect(page.get_by_role("region", name=f"Version: {name}")).to_be_visible()


def test_keeping_both_files_can_be_undone(page: Page, client: httpx.Client, folder: str) -> None:
    create_conflict(client, f"{folder}/both.txt")
    open_conflicts(page)
    press(page, "Keep both files")
    expect_no_conflicts(page)
    names = file_sizes(client, folder)
    assert sorted(read(client, f"{folder}/{name}") for name in names) == sorted(
        (ADAS_VERSION, BOBS_VERSION)
    )
    press(page.locator("#notices"), "Undo")
    expect(page.get_by_role("heading", name="both.txt")).to_be_visible()
    assert list(file_sizes(client, folder)) == ["both.txt"]


def test_overlapping_changes_can_be_resolved_by_keyboard(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/choose.txt", ADAS_VERSION, PLAN.replace(b"dig", b"sleep"))
    open_conflicts(page)
    combine = page.get_by_role("button", name="Merge both")
    expect(combine).to_be_disabled()
    audit_accessibility(page, "conflict-choose")
    page.get_by_role("button", name="Keep both files").focus()
    for _ in range(20):
        page.keyboard.press("Tab")
        if page.evaluate("document.activeElement.type") == "radio":
            break
    page.keyboard.press("ArrowRight")
    expect(combine).to_be_enabled()
    combine.focus()
    page.keyboard.press("Enter")
    expect_no_conflicts(page)
    assert read(client, f"{folder}/choose.txt") == ADAS_VERSION


def test_phone_layout_shows_one_conflict_at_a_time(
    page: Page, client: httpx.Client, folder: str
) -> None:
    for name in (f"{folder}/first.txt", f"{folder}/second.txt"):
        create_conflict(client, name)
    page.set_viewport_size(PHONE)
    open_conflicts(page)
    page.get_by_role("link", name=containing("first.txt")).click()
    expect(page.get_by_role("button", name="Merge both")).to_be_visible()
    audit_accessibility(page, "conflict-phone")
    page.get_by_role("link", name="Back to conflicts").click()
    page.get_by_role("link", name=containing("second.txt")).click()
    press(page, "Merge both")
    expect(page.get_by_role("link", name=containing("first.txt"))).to_be_visible()
    assert conflict_paths(client) == [f"{folder}/first.txt"]


def test_three_versions_can_be_merged(page: Page, client: httpx.Client, folder: str) -> None:
    create_conflict(
        client,
        f"{folder}/three.txt",
        ADAS_VERSION,
        BOBS_VERSION,
        PLAN.replace(b"rest", b"harvest"),
    )
    open_conflicts(page)
    expect(page.get_by_role("region", name=containing("Version:"))).to_have_count(3)
    check_layout(page, "conflict-three")
    press(page, "Merge all 3")
    expect_no_conflicts(page)
    everything = ADAS_VERSION.replace(b"water", b"water twice").replace(b"rest", b"harvest")
    assert read(client, f"{folder}/three.txt") == everything


def test_conflict_between_deletion_and_edit_can_be_resolved_by_deleting(
    page: Page, client: httpx.Client, folder: str
) -> None:
    seen = put(client, f"{folder}/gone.txt", PLAN)
    put(client, f"{folder}/gone.txt", ADAS_VERSION)
    client.delete(f"/files{folder}/gone.txt", headers={"X-AeorSync-Base": seen}).raise_for_status()
    open_conflicts(page)
    expect_text(page, containing("deleted in one place and modified"))
    expect(page.locator("mark", has_text="deep")).to_be_visible()
    check_layout(page, "conflict-deletion")
    press(page, containing("Delete file"))
    expect_no_conflicts(page)
    assert client.head(f"/files{folder}/gone.txt").status_code == 404


def test_images_are_compared_side_by_side_or_overlaid(
    page: Page, client: httpx.Client, folder: str
) -> None:
    svg = b'<svg xmlns="http://www.w3.org/2000/svg" width="60" height="40">%b</svg>'
    square, circle = b'<rect width="40" height="40"/>', b'<circle cx="20" cy="20" r="20"/>'
    create_conflict(client, f"{folder}/logo.svg", svg % square, svg % circle, base=None)
    open_conflicts(page)
    expect(page.get_by_role("img", name=containing("logo.svg"))).to_have_count(2)
    expect(page.get_by_text(re.compile("60 . 40"))).to_have_count(2)
    page.get_by_role("radio", name="Overlay").check()
    line = page.get_by_role("slider", name=containing("Visibility of"))
    line.press("End")
    expect(line).to_have_value("100")
    audit_accessibility(page, "conflict-pictures")
    page.get_by_role("radio", name="Side by side").check()


def test_conflicts_in_one_folder_are_resolved_and_undone_in_bulk(
    page: Page, client: httpx.Client, folder: str
) -> None:
    paths = [f"{folder}/{name}" for name in ("many/a.txt", "many/b.txt", "other/c.txt")]
    for path in paths:
        create_conflict(client, path)
    open_conflicts(page)
    page.get_by_role("combobox", name="Folder").select_option(f"{folder}/many")
    expect(page.get_by_role("checkbox", name=containing("Select c.txt"))).to_have_count(0)
    page.get_by_role("checkbox", name="Select all").check()
    check_layout(page, "conflict-many")
    press(page, "Resolve…")
    page.get_by_role("menuitem", name="Keep the current versions").click()
    expect(page.get_by_text("2 conflicts resolved.").first).to_be_visible()
    assert conflict_paths(client) == [f"{folder}/other/c.txt"]
    press(page.locator("#notices"), "Undo")
    expect(page.get_by_role("checkbox", name="Select a.txt")).to_be_visible()
    assert conflict_paths(client) == paths


def test_conflict_resolved_by_someone_else_shows_a_notice(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/slow.txt")
    open_conflicts(page)
    expect(page.get_by_role("button", name="Merge both")).to_be_visible()
    client.post(f"/sync/conflicts{folder}/slow.txt", json={"pick": "loser"}).raise_for_status()
    expect_text(page, "Someone else has already resolved this conflict.")
    assert read(client, f"{folder}/slow.txt") == ADAS_VERSION


def test_markup_in_file_names_and_contents_is_shown_as_text(
    page: Page, client: httpx.Client, folder: str
) -> None:
    name, text = "<img src=x onerror=alert(1)>.txt", b"<script>alert(%d)</script>\n"
    create_conflict(client, f"{folder}/{name}", text % 1, text % 2, base=text % 3)
    open_conflicts(page)
    expect(page.get_by_role("heading", name=name)).to_be_visible()
    expect(page.get_by_text(containing("<script>alert(")).first).to_be_visible()
    press(page, "Keep both files")
    expect_no_conflicts(page)


def test_each_version_shows_its_author_and_node(
    page: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    base = {"X-AeorSync-Base": put(client, f"{folder}/team.txt", PLAN)}
    for name, text in (("ada", ADAS_VERSION), ("bob", BOBS_VERSION)):
        rules = [{"**": "crudl---"}]
        user = client.post("/system/users", json={"username": name, "rules": rules}).json()
        key = client.post("/auth/keys", json={"user_id": user["user_id"]}).json()["key"]
        with node.client(key) as theirs:
            put(theirs, f"{folder}/team.txt", text, **base)
    named = client.get("/sync/status").json()["name"]
    open_conflicts(page)
    expect_text(page, containing("bob and ada modified this file at the same time."))
    expect(page.get_by_role("region", name="Version: ada")).to_contain_text(f"on {named}")
    press(page, "Keep this: ada")
    expect(page.get_by_text("Kept ada's version of team.txt.").first).to_be_visible()
    assert read(client, f"{folder}/team.txt") == ADAS_VERSION


def test_version_heading_is_wide_enough_in_a_medium_window(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/plan.txt")
    page.set_viewport_size({"width": 1200, "height": 800})
    open_conflicts(page, f"{folder}/plan.txt")
    box = page.get_by_role("heading", name=containing("current")).bounding_box()
    assert box is not None
    assert box["width"] > 200


def test_bulk_resolve_skips_a_conflict_that_gained_an_unseen_version(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("412")
    for name in ("a.txt", "b.txt"):
        create_conflict(client, f"{folder}/{name}")
    open_conflicts(page)
    page.get_by_role("checkbox", name="Select all").check()
    press(page, "Resolve…")
    create_conflict(client, f"{folder}/b.txt", b"a third one", base=None)
    page.get_by_role("menuitem", name="Keep the current versions").click()
    expect_text(page.locator("#notices"), containing("resolved."))
    assert conflict_paths(client) == [f"{folder}/b.txt"]
    expect_text(page, containing("Not completed: 1 of 2. Someone else modified the file first"))


def test_the_refusal_of_a_damaged_version_is_not_blamed_on_someone_else(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("412")
    create_conflict(client, f"{folder}/a.txt")
    open_conflicts(page)
    refusal = {"error": "the version is damaged", "code": "PRECONDITION_FAILED"}
    page.route(
        "**/sync/conflicts/**",
        lambda route: (
            route.fulfill(status=412, json=refusal)
            if route.request.method == "POST"
            else route.fallback()
        ),
    )
    page.get_by_role("checkbox", name="Select all").check()
    press(page, "Resolve…")
    page.get_by_role("menuitem", name="Keep the current versions").click()
    expect_text(page, containing("version is damaged"))


def test_right_to_left_override_in_a_file_name_is_masked(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/letter\u202etxt.exe")
    open_conflicts(page)
    expect(page.get_by_role("heading", name="letter\ufffdtxt.exe")).to_be_visible()
    assert "\u202e" not in page.locator("body").inner_text()
