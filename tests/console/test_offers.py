"""The console offers nobody a button that the node would refuse, and lists nothing twice."""

import re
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
    audit_accessibility,
    await_responses,
    check_dialog,
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess


def code_for(client: httpx.Client, person: str, **terms: object) -> str:
    body = {"person": person, "sign_in": True, **terms}
    return client.post("/invitations", json=body).raise_for_status().json()["code"]


def expect_no_buttons(page: Page, *names: str) -> None:
    await_responses(page)
    for name in names:
        expect(page.get_by_role("button", name=re.compile(f"^{name}"))).to_have_count(0)


def test_an_administrator_is_shown_the_command_that_invites_a_node(
    signed_out: Page, node: NodeProcess, client: httpx.Client
) -> None:
    sign_in(signed_out, node, code_for(client, "Ann", is_admin=True), "server")
    signed_out.get_by_role("link", name="Add node").click()
    expect(signed_out.get_by_label("Command to run")).to_have_text("aeorsync invite --node")
    expect_text(signed_out, "aeorsync accept")
    check_dialog(signed_out, "Add node")


def test_an_administrator_is_not_offered_a_new_root_key(
    signed_out: Page, node: NodeProcess, client: httpx.Client
) -> None:
    sign_in(signed_out, node, code_for(client, "Ann", is_admin=True), "keys")
    press(signed_out, "New key")
    signed_out.get_by_label("User").select_option(label="Ann")
    expect(signed_out.get_by_label(containing("Same permissions as Ann"))).to_be_visible()
    signed_out.get_by_label("User").select_option(label="root")
    expect(signed_out.get_by_label(containing("Full access"))).to_be_hidden()


def test_a_suspended_person_gets_no_code_and_no_new_role(page: Page, client: httpx.Client) -> None:
    code_for(client, "Sue")
    navigate(page, "sharing")
    choose_row_action(page, "Sue", "Suspend")
    expect_text(page, "suspended")
    press(page, "More actions for Sue")
    expect(page.get_by_role("menuitem")).to_have_text(["Edit permissions", "Reactivate", "Remove"])
    page.get_by_role("menuitem", name="Edit permissions").click()
    check_dialog(page, "Permissions for Sue")


@pytest.mark.parametrize("reader", ["member", "guest"])
def test_someone_who_can_only_view_a_folder_is_offered_no_change(
    signed_out: Page, node: NodeProcess, client: httpx.Client, folder: str, reader: str
) -> None:
    page = signed_out
    client.post("/files/mkdir", json={"path": f"{folder}/empty"}).raise_for_status()
    terms = {"path": folder, "may_write": False, "with_history": True}
    if reader == "member":
        code = code_for(client, "Vi", **terms)
    else:
        code = client.post("/invitations", json=terms).raise_for_status().json()["code"]
    sign_in(page, node, code)
    create_conflict(client, f"{folder}/torn.txt")

    navigate(page, f"files{folder}/empty")
    expect_text(page, "You cannot add files to this folder.")
    expect_no_buttons(page, "Upload", "New folder", "New note")
    check_layout(page, f"reader-{reader}-empty")
    press(page, "Share this folder")
    expect(page.get_by_role("button", name="Create and copy link")).to_be_visible()
    expect(page.get_by_role("radio", name=containing("Upload files"))).to_have_count(0)
    page.get_by_role("radio", name="With a person").check()
    expect(page.get_by_label("Access level").locator("option:enabled")).to_have_text(["Can view"])
    page.keyboard.press("Escape")

    navigate(page, f"conflicts{folder}/torn.txt")
    expect(page.get_by_role("group", name="Line-by-line comparison")).to_be_visible()
    expect_no_buttons(page, "Keep", "Merge", "Choose lines")
    expect(page.get_by_label("Select torn.txt")).to_be_disabled()
    check_layout(page, f"reader-{reader}-conflict")

    navigate(page, f"history{folder}/torn.txt")
    expect(page.get_by_role("article", name="Differences")).to_be_visible()
    expect_no_buttons(page, "Restore")

    navigate(page, f"files{folder}")
    if reader == "guest":
        press(page, "More actions for torn.txt")
        actions = ["Open", "Download", "History", "Share", "Copy link"]
        expect(page.get_by_role("menuitem")).to_have_text(actions)
    else:
        choose_row_action(page, "torn.txt", "Copy")
        expect(page.get_by_role("button", name="Copy here")).to_be_disabled()


def test_a_read_only_node_without_links_offers_neither_changes_nor_links(
    signed_out: Page, tmp_path: Path
) -> None:
    page = signed_out
    with NodeProcess(tmp_path / "data", AEORSYNC_SHARE="off") as node, node.client() as client:
        put(client, "/plan.txt", b"x")
        role = {"reject_local_writes": True}
        client.patch(f"/sync/members/{node.node_id}", json=role).raise_for_status()
        sign_in(page, node, place="files?show=plan.txt")
        expect_text(page, "This server does not accept changes to files at the moment.")
        expect(page.get_by_role("button", name="Download")).to_be_visible()
        expect_no_buttons(page, "Upload", "New folder", "Edit")
        check_layout(page, "read-only-node")
        press(page.get_by_label("Preview"), "More actions for plan.txt")
        actions = ["Open", "Download", "History", "Share", "Copy link"]
        expect(page.get_by_role("menuitem")).to_have_text(actions)
        page.get_by_role("menuitem", name="Share").click()
        expect_text(page, "Public links are turned off on this server.")
        page.goto("about:blank")


def test_the_keys_tab_leaves_devices_links_and_people_to_their_own_pages(
    page: Page, client: httpx.Client
) -> None:
    sign_in_body = {"key": code_for(client, "Tom"), "name": "Tablet"}
    httpx.post(f"{client.base_url}/console/session", json=sign_in_body).raise_for_status()
    link = {"public_link": {"path": "/notes", "title": "Minutes"}}
    client.post("/auth/keys", json=link).raise_for_status()
    client.post("/auth/keys", json={"label": "Script"}).raise_for_status()
    client.post("/system/users", json={"username": "robot"}).raise_for_status()
    navigate(page, "keys")
    for name in ("Script", "robot"):
        expect(page.get_by_role("row", name=containing(name))).to_be_visible()
    expect(page.locator("#main")).not_to_contain_text(re.compile("Tom|Tablet|Minutes|notes"))
    audit_accessibility(page, "keys-only")
    navigate(page, "devices")
    press(page, "Rename Tablet")
    page.get_by_role("textbox", name="Name").fill("Kitchen")
    press(page, "Save")
    expect(page.get_by_role("heading", name="Kitchen")).to_be_visible()
    check_layout(page, "devices-renamed")
    navigate(page, "sharing")
    expect(page.get_by_role("button", name="Edit Minutes")).to_be_visible()
    check_layout(page, "sharing-link-edit")
    press(page, "Edit Minutes")
    check_dialog(page, "Edit link")


def test_an_invitation_code_is_not_broken_at_its_hyphens(page: Page) -> None:
    navigate(page, "sharing")
    press(page, "Add person")
    page.get_by_role("textbox", name="Name").fill("Hy")
    press(page, "Add")
    code = re.search(r"\d+-\w+-\w+", page.get_by_label("Command to run").inner_text())
    assert code
    count_lines = """(element) => {
        const dialog = element.closest("dialog");
        const range = document.createRange();
        range.selectNodeContents(element);
        const lines = [];
        for (let width = 380; width < 600; width += 10) {
            dialog.style.width = `${width}px`;
            lines.push(range.getClientRects().length);
        }
        return Math.max(...lines);
    }"""
    assert [one.evaluate(count_lines) for one in page.get_by_text(code[0]).all()] == [1, 1]
