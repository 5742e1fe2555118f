"""The Files page: browsing, searching and selecting in folders of any size."""

import zipfile

import httpx
import pytest
from blake3 import blake3
from playwright.sync_api import Page, Route, expect

from tests.support.console.actions import (
    choose_row_action,
    delete,
    expect_text,
    file_sizes,
    press,
    put,
)
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    check_layout,
    containing,
    navigate,
    patched_browser,
    requests,
)
from tests.support.nodes.processes import NodeProcess

ROW_HEIGHT = 44
"""Row height in pixels."""


def create_files(client: httpx.Client, folder: str, count: int, stem: str = "page") -> list[str]:
    """Create many files. Later names are older, and every fifth file is larger."""
    names = [f"{stem}-{number:04}.txt" for number in range(count)]
    chunk = blake3(b"chunk:x").hexdigest()
    files = [
        {
            "path": f"{folder}/{name}",
            "chunks": [chunk] * (1 if number % 5 else 2),
            "mtime_ns": (1_750_000_000 - number) * 10**9,
        }
        for number, name in enumerate(names)
    ]
    client.put(f"/blobs/chunks/{chunk}", content=b"x").raise_for_status()
    client.post("/blobs/commit", json={"files": files}).raise_for_status()
    return names


@pytest.fixture(scope="module")
def names(node: NodeProcess) -> list[str]:
    """File names in a large folder that no test changes.

    The console fetches 500 rows per request.
    """
    with node.client() as root:
        return create_files(root, "/archive", 1600, "scan")


@pytest.fixture
def large_folder(page: Page, names: list[str]) -> Page:
    """The page of the large folder, scrolled to the top."""
    navigate(page, "files/archive")
    expect_text(page, f"{len(names):,} items")
    scroll_to_row(page, 0)
    expect(page.get_by_role("link", name=names[0])).to_be_visible()
    return page


def open_folder(page: Page, folder: str, count: int) -> None:
    navigate(page, f"files{folder}")
    expect_text(page, f"{count} items")
    expect(page.get_by_role("link", name="page-0000.txt")).to_be_visible()


def scroll_to_row(page: Page, row: int) -> None:
    page.get_by_role("grid").evaluate(f"grid => grid.scrollTop = {(row - 3) * ROW_HEIGHT}")


def downloaded_archive_names(page: Page) -> list[str]:
    with page.expect_download() as saved:
        press(page, "Download")
    with zipfile.ZipFile(saved.value.path()) as archive:
        return archive.namelist()


def test_large_folder_can_be_navigated_by_keyboard(large_folder: Page) -> None:
    large_folder.get_by_role("row").first.focus()
    large_folder.keyboard.press("End")
    expect(large_folder.get_by_role("link", name="scan-1599.txt")).to_be_visible()
    large_folder.keyboard.press("ArrowUp")
    large_folder.keyboard.press("Enter")
    expect(large_folder.get_by_role("heading", name="scan-1598.txt")).to_be_focused()
    large_folder.keyboard.press("Escape")
    expect(large_folder.get_by_role("row").filter(has_text="scan-1598.txt")).to_be_focused()
    large_folder.keyboard.press("Backspace")
    expect(large_folder.get_by_role("link", name="archive")).to_be_visible()


def test_keyboard_position_is_kept_if_a_preview_opens_before_the_next_frame(
    large_folder: Page,
) -> None:
    withhold_scroll_events = """() => {
        const stop = (event) => event.stopPropagation();
        addEventListener("scroll", stop, true);
        return () => removeEventListener("scroll", stop, true);
    }"""
    last_row = large_folder.get_by_role("row").filter(has_text="scan-1599.txt")
    with patched_browser(large_folder, withhold_scroll_events):  # they arrive with a frame
        large_folder.get_by_role("row").first.focus()
        large_folder.keyboard.press("End")
        expect(last_row).to_be_focused()
        large_folder.keyboard.press("Enter")
        expect(large_folder.get_by_role("heading", name="scan-1599.txt")).to_be_focused()
    large_folder.keyboard.press("Escape")
    expect(last_row).to_be_focused()


def test_scrolling_renders_only_the_rows_that_come_into_view(large_folder: Page) -> None:
    """This counts the work, because its CPU time varies by a factor of two between runs."""
    session = large_folder.context.new_cdp_session(large_folder)
    session.send("Performance.enable")

    def count_layouts() -> float:
        metrics = session.send("Performance.getMetrics")["metrics"]
        return next(metric["value"] for metric in metrics if metric["name"] == "LayoutCount")

    grid, steps, step_px = large_folder.get_by_role("grid"), 15, 600
    rendered_rows = grid.evaluate_handle("""grid => {
        const rows = new Set();
        new MutationObserver(() => {
            grid.querySelectorAll("[role=row]").forEach((row) => rows.add(row));
        }).observe(grid, {childList: true, subtree: true});
        return rows;
    }""")
    box = grid.bounding_box()
    assert box
    large_folder.mouse.move(box["x"] + 200, box["y"] + 200)
    layouts_before = count_layouts()
    for _ in range(steps):
        large_folder.mouse.wheel(0, step_px)
        large_folder.evaluate("new Promise(requestAnimationFrame)")
    scrolled_rows = steps * step_px // ROW_HEIGHT
    expect(large_folder.get_by_role("link", name=f"scan-{scrolled_rows:04}.txt")).to_be_visible()
    assert count_layouts() - layouts_before <= 2 * steps
    assert 0 < rendered_rows.evaluate("rows => rows.size") < 2 * scrolled_rows
    assert large_folder.get_by_role("row").count() < 60
    session.detach()


def test_files_and_folders_are_found_by_a_part_of_their_names(large_folder: Page) -> None:
    large_folder.keyboard.press("/")
    large_folder.keyboard.type("SCAN-123")
    expect_text(large_folder, "10 found")
    large_folder.get_by_label("Search names and contents in all folders").fill("photo")
    expect(large_folder.get_by_role("link", name="Photos/")).to_be_visible()
    large_folder.get_by_label("Search names and contents in all folders").fill("e")
    expect(large_folder.get_by_role("link", name=containing("readme.txt"))).to_be_visible()
    audit_accessibility(large_folder, "files-found")
    large_folder.get_by_label("Search names and contents in all folders").fill("no such name")
    expect(
        large_folder.get_by_role("heading", name="No results for “no such name”")
    ).to_be_visible()
    large_folder.get_by_label("Search names and contents in all folders").fill("")
    expect_text(large_folder, "1,600 items")


def test_search_result_links_to_its_folder(page: Page, node: NodeProcess) -> None:
    navigate(page, "files/Photos")
    page.get_by_label("Search names and contents in all folders").fill("ideas")
    page.get_by_role("link", name=containing("ideas.md")).click()
    page.get_by_role("link", name="/notes").click()
    expect(page).to_have_url(f"{node.url}/console/#/files/notes")
    expect(page.get_by_role("link", name="shopping.txt")).to_be_visible()


def test_large_folder_sorts_in_both_directions_and_the_order_is_remembered(
    large_folder: Page,
) -> None:
    top = large_folder.get_by_role("row").first
    for column, first in (
        ("modified", "scan-0000.txt"),
        ("modified", "scan-1599.txt"),
        ("size", "scan-1595.txt"),
        ("size", "scan-0001.txt"),
        ("name", "scan-0000.txt"),
        ("name", "scan-1599.txt"),
    ):
        with large_folder.expect_response("**/files/archive/?*"):
            press(large_folder, containing(f"Sort by {column}"))
        expect(top, f"by {column}").to_contain_text(first)
    navigate(large_folder, "files/notes")
    large_folder.reload()
    expect(top).to_contain_text("shopping.txt")
    press(large_folder, "Sort by name, currently descending")
    expect(top).to_contain_text("ideas.md")


def test_listing_updates_when_another_client_changes_the_folder(
    page: Page, client: httpx.Client, folder: str
) -> None:
    navigate(page, f"files{folder}")
    expect_text(page, "This folder is empty")
    put(client, f"{folder}/fresh.txt", b"new")
    expect(page.get_by_role("link", name="fresh.txt")).to_be_visible()
    delete(client, f"{folder}/fresh.txt")
    expect(page.get_by_role("link", name="fresh.txt")).to_be_hidden()


def test_going_back_restores_the_scroll_position(large_folder: Page) -> None:
    scroll_to_row(large_folder, 1003)
    large_folder.get_by_role("link", name="scan-1005.txt").click()
    expect(large_folder.get_by_role("heading", name="scan-1005.txt")).to_be_visible()
    large_folder.go_back()
    expect(large_folder.get_by_role("complementary", name="Preview")).to_be_hidden()
    expect(large_folder.get_by_role("link", name="scan-1005.txt")).to_be_visible()


def test_loading_indicator_is_shown_while_a_folder_is_being_fetched(
    page: Page, folder: str
) -> None:
    page.route(f"**/files{folder}/?*", lambda _: None)
    navigate(page, f"files{folder}")
    expect_text(page, "loading…")


def test_search_reports_incomplete_indexing_instead_of_no_matches(page: Page) -> None:
    page.route(
        "**/search?*",
        lambda route: route.fulfill(json={"items": [], "next": None, "indexed": 0.5}),
    )
    navigate(page, "files/notes")
    page.get_by_label("Search names and contents in all folders").fill("rhinoceros")
    expect_text(page, containing("File contents are still being indexed."))
    page.unroute("**/search?*")
    expect_text(page, containing("No file contents match either."))


def test_name_search_matches_words_in_any_order_and_file_extensions(page: Page) -> None:
    for words in ("summer 2026", "*.SVG"):
        navigate(page, f"files?find={words}")
        expect(page.get_by_role("grid", name=f"Search results for {words}")).to_contain_text(
            "summer.svg"
        )


TEXTS = {
    "/letters/to the bank.txt": "Dear Sir, the harbour <b>fees</b> of last summer are too high.",
    "/letters/2026/reply.txt": "We are sorry: the harbour fees stay as they are, since "
    + "a " * 200,
    "/harbour map.txt": "north is up",
}


def test_files_are_found_by_content(page: Page, client: httpx.Client, folder: str) -> None:
    for path, text in TEXTS.items():
        put(client, folder + path, text.encode())
    navigate(page, "files")
    page.get_by_label("Search names and contents in all folders").fill("harbour")
    expect(page.get_by_text("3 found")).to_be_visible()
    rows = page.get_by_role("row")
    expect(rows.nth(0)).to_contain_text("harbour map.txt")
    expect(page.get_by_role("mark")).to_have_count(2)
    expect_text(page, containing("the harbour <b>fees</b> of last summer"))
    audit_accessibility(page, "files-texts")
    page.get_by_label("Search names and contents in all folders").fill("harb")
    expect(page.get_by_text("3 found")).to_be_visible()
    page.get_by_label("Search names and contents in all folders").fill('"fees stay"')
    expect(page.get_by_text("1 found")).to_be_visible()
    page.get_by_role("link", name=containing("reply.txt")).click()
    expect(page.get_by_role("region", name="File contents")).to_contain_text("We are sorry")


def test_range_selection_includes_rows_that_were_never_rendered(
    large_folder: Page, names: list[str]
) -> None:
    large_folder.get_by_label("Select scan-0000.txt").check()
    large_folder.get_by_role("row").first.press("End")
    expect(large_folder.get_by_role("link", name=names[-1])).to_be_visible()
    scroll_to_row(large_folder, 1299)
    large_folder.get_by_label("Select scan-1299.txt").click(modifiers=["Shift"])
    expect_text(large_folder, "1,300 selected")
    check_layout(large_folder, "files-chosen")
    assert downloaded_archive_names(large_folder) == names[:1300]


def test_select_all_offers_no_actions_until_all_names_are_loaded(
    large_folder: Page, names: list[str]
) -> None:
    large_folder.get_by_label("Select scan-0000.txt").check()
    held: list[Route] = []
    listing_url = "**/files/archive/?sort=name&order=asc&glob=*"
    large_folder.route(listing_url, lambda route: held.append(route))  # noqa: PLW0108
    with large_folder.expect_request(listing_url):
        large_folder.keyboard.press("Control+a")
    expect_text(large_folder, "selecting…")
    expect(large_folder.get_by_role("button", name="Delete")).to_be_hidden()
    large_folder.unroute_all()
    expect_text(large_folder, "1,600 selected")
    assert downloaded_archive_names(large_folder) == names


def test_select_all_selects_every_search_result(page: Page, names: list[str]) -> None:
    navigate(page, "files?find=scan-1")
    expect(page.get_by_role("link", name=containing(names[1000]))).to_be_visible()
    page.get_by_label("Select all").click()
    expect_text(page, "600 selected")


def test_range_selection_is_unaffected_by_files_inserted_before_it(
    page: Page, client: httpx.Client, folder: str
) -> None:
    made = create_files(client, folder, 510)
    open_folder(page, folder, 510)
    page.get_by_label("Select page-0002.txt").check()

    def intrude(route: Route) -> None:
        create_files(client, folder, 100, "a")
        route.continue_()

    page.route(f"**/files{folder}/?*offset=0&limit=*", intrude)
    page.get_by_label("Select page-0005.txt").click(modifiers=["Shift"])
    expect_text(page, "4 selected")
    press(page, "Delete")
    expect_text(page, "Deleted 4 items.")
    assert sorted(file_sizes(client, folder))[100:] == made[:2] + made[6:]


def test_bulk_move_counts_failures_and_moves_the_other_files(
    page: Page, client: httpx.Client, folder: str
) -> None:
    made = create_files(client, f"{folder}/source", 30)
    create_files(client, f"{folder}/goal", 5)
    open_folder(page, f"{folder}/source", 30)
    page.get_by_label("Select all").click()
    press(page, "Move")
    dialog = page.get_by_role("dialog", name="Move 30 items")
    press(dialog, containing("Up to"))
    press(dialog, "goal")
    expect_text(dialog, f"{folder}/goal")
    press(dialog, "Move here")
    expect_text(page, "Moved 25 items to goal.")
    expect(page.get_by_role("alert")).to_contain_text("Not completed: 5 of 30.")
    assert sorted(file_sizes(client, f"{folder}/source")) == made[:5]


def test_bulk_delete_can_be_stopped_and_reports_the_remaining_count(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_files(client, folder, 526)
    open_folder(page, folder, 526)
    page.route("**/files/batch", lambda _: None)
    page.get_by_label("Select all").click()
    press(page, "Delete")
    press(page, "Stop")
    page.unroute_all()
    expect(page.get_by_role("alert")).to_contain_text("Not completed: 26 of 526.")
    assert len(file_sizes(client, folder)) == 26


def test_many_files_are_deleted_and_restored_in_few_requests(
    page: Page, client: httpx.Client, folder: str
) -> None:
    made = create_files(client, folder, 510)
    open_folder(page, folder, 510)
    page.get_by_label("Select all").click()
    with requests(page) as requested:
        page.get_by_role("button", name="Delete").click()
        expect_text(page, "Deleted 510 items.")
        assert file_sizes(client, folder) == {}
        expect_text(page, "This folder is empty")
        press(page, "Undo")
        expect(page.get_by_text("510 items")).to_be_visible()
    assert sorted(file_sizes(client, folder)) == made
    assert [one.method for one in requested if one.method not in {"GET", "HEAD"}] == ["POST"] * 4


def test_menus_and_dialogs_close_on_navigation(page: Page) -> None:
    navigate(page, "files")
    page.get_by_role("link", name="notes").click()
    press(page, "More actions for ideas.md")
    expect(page.get_by_role("menu")).to_be_visible()
    page.go_back()
    expect(page.get_by_role("menu")).to_be_hidden()
    choose_row_action(page, "readme.txt", "Rename")
    expect(page.get_by_role("dialog")).to_be_visible()
    page.go_forward()
    expect(page.get_by_role("dialog")).to_be_hidden()


@pytest.mark.parametrize("count", [3, 510], ids=["short", "long"])
def test_folder_deleted_while_open_offers_its_parent_and_the_trash(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors, count: int
) -> None:
    browser_errors.expect("404")
    inner = f"{folder}/outer/inner"
    create_files(client, inner, count)
    open_folder(page, inner, count)
    delete(client, inner)
    gone = page.get_by_role("heading", name="Folder not found")
    expect(gone).to_be_visible()
    expect(page.get_by_role("row")).to_have_count(0)
    expect(page.get_by_role("link", name="Up to outer")).to_be_visible()
    check_layout(page, "files-gone")
    press(page, "Trash")
    press(page, "Restore inner")
    expect_text(page, f"{count} items")


def test_missing_folder_shows_not_found_and_links_to_its_parent(
    page: Page, browser_errors: PageErrors
) -> None:
    browser_errors.expect("404")
    navigate(page, "files/notes/gone")
    expect(page.get_by_role("heading", name="Folder not found")).to_be_visible()
    expect(page.get_by_role("link", name="Up to notes")).to_be_visible()


def test_all_rows_are_printed(large_folder: Page, names: list[str]) -> None:
    large_folder.emulate_media(media="print")
    try:
        large_folder.evaluate("dispatchEvent(new Event('beforeprint'))")
        expect(large_folder.locator(".paper")).to_be_visible()
        assert large_folder.locator(".paper td:first-child").all_text_contents() == names
    finally:
        large_folder.emulate_media(media="screen")
