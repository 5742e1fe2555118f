"""A user with a limited key and a German browser is offered only permitted actions."""

import re
from collections.abc import Iterator
from contextlib import closing

import httpx
import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.console.actions import (
    choose_row_action,
    conflict_paths,
    create_conflict,
    expect_text,
    make_key,
    press,
    put,
)
from tests.support.console.browser import PageErrors, Window, check_layout, containing, navigate
from tests.support.nodes.processes import NodeProcess

RULES = (
    {"/guest/mine/**": "crudl---"},
    {"/guest/**": "-r--l---"},
    {"/guest": "-r--l---"},
    {"**": "--------"},
)


@pytest.fixture(scope="module")
def window(node: NodeProcess, browser: Browser) -> Iterator[Window]:
    with closing(Window(browser, node, "de-DE")) as made:
        yield made


@pytest.fixture(scope="module")
def key(node: NodeProcess) -> str:
    with node.client() as root:
        return make_key(root, "Ada's laptop", *RULES)


@pytest.fixture
def page(window: Window, key: str) -> Iterator[Page]:
    yield from window.signed_in(key)


def test_limited_key_sees_only_permitted_pages(page: Page) -> None:
    navigate(page, "cluster")
    expect(page.get_by_role("heading", level=1)).to_have_text("All files")
    links = page.get_by_role("navigation", name="Pages").get_by_role("link")
    expect(links).to_have_text(["Files", re.compile("Activity"), "Sharing", "Devices", "Settings"])
    expect_text(page, "Ada's laptop")
    check_layout(page, "limited")


def test_limited_key_sees_only_itself_on_the_access_page(page: Page) -> None:
    navigate(page, "access")
    expect(page.get_by_role("row")).to_have_count(2)
    expect(page.get_by_role("row").last).to_contain_text(
        "Read, add to, edit and delete from guest/mine; read guest"
    )
    expect(page.get_by_role("heading", name=containing("Users"))).to_have_count(0)


def test_limited_key_can_modify_and_find_only_permitted_files(
    page: Page, client: httpx.Client
) -> None:
    for name in ("a.txt", "mine/c.txt"):
        put(client, f"/guest/{name}", b"x")
    navigate(page, "files/guest")
    press(page, "More actions for a.txt")
    expect(page.get_by_role("menuitem", name="Download")).to_be_visible()
    expect(page.get_by_role("menuitem", name="Delete")).to_be_hidden()
    page.keyboard.press("Escape")
    check_layout(page, "files-limited")
    page.get_by_role("link", name="mine").click()
    expect(page.get_by_role("button", name="Upload")).to_be_visible()
    choose_row_action(page, "c.txt", "Delete")
    expect(page.get_by_role("link", name="c.txt")).to_be_hidden()
    press(page, "Undo")
    expect(page.get_by_role("link", name="c.txt")).to_be_visible()
    page.get_by_label("Search names and contents in all folders").fill("readme")
    expect(page.get_by_role("heading", name="No results for “readme”")).to_be_visible()


@pytest.mark.usefixtures("no_conflicts")
def test_limited_key_sees_and_resolves_only_permitted_conflicts(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, "/guest/mine/torn.txt")
    create_conflict(client, f"{folder}/secret/torn.txt")
    navigate(page, "conflicts")
    expect(page.get_by_role("button", name="Merge both")).to_be_visible()
    expect(page.get_by_text(containing("secret"))).to_have_count(0)
    press(page, "Merge both")
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert conflict_paths(client) == [f"{folder}/secret/torn.txt"]


def test_limited_key_sees_history_only_of_readable_files(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("404")
    for path in ("/guest/plan.md", f"{folder}/plan.md"):
        put(ada, path, b"Hedge, 14 m")
        put(client, path, b"Hedge, 12 m")
    navigate(page, "history?name=plan")
    expect(page.get_by_role("link", name="plan.md")).to_have_count(1)
    expect(page.get_by_role("button", name=containing("Restore plan.md"))).to_have_count(0)
    check_layout(page, "history-limited")
    page.get_by_role("link", name="plan.md").click()
    differences = page.get_by_role("article", name="Differences")
    expect(differences).to_contain_text("Hedge")
    expect(differences.get_by_role("button", name="Restore")).to_have_count(0)


def test_dates_and_numbers_are_in_the_language_of_the_browser(
    page: Page, client: httpx.Client
) -> None:
    put(client, "/guest/old/a.bin", bytes(1500), **{"X-AeorSync-Mtime": "1709640000000"})
    navigate(page, "files/guest/old")
    expect(page.get_by_role("row")).to_contain_text("5. März 2024")
    expect(page.get_by_role("row")).to_contain_text("1,5 kB")
