"""A household uses the console with four concepts: people, folders, devices and links."""

import re

import httpx
import pytest
from playwright.sync_api import Page, expect

from tests.support.api.people import PASSWORD
from tests.support.console.actions import (
    choose_row_action,
    create_conflict,
    expect_text,
    press,
    put,
)
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    await_responses,
    check_dialog,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess

TECHNICAL_WORDS = re.compile(r"\b(keys?|rules?|nodes?|grants?|profiles?)\b", re.IGNORECASE)


def code_for(client: httpx.Client, person: str, **terms: object) -> str:
    body = {"person": person, "sign_in": True, **terms}
    return client.post("/invitations", json=body).raise_for_status().json()["code"]


def check_member_view(page: Page, name: str) -> None:
    await_responses(page)
    audit_accessibility(page, f"member-{name}")
    assert TECHNICAL_WORDS.findall(page.locator("body").inner_text()) == [], name


def test_a_person_is_added_chooses_a_password_and_stays_one_device(
    page: Page, signed_out: Page, client: httpx.Client, browser_errors: PageErrors
) -> None:
    browser_errors.expect("401")
    navigate(page, "sharing")
    press(page, "Add person")
    page.get_by_role("textbox", name="Name").fill("Bo")
    check_dialog(page, "Add person")
    press(page, "Add")
    link = page.get_by_label("Invitation link").inner_text()
    check_dialog(page, "Sign-in code for Bo")
    signed_out.goto(f"{client.base_url}/console/#{link.partition('#')[2]}")
    signed_out.get_by_label("New password").fill(PASSWORD)
    expect_text(signed_out, containing("for 30 days, it is signed out"))
    check_dialog(signed_out, "Choose a password")
    press(signed_out, "Save")
    expect_text(signed_out, "Your password is set.")
    expect_text(page, "Bo is signed in on “Chrome on Linux”.")
    for password in ("a wrong password", PASSWORD):
        if password != PASSWORD:
            press(signed_out, "Sign out")
        signed_out.get_by_label("Name").fill("bo")
        signed_out.get_by_label("Password").fill(password)
        press(signed_out, "Sign in")
        if password != PASSWORD:
            expect_text(signed_out, containing("ask an administrator for a new code"))
    expect(signed_out.locator("#account")).to_contain_text("Bo")
    devices = client.get("/devices").json()["items"]
    assert [device["name"] for device in devices if device["username"] == "Bo"] == [
        "Chrome on Linux"
    ]


def test_a_member_shares_with_a_person_and_never_sees_a_key_a_rule_or_a_node(
    signed_out: Page, node: NodeProcess, client: httpx.Client
) -> None:
    page = signed_out
    code_for(client, "Dana")
    sign_in(page, node, code_for(client, "Cy"))
    put(client, "/Cy/Trip/route.txt", b"north")
    create_conflict(client, "/Cy/plan.txt")
    client.post("/auth/shares", json={"path": "/Photos", "person": "Cy"}).raise_for_status()
    links = page.get_by_role("navigation", name="Pages").get_by_role("link")
    expect(links).to_have_text(["Files", re.compile("Activity"), "Sharing", "Devices", "Settings"])
    navigate(page, "files/Cy")
    choose_row_action(page, "Trip", "Share")
    dialog = page.get_by_role("dialog", name="Share “Trip”")
    dialog.get_by_label("Person").fill("Dana")
    dialog.get_by_label("Access level").select_option("edit")
    press(dialog, "Share")
    expect(dialog.get_by_label("Access of Dana to /Cy/Trip")).to_have_value("edit")
    check_member_view(page, "share-with-person")
    dialog.get_by_role("radio", name="By link").check()
    press(dialog, "Create and copy link")
    check_member_view(page, "share-by-link")
    page.keyboard.press("Escape")
    places = (
        "files",
        "shared",
        "files/Cy",
        "history/Cy/plan.txt",
        "activity",
        "conflicts",
        "conflicts/Cy/plan.txt",
    )
    for place in (*places, "devices", "settings", "cluster", "access"):
        navigate(page, place)
        expect(page.get_by_role("heading", level=1)).to_be_visible()
        check_member_view(page, place.replace("/", "-"))
    expect(page.get_by_role("heading", level=1)).to_have_text("Sharing")
    press(page, "Stop sharing Cy/Trip with Dana")
    check_member_view(page, "stop-sharing")
    press(page, "Stop sharing")
    expect_text(page, "/Cy/Trip is no longer shared with Dana.")
    assert "/Cy/Trip" not in client.get("/auth/shares").text
    navigate(page, "devices")
    press(page, "Add device")
    expect(page.get_by_role("img", name="QR code for a phone")).to_be_visible()
    check_member_view(page, "add-device")


def test_an_app_password_opens_the_folders_of_its_person_until_it_is_revoked(
    signed_out: Page, node: NodeProcess, client: httpx.Client
) -> None:
    page = signed_out
    sign_in(page, node, code_for(client, "Eli"), "settings")
    press(page, "New app password")
    page.get_by_label("Name of the app").fill("Scanner")
    press(page, "Create")
    password = page.get_by_label("App password").inner_text()
    check_member_view(page, "app-password")

    def upload(path: str) -> int:
        return client.put(f"/dav{path}", content=b"scan", auth=("Eli", password)).status_code

    assert upload("/Eli/scan.pdf") == 201
    assert upload("/notes/scan.pdf") != 201
    press(page, "Done")
    press(page, "Revoke Scanner")
    check_member_view(page, "revoke-app")
    press(page.get_by_role("dialog"), re.compile("^Revoke"))
    expect(page.get_by_role("button", name="Revoke Scanner")).to_have_count(0)
    assert upload("/Eli/scan.pdf") == 401


def test_the_holder_of_the_root_key_becomes_an_administrator(signed_out: Page, tmp_path) -> None:
    page = signed_out
    with NodeProcess(tmp_path / "data") as node:
        sign_in(page, node)
        press(page, "Create your account")
        page.get_by_label("Your name").fill("Ada")
        page.get_by_label("Password").fill(PASSWORD)
        check_dialog(page, "Create your account")
        press(page, "Create account")
        expect(page.locator("#account")).to_contain_text("Ada")
        node.post("/invitations", person="Bo", sign_in=True)
        node.post("/auth/shares", path="/Ada", person="Bo")
        for place in ("files", "sharing", "devices", "settings", "keys", "server", "cluster"):
            navigate(page, place)
            expect(page.get_by_role("heading", level=1)).to_be_visible()
            await_responses(page)
            audit_accessibility(page, f"administrator-{place}")
        assert node.post("/auth/logins", username="Ada", password=PASSWORD)["key"]
        page.goto("about:blank")


@pytest.mark.parametrize(
    ("place", "title"), [("access", "API keys"), ("cluster", "Nodes"), ("upkeep", "Maintenance")]
)
def test_the_addresses_of_earlier_versions_still_work(page: Page, place: str, title: str) -> None:
    navigate(page, place)
    expect(page).to_have_title(re.compile(f"^{title} · "))


@pytest.mark.parametrize("person", ["Fay", "Gil"], ids=["all-folders", "one-folder"])
def test_an_app_is_approved_after_signing_in_and_outlasts_the_browser(
    signed_out: Page, client: httpx.Client, person: str
) -> None:
    page, code = signed_out, code_for(client, person)
    client.post("/auth/shares", json={"path": "/notes", "person": person}).raise_for_status()
    flow = client.post("/index.php/login/v2", headers={"user-agent": "<b>Pixel</b>"}).json()
    page.goto(flow["login"])
    page.get_by_label("Key or invitation code").fill(code)
    press(page, "Continue")
    expect_text(page, "<b>Pixel</b>")
    if person == "Gil":
        page.get_by_role("radio", name="One folder").check()
        expect_text(page, containing("remove its account there first"))
        press(page, "Gil")
        expect(page.get_by_role("checkbox", name=containing("all files"))).to_be_hidden()
    else:
        page.get_by_role("checkbox", name=containing("full paths")).check()
    check_member_view(page, f"approve-{person}")
    press(page, "Approve")
    expect_text(page, containing("The app is connected."))
    press(page, "Sign out")
    expect(page.get_by_label("Key or invitation code")).to_be_visible()
    result = client.post(flow["poll"]["endpoint"], data={"token": flow["poll"]["token"]}).json()
    url, login = f"/remote.php/dav/files/{person}/", (person, result["appPassword"])
    listing = client.request("PROPFIND", url, auth=login, headers={"depth": "1"}).text
    assert (f"{url}{person}/" in listing, f"{url}notes/" in listing) == (person == "Fay",) * 2
    assert f"<d:href>{url}</d:href>" in listing
