"""The file list's shared marks, type icons, Copy action and breadcrumbs."""

import httpx
import pytest
from playwright.sync_api import Locator, Page, ViewportSize, expect

from tests.support.console.actions import expect_text, file_sizes, make_key, press, put, read
from tests.support.console.browser import (
    DESKTOP,
    PHONE,
    PageErrors,
    audit_accessibility,
    check_dialog,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess


def row(page: Page, name: str) -> Locator:
    return page.get_by_role("row").filter(has=page.get_by_title(name))


def open_copy_dialog(page: Page, name: str) -> Locator:
    page.get_by_role("button", name=f"More actions for {name}").click()
    page.get_by_role("menuitem", name="Copy").click()
    return page.get_by_role("dialog", name=f"Copy {name}")


def share_with_person(client: httpx.Client, name: str, path: str) -> None:
    user = client.post("/system/users", json={"username": name}).raise_for_status().json()
    key = {"user_id": user["user_id"], "rules": [{f"{path}/**": "-r--l---"}]}
    client.post("/auth/keys", json=key).raise_for_status()


def test_shared_files_and_folders_are_marked_until_the_link_is_revoked(
    page: Page, client: httpx.Client, folder: str
) -> None:
    for name in ("Taxes/a", "Trip/Day 1/a", "plan.pdf", "other.txt"):
        put(client, f"{folder}/{name}", b"a")
    share_with_person(client, "Marit", f"{folder}/Trip")
    for name in ("Trip", "plan.pdf"):
        client.post("/auth/keys", json={"public_link": {"path": f"{folder}/{name}"}})
    navigate(page, f"files{folder}")
    expect(row(page, "Trip").get_by_role("img", name="Shared with Marit")).to_be_visible()
    expect(row(page, "plan.pdf").get_by_role("img", name="Has a public link")).to_be_visible()
    expect(page.locator(".shared")).to_have_count(3)
    audit_accessibility(page, "files-shared-marks")
    press(page, "More actions for plan.pdf")
    page.get_by_role("menuitem", name="Share").click()
    press(page, "Revoke plan.pdf")
    press(page.get_by_role("dialog", name="Revoke “plan.pdf”?"), "Revoke")
    expect(page.locator(".shared")).to_have_count(2)
    navigate(page, f"files{folder}/Trip/Day 1")
    crumbs = page.get_by_role("navigation", name="Folders")
    expect(crumbs.get_by_role("img", name="Shared with Marit")).to_be_visible()


def test_limited_key_sees_marks_only_for_its_own_links(
    signed_out: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    key = make_key(client, "reader", {f"{folder}/**": "-r--l---"})
    for name in ("by-root/a", "mine.txt"):
        put(client, f"{folder}/{name}", b"a")
    share_with_person(client, "Oskar", f"{folder}/by-root")
    client.post("/auth/keys", json={"public_link": {"path": f"{folder}/by-root"}})
    with node.client(key) as reader:
        link = {"public_link": {"path": f"{folder}/mine.txt"}}
        reader.post("/auth/keys", json=link).raise_for_status()
    sign_in(signed_out, node, key, f"files{folder}")
    expect(row(signed_out, "mine.txt").locator(".shared")).to_be_visible()
    expect(signed_out.locator(".shared")).to_have_count(1)


def test_file_types_have_different_icons(page: Page, client: httpx.Client, folder: str) -> None:
    extensions = ("bin", "docx", "mp3", "mp4", "pdf", "pptx", "py", "svg", "xlsx", "zip")
    for extension in extensions:
        put(client, f"{folder}/a.{extension}", b"\0")
    navigate(page, f"files{folder}")
    icons = page.locator(".file .name path")
    expect(icons).to_have_count(len(extensions))
    shapes = icons.evaluate_all("paths => paths.map((path) => path.getAttribute('d'))")
    assert len(set(shapes)) == len(extensions)
    audit_accessibility(page, "files-types")


def test_copy_never_overwrites_a_file_or_merges_into_a_folder(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("409")
    before = {"a.txt": 1, "docs/b": 2, "to/a.txt": 3, "to/docs/b": 4}
    for name, size in before.items():
        put(client, f"{folder}/{name}", bytes(size))
    navigate(page, f"files{folder}")
    press(open_copy_dialog(page, "a.txt"), "Copy here")
    expect_text(page, containing("as a (2).txt."))
    expect(page.get_by_role("row")).to_have_count(4)
    for name in ("a.txt", "docs"):
        page.get_by_role("checkbox", name=f"Select {name}").check()
    page.get_by_role("button", name="Copy").click()
    dialog = page.get_by_role("dialog", name="Copy 2 items")
    dialog.get_by_role("button", name="to").click()
    expect_text(dialog, f"{folder}/to")
    check_dialog(page, "Copy 2 items")
    press(dialog, "Copy here")
    expect_text(page, "Copied 2 items to to.")
    copies = {"a (2).txt": 1, "to/a (2).txt": 1, "to/docs (2)/b": 2}
    assert file_sizes(client, folder) == before | copies


def test_copying_a_folder_into_itself_is_refused(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("400")
    put(client, f"{folder}/docs/b", b"b")
    navigate(page, f"files{folder}")
    dialog = open_copy_dialog(page, "docs")
    dialog.get_by_role("button", name="docs").click()
    expect_text(dialog, f"{folder}/docs")
    press(dialog, "Copy here")
    expect(dialog.get_by_role("alert")).to_contain_text("itself")
    assert read(client, f"{folder}/docs/docs/b") is None


def test_on_a_phone_the_path_is_the_folders_name_and_a_link_to_its_parent(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/inner/a.txt", b"a")
    navigate(page, f"files{folder}/inner")
    links = page.get_by_role("navigation", name="Folders").get_by_role("link")
    number = folder.rpartition("/")[2]
    expect(links).to_have_text(["All files", "work", number, "inner"])
    page.set_viewport_size(PHONE)
    expect(links).to_have_text(["", "inner"])
    expect(links.first).to_have_accessible_name(f"Up to {number}")
    expect(links.first).to_have_attribute("href", f"#/files{folder}")


def test_shared_marks_leave_room_for_the_folders_name_on_a_phone(
    page: Page, client: httpx.Client, folder: str
) -> None:
    path = f"{folder}/Summer holidays/Lisbon"
    put(client, f"{path}/a.txt", b"a")
    for link in ({"path": path}, {"path": path, "hand_in": True}):
        client.post("/auth/keys", json={"public_link": link}).raise_for_status()
    page.set_viewport_size(PHONE)
    navigate(page, f"files{path}")
    crumbs = page.get_by_role("navigation", name="Folders")
    expect(crumbs.get_by_role("img")).to_have_count(2)
    name = crumbs.get_by_role("link", name="Lisbon")
    assert name.evaluate("link => link.scrollWidth <= link.clientWidth")


@pytest.mark.parametrize("size", [DESKTOP, PHONE], ids=["desktop", "phone"])
def test_rows_do_not_shift_when_a_file_is_selected(
    page: Page, client: httpx.Client, folder: str, size: ViewportSize
) -> None:
    put(client, f"{folder}/a.txt", b"a")
    page.set_viewport_size(size)
    navigate(page, f"files{folder}")
    box = page.get_by_role("checkbox", name="Select a.txt")
    expect(box).to_be_visible()
    # One script finds and measures the box, because the upload's event may redraw the row.
    selector = '[aria-label="Select a.txt"]'
    measure = f"document.querySelector('{selector}').getBoundingClientRect().toJSON()"
    before = page.evaluate(measure)
    box.check()
    expect_text(page, "1 selected")
    assert page.evaluate(measure) == pytest.approx(before, abs=2)
