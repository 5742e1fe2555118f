"""The console shows a rename as a rename, and not as a deletion."""

import httpx
from playwright.sync_api import Page, expect

from tests.support.console.actions import expect_text, press, put
from tests.support.console.browser import navigate


def test_a_rename_is_one_line_of_the_latest_changes_and_not_in_the_trash(
    page: Page, client: httpx.Client
) -> None:
    put(client, "/renaming/drafts/a.txt", b"a")
    client.patch("/files/renaming/drafts", json={"to": "/renaming/final"}).raise_for_status()
    navigate(page, "")
    lines = page.locator(".feed li")
    expect(lines.first).to_contain_text("final")
    expect(lines.first).to_contain_text("renamed from drafts")
    expect(lines.filter(has_text="deleted from /renaming")).to_have_count(0)
    navigate(page, "files/renaming")
    press(page, "Trash and versions")
    page.get_by_role("menuitem", name="Trash").click()
    expect_text(page, "No deleted files in this folder.")
