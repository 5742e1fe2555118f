"""The Files page: renaming, moving, deleting and restoring, each with undo."""

import io
import shlex
import zipfile
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import APIResponse, Page, Route, expect

from tests.support.console.actions import (
    choose_row_action,
    delete,
    expect_text,
    file_sizes,
    press,
    put,
)
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    await_responses,
    check_dialog,
    check_layout,
    containing,
    navigate,
    requests,
)
from tests.support.nodes.processes import NodeProcess, wait_until

TREE = ("a.txt", "b.txt", "inner/c.txt", "inner/deep/d.txt")


@pytest.fixture
def folder_page(page: Page, client: httpx.Client, folder: str) -> Page:
    """The page of a folder with files and folders."""
    for name in TREE:
        put(client, f"{folder}/{name}", name.encode())
    navigate(page, f"files{folder}")
    expect(page.get_by_role("link", name="a.txt")).to_be_visible()
    return page


def test_renamed_file_keeps_the_focus(folder_page: Page) -> None:
    folder_page.get_by_role("row").filter(has_text="a.txt").press("F2")
    folder_page.keyboard.type("z")
    folder_page.keyboard.press("Enter")
    expect(folder_page.get_by_role("row").filter(has_text="z.txt")).to_be_focused()


def test_rename_rejects_an_existing_name_and_can_be_undone(
    folder_page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("409")
    choose_row_action(folder_page, "a.txt", "Rename")
    folder_page.get_by_label("New name").fill("b.txt")
    press(folder_page, "Rename")
    expect(folder_page.get_by_role("alert")).to_contain_text("b.txt")
    check_dialog(folder_page, "Rename a.txt")
    folder_page.get_by_label("New name").fill("z.txt")
    press(folder_page, "Rename")
    expect(folder_page.get_by_role("link", name="z.txt")).to_be_visible()
    press(folder_page, "Undo")
    expect(folder_page.get_by_role("link", name="a.txt")).to_be_visible()
    assert file_sizes(client, folder).keys() == set(TREE)


def test_delete_key_acts_on_the_focused_file_after_rows_are_inserted(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    folder_page.get_by_role("row").filter(has_text="b.txt").focus()
    put(client, f"{folder}/aa.txt", b"of somebody else")
    expect(folder_page.get_by_role("link", name="aa.txt")).to_be_visible()
    expect(folder_page.get_by_role("row").filter(has_text="b.txt")).to_be_focused()
    folder_page.keyboard.press("Delete")
    expect_text(folder_page, "Deleted b.txt.")
    assert file_sizes(client, folder).keys() == {"aa.txt", *TREE} - {"b.txt"}


def test_moving_several_files_can_be_undone(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    folder_page.get_by_label("Select a.txt").check()
    folder_page.get_by_label("Select b.txt").check()
    press(folder_page, "Move")
    dialog = folder_page.get_by_role("dialog", name="Move 2 items")
    press(dialog, "inner")
    expect_text(dialog, f"{folder}/inner")
    check_dialog(folder_page, "Move 2 items")
    press(dialog, "Move here")
    expect_text(folder_page, "Moved 2 items to inner.")
    assert file_sizes(client, folder).keys() == {"inner/a.txt", "inner/b.txt", *TREE[2:]}
    expect(folder_page.get_by_role("link", name="b.txt")).to_be_hidden()
    press(folder_page, "Undo")
    expect(folder_page.get_by_role("link", name="b.txt")).to_be_visible()
    assert file_sizes(client, folder).keys() == set(TREE)


def test_deleted_folder_is_restored_completely_by_undo_or_from_the_trash(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    choose_row_action(folder_page, "inner", "Delete")
    expect(folder_page.get_by_role("link", name="inner")).to_be_hidden()
    press(folder_page, "Undo")
    expect(folder_page.get_by_role("link", name="inner")).to_be_visible()
    assert file_sizes(client, folder).keys() == set(TREE)
    choose_row_action(folder_page, "inner", "Delete")
    expect(folder_page.get_by_role("link", name="inner")).to_be_hidden()
    press(folder_page, "Trash and versions")
    folder_page.get_by_role("menuitem", name="Trash").click()
    expect_text(folder_page, containing("folder with 2 files"))
    check_layout(folder_page, "files-deleted")
    press(folder_page, "Restore inner")
    expect_text(folder_page, "No deleted files in this folder.")
    assert file_sizes(client, folder).keys() == set(TREE)
    press(folder_page.get_by_role("dialog"), "Undo")
    expect_text(folder_page, containing("folder with 2 files"))
    assert file_sizes(client, folder).keys() == {"a.txt", "b.txt"}


def test_trash_reaches_older_deletions_by_further_pages_and_by_search(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    delete(client, f"{folder}/a.txt")
    for number in range(200):
        put(client, f"{folder}/inner/{number}.log", b"")
        delete(client, f"{folder}/inner/{number}.log")
    press(folder_page, "Trash and versions")
    folder_page.get_by_role("menuitem", name="Trash").click()
    dialog = folder_page.get_by_role("dialog")
    rows = dialog.get_by_role("button", name=containing("Restore "))
    expect(rows).to_have_count(200)
    press(dialog, "Show more")
    expect(dialog.get_by_role("button", name="Restore a.txt")).to_be_focused()
    expect(rows).to_have_count(201)
    expect(dialog.get_by_role("button", name="Show more")).to_be_hidden()
    dialog.get_by_role("searchbox").fill("A.TXT")
    expect(rows).to_have_count(1)
    press(dialog, "Restore a.txt")
    expect_text(dialog, "No matching files.")
    assert file_sizes(client, folder).keys() == set(TREE)


def test_a_new_search_of_the_trash_cancels_the_previous_request(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    for number in range(9):
        put(client, f"{folder}/{number}.log", b"")
        delete(client, f"{folder}/{number}.log")
    press(folder_page, "Trash and versions")
    folder_page.get_by_role("menuitem", name="Trash").click()
    search = folder_page.get_by_role("dialog").get_by_role("searchbox")
    folder_page.route(containing("name=slow"), lambda _: None)
    with folder_page.expect_request(containing("name=slow")):
        search.fill("slow")
    with folder_page.expect_event("requestfailed", lambda request: "name=slow" in request.url):
        search.fill("3.log")
    expect(folder_page.get_by_role("button", name=containing("Restore "))).to_have_count(1)


def test_a_file_is_listed_before_its_numbered_copy(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/a (2).txt", b"")
    expect(folder_page.get_by_role("link", name=containing(".txt"))).to_have_text(
        ["a.txt", "a (2).txt", "b.txt"]
    )


def test_deletion_can_be_undone_once_after_a_reload(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    choose_row_action(folder_page, "a.txt", "Delete")
    expect_text(folder_page, "Deleted a.txt.")
    folder_page.reload()
    press(folder_page, "Undo")
    expect(folder_page.get_by_role("link", name="a.txt")).to_be_visible()
    assert file_sizes(client, folder).keys() == set(TREE)
    folder_page.reload()
    expect(folder_page.get_by_role("link", name="a.txt")).to_be_visible()
    expect(folder_page.get_by_role("button", name="Undo")).to_be_hidden()


def test_context_menu_applies_to_the_whole_selection(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    folder_page.get_by_label("Select a.txt").check()
    folder_page.get_by_label("Select b.txt").check()
    folder_page.get_by_role("link", name="inner").click(button="right")
    expect(folder_page.get_by_role("menuitem", name="Rename")).to_be_visible()
    folder_page.keyboard.press("Escape")
    folder_page.get_by_role("link", name="b.txt").click(button="right")
    folder_page.get_by_role("menuitem", name="Delete").click()
    expect_text(folder_page, "Deleted 2 items.")
    assert file_sizes(client, folder).keys() == set(TREE[2:])


def test_dragging_a_file_onto_a_folder_moves_it(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    name = folder_page.get_by_role("link", name="a.txt")
    name.drag_to(folder_page.get_by_role("link", name="inner"))
    expect_text(folder_page, "Moved a.txt to inner.")
    assert file_sizes(client, folder).keys() == {"inner/a.txt", *TREE[1:]}


def test_a_new_folder_is_opened(folder_page: Page, folder: str) -> None:
    press(folder_page, "New folder")
    folder_page.get_by_label("Name").fill("for/you")
    press(folder_page, "Create")
    expect(folder_page.get_by_role("alert")).to_contain_text("cannot contain a slash")
    check_dialog(folder_page, "New folder")
    folder_page.get_by_label("Name").fill("100% for you?")
    press(folder_page, "Create")
    expect(
        folder_page.get_by_role("heading", name=f"Files in {folder}/100% for you?")
    ).to_be_attached()
    press(folder_page, "Undo")
    expect_text(folder_page, "3 items")


def test_files_and_folders_are_downloaded_by_the_browser_itself(folder_page: Page) -> None:
    with folder_page.expect_download() as one:
        choose_row_action(folder_page, "a.txt", "Download")
    assert Path(one.value.path()).read_bytes() == b"a.txt"
    folder_page.get_by_label("Select a.txt").check()
    folder_page.get_by_label("Select inner").check()
    with folder_page.expect_download() as several:
        press(folder_page, "Download")
    with zipfile.ZipFile(io.BytesIO(Path(several.value.path()).read_bytes())) as archive:
        names = {name for name in archive.namelist() if not name.endswith("/")}
    assert names == {"a.txt", "inner/c.txt", "inner/deep/d.txt"}


def test_folder_is_restored_from_a_snapshot(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    made = client.post("/versions/snapshots", json={"name": "with inner"}).raise_for_status()
    delete(client, f"{folder}/inner")
    navigate(folder_page, f"files{folder}?at={made.json()['id']}")
    expect_text(folder_page, containing("Viewing snapshot"))
    check_layout(folder_page, "files-snapshot")
    choose_row_action(folder_page, "inner", "Restore")
    expect_text(folder_page, "Restored inner from the snapshot.")
    assert file_sizes(client, folder).keys() == set(TREE)
    folder_page.get_by_role("link", name="Back to current files").click()
    expect(folder_page.get_by_role("link", name="inner")).to_be_visible()


def test_copied_link_opens_the_same_file(folder_page: Page) -> None:
    folder_page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    choose_row_action(folder_page, "a.txt", "Copy link")
    expect_text(folder_page, containing("Link copied."))
    link = folder_page.evaluate("navigator.clipboard.readText()")
    navigate(folder_page, "files")
    folder_page.goto(link)
    expect(folder_page.get_by_role("region", name="File contents")).to_have_text("a.txt")


def test_connect_dialog_shows_webdav_addresses_and_commands(
    page: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/Tom's (old)/a.txt", b"")
    navigate(page, f"files{folder}/Tom's (old)")
    url = f"{node.url}/dav{folder}/Tom's%20(old)/"
    press(page, "Connect")
    dialog = page.get_by_role("dialog", name="Connect with WebDAV")
    what = dialog.get_by_label("Address or command")
    expect(what).to_have_text(url)
    audit_accessibility(page, "files-connect")
    dialog.get_by_role("radio", name="Linux").check()
    expect(what).to_have_text(url.replace("http", "dav"))
    dialog.get_by_role("radio", name="rclone").check()
    expect(what).to_contain_text("vendor=owncloud")
    assert f"url={url}" in shlex.split(what.inner_text())
    dialog.get_by_role("link", name="create a key").click()
    expect(page.get_by_role("heading", name="API keys", level=1)).to_be_visible()


def test_holding_the_delete_key_deletes_only_one_file(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    folder_page.get_by_role("row").filter(has_text="a.txt").focus()
    folder_page.keyboard.down("Delete")
    expect(folder_page.get_by_role("row").filter(has_text="b.txt")).to_be_focused()
    with requests(folder_page) as requested:
        folder_page.keyboard.down("Delete")
        folder_page.keyboard.up("Delete")
        folder_page.evaluate("fetch('/console/session').then(() => {})")
    assert not [one for one in requested if one.method == "POST"]
    assert "b.txt" in file_sizes(client, folder)


def test_rename_error_is_shown_even_after_its_dialog_was_closed(
    folder_page: Page, browser_errors: PageErrors
) -> None:
    browser_errors.expect("409")
    held: list[Route] = []
    folder_page.route("**/a.txt", lambda route: held.append(route))  # noqa: PLW0108
    choose_row_action(folder_page, "a.txt", "Rename")
    folder_page.get_by_label("New name").fill("b.txt")
    press(folder_page, "Rename")
    folder_page.keyboard.press("Escape")
    expect(folder_page.get_by_role("dialog")).to_have_count(0)
    held[0].continue_()
    expect(folder_page.get_by_role("alert")).to_contain_text("b.txt")


def test_stale_listing_response_does_not_replace_a_newer_one(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    held: list[tuple[Route, APIResponse]] = []
    folder_page.route(
        f"**/files{folder}/?*", lambda route: held.append((route, route.fetch())), times=1
    )
    delete(client, f"{folder}/a.txt")
    wait_until(lambda: folder_page.title() and held)
    put(client, f"{folder}/new.txt", b"")
    expect(folder_page.get_by_role("link", name="new.txt")).to_be_visible()
    held[0][0].fulfill(response=held[0][1])
    await_responses(folder_page)
    assert folder_page.get_by_role("link", name="new.txt").count() == 1
