"""The Maintenance page: node health, maintenance tasks and their schedule."""

import httpx
from playwright.sync_api import Browser, Page, expect

from tests.support.console.actions import expect_text, open_and_wait_for_focus, press
from tests.support.console.browser import (
    audit_accessibility,
    check_dialog,
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess


def test_page_shows_node_status_and_verifies_files(page: Page) -> None:
    open_and_wait_for_focus(page, "upkeep")
    expect(page.get_by_role("heading", name="Snapshot retention")).to_be_visible()
    expect(page.get_by_text(containing("Free")).first).to_be_visible()
    press(page, "Verify: Verify all files")
    expect(page.get_by_role("cell", name="Done No damage found")).to_be_visible()
    audit_accessibility(page, "upkeep")


def test_freeing_space_shows_an_estimate_first(page: Page) -> None:
    open_and_wait_for_focus(page, "upkeep")
    press(page, "Estimate: Free up space")
    dialog = page.get_by_role("dialog", name="Free up space")
    expect(dialog.get_by_role("status")).not_to_be_empty()
    expect(dialog.get_by_role("button", name="Free up now")).to_be_disabled()
    expect(
        dialog.get_by_role("checkbox", name=containing("previous versions"))
    ).not_to_be_checked()
    check_layout(page, "upkeep-free")
    press(dialog, "Cancel")


def test_space_that_is_shared_with_synced_folders_is_shown_and_not_promised(
    page: Page, node: NodeProcess
) -> None:
    stats, estimate = node.get("/system/stats"), node.post("/system/gc?dry_run=true")
    stats["sizes"] |= {"chunk_bytes": 5 * 10**9, "cloned_bytes": 4 * 10**9}
    estimate |= {"reclaimed_bytes": 2 * 10**9, "has_clones": True}
    page.route("**/system/stats", lambda route: route.fulfill(json=stats))
    page.route("**/system/gc?*", lambda route: route.fulfill(json=estimate))
    navigate(page, "")
    expect_text(page, "5.0 GB, of which 4.0 GB is shared with synced folders")
    check_layout(page, "overview-shared")
    open_and_wait_for_focus(page, "upkeep")
    expect(page.locator(".facts")).to_contain_text("Shared with synced folders4.0 GB")
    check_layout(page, "upkeep-shared")
    press(page, "Estimate: Free up space")
    expect_text(page, "Up to 2.0 GB can be freed.")
    press(page, "Cancel")


def test_schedule_and_snapshot_retention_can_be_changed_by_keyboard(
    page: Page, client: httpx.Client
) -> None:
    open_and_wait_for_focus(page, "upkeep")
    page.get_by_role("button", name="Add").focus()
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog", name="Schedule a task")).to_be_visible()
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.keyboard.press("Enter")
    page.get_by_role("combobox", name="Task").select_option("snapshot")
    check_dialog(page, "Schedule a task")
    page.get_by_role("dialog").get_by_role("button", name="Add").focus()
    page.keyboard.press("Enter")
    table = page.get_by_role("region", name="Schedule")
    expect(table.get_by_role("cell", name=containing("Create snapshot Saves"))).to_be_visible()
    people = page.get_by_role("combobox", name="Manual snapshots")
    people.press("ArrowDown")  # an accidental key press would reduce retention to one month
    dialog = page.get_by_role("dialog", name="Keep snapshots for 1 month?")
    check_layout(page, "upkeep-shorter")
    press(dialog, "Cancel")
    expect(people).to_have_value("0")
    page.get_by_role("combobox", name="Automatic snapshots").select_option("3")
    press(page.get_by_role("dialog"), "Delete older snapshots")
    expect_text(page, "Saved for all nodes.")
    kept = client.get("/system/lifecycle").json()["snapshot_retention"]
    assert (kept["auto_months"], kept["manual_months"]) == (3, 0)


def test_schedule_uses_the_browser_time_zone(
    browser: Browser, node: NodeProcess, client: httpx.Client
) -> None:
    # This time zone is UTC+3, and was UTC+2 in past winters.
    with browser.new_context(locale="en-GB", timezone_id="Europe/Istanbul") as context:
        page = context.new_page()
        sign_in(page, node, place="upkeep")
        page.get_by_role("button", name="Add").click()
        page.get_by_role("combobox", name="Task").select_option("verify")
        page.get_by_role("combobox", name="When").select_option("Mondays")
        page.get_by_label("Time").fill("00:45")
        press(page.get_by_role("dialog"), "Add")
        expect_text(page, "Mondays at 00:45")
    assert "45 21 * * 0" in [one["schedule"] for one in client.get("/system/cron").json()["items"]]
