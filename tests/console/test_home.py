"""A person's console: My files, Shared with me, hidden files, and the photo viewer's actions."""

import random
from pathlib import Path

import httpx
from playwright.sync_api import Page, expect

from tests.support.console.actions import expect_text, press, put
from tests.support.console.browser import PageErrors, containing, navigate, requests, sign_in
from tests.support.nodes.processes import NodeProcess


def add_person(node: NodeProcess, name: str, **terms: object) -> str:
    return str(node.post("/invitations", person=name, sign_in=True, **terms)["code"])


def open_link(page: Page, node: NodeProcess, **terms: object) -> None:
    url = node.post("/auth/keys", public_link=terms)["url"]
    page.goto(f"{node.url}/s/{url.rpartition('/')[2]}")


def test_a_member_starts_in_my_files_and_sees_who_shares_what(
    signed_out: Page, node: NodeProcess, client: httpx.Client, browser_errors: PageErrors
) -> None:
    browser_errors.expect("404")
    page = signed_out
    add_person(node, "Al")
    sign_in(page, node, add_person(node, "Bo"))
    expect(page.get_by_role("heading", level=1)).to_have_text("My files")
    assert page.url.endswith("#/files/Bo")
    tabs = page.get_by_role("navigation", name="Tabs").get_by_role("link")
    expect(tabs).to_have_text(["My files", "Shared with me"])
    put(client, "/Al/route.txt", b"north")
    node.post("/auth/shares", path="/Al/route.txt", person="Bo", role="edit")
    tabs.last.click()
    page.get_by_role("link", name="route.txt From Al · Can edit").click()
    expect_text(page, "north")
    expect(page.get_by_role("heading", name="route.txt")).to_be_focused()


def test_an_administrator_sees_the_files_of_others_only_by_choice(
    signed_out: Page, node: NodeProcess, client: httpx.Client
) -> None:
    page = signed_out
    code = add_person(node, "Cy", is_admin=True)
    put(client, "/Cy/diary-mine.txt", b"1")
    put(client, "/Other/diary-theirs.txt", b"2")
    sign_in(page, node, code, "files/Cy?find=diary")
    expect(page.get_by_role("row")).to_have_text([containing("diary-mine")])
    navigate(page, "files?find=diary")
    expect(page.get_by_role("row")).to_have_count(2)
    navigate(page, "activity")
    expect(page.get_by_role("main")).to_contain_text("diary-mine")
    expect(page.get_by_role("main")).not_to_contain_text("diary-theirs")
    page.get_by_role("link", name="Show everyone's files").click()
    expect(page.get_by_role("main")).to_contain_text("diary-theirs")


def test_a_person_gets_a_folder_and_a_share_with_everyone_changes_in_its_row(
    page: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    add_person(node, "Di", has_folder=False)
    node.post("/auth/shares", path="/notes", person="Di")
    navigate(page, f"files{folder}")
    press(page, "Share this folder")
    page.get_by_role("combobox", name="Person").fill("everyone")
    press(page.get_by_role("dialog"), "Share")
    page.get_by_label(f"Access of everyone to {folder}").select_option("edit")
    expect_text(page, "Changed the access of everyone.")
    navigate(page, "sharing")
    press(page, "Create folder for Di")
    expect_text(page, containing("/Di, "))
    shares = client.get("/auth/shares").json()["items"]
    assert [share["role"] for share in shares if share["path"] == folder] == ["edit"]


def test_dot_files_are_behind_a_switch_also_for_visitors(
    page: Page, signed_out: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/.settings", b"1")
    put(client, f"{folder}/été.txt", b"1")
    navigate(page, f"files{folder}")
    open_link(signed_out, node, path=folder)
    for viewer in (page, signed_out):
        expect_text(viewer, "été.txt")
        expect(viewer.get_by_text(".settings")).to_have_count(0)
        viewer.get_by_label("Hidden files").check()
        expect_text(viewer, ".settings")
        viewer.get_by_label("Hidden files").uncheck()


def test_the_viewer_dates_shares_and_deletes_a_photo_and_names_the_heic_extra(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("415")
    headers = {"X-AeorSync-Mtime": "1560000000000"}
    for name in ("a.heic", "b.heic"):
        client.put(f"/files{folder}/{name}", content=b"\0?", headers=headers).raise_for_status()
    navigate(page, f"files{folder}")
    page.locator(".thumbnail").first.click()
    viewer = page.get_by_role("dialog", name="a.heic")
    expect(viewer).to_contain_text("2019")
    expect(viewer).to_contain_text("aeorsync[heic]")
    press(viewer, "Share")
    press(page.get_by_role("dialog", name="Share “a.heic”"), "Close")
    press(viewer, "Delete")
    expect_text(page, "Deleted a.heic.")
    assert client.get(f"/files{folder}/a.heic").status_code == 404


def test_an_upload_link_sends_a_large_file_in_parts(
    signed_out: Page, node: NodeProcess, client: httpx.Client, folder: str, tmp_path: Path
) -> None:
    film = tmp_path / "film.mp4"
    film.write_bytes(random.Random(0).randbytes(9_000_000))
    open_link(signed_out, node, path=folder, hand_in=True)
    with requests(signed_out) as sent:
        signed_out.locator("input[type=file]").set_input_files(film)
        expect_text(signed_out, "Uploaded")
    assert [request.method for request in sent if "film" in request.url] == ["PATCH"] * 3
    assert client.get(f"/files{folder}/film.mp4").content == film.read_bytes()
