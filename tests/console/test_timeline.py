"""The timeline of a folder marks damage, and its button leads to a preview and a restore."""

import httpx
from playwright.sync_api import Locator, Page, expect

from tests.support.console.actions import choose_row_action, delete, expect_text, press, put, read
from tests.support.console.browser import audit_accessibility, containing, navigate


def entries(page: Page) -> Locator:
    return page.get_by_role("region", name="Timeline").get_by_role("listitem")


def test_damage_is_marked_previewed_and_undone(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str
) -> None:
    paths = [f"{folder}/docs/quarterly report {number}.txt" for number in range(12)]
    for path in paths:
        put(client, path, path.encode())
    for path in paths:
        put(ada, f"{path}.locked", b"unreadable")
        delete(ada, path)
    navigate(page, f"files{folder}")
    choose_row_action(page, "docs", "History")
    expect(entries(page)).to_have_count(2)
    burst, upload = entries(page).all()
    expect(burst).to_contain_text("12 modified, 12 renamed Possible damage")
    expect(burst).to_contain_text("Ada")
    expect(upload).to_contain_text("12 added")
    expect(upload.get_by_role("link")).to_have_count(0)
    audit_accessibility(page, "history-timeline")
    burst.get_by_role("link", name=containing("Restore to before this")).click()
    expect(page.get_by_role("listitem").filter(has_text="will be restored")).to_have_count(12)
    assert read(client, paths[0]) is None
    press(page, "Restore this state")
    expect_text(page, containing("Restored docs as it was"))
    assert [read(client, path) for path in paths] == [path.encode() for path in paths]
    assert read(client, f"{paths[0]}.locked") is None
    page.get_by_role("link", name="Timeline").click()
    expect(entries(page).first).to_contain_text("12 restored")
    expect(entries(page).first).not_to_contain_text("damage")


def test_earlier_changes_are_shown_on_request(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str
) -> None:
    for number in range(22):
        put((client, ada)[number % 2], f"{folder}/{number}.txt", b"new")
    navigate(page, f"history{folder}?timeline")
    expect(entries(page)).to_have_count(20)
    press(page, "Show earlier changes")
    expect(entries(page)).to_have_count(22)
    expect(page.get_by_role("button", name="Show earlier changes")).to_have_count(0)


def test_a_time_before_the_first_upload_offers_no_restore(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/plan.txt", b"first")
    navigate(page, f"history{folder}?timeline")
    page.get_by_role("link", name="Choose a time").click()
    expect(page.get_by_role("heading", name="No files yet")).to_be_visible()
    expect(page.get_by_role("button", name="Restore this state")).to_have_count(0)
    page.get_by_role("link", name="Show the earliest state").click()
    expect(page.get_by_role("heading", name="Nothing to restore")).to_be_visible()


def test_a_restore_that_leaves_a_file_out_says_so(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/plan.txt", b"good")
    put(ada, f"{folder}/plan.txt", b"bad")
    navigate(page, f"history{folder}?timeline")
    entries(page).first.get_by_role("link").click()
    expect(page.get_by_role("heading", name="Changes to apply")).to_be_visible()
    result = {"changed": 1, "unknown": [f"{folder}/lost.txt"], "stays": 1, "before": None}
    page.route("**/versions/restore/**", lambda route: route.fulfill(json=result), times=1)
    press(page, "Restore this state")
    expect_text(page, "Partially restored: 1 change. Could not restore lost.txt.")
