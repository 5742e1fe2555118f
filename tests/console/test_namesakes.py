"""The console never signs a new person in to the account of a namesake."""

import httpx
from playwright.sync_api import Page

from tests.support.console.actions import expect_text, press, put
from tests.support.console.browser import PageErrors, check_dialog, containing, navigate


def test_add_person_refuses_a_taken_name_and_asks_about_a_guest(
    page: Page, client: httpx.Client, browser_errors: PageErrors
) -> None:
    browser_errors.expect("409")
    client.post("/invitations", json={"person": "Anna", "sign_in": True}).raise_for_status()
    client.post("/system/users", json={"username": "Gran"}).raise_for_status()
    for content in (b"a draft", b"the result"):
        put(client, "/Anna/review.txt", content)
    navigate(page, "sharing")
    expect_text(page, containing("in earlier versions and deleted files"))
    press(page, "Add person")
    page.get_by_role("textbox", name="Name").fill("anna")
    press(page, "Add")
    expect_text(page, containing("Anna exists already"))
    page.get_by_role("textbox", name="Name").fill("Gran")
    press(page, "Add")
    press(page, "Same person")
    expect_text(page, containing("the existing account of Gran"))
    check_dialog(page, "Sign-in code for Gran")
