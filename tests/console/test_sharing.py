"""Sharing a folder with a named person takes one dialog and grants only that folder."""

import re

import httpx
from playwright.sync_api import Locator, Page, expect

from tests.support.api.invitations import Guest, introduction
from tests.support.console.actions import choose_row_action, expect_text, press, put
from tests.support.console.browser import (
    audit_accessibility,
    check_dialog,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess


def people(dialog: Locator) -> Locator:
    return dialog.get_by_role("region", name="Who has access")


def test_a_folder_is_shared_from_the_file_list_and_the_access_is_removed_again(
    page: Page, signed_out: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/Trip [2026]/route.txt", b"north")
    put(client, f"{folder}/Trip 2/budget.txt", b"secret")
    navigate(page, f"files{folder}")
    choose_row_action(page, "Trip [2026]", "Share")
    dialog = page.get_by_role("dialog", name="Share “Trip [2026]”")
    dialog.get_by_role("radio", name="With a person").check()
    dialog.get_by_label("Person").fill("Bo Lindqvist ")
    dialog.get_by_label("Valid for").select_option("7")
    press(dialog, "Create invitation")
    link = dialog.get_by_label("Invitation link").inner_text()
    expect(dialog.get_by_role("img", name="QR code for a phone")).to_be_visible()
    audit_accessibility(page, "share-invitation")
    signed_out.goto(f"{node.url}/console/#{link.partition('#')[2]}")
    expect_text(signed_out, "Bo Lindqvist")
    expect_text(signed_out, "route.txt")  # the guest starts in the shared folder
    listing = f"{node.url}/files{folder}"
    assert [o["name"] for o in signed_out.request.get(listing).json()["items"]] == ["Trip [2026]"]
    row = people(dialog).get_by_role("listitem").filter(has_text="Bo Lindqvist")
    expect(row).to_contain_text("Can view · until")
    audit_accessibility(page, "share-people")
    signed_out.goto("about:blank")
    press(row, "Remove Bo Lindqvist (Chrome on Linux)")
    check_dialog(page, re.compile("^Revoke"))
    press(page, "Revoke")
    expect(row).to_have_count(0)
    assert signed_out.request.get(f"{listing}/Trip [2026]/route.txt").status == 404


def test_no_dialog_grants_all_files_by_default(page: Page, client: httpx.Client) -> None:
    keys = client.get("/auth/keys/admin").json()["items"]
    navigate(page, "access")
    for opener, field, button in (
        ("New key", "Key name", "Create key"),
        ("Add user", "Name", "Add user and create key"),
    ):
        press(page, opener)
        page.get_by_role("textbox", name=field).fill("Jürgen")
        press(page, button)
        expect_text(page, containing("Add at least one folder"))
        press(page, "Cancel")
        expect(page.get_by_role("dialog")).to_have_count(0)
    for place, opener in (("devices", "Add device"), ("sharing", "Share a folder")):
        navigate(page, place)
        press(page, opener)
        expect(page.locator("input[type=checkbox]:invalid")).to_be_visible()
        if opener == "Add device":
            page.keyboard.press("Escape")
            expect(page.get_by_role("dialog")).to_have_count(0)
    dialog = page.get_by_role("dialog", name="Share a folder with a person")
    dialog.get_by_role("button", name="notes").click()
    expect(dialog.get_by_role("checkbox")).to_be_hidden()
    dialog.get_by_label("Person").fill("Jürgen")
    audit_accessibility(page, "share-choose-folder")
    press(dialog, "Create invitation")
    expect(dialog.get_by_label("Command to run")).to_have_text(re.compile(r" ~/notes$"))
    assert len(client.get("/auth/keys/admin").json()["items"]) == len(keys)


def test_a_device_key_shares_its_folder_and_removes_the_guests_computer(
    signed_out: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    def accept(code: str, name: str) -> dict[str, str]:
        guest = Guest(lambda method, url, json, **_: client.request(method, url, json=json), code)
        return guest.accept_invitation(introduction(name=name))

    put(client, f"{folder}/Trip/route.txt", b"north")
    desktop = accept(client.post("/invitations", json={"path": folder}).json()["code"], "desktop")
    sign_in(signed_out, node, desktop["key"], f"files{folder}")
    choose_row_action(signed_out, "Trip", "Share")
    dialog = signed_out.get_by_role("dialog", name="Share “Trip”")
    dialog.get_by_role("radio", name="With a person").check()
    dialog.get_by_label("Person").fill("Mira")
    dialog.get_by_label("Access level").select_option("edit")
    press(dialog, "Create invitation")
    code = dialog.get_by_label("Invitation link").inner_text().rpartition("=")[2]
    with node.client(accept(code, "laptop")["key"]) as mira:
        put(mira, f"{folder}/Trip/hotel.txt", b"booked")
        press(people(dialog), "Remove Mira (laptop)")
        signed_out.get_by_role("button", name="Revoke").click()
        expect(people(dialog).get_by_role("listitem")).to_have_count(1)
        assert mira.get(f"/files{folder}/Trip/hotel.txt").is_client_error
    signed_out.goto("about:blank")
    client.delete(f"/devices/{desktop['key_id']}").raise_for_status()
