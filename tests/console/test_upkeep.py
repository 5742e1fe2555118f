"""A node says how it is, and does what it is asked to."""

import httpx
from playwright.sync_api import Page, expect

from tests.console.conftest import arrive, press, says
from tests.support.browser import audit


def test_the_node_tells_how_it_is_and_checks_its_files(page: Page) -> None:
    arrive(page, "upkeep")
    expect(page.get_by_role("heading", name="How long the past is kept")).to_be_visible()
    expect(page.get_by_text("Free", exact=False).first).to_be_visible()
    press(page, "Check: Check every file")
    expect(page.get_by_role("cell", name="Everything is sound")).to_be_visible()
    audit(page, "upkeep")


def test_space_is_freed_after_saying_how_much(page: Page) -> None:
    arrive(page, "upkeep")
    press(page, "See how much: Free space")
    dialog = page.get_by_role("dialog", name="Free space")
    expect(dialog.get_by_role("status")).not_to_be_empty()
    expect(dialog.get_by_role("button", name="Free it")).to_be_disabled()
    press(dialog, "Cancel")


def test_the_timetable_and_how_long_snapshots_stay_are_changed_by_keyboard(
    page: Page, client: httpx.Client
) -> None:
    arrive(page, "upkeep")
    page.get_by_role("button", name="Add", exact=True).focus()
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog", name="By the clock")).to_be_visible()
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.keyboard.press("Enter")
    page.get_by_role("combobox", name="What").select_option("snapshot")
    page.get_by_role("dialog").get_by_role("button", name="Add").focus()
    page.keyboard.press("Enter")
    table = page.get_by_role("region", name="Timetable")
    expect(table.get_by_role("cell", name="Take a snapshot Keeps")).to_be_visible()
    page.get_by_role("combobox", name="Automatic snapshots").select_option("3")
    says(page, "Saved, for all nodes.")
    kept = client.get("/system/lifecycle").json()["snapshot_retention"]
    assert kept["auto_months"] == 3
