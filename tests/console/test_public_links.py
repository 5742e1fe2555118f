"""Creating public links in the console, and viewing, downloading and uploading through them."""

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Page, Route, expect

from tests.console.conftest import press, put, says, sizes
from tests.support.browser import Troubles, audit, go


@pytest.fixture
def share(client: httpx.Client) -> Callable[..., str]:
    """Return a function that creates a public link and returns its URL."""

    def make(path: str, **link: Any) -> str:
        reply = client.post("/auth/keys", json={"public_link": {"path": path, **link}})
        url: str = reply.raise_for_status().json()["url"]
        return url

    return make


def test_a_folder_is_looked_at_and_downloaded(stranger: Page, share: Callable[..., str]) -> None:
    stranger.goto(share("/Photos", title="Summer <b>2026</b>"))
    expect(stranger.get_by_role("heading", name="Summer <b>2026</b>")).to_be_visible()
    expect(stranger.get_by_text("2 files")).to_have_count(2)
    audit(stranger, "public-link-folder")
    stranger.get_by_role("link", name="2026").click()
    stranger.get_by_role("link", name="<b>bold & co.txt").click()
    says(stranger, "a name that looks like markup")
    expect(stranger.get_by_role("link", name="summer.svg")).to_be_visible()
    audit(stranger, "public-link-file")
    with stranger.expect_download() as begun:
        press(stranger, "Download")
    assert Path(begun.value.path()).read_bytes() == b"a name that looks like markup\n"
    stranger.go_back()
    stranger.go_back()
    with stranger.expect_download() as begun:
        press(stranger, "Download all")
    assert begun.value.suggested_filename == "Photos.zip"


def test_a_long_list_is_said_to_be_on_its_way_and_no_file_waits_for_it(
    stranger: Page, share: Callable[..., str]
) -> None:
    url = share("/notes")
    held: list[Route] = []
    stranger.route(
        lambda asked: asked.partition("?")[0] == url,
        lambda way: way.continue_() if way.request.is_navigation_request() else held.append(way),
    )
    stranger.goto(url)
    says(stranger, "Loading…")
    stranger.goto(f"{url}/shopping.txt")
    expect(stranger.get_by_role("button", name="Download")).to_be_visible()


def test_the_first_names_of_a_long_folder_are_shown_while_the_others_come(
    stranger: Page, client: httpx.Client, folder: str, share: Callable[..., str]
) -> None:
    files = [{"path": f"{folder}/{at}.txt", "chunks": []} for at in range(1010)]
    client.post("/blobs/commit", json={"files": files}).raise_for_status()
    held: list[Route] = []
    stranger.route(re.compile(r"after=\d"), lambda way: held.append(way))  # noqa: PLW0108
    with stranger.expect_request(re.compile(r"after=\d")):
        stranger.goto(share(folder))
    expect(stranger.get_by_role("link", name="0.txt", exact=True)).to_be_visible()
    says(stranger, "1,000 items so far")
    stranger.get_by_label("Search by name").fill("999")
    held[0].continue_()
    says(stranger, "1,010 files")
    expect(stranger.get_by_role("listitem")).to_have_text([re.compile(r"999\.txt")])


def test_a_password_opens_the_page_for_a_day(
    stranger: Page, troubles: Troubles, share: Callable[..., str]
) -> None:
    troubles.expect("401")
    stranger.goto(share("/notes", title="Our notes", password="süß"))
    expect(stranger).to_have_title("Shared files")
    stranger.get_by_label("Password").fill("no")
    press(stranger, "Open")
    says(stranger, "Incorrect password.")
    audit(stranger, "public-link-password")
    stranger.get_by_label("Password").fill("süß")
    press(stranger, "Open")
    expect(stranger.get_by_role("link", name="shopping.txt")).to_be_visible()
    stranger.reload()
    expect(stranger.get_by_role("link", name="shopping.txt")).to_be_visible()


def test_files_are_handed_in(
    stranger: Page, client: httpx.Client, folder: str, share: Callable[..., str]
) -> None:
    stranger.goto(share(folder, title="Photos for the yearbook", hand_in=True))
    stranger.get_by_label("Your name").fill("Noor")
    files = [{"name": "a.jpg", "mimeType": "image/jpeg", "buffer": text} for text in (b"1", b"2")]
    stranger.get_by_label("Drop files or folders here").set_input_files(files)  # type: ignore[arg-type]
    expect(stranger.get_by_text("Uploaded", exact=True)).to_have_count(2)
    says(stranger, "The folder’s owner decides who else can see them.")  # noqa: RUF001
    audit(stranger, "public-link-hand-in")
    assert set(sizes(client, folder)) == {"Noor/a.jpg", "Noor/a (2).jpg"}


def test_the_maker_of_an_upload_link_is_told_who_can_read_the_uploads(
    page: Page, client: httpx.Client, folder: str, share: Callable[..., str]
) -> None:
    put(client, f"{folder}/inbox/a.txt", b"a")
    share(folder)
    go(page, f"files{folder}")
    page.get_by_role("checkbox", name="Select inbox").check()
    page.get_by_role("button", name="Share", exact=True).click()
    asked = page.get_by_role("dialog", name="Share “inbox”")
    asked.get_by_role("radio", name="Upload files").check()
    audit(page, "share-upload")
    press(asked, "Create and copy link")
    says(page, "Anyone with the download link to")
    audit(page, "share-upload-made")


def test_a_link_is_made_copied_and_ended(page: Page, client: httpx.Client) -> None:
    go(page, "files")
    page.get_by_role("checkbox", name="Select Photos").check()
    page.get_by_role("button", name="Share", exact=True).click()
    asked = page.get_by_role("dialog", name="Share “Photos”")
    expect(asked.get_by_role("radio", name="View and download")).to_be_checked()
    audit(page, "share")
    asked.get_by_label("Page title").fill("For the grandparents")
    last = datetime.now(UTC).replace(hour=23, minute=59, second=0) + timedelta(days=3)
    asked.get_by_label("Expires").select_option("on a date…")
    asked.get_by_label("Expiration date").fill(last.date().isoformat())
    press(asked, "Create and copy link")
    ready = page.get_by_role("dialog", name=re.compile("^Link (copied|created)"))
    expect(ready.get_by_label("Public link", exact=True)).to_contain_text("/s/")
    expect(ready.get_by_text("until", exact=False).first).to_be_visible()
    audit(page, "share-made")
    made = max(client.get("/auth/keys/admin").json()["items"], key=lambda key: key["created_at"])
    assert made["expires_at"] / 1000 == pytest.approx(last.timestamp(), abs=120)
    press(ready, "Revoke For the grandparents")
    press(page.get_by_role("dialog", name="Revoke “For the grandparents”?"), "Revoke")
    expect(ready.get_by_text("For the grandparents")).to_have_count(0)


def test_a_file_that_was_refused_is_not_said_to_be_handed_in(
    stranger: Page, folder: str, share: Callable[..., str], troubles: Troubles
) -> None:
    troubles.expect("status of [45]")
    stranger.goto(share(folder, hand_in=True, space=10))
    file = {"name": "a.jpg", "mimeType": "image/jpeg", "buffer": bytes(100)}
    stranger.get_by_label("Drop files or folders here").set_input_files(file)  # type: ignore[arg-type]
    expect(stranger.locator("#said")).to_have_text("Not uploaded: 1 file.")


def test_a_name_cannot_pass_for_another_by_turning_its_end(
    stranger: Page, share: Callable[..., str], client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/letter\u202etxt.exe", b"MZ")
    stranger.goto(share(folder))
    stranger.get_by_role("link", name="letter\ufffdtxt.exe").click(timeout=5000)
    expect(stranger.get_by_role("heading", name="letter\ufffdtxt.exe")).to_be_visible()
