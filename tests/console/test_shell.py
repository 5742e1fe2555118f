"""Behavior common to all pages: sign-in, navigation and recovery from node restarts."""

import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Locator, Page, expect

from tests.support.console.actions import expect_text, press, put
from tests.support.console.browser import (
    PHONE,
    PageErrors,
    audit_accessibility,
    check_dialog,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess, wait_until

PAGES = {
    "Files": {},
    "Activity": {},
    "Sharing": {},
    "Devices": {},
    "Settings": {"API keys": "API keys", "General": "Settings"},
    "Server": {name: name for name in ("Nodes", "Snapshots", "Maintenance", "Overview")},
}
"""The sections of the navigation, with the title of each tab."""


@pytest.fixture
def killable_node(tmp_path: Path) -> Iterator[NodeProcess]:
    """A node that the test may kill."""
    with NodeProcess(tmp_path / "mortal") as node:
        yield node


def expect_heading(page: Page, text: str) -> None:
    expect(page.get_by_role("heading", level=1)).to_have_text(text)


def test_user_signs_in_with_a_key_and_signs_out(
    signed_out: Page, node: NodeProcess, browser_errors: PageErrors
) -> None:
    browser_errors.expect("401")
    signed_out.goto(node.url)
    key = signed_out.get_by_label("Key or invitation code")
    expect(signed_out.get_by_label("Name")).to_be_focused()
    audit_accessibility(signed_out, "sign-in")
    key.fill("aeor_k_wrong")
    key.press("Enter")
    expect(signed_out.get_by_role("alert")).to_contain_text("key is invalid or has been revoked")
    key.fill(f"  {node.key} ")
    key.press("Enter")
    expect_heading(signed_out, "This is the only server. There is no backup.")
    press(signed_out, "Sign out")
    expect(key).to_be_visible()
    signed_out.reload()
    expect(key).to_be_visible()


def test_signing_out_opens_no_page_while_the_console_reloads(
    signed_out: Page, node: NodeProcess
) -> None:
    page, requested = signed_out, []
    sign_in(page, node, place="history")
    expect(page.get_by_role("heading", level=1)).to_be_visible()
    page.wait_for_timeout(500)

    def reload_slowly(route) -> None:
        page.wait_for_timeout(700)
        route.continue_()

    page.route("**/console/", reload_slowly, times=1)
    page.on("response", lambda response: requested.append(response.status))
    press(page, "Sign out")
    expect(page.get_by_label("Key or invitation code")).to_be_visible()
    assert 401 not in requested


def test_signing_out_stops_the_refreshes_that_are_due_while_the_console_reloads(
    signed_out: Page, node: NodeProcess, client: httpx.Client
) -> None:
    page, statuses = signed_out, []
    sign_in(page, node, place="history")
    expect(page.get_by_role("heading", level=1)).to_be_visible()

    def reload_after_the_refreshes(route) -> None:
        page.wait_for_timeout(3000)
        route.continue_()

    page.route("**/console/", reload_after_the_refreshes, times=1)
    page.on("response", lambda response: statuses.append(response.status))
    client.put("/files/before signing out.txt", content=b"new").raise_for_status()
    page.wait_for_timeout(200)
    press(page, "Sign out")
    expect(page.get_by_label("Key or invitation code")).to_be_visible(timeout=15_000)
    assert 401 not in statuses


def test_sign_in_link_works_once_and_is_removed_from_the_url(
    signed_out: Page, node: NodeProcess, client: httpx.Client, browser_errors: PageErrors
) -> None:
    browser_errors.expect("401")
    link = client.post("/console/links").raise_for_status().json()["url"]
    signed_out.goto(link)
    expect_heading(signed_out, "This is the only server. There is no backup.")
    expect(signed_out).to_have_url(f"{node.url}/console/")
    press(signed_out, "Sign out")
    expect(signed_out.get_by_label("Key or invitation code")).to_be_visible()
    signed_out.goto(link)
    expect(signed_out.get_by_role("alert")).to_contain_text(
        "This link has expired or was already used"
    )


def test_every_page_has_a_title_and_a_heading(page: Page) -> None:
    for name, tabs in PAGES.items():
        pages = page.get_by_role("navigation", name="Pages")
        pages.get_by_role("link", name=containing(name)).click()
        expect(page).to_have_title(re.compile(f"^{[name, *tabs.values()][-1]} · "))
        expect(page.get_by_role("heading", level=1)).to_be_visible()
        expect(pages.locator("[aria-current=page]")).to_contain_text(name)
        for tab, title in tabs.items():
            page.locator("#tabs").get_by_role("link", name=tab).click()
            expect(page).to_have_title(re.compile(f"^{title} · "))
            expect(page.get_by_role("heading", level=1)).to_be_visible()


def test_console_can_be_navigated_by_keyboard(page: Page) -> None:
    navigate(page, "")
    page.reload()
    expect_heading(page, "This is the only server. There is no backup.")
    page.keyboard.press("Tab")
    expect(page.get_by_role("link", name="Skip to content")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.get_by_role("main")).to_be_focused()
    expect(page).to_have_title(re.compile("Overview"))
    page.keyboard.press("Tab")
    expect(page.get_by_role("main").locator(":focus")).to_be_visible()
    page.get_by_role("link", name="Files").focus()
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", level=1)).to_be_focused()


def test_theme_follows_the_system_until_it_is_toggled(page: Page) -> None:
    scheme = "getComputedStyle(document.documentElement).colorScheme"
    page.emulate_media(color_scheme="dark")
    assert page.evaluate(scheme) == "dark"
    switch = page.get_by_role("button", name="Toggle theme")
    switch.click()
    assert page.evaluate(scheme) == "light"
    page.reload()
    assert page.evaluate(scheme) == "light"
    switch.click()
    page.emulate_media(color_scheme="light")
    assert page.evaluate(scheme) == "light"


def test_on_a_phone_the_other_pages_are_under_more(page: Page) -> None:
    page.set_viewport_size(PHONE)
    more = page.get_by_role("button", name="More")
    more.click()
    expect(page.get_by_role("menuitem", name="Settings")).to_be_focused()
    page.keyboard.press("Escape")
    expect(more).to_be_focused()
    more.click()
    page.get_by_role("menuitem", name="Settings").click()
    expect_heading(page, "Settings")


def test_node_restart_loads_the_pending_page_and_keeps_form_input(
    signed_out: Page, killable_node: NodeProcess, browser_errors: PageErrors
) -> None:
    browser_errors.expect("ERR_|503|502")
    sign_in(signed_out, killable_node)
    expect_heading(signed_out, "This is the only server. There is no backup.")
    away = signed_out.get_by_text(containing("The server is not responding"))
    killable_node.kill()
    expect(away).to_be_visible()
    signed_out.get_by_role("link", name="Nodes").click()
    killable_node.start()
    expect_text(signed_out, "Version")
    navigate(signed_out, "devices")
    address = open_address_form(signed_out)
    address.fill("https://files.example")
    expect(away).to_be_hidden()
    killable_node.kill()
    expect(away).to_be_visible()
    killable_node.start()
    expect(away).to_be_hidden()
    expect(address).to_have_value("https://files.example")
    with killable_node.client() as client:
        put(client, "/after.txt", b"x")
    signed_out.keyboard.press("Escape")
    signed_out.get_by_role("link", name="Server").click()
    expect(signed_out.get_by_role("link", name=containing("after.txt"))).to_be_visible()


def open_address_form(page: Page) -> Locator:
    """Open a dialog on the Devices page, and return its text field."""
    press(page, "Add address")
    return page.get_by_role("dialog", name="Add address").get_by_role("textbox")


def test_revoked_key_prompts_for_sign_in_and_keeps_form_input(
    signed_out: Page, node: NodeProcess, client: httpx.Client, browser_errors: PageErrors
) -> None:
    browser_errors.expect("401")
    made = client.post("/auth/keys/admin", json={"label": "Short"}).raise_for_status().json()
    sign_in(signed_out, node, made["api_key"], "devices")
    address = open_address_form(signed_out)
    address.fill("https://files.example")
    client.delete(f"/auth/keys/admin/{made['key_id']}").raise_for_status()
    again = signed_out.get_by_role("dialog", name="Sign in again")
    expect(again).to_be_visible()
    expect(address).to_have_value("https://files.example")
    check_dialog(signed_out, "Sign in again")
    again.get_by_label("Key or invitation code").fill(node.key or "")
    press(again, "Continue")
    expect(again).to_be_hidden()
    expect(signed_out.locator("#account")).to_contain_text("Full access")
    expect(address).to_have_value("https://files.example")


def test_signing_in_again_applies_to_all_windows(
    signed_out: Page, node: NodeProcess, browser_errors: PageErrors
) -> None:
    browser_errors.expect("401")
    sign_in(signed_out, node)
    other = signed_out.context.new_page()
    other.goto(f"{node.url}/console/#/devices")
    address = open_address_form(other)
    address.fill("https://files.example")
    press(signed_out, "Sign out")
    again = other.get_by_role("dialog", name="Sign in again")
    expect(again).to_be_visible()
    signed_out.get_by_label("Key or invitation code").fill(node.key or "")
    press(signed_out, "Continue")
    expect(again).to_be_hidden()
    expect(address).to_have_value("https://files.example")


def test_a_file_dropped_where_no_files_are_shown_does_not_leave_the_page(page: Page) -> None:
    drop = "document.body.dispatchEvent(new DragEvent('drop', {bubbles: true, cancelable: true}))"
    expect(page.get_by_role("heading", level=1)).to_be_visible()
    assert page.evaluate(drop) is False


def test_background_tab_closes_its_event_stream(page: Page, node: NodeProcess) -> None:
    """Browsers allow six connections per server, so six tabs would block every request."""
    tab = page.context.new_page()
    tab.add_init_script("""{
        Object.defineProperty(document, "hidden", { value: true });
        const later = setTimeout;
        window.setTimeout = (work, wait) => later(work, wait === 20_000 ? 300 : wait);
        window.EventSource = class extends EventSource {
            close = () => (super.close(), (window.isClosed = true));
        };
    }""")
    tab.goto(f"{node.url}/console/#/history")
    wait_until(lambda: tab.evaluate("window.isClosed"))


def test_failed_sign_out_on_a_phone_is_reported(page: Page, browser_errors: PageErrors) -> None:
    browser_errors.expect("ERR_FAILED")
    page.set_viewport_size(PHONE)
    page.route("**/console/session", lambda route: route.abort())
    page.get_by_role("button", name="More").click()
    page.get_by_role("menuitem", name="Sign out").click()
    expect(page.get_by_role("alert")).to_contain_text("the action may not have completed")
