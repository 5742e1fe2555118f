"""Devices on the Devices, Overview and Access pages: their state, and revoking them."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from typing import Any

import httpx
import pytest
from playwright.sync_api import Browser, Locator, Page, Route, expect

from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.remote.invitations import redeem_invitation
from aeorsync.wire.invitations import Invitee
from tests.support.api.apps import DESKTOP, FILES
from tests.support.console.actions import choose_row_action, expect_text, make_key, press
from tests.support.console.browser import (
    PageErrors,
    Window,
    audit_accessibility,
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess

CA_FILE = "ca.pem"
_SEQUENCE = count(1)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A separate node, because devices change the overview that other tests expect.

    It uses TLS, without which a device gets a new key for each folder.
    """
    data = tmp_path_factory.mktemp("devices") / "data"
    with NodeProcess(data, "--name", "nas", "--tls", "auto") as node:
        authority = get_cluster_ca(DataFolder(data).read_signing_key())
        data.with_name(CA_FILE).write_text(authority.certificate)
        for folder in ("notes", "notes/trips", "photos", "music"):
            node.put(f"/{folder}/a.txt")
        yield node


@pytest.fixture(scope="module")
def window(browser: Browser, node: NodeProcess) -> Iterator[Window]:
    with closing(Window(browser, node)) as window:
        yield window


@pytest.fixture(scope="module")
def other_window(browser: Browser, node: NodeProcess) -> Iterator[Window]:
    with closing(Window(browser, node)) as window:
        yield window


@pytest.fixture(autouse=True)
def _revoke_earlier_keys(client: httpx.Client) -> None:
    for key in client.get("/auth/keys/admin").json()["items"]:
        if not (key["is_current"] or key["is_revoked"]):
            client.delete(f"/auth/keys/admin/{key['key_id']}").raise_for_status()


def add_device(
    node: NodeProcess, name: str, *paths: str, inviter: str | None = None, **options: Any
) -> str:
    """Invite a device to each folder, and return its key. A node accepts 30 codes a minute."""
    keys: tuple[str, ...] = ()
    for path in paths:
        reply = node.request("POST", "/invitations", inviter, json={"path": path, **options})
        code = InvitationCode.parse(reply.raise_for_status().json()["code"])
        device = Invitee(name, is_device=True, device_keys=keys)
        redeem = redeem_invitation(node.url, code, device, ca_file=node.data.with_name(CA_FILE))
        with ThreadPoolExecutor() as thread:  # Playwright runs an event loop in this thread
            keys = (thread.submit(asyncio.run, redeem).result().key,)
    return keys[0]


def report(node: NodeProcess, key: str, path: str, state: str, cause: str = "") -> None:
    """Report the state of a folder, as a sync client does."""
    body = {
        "client_id": "0" * 16,
        "name": "thinkpad",
        "system": "macOS",
        "version": "1.2.3",
        "folder_id": path.encode().hex().zfill(16)[:16],
        "path": path,
        "state": state,
        "cause": cause,
        "run_id": "0" * 16,
        "sequence": next(_SEQUENCE),
    }
    node.request("POST", "/devices/reports", key, json={"report": body}).raise_for_status()


def create_link(node: NodeProcess, key: str, path: str) -> str:
    reply = node.request("POST", "/auth/keys", key, json={"public_link": {"path": path}})
    return str(reply.raise_for_status().json()["url"])


def can_read(node: NodeProcess, key: str, folder: str) -> bool:
    return node.request("GET", f"/files{folder}/a.txt", key).is_success


def is_open(node: NodeProcess, link: str) -> bool:
    return httpx.get(link, verify=node.trust, trust_env=False, follow_redirects=True).is_success


def device_card(page: Page, name: str) -> Locator:
    return page.get_by_role("listitem", name=name)


def expect_overview(page: Page, headline: str, lamp: str) -> None:
    expect(page.locator(".sync-summary").get_by_role("heading")).to_have_text(headline)
    expect(page.locator(".sync-summary .lamp")).to_have_class(f"lamp {lamp}")


def test_device_shows_its_system_last_contact_and_the_state_of_each_folder(
    page: Page, node: NodeProcess
) -> None:
    navigate(page, "devices")
    expect_text(page, "No devices yet")
    check_layout(page, "devices-empty")
    laptop = add_device(node, "laptop", "/notes", "/photos", "/music")
    add_device(node, "tablet", "/music", may_write=False)
    report(node, laptop, "/notes", "in-sync")
    report(node, laptop, "/music", "stopped", "disk")
    report(node, laptop, "/photos", "in-sync")
    report(node, laptop, "/photos", "held", "deletions")
    card = device_card(page, "laptop")
    music, notes, photos = (card.get_by_role("listitem").nth(index) for index in range(3))
    expect(photos).to_contain_text("Deletions need confirmation on the device.Last in sync:")
    expect(photos).to_contain_text("Held")
    expect(notes).to_have_text("/notesIn sync")
    expect(music).to_contain_text("StoppedThe device's disk is full, read-only or failing.")
    expect(card).to_contain_text("root · macOS · aeorsync 1.2.3")
    expect(card.locator("header time")).to_be_visible()
    for text in ("Added: ", "read only", "Unknown"):
        expect(device_card(page, "tablet")).to_contain_text(text)
    audit_accessibility(page, "devices")
    report(node, laptop, "/music", "stopped", "disk")  # reports expire
    navigate(page, "")
    expect_overview(
        page, "laptop has stopped syncing and tablet has not reported its state.", "bad"
    )
    audit_accessibility(page, "overview-devices")
    page.get_by_role("link", name=containing("tablet")).click()
    expect(device_card(page, "tablet")).to_be_visible()


def test_overview_is_green_only_if_every_folder_of_every_device_is_in_sync(
    page: Page, node: NodeProcess
) -> None:
    laptop = add_device(node, "laptop", "/notes", "/photos")
    for state, cause, headline, lamp in (
        ("syncing", "changes", "laptop is syncing.", "waiting"),
        ("paused", "command", "laptop is paused.", "off"),
        ("held", "deletions", "laptop is holding back changes.", "bad"),
        ("stopped", "folder", "laptop has stopped syncing.", "bad"),
        ("stopped", "silent", "laptop is offline.", "waiting"),
        ("stopped", "finished", "laptop is not syncing now.", "off"),
        ("stopped", "from-a-newer-client", "laptop has stopped syncing.", "bad"),
        ("in-sync", "conflicts", "laptop has files in conflict.", "waiting"),
        ("in-sync", "", "Everything is in sync.", "good"),
    ):
        report(node, laptop, "/notes", "in-sync")
        report(node, laptop, "/photos", state, cause)
        navigate(page, f"?{cause}")  # a new URL loads the page without waiting for the next poll
        expect_overview(page, headline, lamp)


def test_overview_counts_both_nodes_and_devices_that_are_not_in_sync(
    page: Page, node: NodeProcess
) -> None:
    paused = {"node_id": 7, "label": "office", "enabled": False}
    status = node.get("/sync/status") | {"peers": [paused]}
    page.route("**/sync/status", lambda route: route.fulfill(json=status))
    page.route("**/sync/history?*", lambda route: route.fulfill(json={"items": []}))
    report(node, add_device(node, "laptop", "/notes"), "/notes", "held", "deletions")
    navigate(page, "")
    expect_overview(page, "1 node and 1 device are not in sync.", "bad")


def test_overview_stops_being_green_when_the_devices_cannot_be_loaded(
    page: Page, node: NodeProcess, browser_errors: PageErrors
) -> None:
    browser_errors.expect("ERR_FAILED")
    report(node, add_device(node, "laptop", "/notes"), "/notes", "in-sync")
    navigate(page, "")
    expect_overview(page, "Everything is in sync.", "good")
    page.route(f"{node.url}/devices", lambda route: route.abort())
    expect_overview(page, "The state of your devices is unknown.", "waiting")
    expect(page.get_by_role("link", name=containing("laptop"))).to_have_count(0)
    navigate(page, "devices")
    expect_text(page.get_by_role("main"), "The state of your devices is unknown.")


def test_overview_counts_devices_if_many_are_not_in_sync(page: Page, node: NodeProcess) -> None:
    report(node, add_device(node, "desktop", "/notes"), "/notes", "in-sync")
    for name in ("one", "two", "three"):
        add_device(node, name, "/notes")
    navigate(page, "")
    expect_overview(page, "3 of 4 devices are not in sync.", "off")


def test_client_with_an_ordinary_key_is_listed_and_counts_in_the_overview(
    page: Page, node: NodeProcess, client: httpx.Client
) -> None:
    report(node, make_key(client, "backup", {"**": "crudl---"}), "/notes", "held", "deletions")
    navigate(page, "")
    expect_overview(page, "thinkpad is holding back changes.", "bad")
    navigate(page, "devices")
    card = device_card(page, "thinkpad")
    expect(card).to_contain_text("uses the key “backup”")
    expect(card.get_by_role("button")).to_have_count(0)
    audit_accessibility(page, "devices-client")


def test_names_and_reasons_are_shown_as_text_and_fit_a_phone(
    page: Page, node: NodeProcess
) -> None:
    name = "<img src=x>{0}" + "w" * 50
    add_device(node, name, "/notes")

    def add_reason(route: Route) -> None:
        listed = route.fetch().json()
        listed["items"][0]["folders"][0]["reason"] = "<b>a\u202eb" + "x" * 200
        route.fulfill(json=listed)

    page.route(f"{node.url}/devices", add_reason)
    for place in ("", "devices"):
        navigate(page, place)
        expect(page.get_by_role("heading", name=containing(name))).to_be_visible()
        expect(page.get_by_text(containing("<b>a\ufffdb")).first).to_be_visible()
        expect(page.locator("main img, main b")).to_have_count(0)
        check_layout(page, f"{place or 'overview'}-long-names")
    page.get_by_role("button", name=f"Revoke {name}").click()
    dialog = page.get_by_role("dialog", name=f"Revoke “{name}”?")
    assert dialog.evaluate("dialog => dialog.scrollWidth <= dialog.clientWidth")


def test_revoking_a_device_first_lists_everything_that_ends(page: Page, node: NodeProcess) -> None:
    laptop = add_device(node, "laptop", "/notes", "/photos")
    link = create_link(node, laptop, "/photos/a.txt")
    guest = add_device(node, "guest", "/notes", inviter=laptop)
    with node.client(laptop) as client:
        script = make_key(client, "script", {"/notes/**": "-r--l---"}, {"**": "--------"})
    navigate(page, "devices")
    press(page, "Revoke laptop")
    dialog = page.get_by_role("dialog", name="Revoke “laptop”?")
    expect(dialog.get_by_role("button", name="Cancel")).to_be_focused()
    assert sorted(dialog.get_by_role("listitem").all_inner_texts()) == [
        "/notes",
        "/photos",
        "Access for “script”",
        "Device “guest”",
        "Public link to /photos/a.txt",
    ]
    audit_accessibility(page, "revoke-device")
    press(dialog, "Cancel")
    assert is_open(node, link)
    assert all(can_read(node, key, "/notes") for key in (laptop, guest, script))
    press(page, "Revoke laptop")
    press(dialog, "Revoke")
    expect_text(page, containing("Revoked “laptop”. Also revoked 3 items that it created."))
    expect_text(page, "No devices yet")
    assert not is_open(node, link)
    assert not any(can_read(node, key, "/notes") for key in (laptop, guest, script))


def test_retired_device_can_be_revoked_while_its_links_are_kept(
    page: Page, node: NodeProcess
) -> None:
    laptop = add_device(node, "laptop", "/notes")
    link = create_link(node, laptop, "/notes/a.txt")
    navigate(page, "devices")
    press(page, "Revoke laptop")
    page.get_by_label(containing("Keep these")).check()
    expect(page.get_by_role("heading", name="Created with this access, and kept")).to_be_visible()
    press(page.get_by_role("dialog"), "Revoke")
    expect_text(page, containing("Kept 1 item that it created."))
    assert (can_read(node, laptop, "/notes"), is_open(node, link)) == (False, True)


def test_revoking_one_folder_keeps_the_others_and_their_links(
    page: Page, node: NodeProcess
) -> None:
    laptop = add_device(node, "laptop", "/notes", "/notes/trips", "/photos")
    kept, ended = (create_link(node, laptop, f"/{one}/a.txt") for one in ("notes", "photos"))
    navigate(page, "devices")
    choose_row_action(page, "/notes/trips on laptop", "Revoke this folder")
    dialog = page.get_by_role("dialog")
    expect_text(dialog, containing("can still access these files through /notes."))
    press(dialog, "Cancel")
    choose_row_action(page, "/photos on laptop", "Revoke this folder")
    expect(dialog.get_by_role("listitem")).to_have_text(
        ["/photos", "Public link to /photos/a.txt"]
    )
    expect_text(dialog, "It keeps /notes and /notes/trips.")
    press(dialog, "Revoke")
    expect_text(page, containing("Revoked /photos from “laptop”."))
    expect(device_card(page, "laptop").get_by_role("listitem")).to_have_count(2)
    assert (can_read(node, laptop, "/notes"), is_open(node, kept)) == (True, True)
    assert (can_read(node, laptop, "/photos"), is_open(node, ended)) == (False, False)


def test_a_device_and_its_grants_are_no_api_keys_and_it_is_renamed_on_its_card(
    page: Page, node: NodeProcess
) -> None:
    laptop = add_device(node, "laptop", "/notes", "/photos")
    navigate(page, "access")
    expect(page.get_by_role("region", name="Keys").locator("tbody tr")).to_have_count(1)
    navigate(page, "devices")
    press(page, "Rename laptop")
    page.get_by_role("textbox", name="Name").fill("old laptop")
    press(page, "Save")
    press(page, "Revoke old laptop")
    dialog = page.get_by_role("dialog", name="Revoke “old laptop”?")
    expect(dialog.get_by_role("listitem")).to_have_text(["/notes", "/photos"])
    press(dialog, "Revoke")
    expect(device_card(page, "old laptop")).to_have_count(0)
    assert not can_read(node, laptop, "/notes")


def test_limited_key_sees_only_its_users_devices_and_cannot_change_addresses(
    signed_out: Page, node: NodeProcess
) -> None:
    user = node.post("/system/users", username="bo", rules=[{"**": "crudl---"}])["user_id"]
    add_device(node, "laptop", "/notes")
    add_device(node, "bo-desktop", "/music", user_id=user)
    sign_in(signed_out, node, add_device(node, "bo-laptop", "/music", user_id=user), "devices")
    expect(device_card(signed_out, "bo-laptop")).to_contain_text("this device")
    headings = signed_out.get_by_role("heading", level=2)
    expect(headings).to_have_text(["bo-desktop", "bo-laptop", "Addresses"])
    expect(device_card(signed_out, "bo-desktop").get_by_role("button")).to_have_count(0)
    expect(signed_out.get_by_role("button", name="Add address")).to_have_count(0)
    press(signed_out, "Revoke bo-laptop")
    expect_text(signed_out, "This is the device that you are using. You will be signed out.")


@pytest.mark.parametrize(
    ("system", "has_touch", "label"),
    [
        ("Linux; Android 14; Pixel 8", True, "Android"),
        ("X11; Linux x86_64", False, "Linux"),
        ("Macintosh; Intel Mac OS X 10_15_7", True, "iPad"),
        ("Macintosh; Intel Mac OS X 10_15_7", False, "Macintosh"),
    ],
)
def test_key_of_a_phone_is_named_after_its_system(
    browser: Browser, node: NodeProcess, *, system: str, has_touch: bool, label: str
) -> None:
    code = node.post("/invitations", path="/notes")["code"]
    agent = f"Mozilla/5.0 ({system})"
    with closing(browser.new_page(user_agent=agent, ignore_https_errors=True)) as phone:
        points = 5 if has_touch else 0
        phone.add_init_script(
            f"Object.defineProperty(navigator, 'maxTouchPoints', {{ value: {points} }})"
        )
        phone.goto(f"{node.url}/console/#sign-in={code}")
        expect(phone.locator("#account small")).to_have_text(label)


def test_an_app_shows_its_last_contact_and_refused_upload(page: Page, node: NodeProcess) -> None:
    key = add_device(node, "phone", "/photos")
    node.request("PUT", "/remote.php/dav/files/me/photos/gone/a.jpg", key, content=b"a")
    navigate(page, "devices")
    card = page.get_by_role("listitem", name="phone")
    expect(card).to_contain_text("Last contact")
    expect(card).to_contain_text("/photos/gone/a.jpg · its folder was missing")
    check_layout(page, "devices-app")


def test_a_file_that_is_held_for_a_desktop_app_is_shown_and_released(
    page: Page, node: NodeProcess
) -> None:
    key = add_device(node, "office", "/reports")
    for name in ("kept.txt", "old.txt"):
        node.put(f"/reports/{name}", b"a")
    node.delete("/reports/old.txt")
    url = f"{FILES}/reports/old.txt"
    headers = {"user-agent": DESKTOP, "x-oc-mtime": "1700000000"}
    node.request("PROPFIND", FILES, key, headers=headers)
    assert node.request("PUT", url, key, content=b"a", headers=headers).status_code == 412
    navigate(page, "devices")
    card = page.get_by_role("listitem", name="Held for office")
    expect(card).to_contain_text("/reports/old.txt")
    check_layout(page, "devices-held")
    press(card, "Upload")
    press(page.get_by_role("dialog"), "Upload")
    expect(card).to_have_count(0)
    assert node.request("PUT", url, key, content=b"a", headers=headers).status_code == 201
