"""The badge for what needs attention, and the page that lists the entries."""

import re
from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import Locator, Page, expect

from tests.support.console.actions import expect_text, open_and_wait_for_focus, press, put
from tests.support.console.browser import (
    PHONE,
    PageErrors,
    audit_accessibility,
    await_responses,
    check_dialog,
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess


def attention_link(page: Page) -> Locator:
    pages = page.get_by_role("navigation", name="Pages")
    return pages.get_by_role("link", name=re.compile("^Attention"))


def suspend_a_link(client: httpx.Client, path: str) -> None:
    """Replace a file that has a public link."""
    put(client, path, b"Miller")
    client.post("/auth/keys", json={"public_link": {"path": path}}).raise_for_status()
    client.delete(f"/files{path}").raise_for_status()
    put(client, path, b"Novak")


@pytest.fixture
def old_backup(node: NodeProcess) -> Iterator[None]:
    record = node.data / "backup.json"
    record.write_text('{"destination": "/mnt/<b>usb", "good_ms": 1700000000000}')
    yield
    record.unlink(missing_ok=True)


@pytest.mark.usefixtures("old_backup")
def test_an_old_backup_is_shown_on_other_pages_until_it_is_fixed(
    page: Page, node: NodeProcess
) -> None:
    navigate(page, "files")
    page.reload()
    expect(attention_link(page)).to_have_accessible_name("Attention 1")
    expect_text(page, "readme.txt")
    check_layout(page, "attention-badge")
    page.set_viewport_size(PHONE)
    attention_link(page).click()
    expect_text(page, containing("over two days old"))
    expect(page.get_by_label("Command")).to_contain_text("aeorsync backup run '/mnt/<b>usb'")
    audit_accessibility(page, "attention-backup")
    (node.data / "backup.json").unlink()
    press(page, "Check again")
    expect_text(page, "Nothing needs attention")
    open_and_wait_for_focus(page, "devices")
    expect(attention_link(page)).to_have_count(0)


def test_suspended_access_is_announced_explained_and_resumed_with_one_click(
    page: Page, client: httpx.Client, folder: str
) -> None:
    path = f"{folder}/<b>invoice.txt"
    navigate(page, "devices")
    suspend_a_link(client, path)
    attention_link(page).click()
    row = page.get_by_role("listitem").filter(has_text=f"{path} is not the file or folder")
    expect(row).to_be_visible()
    check_layout(page, "attention-suspended")
    press(row, "Resume")
    expect_text(page, "Nothing needs attention")
    expect(row).to_have_count(0)
    assert client.get("/auth/suspensions").json()["suspensions"] == []


def test_the_owner_hides_the_new_paths_of_a_vanished_item_while_resuming(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("409")
    hidden, moved = f"{folder}/hr", f"{folder}/<b>people and their contracts of the last years"
    put(client, f"{hidden}/pay", b"pay")
    put(client, f"{folder}/menu", b"soup")
    rules = [{hidden: "--------"}, {f"{hidden}/**": "--------"}, {f"{folder}/**": "-r--l---"}]
    made = client.post("/auth/keys", json={"label": "Eve", "rules": rules, "follow": [hidden]})
    as_eve = {"Authorization": f"Bearer {made.json()['key']}"}

    def report() -> None:
        client.post("/sync/vanished", json={"items": {hidden: 0}}).raise_for_status()

    report()
    put(client, f"{moved}/pay", b"pay")
    put(client, f"{folder}/note", b"note")
    put(client, f"{folder}/gone", b"pay")
    client.delete(f"/files{folder}/gone").raise_for_status()
    navigate(page, "attention")
    expect_text(page, containing("may have been uploaded under another name"))
    press(page, "Review")
    check_dialog(page, "Key Eve")
    page.get_by_role("checkbox", name=containing("<b>people")).check()
    page.get_by_role("checkbox", name=containing("Deleted file")).check()
    page.get_by_label("Other paths to hide").fill(f"{folder}/later")
    report()
    press(page, "Resume")
    expect_text(page, containing("has changed since you saw the uploads"))
    press(page, "Resume")
    expect_text(page, "Eve has access again.")
    put(client, f"{folder}/later", b"pay")
    names = client.get(f"/files{folder}", headers=as_eve).json()["items"]
    assert [entry["name"] for entry in names] == ["menu", "note"]


@pytest.mark.usefixtures("old_backup")
def test_a_member_sees_only_their_own_entries(signed_out: Page, node: NodeProcess) -> None:
    page = signed_out
    code = node.post("/invitations", person="Bo", sign_in=True)["code"]
    sign_in(page, node, code, "attention")
    expect_text(page, "Nothing needs attention")
    navigate(page, "devices")
    await_responses(page)
    cookies = {cookie["name"]: cookie["value"] for cookie in page.context.cookies()}
    headers = {"Origin": node.url}
    with httpx.Client(base_url=node.url, cookies=cookies, headers=headers) as member:
        suspend_a_link(member, "/Bo/plan.txt")
    expect(attention_link(page)).to_have_accessible_name("Attention 1")
    attention_link(page).click()
    press(page, "Resume")
    expect_text(page, "Nothing needs attention")


def test_an_entry_of_an_unknown_kind_is_shown_as_text(page: Page) -> None:
    entry = {"id": "fan", "kind": "fan", "text": "The <i>fan</i> has stopped.", "command": ""}
    page.route("**/attention", lambda route: route.fulfill(json={"items": [entry]}))
    navigate(page, "attention")
    expect_text(page, "The <i>fan</i> has stopped.")
