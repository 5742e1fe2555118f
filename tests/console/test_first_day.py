"""A person with a phone and no files: the start page, the phone's controls, and folder rows."""

import re
from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import Browser, Locator, Page, Route, expect

from tests.support.console.actions import expect_text, file_sizes, press, put
from tests.support.console.browser import (
    PHONE,
    TIMEOUT_MS,
    PageErrors,
    audit_accessibility,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess
from tests.support.pictures import blank_png

ALBUM = "2026 Summer in Portugal"
JUNE_2019_MS, SEPTEMBER_2020_MS = 1_560_000_000_000, 1_600_000_000_000


def put_dated(client: httpx.Client, path: str, content: bytes, mtime_ms: int) -> None:
    headers = {"X-AeorSync-Mtime": str(mtime_ms)}
    client.put(f"/files{path}", content=content, headers=headers).raise_for_status()


def invite(node: NodeProcess, name: str, *shared: str, **terms: object) -> str:
    """Add a person with shares, and return the sign-in code."""
    code = node.post("/invitations", person=name, sign_in=True, **terms)["code"]
    for path in shared:
        node.post("/auth/shares", path=path, person=name, role="edit")
    return str(code)


def choose(page: Page, *items: str) -> None:
    press(page, "Folder menu")
    for item in items:
        page.get_by_role("menuitem", name=item).click()


def expect_title(page: Page, name: str) -> Locator:
    title = page.get_by_role("navigation", name="Folders").get_by_role("link").last
    expect(title).to_have_text(name)
    return title


@pytest.fixture(scope="module", autouse=True)
def family(node: NodeProcess) -> None:
    with node.client() as client:
        for number in range(24):
            path = f"/Family/{ALBUM}/IMG_{4100 + number}.png"
            put_dated(client, path, blank_png(8), SEPTEMBER_2020_MS)
        for album in ("2019 Easter", "Weddings"):
            put_dated(client, f"/Family/{album}/IMG_1.png", blank_png(8), JUNE_2019_MS)
        put(client, "/Avatars/newer.png", blank_png(8))


@pytest.fixture
def phone(browser: Browser) -> Iterator[Page]:
    """A browser with a touchscreen and no pointer."""
    with browser.new_context(
        viewport=PHONE, is_mobile=True, has_touch=True, reduced_motion="reduce"
    ) as context:
        context.set_default_timeout(TIMEOUT_MS)
        yield context.new_page()


def test_after_scanning_the_code_the_newest_shared_album_fills_the_screen(
    phone: Page, node: NodeProcess
) -> None:
    code = invite(node, "Eva", "/Avatars", "/Family", "/notes")
    phone.goto(f"{node.url}/console/#sign-in={code}")
    press(phone, "Not now")
    title = expect_title(phone, ALBUM)
    assert title.evaluate("link => link.scrollHeight <= link.clientHeight + 1")
    photos = phone.locator(".tile img")
    expect(photos.nth(17)).to_be_in_viewport()
    covered = phone.get_by_role("grid").evaluate("""grid => {
        const { top, bottom } = grid.getBoundingClientRect();
        const pictures = [...grid.querySelectorAll(".thumbnail")];
        const boxes = pictures.map((one) => one.getBoundingClientRect());
        const height = (box) => Math.max(0, Math.min(box.bottom, bottom) - Math.max(box.top, top));
        return boxes.reduce((sum, box) => sum + box.width * height(box), 0);
    }""")
    assert covered > 0.8 * PHONE["width"] * PHONE["height"]
    expect(phone.get_by_role("link", name="IMG_4100.png")).to_have_count(1)
    photos.first.tap()
    press(phone.get_by_role("dialog", name="IMG_4100.png"), "Close")
    phone.get_by_role("link", name="Up to Family").tap()
    expect_title(phone, "Family")
    expect(photos).to_have_count(3)
    audit_accessibility(phone, "photos-albums")
    phone.get_by_role("link", name="Up to Shared with me").tap()
    expect(phone.get_by_role("heading", level=1)).to_have_text("Shared with me")
    phone.get_by_role("link", name="Files").tap()
    expect_title(phone, ALBUM)


def test_person_without_a_folder_also_starts_on_the_photos(phone: Page, node: NodeProcess) -> None:
    sign_in(phone, node, invite(node, "Fay", "/Family", has_folder=False))
    expect_title(phone, ALBUM)


@pytest.mark.parametrize(
    ("person", "newest", "start"),
    [("Ida", "Papers/scan.png", "Photos"), ("Jo", "Rome/@eaDir/1.png/THUMB.png", "Rome")],
)
def test_start_page_is_not_a_folder_of_documents_or_thumbnails(
    phone: Page, node: NodeProcess, client: httpx.Client, person: str, newest: str, start: str
) -> None:
    share = f"/Shared with {person}/Photos"
    for number in range(6):
        put_dated(client, f"{share}/Rome/{number}.png", blank_png(8), JUNE_2019_MS)
        put(client, f"{share}/Papers/{number}.txt", b"text")
    put(client, f"{share}/{newest}", blank_png(8))
    sign_in(phone, node, invite(node, person, share))
    expect_title(phone, start)


def test_without_shared_photos_the_start_page_lists_the_shares(
    phone: Page, node: NodeProcess
) -> None:
    sign_in(phone, node, invite(node, "Gus", "/notes"))
    expect(phone.get_by_role("heading", level=1)).to_have_text("Shared with me")


def test_empty_folder_on_a_phone_offers_a_picker_and_own_files_become_the_start_page(
    phone: Page, node: NodeProcess
) -> None:
    sign_in(phone, node, invite(node, "Hal", "/Family"), "home")
    expect(phone.get_by_role("link", name="See what is shared with you")).to_be_visible()
    expect(phone.get_by_text(containing("Drop files"))).to_have_count(0)
    with phone.expect_file_chooser() as chooser:
        press(phone, "Choose files")
    chooser.value.set_files({"name": "mine.txt", "mimeType": "text/plain", "buffer": b"1"})
    expect(phone.get_by_role("link", name="mine.txt")).to_be_visible()
    phone.goto("about:blank")
    phone.goto(f"{node.url}/console/")
    expect_title(phone, "My files")
    phone.get_by_role("link", name="See the shared photos").tap()
    expect_title(phone, ALBUM)


def test_shared_file_has_the_icon_of_its_type(
    phone: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/old.png/a.txt", b"text")
    sign_in(phone, node, invite(node, "Kim", "/Avatars/newer.png", f"{folder}/old.png"), "shared")
    for name, icon in (("newer.png", "picture"), ("old.png", "files")):
        row = phone.get_by_role("listitem").filter(has_text=name)
        expect(row.locator("svg").first).to_have_attribute("data-type", icon)


def test_on_a_phone_the_menu_selects_sorts_and_switches_the_view(
    phone: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    for name in ("a.png", "b.png", "c.png", ".d.png"):
        put(client, f"{folder}/{name}", blank_png(8))
    sign_in(phone, node, place=f"files{folder}")
    expect(phone.locator(".tile img")).to_have_count(3)
    choose(phone, "Select")
    phone.locator(".tile img").first.tap()
    expect_text(phone, "1 selected")
    press(phone, "Delete")
    expect_text(phone, "Deleted a.png.")
    assert set(file_sizes(client, folder)) == {"b.png", "c.png", ".d.png"}
    choose(phone, "Show as list")
    choose(phone, "Sort", "Sort by name, currently ascending")
    expect(phone.locator(".file[aria-rowindex='1']")).to_contain_text("c.png")
    choose(phone, "Show hidden files")
    expect_text(phone, ".d.png")
    choose(phone, "Trash and versions", "Trash")
    expect(phone.get_by_role("dialog")).to_contain_text("a.png")


def test_on_a_phone_the_search_box_opens_on_a_tap_and_its_arrow_closes_it(
    phone: Page, node: NodeProcess
) -> None:
    sign_in(phone, node, place="files/notes")
    phone.get_by_role("searchbox").tap()
    phone.keyboard.type("IMG_4123")
    expect_text(phone, "IMG_4123.png")
    assert phone.get_by_role("searchbox").evaluate("box => box.clientWidth") > 150
    phone.get_by_role("link", name="Close search").tap()
    expect_title(phone, "notes")


def test_folder_rows_show_and_sort_by_the_size_and_date_of_their_files(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put_dated(client, f"{folder}/a/deep/one.txt", bytes(100), JUNE_2019_MS)
    put_dated(client, f"{folder}/b/one.txt", bytes(300), JUNE_2019_MS)
    put_dated(client, f"{folder}/b/deep/two.txt", bytes(200), SEPTEMBER_2020_MS)
    client.post("/files/mkdir", json={"path": f"{folder}/c"}).raise_for_status()
    navigate(page, f"files{folder}")
    first, second, third = (page.locator(f".file[aria-rowindex='{at}']") for at in (1, 2, 3))
    expect(first).to_contain_text("2019100 bytes")
    expect(second).to_contain_text("2020500 bytes")
    expect(third).to_contain_text("Empty")
    press(page, "Sort by size")
    expect(first).to_contain_text("500 bytes")
    put(client, f"{folder}/c/new.txt", bytes(900))
    expect(first).to_contain_text("900 bytes")


def test_folder_with_more_files_than_were_counted_shows_a_minimum_and_no_date(page: Page) -> None:
    def count_one_file(route: Route) -> None:
        route.continue_(url=re.sub(r"limit=\d+", "limit=1", route.request.url))

    page.route("**/search/summary?*", count_one_file)
    navigate(page, "files")
    row = page.get_by_role("row").filter(has_text="notes")
    expect(row.locator(".changed, .size")).to_have_text(["", "> 17 bytes"])


def test_folders_are_listed_when_their_summaries_fail(
    page: Page, browser_errors: PageErrors
) -> None:
    browser_errors.expect("404")
    page.route("**/search/summary?*", lambda route: route.fulfill(status=404, json={}))
    navigate(page, "files/Family")
    expect(page.locator(".file")).to_have_text(["2019 Easter", ALBUM, "Weddings"])
    expect(page.get_by_role("alert")).to_have_count(0)


def test_trash_offers_restore_only_where_the_member_may_restore(
    phone: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/Drafts/kept.txt", b"text")
    code = invite(node, "Lea", f"{folder}/Drafts")
    node.post("/auth/shares", path=folder, person="Lea", role="view")
    for name in ("seen.txt", "Drafts/draft.txt"):
        put(client, f"{folder}/{name}", b"text")
        client.delete(f"/files{folder}/{name}").raise_for_status()
    sign_in(phone, node, code, f"files{folder}")
    expect_text(phone, "Drafts")
    choose(phone, "Trash and versions", "Trash")
    trash = phone.get_by_role("dialog")
    expect(trash).to_contain_text("seen.txt")
    expect(trash.get_by_role("button", name="Restore seen.txt")).to_have_count(0)
    press(trash, "Restore draft.txt")
    expect(trash).to_contain_text("Restored draft.txt")
