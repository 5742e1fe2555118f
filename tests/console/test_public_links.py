"""Somebody shares from the console, and people without a key look, download and hand in."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page, Route, expect

from tests.console.conftest import Shot
from tests.support.browser import Troubles
from tests.support.nodes import NodeProcess


@pytest.fixture
def share(node: NodeProcess) -> Callable[..., str]:
    """Make a public link, and return its address."""

    def make(path: str, **link: Any) -> str:
        with node.client() as client:
            reply = client.post("/auth/keys", json={"public_link": {"path": path, **link}})
            url: str = reply.raise_for_status().json()["url"]
            return url

    return make


def test_a_folder_is_looked_at_and_downloaded(
    stranger: Page, share: Callable[..., str], shot: Shot, accessible: Callable[[], None]
) -> None:
    page = stranger
    page.goto(share("/Photos", title="Summer <b>2026</b>"))
    expect(page.get_by_role("heading", name="Summer <b>2026</b>")).to_be_visible()
    expect(page.get_by_text("2 files")).to_have_count(2)
    shot("public-link-folder")
    accessible()
    page.get_by_role("link", name="2026").click()
    page.get_by_role("link", name="<b>bold & co.txt").click()
    expect(page.get_by_text("a name that looks like markup")).to_be_visible()
    expect(page.get_by_role("link", name="summer.svg")).to_be_visible()
    shot("public-link-file")
    accessible()
    with page.expect_download() as begun:
        page.get_by_role("button", name="Download").click()
    assert Path(begun.value.path()).read_bytes() == b"a name that looks like markup\n"
    page.go_back()
    page.go_back()
    with page.expect_download() as begun:
        page.get_by_role("button", name="Download all").click()
    assert begun.value.suggested_filename == "Photos.zip"


def test_a_long_list_is_said_to_be_on_its_way_and_no_file_waits_for_it(
    stranger: Page, share: Callable[..., str]
) -> None:
    page, url = stranger, share("/notes")
    held: list[Route] = []
    page.route(
        lambda asked: asked.partition("?")[0] == url,
        lambda way: way.continue_() if way.request.is_navigation_request() else held.append(way),
    )
    page.goto(url)
    expect(page.get_by_text("Looking what is here")).to_be_visible()
    page.goto(f"{url}/shopping.txt")
    expect(page.get_by_role("button", name="Download")).to_be_visible()
    page.unroute_all(behavior="ignoreErrors")


def test_the_first_names_of_a_long_folder_are_shown_while_the_others_come(
    node: NodeProcess, stranger: Page, share: Callable[..., str]
) -> None:
    files = [{"path": f"/many/{at}.txt", "chunks": []} for at in range(1200)]
    with node.client() as client:
        client.post("/blobs/commit", json={"files": files}).raise_for_status()
    page = stranger
    held: list[Route] = []
    page.route(re.compile(r"after=\d"), lambda way: held.append(way))  # noqa: PLW0108
    with page.expect_request(re.compile(r"after=\d")):
        page.goto(share("/many"))
    expect(page.get_by_role("link", name="0.txt", exact=True)).to_be_visible()
    expect(page.get_by_text("1,000 names so far")).to_be_visible()
    page.get_by_label("Find a name").fill("999")
    held[0].continue_()
    expect(page.get_by_text("1,200 files")).to_be_visible()
    expect(page.get_by_role("listitem")).to_have_text([re.compile(r"999\.txt")])


def test_a_password_opens_the_page_for_a_day(
    stranger: Page, share: Callable[..., str], troubles: Troubles, accessible: Callable[[], None]
) -> None:
    troubles.expect("401")
    page = stranger
    page.goto(share("/notes", title="Our notes", password="süß"))
    expect(page).to_have_title("Shared files")
    for word in ("no", "süß"):
        page.get_by_label("Password").fill(word)
        page.get_by_role("button", name="Open").click()
        if word == "no":
            expect(page.get_by_text("That is not the password.")).to_be_visible()
            accessible()
    expect(page.get_by_role("link", name="shopping.txt")).to_be_visible()
    page.reload()
    expect(page.get_by_role("link", name="shopping.txt")).to_be_visible()


def test_files_are_handed_in(
    stranger: Page,
    node: NodeProcess,
    share: Callable[..., str],
    shot: Shot,
    accessible: Callable[[], None],
) -> None:
    page = stranger
    with node.client() as client:
        client.post("/files/mkdir", json={"path": "/inbox"}).raise_for_status()
        page.goto(share("/inbox", title="Photos for the yearbook", hand_in=True))
        page.get_by_label("Your name").fill("Noor")
        files = [
            {"name": "a.jpg", "mimeType": "image/jpeg", "buffer": text} for text in (b"1", b"2")
        ]
        page.get_by_label("Drop files or folders here").set_input_files(files)  # type: ignore[arg-type]
        expect(page.get_by_text("Handed in", exact=True)).to_have_count(2)
        shot("public-link-hand-in")
        accessible()
        items = client.get("/files/inbox?depth=-1").json()["items"]
        assert {one["path"] for one in items} == {"/inbox/Noor/a.jpg", "/inbox/Noor/a (2).jpg"}


def test_a_link_is_made_copied_and_ended(
    page: Page, shot: Shot, accessible: Callable[[], None]
) -> None:
    page.evaluate("location.hash = '#/files'")
    page.get_by_role("checkbox", name="Choose Photos").check()
    page.get_by_role("button", name="Share", exact=True).click()
    asked = page.get_by_role("dialog", name="Share “Photos”")
    expect(asked.get_by_role("radio", name="Look and download")).to_be_checked()
    shot("share")
    accessible()
    asked.get_by_label("Title on the page").fill("For the grandparents")
    asked.get_by_role("button", name="Copy a link").click()
    ready = page.get_by_role("dialog", name="The link is")
    expect(ready.get_by_label("The link", exact=True)).to_contain_text("/s/")
    expect(ready.get_by_text("until", exact=False).first).to_be_visible()
    shot("share-made")
    accessible()
    ready.get_by_role("button", name="End For the grandparents").click()
    page.get_by_role("dialog", name="End “For the grandparents”?").get_by_role(
        "button", name="End"
    ).click()
    expect(ready.get_by_text("For the grandparents")).to_have_count(0)
