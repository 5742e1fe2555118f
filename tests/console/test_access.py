"""The Access page: permissions, API keys, users and device invitations."""

import re

import httpx
from playwright.sync_api import Page, Route, expect

from tests.support.console.actions import (
    choose_row_action,
    expect_text,
    open_and_wait_for_focus,
    press,
)
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    check_dialog,
    check_layout,
    containing,
    navigate,
    patched_browser,
)
from tests.support.nodes.processes import NodeProcess, wait_until


def choose_photos(page: Page) -> None:
    """Limit the new key or user to reading and adding files in /Photos."""
    press(page, "Add folder")
    picker = page.get_by_role("dialog", name="Select a folder")
    press(picker, "Photos")
    expect(picker.get_by_role("button", name="2026")).to_be_visible()
    press(picker, "Select this folder")
    page.get_by_role("combobox", name="Permissions for /Photos").select_option("add")


def choose_all_files(page: Page) -> None:
    press(page, "Add folder")
    press(page, "Select this folder")


def test_new_key_dialog_shows_permissions_and_usage_instructions(
    page: Page, node: NodeProcess
) -> None:
    navigate(page, "access")
    press(page, "New key")
    page.get_by_role("textbox", name="Key name").fill("<b>Drone</b> pictures")
    choose_photos(page)
    expect_text(page, containing("Can read and add to Photos."))
    audit_accessibility(page, "access-new-key")
    press(page, "Create key")
    ready = page.get_by_role("dialog", name="The key “<b>Drone</b> pictures” is ready")
    key = ready.get_by_label("New API key").inner_text()
    link = ready.get_by_label("Sign-in link")
    expect(link).to_contain_text("#sign-in=")
    ready.get_by_text("Files visible to this key").click()
    expect(ready.get_by_role("button", name="Photos")).to_be_visible()
    expect(ready.get_by_text(containing("notes"))).to_have_count(0)
    audit_accessibility(page, "access-key-ready")
    ready.get_by_role("radio", name="From a program").check()
    expect(ready.get_by_label("Example request")).to_contain_text(f"{node.url}/files/Photos/")
    press(ready, "I have saved the key")
    expect(page.get_by_role("row", name=containing("Drone"))).to_contain_text(
        "Read and add to Photos"
    )
    audit_accessibility(page, "access")
    with node.client(key) as owner:
        assert [one["name"] for one in owner.get("/files").json()["items"]] == ["Photos"]


def test_key_is_created_by_keyboard_and_clicking_outside_does_not_close_dialogs(
    page: Page,
) -> None:
    open_and_wait_for_focus(page, "access")
    page.get_by_role("button", name="New key").press("Enter")
    purpose = page.get_by_role("textbox", name="Key name")
    expect(purpose).to_be_focused()
    page.keyboard.type("Typed")
    page.mouse.click(5, 5)
    expect(purpose).to_have_value("Typed")
    choose_all_files(page)
    purpose.press("Enter")
    ready = page.get_by_role("dialog", name="The key “Typed” is ready")
    expect(ready).to_be_visible()
    page.mouse.click(5, 5)
    expect(ready.get_by_label("New API key")).to_be_visible()
    page.keyboard.press("Escape")
    expect(ready).to_have_count(0)
    expect(page.get_by_role("row", name=containing("Typed"))).to_contain_text("Read all files")


def test_a_key_is_renamed_limited_and_revoked(
    page: Page, node: NodeProcess, client: httpx.Client
) -> None:
    made = client.post("/auth/keys", json={"label": "Old name"}).json()
    navigate(page, "access")
    choose_row_action(page, "Old name", "Edit")
    page.get_by_role("textbox", name="Key name").fill("New name")
    page.get_by_role("checkbox", name="Replace with new permissions").check()
    choose_all_files(page)
    check_layout(page, "access-edit-key")
    press(page, "Save")
    row = page.get_by_role("row", name=containing("New name"))
    expect(row).to_contain_text("Read all files")
    press(row, "More actions for New name")
    page.get_by_role("menuitem", name="Revoke").click()
    check_dialog(page, "Revoke “New name”?")
    press(page.get_by_role("dialog"), "Revoke")
    expect(row).to_have_count(0)
    with node.client(made["key"]) as gone:
        assert gone.get("/files").status_code == 401


def test_user_is_added_with_a_key_and_suspended(page: Page, node: NodeProcess) -> None:
    navigate(page, "access")
    press(page, "Add user")
    page.get_by_role("textbox", name="Name").fill("priya")
    choose_photos(page)
    check_layout(page, "access-add-user")
    press(page, "Add user and create key")
    expect(
        page.get_by_role("checkbox", name=containing("Same permissions as priya"))
    ).to_be_checked()
    page.get_by_role("textbox", name="Key name").fill("Priya's phone")
    press(page, "Create key")
    key = page.get_by_label("New API key").inner_text()
    press(page, "I have saved the key")
    expect_text(page, "Same permissions as priya: read and add to Photos")
    check_layout(page, "access-people")
    page.get_by_role("button", name="More actions for priya").click()
    page.get_by_role("menuitem", name="Suspend").click()
    expect_text(page, containing("All keys of priya are suspended"))
    expect(page.get_by_text("suspended")).to_be_visible()
    with node.client(key) as locked:
        assert locked.get("/files").status_code == 401


def test_new_user_can_be_created_in_the_new_key_dialog(page: Page, signed_out: Page) -> None:
    navigate(page, "access")
    press(page, "New key")
    page.get_by_role("textbox", name="Key name").fill("Office computer")
    page.get_by_role("combobox", name="User").select_option("New user")
    page.get_by_role("textbox", name="Username").fill("noor")
    choose_photos(page)
    audit_accessibility(page, "access-somebody-new")
    press(page, "Create key")
    ready = page.get_by_role("dialog", name="The key “Office computer” is ready")
    expect_text(ready, containing("works only on this machine"))
    link = ready.get_by_label("Sign-in link").inner_text()
    signed_out.goto(link)
    expect_text(signed_out, "noor")
    expect(signed_out.get_by_text("Photos").first).to_be_visible()
    expect(signed_out.get_by_role("link", name="Server")).to_have_count(0)


def test_key_can_be_copied_without_the_clipboard_api(page: Page) -> None:
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    navigate(page, "access")
    press(page, "New key")
    page.get_by_role("textbox", name="Key name").fill("Copied")
    choose_all_files(page)
    no_clipboard = """() => {
        Object.defineProperty(navigator, "clipboard", { value: undefined, configurable: true });
        return () => delete navigator.clipboard;
    }"""
    with patched_browser(page, no_clipboard):
        press(page, "Create key")
        ready = page.get_by_role("dialog", name="The key “Copied” is ready")
        ready.get_by_role("button", name="Copy").first.click()
        expect(ready.get_by_role("button", name="Copied").first).to_be_visible()
    copied = page.evaluate("navigator.clipboard.readText()")
    assert copied == ready.get_by_label("New API key").inner_text()


def test_device_is_added_with_an_invitation_code(
    page: Page, signed_out: Page, node: NodeProcess
) -> None:
    navigate(page, "devices")
    press(page, "Add device")
    dialog = page.get_by_role("dialog", name="Add device")
    press(dialog, "Photos")
    expect(dialog.get_by_role("button", name="2026")).to_be_visible()
    dialog.get_by_label("Access level").select_option("read")
    audit_accessibility(page, "device-folder")
    press(dialog, "Create code")
    command = dialog.get_by_label("Command to run").inner_text()
    expect(dialog.get_by_role("img", name="QR code for a phone")).to_be_visible()
    audit_accessibility(page, "device-code")
    found = re.fullmatch(r"aeorsync accept \S+ (\d+-\w+-\w+) ~/Photos", command)
    assert found
    signed_out.goto(f"{node.url}/console/#sign-in={found[1]}")
    expect(signed_out.get_by_text("Photos").first).to_be_visible()
    expect(signed_out.get_by_text("notes")).to_have_count(0)
    expect(dialog).to_be_hidden()
    device = page.get_by_role("listitem", name="Chrome on Linux")
    expect(device).to_contain_text(re.compile("/Photos.*read only"))


def test_invitation_code_is_accepted_in_the_sign_in_key_field(
    signed_out: Page, node: NodeProcess, client: httpx.Client, browser_errors: PageErrors
) -> None:
    browser_errors.expect("40[01]")
    code = client.post("/invitations", json={"path": "/notes"}).json()["code"]
    signed_out.goto(f"{node.url}/console/")
    field = signed_out.get_by_label("Key or invitation code")
    field.fill("1-rivr-lamp")
    press(signed_out, "Continue")
    expect_text(signed_out, containing("Did you mean river?"))
    field.fill(code)
    press(signed_out, "Continue")
    expect(signed_out.get_by_role("link", name=containing("ideas.md"))).to_have_count(0)
    expect(signed_out.get_by_text("notes").first).to_be_visible()


def test_custom_rules_are_preserved_when_permissions_are_saved_unchanged(
    page: Page, client: httpx.Client
) -> None:
    person = {"username": "omar", "rules": [{"/notes/*.md": "-r------"}]}
    client.post("/system/users", json=person).raise_for_status()
    navigate(page, "access")
    choose_row_action(page, "omar", "Edit permissions")
    expect_text(page.get_by_role("dialog"), "Current permissions: read notes/*.md.")
    check_layout(page, "access-other-rules")
    press(page, "Save")
    expect(page.get_by_role("dialog")).to_be_hidden()
    users = client.get("/system/users").json()["items"]
    (rules,) = [one["rules"] for one in users if one["username"] == "omar"]
    assert rules == [{"glob": "/notes/*.md", "permitted": "-r------"}]


def test_double_click_creates_one_invitation_and_closed_dialog_does_not_poll(page: Page) -> None:
    held: list[Route] = []
    page.route("**/invitations", lambda route: held.append(route))  # noqa: PLW0108
    navigate(page, "devices")
    press(page, "Add device")
    page.get_by_role("checkbox", name="Give access to all files, in every folder").check()
    page.get_by_role("button", name="Create code").dblclick()
    wait_until(lambda: page.title() and held)
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_have_count(0)
    count_timers = """() => {
        const { setInterval } = window;
        window.timers = 0;
        window.setInterval = () => timers++;
        return () => Object.assign(window, { setInterval });
    }"""
    with patched_browser(page, count_timers):
        held[0].continue_()
        wait_until(lambda: page.evaluate("!pendingRequests") or len(held) > 1)
        assert (len(held), page.evaluate("timers")) == (1, 0)
