"""The layout check itself, and the screens that no other test passes to it."""

from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Page, expect

from tests.support.console.actions import (
    choose_row_action,
    create_conflict,
    expect_text,
    press,
    put,
)
from tests.support.console.browser import (
    PHONE,
    PageErrors,
    check_dialog,
    check_layout,
    containing,
    navigate,
)
from tests.support.nodes.processes import NodeProcess
from tests.support.pictures import blank_png

LONG_NAME = "Minutes_of_the_annual_general_meeting_of_the_allotment_society_2026"


@pytest.mark.parametrize(
    ("html", "fault"),
    [
        ('<button style="position: fixed; bottom: -10px">Save</button>', "cut off"),
        ('<p style="height: 9px; overflow: hidden"><button>Save</button></p>', "cut off"),
        ('<dialog open style="width: 9em; overflow: auto"><p style="width: 20em">Save', "cut off"),
        ('<button>Save</button><p style="position: fixed; inset: 0; margin: 0"></p>', "covered"),
    ],
)
def test_layout_check_reports_what_is_cut_off_or_covered(
    signed_out: Page, html: str, fault: str
) -> None:
    page = signed_out.context.new_page()
    page.set_content(f"<!doctype html>{html}")
    with pytest.raises(AssertionError, match=f"Save is {fault}"):
        check_layout(page, "faulty")


def test_file_menu_and_dialogs_fit_a_long_name(
    page: Page, client: httpx.Client, folder: str, tmp_path: Path
) -> None:
    name = f"{LONG_NAME}.txt"
    put(client, f"{folder}/{LONG_NAME}/{name}", b"theirs")
    navigate(page, f"files{folder}/{LONG_NAME}")
    page.set_viewport_size(PHONE)  # a menu is placed when it opens
    press(page, f"More actions for {name}")
    expect(page.get_by_role("menu")).to_be_in_viewport(ratio=1)
    page.get_by_role("menuitem", name="Move").click()
    check_dialog(page, containing("Move Minutes"))
    press(page, "Cancel")
    (tmp_path / name).write_bytes(b"mine")
    with page.expect_file_chooser() as chooser:
        press(page, "Upload")
        page.get_by_role("menuitem", name="Files").click()
    chooser.value.set_files(tmp_path / name)
    check_dialog(page, containing("already exists"))


def test_pages_fit_a_long_name(page: Page, client: httpx.Client, folder: str) -> None:
    inner, name = f"{folder}/{LONG_NAME}", f"{LONG_NAME}.txt"
    put(client, f"{inner}/{name}", b"Present: all")
    link = client.post("/auth/keys", json={"public_link": {"path": inner}}).raise_for_status()
    places = {
        "preview": (f"files{inner}?show={name}", "Present: all"),
        "history": (f"history{inner}/{name}", "Current"),
        "activity": (f"activity{inner}", name),
        "sharing": ("sharing", LONG_NAME),
        "overview": ("", LONG_NAME),
    }
    for screen, (place, text) in places.items():
        navigate(page, place)
        expect(page.locator("#main")).to_contain_text(text)
        check_layout(page, f"long-name-{screen}")
    visitor = page.context.new_page()
    for screen, path in (("folder", ""), ("file", f"/{name}")):
        visitor.goto(link.json()["url"] + path)
        expect(visitor.locator("#main")).to_contain_text(name)
        check_layout(visitor, f"long-name-public-{screen}")
    client.delete(f"/auth/keys/{link.json()['key_id']}").raise_for_status()


def test_search_results_show_their_folders_on_a_phone(
    page: Page, client: httpx.Client, folder: str
) -> None:
    for year in ("2025", "2026"):
        put(client, f"{folder}/{year}/receipts.pdf", b"%PDF")
    page.set_viewport_size(PHONE)
    navigate(page, "files?find=receipts")
    for year in ("2025", "2026"):
        expect_text(page, f"{folder}/{year}")
    check_layout(page, "files-found-folders")


@pytest.mark.usefixtures("no_conflicts")
def test_conflict_of_images_fits(page: Page, client: httpx.Client, folder: str) -> None:
    path = f"{folder}/{LONG_NAME}.png"
    create_conflict(client, path, blank_png(800), blank_png(1200), base=None)
    navigate(page, f"conflicts{path}")
    expect(page.get_by_role("img", name=containing(LONG_NAME))).to_have_count(2)
    check_layout(page, "conflict-images")
    page.get_by_role("button", name="Keep both files").click()
    expect_text(page, "No conflicts")


def test_folder_pickers_and_the_removal_of_a_user_fit(page: Page, client: httpx.Client) -> None:
    navigate(page, "history")
    press(page, "Restore a folder")
    check_dialog(page, "Select a folder")
    client.post("/system/users", json={"username": "leaver"}).raise_for_status()
    navigate(page, "access")
    choose_row_action(page, "leaver", "Remove")
    check_dialog(page, "Remove leaver?")
    press(page.get_by_role("dialog"), "Remove")
    press(page, "New key")
    press(page, "Add folder")
    expect(page.get_by_role("dialog", name="Select a folder")).to_contain_text("Photos")
    check_layout(page, "access-folder-picker")


def test_pages_for_visitors_fit(
    signed_out: Page, node: NodeProcess, browser_errors: PageErrors
) -> None:
    browser_errors.expect("404")
    signed_out.goto(f"{node.url}/s/{'a' * 22}")
    expect(signed_out.get_by_role("heading")).to_be_visible()
    check_layout(signed_out, "public-link-unknown")
    signed_out.goto(f"{node.url}/console/api.html")
    expect(signed_out.get_by_role("heading", name="Schemas")).to_be_visible()
    # The sections are alike, and checking hundreds of them would take minutes.
    signed_out.locator("section").evaluate_all("all => all.slice(4).map((one) => one.remove())")
    check_layout(signed_out, "reference")
