"""The permissions of a person take only what they name, or say what else they take."""

import httpx
from playwright.sync_api import Page, expect

from tests.support.console.actions import choose_row_action, expect_text, press
from tests.support.console.browser import containing, navigate


def set_photos(page: Page, level: str) -> None:
    choose_row_action(page, "kimi", "Edit permissions")
    page.get_by_label("Replace with new permissions").check()
    press(page, "Add folder")
    picker = page.get_by_role("dialog", name="Select a folder")
    press(picker, "Photos")
    expect(picker.get_by_role("button", name="2026")).to_be_visible()
    press(picker, "Select this folder")
    page.get_by_role("combobox", name="Permissions for /Photos").select_option(level)
    press(page, "Save")
    expect(page.get_by_role("dialog")).to_be_hidden()


def test_a_denial_keeps_shares_and_a_grant_names_those_it_takes(
    page: Page, client: httpx.Client
) -> None:
    user = client.post("/system/users", json={"username": "kimi"}).json()
    client.post("/auth/shares", json={"path": "/notes", "person": "kimi"}).raise_for_status()
    navigate(page, "sharing")
    set_photos(page, "none")
    expect_text(page, containing("The change applies to all keys of kimi"))
    set_photos(page, "read")
    expect_text(page, containing("kimi lost some or all access to /notes"))
    client.delete(f"/system/users/{user['user_id']}").raise_for_status()
