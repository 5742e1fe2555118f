"""Creating public links in the console, and viewing, downloading and uploading through them."""

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.console.actions import expect_text, file_sizes, press, put
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    check_dialog,
    check_layout,
    containing,
    navigate,
)


@pytest.fixture
def share(client: httpx.Client) -> Callable[..., str]:
    """Return a function that creates a public link and returns its URL."""

    def make(path: str, **link: Any) -> str:
        reply = client.post("/auth/keys", json={"public_link": {"path": path, **link}})
        url: str = reply.raise_for_status().json()["url"]
        return url

    return make


def test_shared_folder_can_be_browsed_and_downloaded(
    signed_out: Page, share: Callable[..., str]
) -> None:
    signed_out.goto(share("/Photos", title="Summer <b>2026</b>"))
    expect(signed_out.get_by_role("heading", name="Summer <b>2026</b>")).to_be_visible()
    expect(signed_out.get_by_text(containing("2 files"))).to_have_count(2)
    audit_accessibility(signed_out, "public-link-folder")
    signed_out.get_by_role("link", name=containing("2026")).click()
    signed_out.get_by_role("link", name="<b>bold & co.txt").click()
    expect_text(signed_out, "a name that looks like markup")
    expect(signed_out.get_by_role("link", name="summer.svg")).to_be_visible()
    audit_accessibility(signed_out, "public-link-file")
    with signed_out.expect_download() as begun:
        press(signed_out, "Download")
    assert Path(begun.value.path()).read_bytes() == b"a name that looks like markup\n"
    signed_out.go_back()
    signed_out.go_back()
    with signed_out.expect_download() as begun:
        press(signed_out, "Download all")
    assert begun.value.suggested_filename == "Photos.zip"


def test_slow_listing_shows_a_loading_indicator_and_does_not_delay_a_file_page(
    signed_out: Page, share: Callable[..., str]
) -> None:
    url = share("/notes")
    held: list[Route] = []
    signed_out.route(
        lambda requested: requested.partition("?")[0] == url,
        lambda route: (
            route.continue_() if route.request.is_navigation_request() else held.append(route)
        ),
    )
    signed_out.goto(url)
    expect_text(signed_out, "Loading…")
    signed_out.goto(f"{url}/shopping.txt")
    expect(signed_out.get_by_role("button", name="Download")).to_be_visible()


def test_first_page_of_a_large_folder_is_shown_while_the_rest_loads(
    signed_out: Page, client: httpx.Client, folder: str, share: Callable[..., str]
) -> None:
    files = [{"path": f"{folder}/{at}.txt", "chunks": []} for at in range(1010)]
    client.post("/blobs/commit", json={"files": files}).raise_for_status()
    held: list[Route] = []
    signed_out.route(re.compile(r"after=\d"), lambda route: held.append(route))  # noqa: PLW0108
    with signed_out.expect_request(re.compile(r"after=\d")):
        signed_out.goto(share(folder))
    expect(signed_out.get_by_role("link", name="0.txt")).to_be_visible()
    expect_text(signed_out, "1,000 items so far…")
    signed_out.get_by_label("Search by name").fill("999")
    held[0].continue_()
    expect_text(signed_out, containing("1,010 files"))
    expect(signed_out.get_by_role("listitem")).to_have_text([re.compile(r"999\.txt")])


def test_password_unlocks_the_page_and_is_remembered_after_a_reload(
    signed_out: Page, browser_errors: PageErrors, share: Callable[..., str]
) -> None:
    browser_errors.expect("401")
    signed_out.goto(share("/notes", title="Our notes", password="süß"))
    expect(signed_out).to_have_title("Shared files")
    signed_out.get_by_label("Password").fill("no")
    press(signed_out, "Open")
    expect_text(signed_out, "Incorrect password.")
    audit_accessibility(signed_out, "public-link-password")
    signed_out.get_by_label("Password").fill("süß")
    press(signed_out, "Open")
    expect(signed_out.get_by_role("link", name="shopping.txt")).to_be_visible()
    signed_out.reload()
    expect(signed_out.get_by_role("link", name="shopping.txt")).to_be_visible()


def test_files_are_uploaded_through_an_upload_link(
    signed_out: Page, client: httpx.Client, folder: str, share: Callable[..., str]
) -> None:
    signed_out.goto(share(folder, title="Photos for the yearbook", hand_in=True))
    signed_out.get_by_label("Your name").fill("Noor")
    files = [{"name": "a.jpg", "mimeType": "image/jpeg", "buffer": text} for text in (b"1", b"2")]
    signed_out.get_by_label(containing("Drop files or folders here")).set_input_files(files)  # type: ignore[arg-type]
    expect(signed_out.get_by_text("Uploaded")).to_have_count(2)
    expect_text(signed_out, containing("The folder’s owner decides who else can see them."))  # noqa: RUF001
    audit_accessibility(signed_out, "public-link-hand-in")
    assert set(file_sizes(client, folder)) == {"Noor/a.jpg", "Noor/a (2).jpg"}


def test_creator_of_an_upload_link_is_told_who_can_read_the_uploads(
    page: Page, client: httpx.Client, folder: str, share: Callable[..., str]
) -> None:
    put(client, f"{folder}/inbox/a.txt", b"a")
    share(folder)
    navigate(page, f"files{folder}")
    page.get_by_role("checkbox", name="Select inbox").check()
    page.get_by_role("button", name="Share").click()
    dialog = page.get_by_role("dialog", name="Share “inbox”")
    purpose = dialog.get_by_role("group", name="What visitors can do")
    purpose.get_by_role("radio", name=containing("Upload files")).check()
    audit_accessibility(page, "share-upload")
    press(dialog, "Create and copy link")
    expect_text(page, containing("Anyone with the download link to"))
    audit_accessibility(page, "share-upload-made")


def test_link_is_created_copied_and_revoked(page: Page, client: httpx.Client) -> None:
    navigate(page, "files")
    page.get_by_role("checkbox", name="Select Photos").check()
    page.get_by_role("button", name="Share").click()
    dialog = page.get_by_role("dialog", name="Share “Photos”")
    expect(dialog.get_by_role("radio", name=containing("View and download"))).to_be_checked()
    audit_accessibility(page, "share")
    dialog.get_by_label("Page title").fill("For the grandparents")
    last = datetime.now(UTC).replace(hour=23, minute=59, second=0) + timedelta(days=3)
    dialog.get_by_label("Expires").select_option("on a date…")
    dialog.get_by_label("Expiration date").fill(last.date().isoformat())
    press(dialog, "Create and copy link")
    ready = page.get_by_role("dialog", name=re.compile("^Link (copied|created)"))
    expect(ready.get_by_label("Public link")).to_contain_text("/s/")
    expect(ready.get_by_text(containing("until")).first).to_be_visible()
    audit_accessibility(page, "share-made")
    made = max(client.get("/auth/keys/admin").json()["items"], key=lambda key: key["created_at"])
    assert made["expires_at"] / 1000 == pytest.approx(last.timestamp(), abs=120)
    press(ready, "Revoke For the grandparents")
    check_dialog(page, "Revoke “For the grandparents”?")
    press(page.get_by_role("dialog", name="Revoke “For the grandparents”?"), "Revoke")
    expect(ready.get_by_text(containing("For the grandparents"))).to_have_count(0)


def test_link_that_was_viewed_is_listed_as_used(
    page: Page, client: httpx.Client, folder: str, share: Callable[..., str]
) -> None:
    put(client, f"{folder}/passport.txt", b"a")
    url = share(f"{folder}/passport.txt", title="Passport")
    client.get(f"{url}?preview=1").raise_for_status()
    navigate(page, "sharing")
    expect(page.get_by_role("listitem").filter(has_text="Passport")).to_contain_text(
        "no downloads, last used"
    )


def test_rejected_file_is_reported_as_not_uploaded(
    signed_out: Page, folder: str, share: Callable[..., str], browser_errors: PageErrors
) -> None:
    browser_errors.expect("status of [45]")
    signed_out.goto(share(folder, hand_in=True, space=10))
    file = {"name": "a.jpg", "mimeType": "image/jpeg", "buffer": bytes(100)}
    signed_out.get_by_label(containing("Drop files or folders here")).set_input_files(file)  # type: ignore[arg-type]
    expect(signed_out.locator("#said")).to_have_text("Not uploaded: 1 file.")
    check_layout(signed_out, "public-link-refused")


def test_right_to_left_override_in_a_file_name_is_masked(
    signed_out: Page, share: Callable[..., str], client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/letter\u202etxt.exe", b"MZ")
    signed_out.goto(share(folder))
    signed_out.get_by_role("link", name="letter\ufffdtxt.exe").click()
    expect(signed_out.get_by_role("heading", name="letter\ufffdtxt.exe")).to_be_visible()
