"""The Files page: renaming, moving, deleting and restoring, each with undo."""

import io
import shlex
import zipfile
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import APIResponse, Page, Route, expect

from tests.console.conftest import (
    act,
    delete,
    press,
    put,
    says,
    sizes,
)
from tests.support.browser import (
    Troubles,
    audit,
    go,
    look,
    requests,
)
from tests.support.nodes import NodeProcess, wait_until

TREE = ("a.txt", "b.txt", "inner/c.txt", "inner/deep/d.txt")


@pytest.fixture
def here(page: Page, client: httpx.Client, folder: str) -> Page:
    """The page of a folder with files and folders."""
    for name in TREE:
        put(client, f"{folder}/{name}", name.encode())
    go(page, f"files{folder}")
    expect(page.get_by_role("link", name="a.txt", exact=True)).to_be_visible()
    return page


def test_renamed_file_keeps_the_focus(here: Page) -> None:
    here.get_by_role("row").filter(has_text="a.txt").press("F2")
    here.keyboard.type("z")
    here.keyboard.press("Enter")
    expect(here.get_by_role("row").filter(has_text="z.txt")).to_be_focused()


def test_rename_rejects_an_existing_name_and_can_be_undone(
    here: Page, client: httpx.Client, folder: str, browser_errors: Troubles
) -> None:
    browser_errors.expect("409")
    act(here, "a.txt", "Rename")
    here.get_by_label("New name").fill("b.txt")
    press(here, "Rename")
    expect(here.get_by_role("alert")).to_contain_text("b.txt")
    here.get_by_label("New name").fill("z.txt")
    press(here, "Rename")
    expect(here.get_by_role("link", name="z.txt")).to_be_visible()
    press(here, "Undo")
    expect(here.get_by_role("link", name="a.txt")).to_be_visible()
    assert sizes(client, folder).keys() == set(TREE)


def test_delete_key_acts_on_the_focused_file_after_rows_are_inserted(
    here: Page, client: httpx.Client, folder: str
) -> None:
    here.get_by_role("row").filter(has_text="b.txt").focus()
    put(client, f"{folder}/aa.txt", b"of somebody else")
    expect(here.get_by_role("link", name="aa.txt")).to_be_visible()
    expect(here.get_by_role("row").filter(has_text="b.txt")).to_be_focused()
    here.keyboard.press("Delete")
    says(here, "Deleted b.txt.")
    assert sizes(client, folder).keys() == {"aa.txt", *TREE} - {"b.txt"}


def test_moving_several_files_can_be_undone(here: Page, client: httpx.Client, folder: str) -> None:
    here.get_by_label("Select a.txt").check()
    here.get_by_label("Select b.txt").check()
    press(here, "Move")
    dialog = here.get_by_role("dialog", name="Move 2 items")
    press(dialog, "inner")
    says(dialog, f"{folder}/inner")
    press(dialog, "Move here")
    says(here, "Moved 2 items to inner.")
    assert sizes(client, folder).keys() == {"inner/a.txt", "inner/b.txt", *TREE[2:]}
    expect(here.get_by_role("link", name="b.txt")).to_be_hidden()
    press(here, "Undo")
    expect(here.get_by_role("link", name="b.txt")).to_be_visible()
    assert sizes(client, folder).keys() == set(TREE)


def test_deleted_folder_is_restored_completely_by_undo_or_from_the_trash(
    here: Page, client: httpx.Client, folder: str
) -> None:
    act(here, "inner", "Delete")
    expect(here.get_by_role("link", name="inner")).to_be_hidden()
    press(here, "Undo")
    expect(here.get_by_role("link", name="inner")).to_be_visible()
    assert sizes(client, folder).keys() == set(TREE)
    act(here, "inner", "Delete")
    expect(here.get_by_role("link", name="inner")).to_be_hidden()
    press(here, "Trash and versions")
    here.get_by_role("menuitem", name="Trash").click()
    says(here, "folder with 2 files")
    look(here, "files-deleted")
    press(here, "Restore inner")
    says(here, "No deleted files in this folder.")
    assert sizes(client, folder).keys() == set(TREE)
    press(here.get_by_role("dialog"), "Undo")
    says(here, "folder with 2 files")
    assert sizes(client, folder).keys() == {"a.txt", "b.txt"}


def test_deletion_can_be_undone_once_after_a_reload(
    here: Page, client: httpx.Client, folder: str
) -> None:
    act(here, "a.txt", "Delete")
    says(here, "Deleted a.txt.")
    here.reload()
    press(here, "Undo")
    expect(here.get_by_role("link", name="a.txt", exact=True)).to_be_visible()
    assert sizes(client, folder).keys() == set(TREE)
    here.reload()
    expect(here.get_by_role("link", name="a.txt", exact=True)).to_be_visible()
    expect(here.get_by_role("button", name="Undo")).to_be_hidden()


def test_context_menu_applies_to_the_whole_selection(
    here: Page, client: httpx.Client, folder: str
) -> None:
    here.get_by_label("Select a.txt").check()
    here.get_by_label("Select b.txt").check()
    here.get_by_role("link", name="inner").click(button="right")
    expect(here.get_by_role("menuitem", name="Rename")).to_be_visible()
    here.keyboard.press("Escape")
    here.get_by_role("link", name="b.txt").click(button="right")
    here.get_by_role("menuitem", name="Delete").click()
    says(here, "Deleted 2 items.")
    assert sizes(client, folder).keys() == set(TREE[2:])


def test_dragging_a_file_onto_a_folder_moves_it(
    here: Page, client: httpx.Client, folder: str
) -> None:
    name = here.get_by_role("link", name="a.txt", exact=True)
    name.drag_to(here.get_by_role("link", name="inner"))
    says(here, "Moved a.txt to inner.")
    assert sizes(client, folder).keys() == {"inner/a.txt", *TREE[1:]}


def test_a_new_folder_is_opened(here: Page, folder: str) -> None:
    press(here, "New folder")
    here.get_by_label("Name", exact=True).fill("for/you")
    press(here, "Create")
    expect(here.get_by_role("alert")).to_contain_text("cannot contain a slash")
    here.get_by_label("Name", exact=True).fill("100% for you?")
    press(here, "Create")
    expect(here.get_by_role("heading", name=f"Files in {folder}/100% for you?")).to_be_attached()
    press(here, "Undo")
    says(here, "3 items")


def test_files_and_folders_are_downloaded_by_the_browser_itself(here: Page) -> None:
    with here.expect_download() as one:
        act(here, "a.txt", "Download")
    assert Path(one.value.path()).read_bytes() == b"a.txt"
    here.get_by_label("Select a.txt").check()
    here.get_by_label("Select inner").check()
    with here.expect_download() as several:
        press(here, "Download")
    with zipfile.ZipFile(io.BytesIO(Path(several.value.path()).read_bytes())) as archive:
        names = {name for name in archive.namelist() if not name.endswith("/")}
    assert names == {"a.txt", "inner/c.txt", "inner/deep/d.txt"}


def test_folder_is_restored_from_a_snapshot(here: Page, client: httpx.Client, folder: str) -> None:
    made = client.post("/versions/snapshots", json={"name": "with inner"}).raise_for_status()
    delete(client, f"{folder}/inner")
    go(here, f"files{folder}?at={made.json()['id']}")
    says(here, "Viewing snapshot")
    look(here, "files-snapshot")
    act(here, "inner", "Restore")
    says(here, "Restored inner from the snapshot.")
    assert sizes(client, folder).keys() == set(TREE)
    here.get_by_role("link", name="Back to current files").click()
    expect(here.get_by_role("link", name="inner")).to_be_visible()


def test_copied_link_opens_the_same_file(here: Page) -> None:
    here.context.grant_permissions(["clipboard-read", "clipboard-write"])
    act(here, "a.txt", "Copy link")
    says(here, "Link copied.")
    link = here.evaluate("navigator.clipboard.readText()")
    go(here, "files")
    here.goto(link)
    expect(here.get_by_role("region", name="File contents")).to_have_text("a.txt")


def test_connect_dialog_shows_webdav_addresses_and_commands(
    page: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/Tom's (old)/a.txt", b"")
    go(page, f"files{folder}/Tom's (old)")
    url = f"{node.url}/dav{folder}/Tom's%20(old)/"
    press(page, "Connect")
    dialog = page.get_by_role("dialog", name="Connect with WebDAV")
    what = dialog.get_by_label("Address or command")
    expect(what).to_have_text(url)
    audit(page, "files-connect")
    dialog.get_by_role("radio", name="Linux").check()
    expect(what).to_have_text(url.replace("http", "dav"))
    dialog.get_by_role("radio", name="rclone").check()
    expect(what).to_contain_text("vendor=owncloud")
    assert f"url={url}" in shlex.split(what.inner_text())
    dialog.get_by_role("link", name="create a key").click()
    expect(page.get_by_role("heading", name="Access")).to_be_visible()


def test_holding_the_delete_key_deletes_only_one_file(
    here: Page, client: httpx.Client, folder: str
) -> None:
    here.get_by_role("row").filter(has_text="a.txt").focus()
    here.keyboard.down("Delete")
    expect(here.get_by_role("row").filter(has_text="b.txt")).to_be_focused()
    with requests(here) as asked:
        here.keyboard.down("Delete")
        here.keyboard.up("Delete")
        here.evaluate("fetch('/console/session').then(() => {})")
    assert not [one for one in asked if one.method == "POST"]
    assert "b.txt" in sizes(client, folder)


def test_rename_error_is_shown_even_after_its_dialog_was_closed(
    here: Page, browser_errors: Troubles
) -> None:
    browser_errors.expect("409")
    held: list[Route] = []
    here.route("**/a.txt", lambda route: held.append(route))  # noqa: PLW0108
    act(here, "a.txt", "Rename")
    here.get_by_label("New name").fill("b.txt")
    press(here, "Rename")
    here.keyboard.press("Escape")
    expect(here.get_by_role("dialog")).to_have_count(0)
    held[0].continue_()
    expect(here.get_by_role("alert")).to_contain_text("b.txt")


def test_stale_listing_response_does_not_replace_a_newer_one(
    here: Page, client: httpx.Client, folder: str
) -> None:
    held: list[tuple[Route, APIResponse]] = []
    here.route(f"**/files{folder}/?*", lambda way: held.append((way, way.fetch())), times=1)
    delete(client, f"{folder}/a.txt")
    wait_until(lambda: here.title() and held)
    put(client, f"{folder}/new.txt", b"")
    expect(here.get_by_role("link", name="new.txt")).to_be_visible()
    with here.expect_event("requestfinished", lambda one: one == held[0][0].request):
        held[0][0].fulfill(response=held[0][1])
    here.evaluate("new Promise((go) => setTimeout(() => requestAnimationFrame(go), 100))")
    assert here.get_by_role("link", name="new.txt").count() == 1
