"""The console explains private folders, asks for no passphrase and never modifies them."""

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Page, expect

from aeorsync.core.private import layout
from tests.support.console.actions import (
    choose_row_action,
    choose_uploads,
    create_conflict,
    delete,
    expect_text,
    file_sizes,
    press,
    put,
)
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    check_layout,
    containing,
    navigate,
)
from tests.support.nodes.processes import NodeProcess, wait_until

HEADING = "Private folder: 2 files, 3.0 kB"
TREE = {
    "diary": (layout.MARKER_CONTENT, layout.MARKER_TYPE),
    f"diary.private/{layout.KDF_FILE}": (b"{}", "application/json"),
    f"diary.private/{layout.IGNORE_FILE}": (b"*\n", "text/plain"),
    "diary.private/AAA": (bytes(1000), layout.SEALED_TYPE),
    "diary.private/BBB/CCC": (bytes(2000), layout.SEALED_TYPE),
    "plain.txt": (b"plain", "text/plain"),
}


@pytest.fixture(autouse=True)  # deleted only after the page has left it
def folder(client: httpx.Client, folder: str) -> Iterator[str]:
    """A folder that contains a private folder and an unencrypted file."""
    for name, (content, kind) in TREE.items():
        put(client, f"{folder}/own/{name}", content, **{"Content-Type": kind})
    yield f"{folder}/own"
    delete(client, folder)


@pytest.fixture
def folder_page(page: Page, folder: str) -> Page:
    navigate(page, f"files{folder}")
    expect(page.get_by_role("gridcell", name="Private folder")).to_be_visible()
    return page


def menu_item_labels(page: Page, name: str) -> list[str]:
    page.get_by_role("button", name=f"More actions for {name}").first.click()
    expect(page.get_by_role("menuitem", name="Open")).to_be_visible()
    return page.get_by_role("menuitem").all_inner_texts()


def test_marker_file_explains_the_private_folder_and_how_to_open_it(
    folder_page: Page, node: NodeProcess, folder: str
) -> None:
    check_layout(folder_page, "private-row")
    assert menu_item_labels(folder_page, "diary") == ["Open", "Download", "Copy link", "Delete"]
    folder_page.get_by_role("menuitem", name="Open").click()
    expect(folder_page.get_by_role("heading", name=HEADING)).to_be_visible()
    command = f"aeorsync sync ./diary {node.url}{folder}/diary --private"
    expect(folder_page.get_by_label("Command to run")).to_have_text(command)
    expect(folder_page.locator("input[type=password]:visible")).to_have_count(0)
    audit_accessibility(folder_page, "private-sign")


def test_encrypted_store_offers_no_changes_and_no_search(page: Page, folder: str) -> None:
    for place in "diary.private", "diary.private/BBB?show=CCC":
        navigate(page, f"files{folder}/{place}")
        expect(page.get_by_role("heading", name=HEADING)).to_be_visible()
        for name in "Upload", "New folder", "Trash and versions":
            expect(page.get_by_role("button", name=name)).to_have_count(0)
    audit_accessibility(page, "private-store")
    page.get_by_role("searchbox").fill("may")
    notice = page.get_by_role("status").filter(has_text="the server cannot search it")
    expect(notice).to_have_text(f"{folder}/diary is private, so the server cannot search it.")


def test_folder_url_of_the_marker_file_shows_the_private_folder(
    page: Page, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("40[04]")
    navigate(page, f"files{folder}/diary")
    expect(page.get_by_role("heading", name=HEADING)).to_be_visible()


@pytest.mark.parametrize("name", ["diary", "diary.private/a.txt"])
def test_upload_over_or_into_a_private_folder_is_refused(
    folder_page: Page, client: httpx.Client, folder: str, tmp_path: Path, name: str
) -> None:
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text("plain")
    choose_uploads(
        folder_page,
        "Files" if name == "diary" else "Upload folder",
        tmp_path / name.partition("/")[0],
    )
    expect(
        folder_page.get_by_text(containing(f"{folder}/diary is private and can be modified only"))
    ).to_be_visible()
    assert file_sizes(client, folder).keys() == TREE.keys()


def test_store_cannot_be_renamed_or_used_as_a_move_destination(
    folder_page: Page, client: httpx.Client, folder: str
) -> None:
    refused = folder_page.get_by_role("dialog").get_by_text(
        containing("is private and can be modified only")
    )
    choose_row_action(folder_page, "plain.txt", "Move")
    press(folder_page.get_by_role("dialog"), "diary.private")
    expect(folder_page.get_by_role("dialog").get_by_role("button", name="BBB")).to_be_visible()
    press(folder_page, "Move here")
    expect(refused).to_be_visible()
    folder_page.keyboard.press("Escape")
    choose_row_action(folder_page, "diary.private", "Rename")
    folder_page.get_by_label("New name").fill("other")
    folder_page.get_by_label("New name").press("Enter")
    expect(refused).to_be_visible()
    assert file_sizes(client, folder).keys() == TREE.keys()


def test_marker_file_and_store_are_deleted_and_restored_together(
    folder_page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("404.*kdf.json")
    menu_item_labels(folder_page, "diary")
    folder_page.get_by_role("menuitem", name="Delete").click()
    expect_text(folder_page, "Deleted diary.")
    assert file_sizes(client, folder).keys() == {"plain.txt"}
    press(folder_page, "Undo")
    wait_until(lambda: file_sizes(client, folder).keys() == TREE.keys())
    choose_row_action(folder_page, "diary.private", "Delete")
    wait_until(lambda: file_sizes(client, folder).keys() == {"plain.txt"})
    press(folder_page, "Trash and versions")
    folder_page.get_by_role("menuitem", name="Trash").click()
    press(folder_page.get_by_role("dialog"), "Restore diary.private")
    wait_until(lambda: file_sizes(client, folder).keys() == TREE.keys())


def test_snapshot_restore_reports_private_folders_as_unchanged(
    page: Page, client: httpx.Client, folder: str
) -> None:
    made = client.post("/versions/snapshots", json={"name": "before"}).json()
    for name in "plain.txt", "diary.private/AAA":
        delete(client, f"{folder}/{name}")
    navigate(page, f"files{folder.removesuffix('/own')}?at={made['id']}")
    choose_row_action(page, "own", "Restore")
    expect(
        page.get_by_text(containing(f"Private folders left unchanged: {folder}/diary.")).first
    ).to_be_visible()
    assert file_sizes(client, folder).keys() == TREE.keys() - {"diary.private/AAA"}
    press(page, "Undo")  # skipped files are not mistaken for someone else's change
    expect_text(page, "Reverted own.")


@pytest.mark.usefixtures("no_conflicts")
def test_conflict_in_a_private_folder_must_be_resolved_with_the_client(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/plain.txt")
    create_conflict(client, f"{folder}/diary.private/DDD")
    navigate(page, f"conflicts{folder}/diary.private/DDD")
    expect_text(page, containing("is private. Resolve this conflict with the aeorsync client"))
    expect(page.get_by_role("button", name=containing("Keep"))).to_have_count(0)
    page.get_by_role("checkbox", name="Select all").check()
    expect_text(page, "1 selected")  # the unencrypted file
    expect(page.get_by_role("checkbox", name="Select DDD")).not_to_be_checked()
    check_layout(page, "private-conflict")
