"""What somebody chooses is what is done, however long the folder; and only on its own page."""

import zipfile

import pytest
from blake3 import blake3
from playwright.sync_api import Page, Route, expect

from tests.console.conftest import Shot
from tests.console.test_files_changing import act
from tests.support.browser import Troubles
from tests.support.nodes import NodeProcess, wait_until

MANY = 2600
ROW = 44
"""Pixels."""


def fill(node: NodeProcess, folder: str, count: int) -> list[str]:
    names = [f"scan-{number:04}.txt" for number in range(count)]
    chunk = blake3(b"chunk:x").hexdigest()
    files = [{"path": f"{folder}/{name}", "chunks": [chunk]} for name in names]
    with node.client() as client:
        client.put(f"/blobs/chunks/{chunk}", content=b"x").raise_for_status()
        client.post("/files/mkdir", json={"path": folder}).raise_for_status()
        client.post("/blobs/commit", json={"files": files}).raise_for_status()
    return names


def listed(node: NodeProcess, folder: str) -> list[str]:
    with node.client() as client:
        return [item["name"] for item in client.get(f"/files{folder}/").json()["items"]]


def visit(page: Page, node: NodeProcess, folder: str, count: int) -> None:
    page.goto(f"{node.url}/console/#/files{folder}")
    expect(page.get_by_text(f"{count:,} items")).to_be_visible()
    expect(page.get_by_role("link", name="scan-0000.txt")).to_be_visible()


def scroll(page: Page, row: int) -> None:
    page.get_by_role("grid").evaluate(f"grid => grid.scrollTop = {(row - 3) * ROW}")


def downloaded(page: Page) -> list[str]:
    with page.expect_download() as saved:
        page.get_by_role("button", name="Download").click()
    with zipfile.ZipFile(saved.value.path()) as archive:
        return archive.namelist()


@pytest.fixture(scope="module")
def names(node: NodeProcess) -> list[str]:
    """Those of a long folder that no test changes."""
    return fill(node, "/long", MANY)


def test_a_range_has_the_rows_that_were_never_in_sight(
    page: Page, node: NodeProcess, names: list[str], shot: Shot
) -> None:
    visit(page, node, "/long", MANY)
    page.get_by_label("Choose scan-0000.txt").check()
    page.get_by_role("row").first.press("End")
    expect(page.get_by_role("link", name=names[-1])).to_be_visible()
    scroll(page, 1299)
    page.get_by_label("Choose scan-1299.txt").click(modifiers=["Shift"])
    expect(page.get_by_text("1,300 chosen")).to_be_visible()
    shot("files-chosen")
    assert downloaded(page) == names[:1300]


def test_all_are_chosen_and_nothing_is_offered_before_their_names_are_there(
    page: Page, node: NodeProcess, names: list[str]
) -> None:
    visit(page, node, "/long", MANY)
    page.get_by_label("Choose scan-0000.txt").check()
    held: list[Route] = []
    page.route("**/files/long/?sort=name&order=asc", lambda route: held.append(route))  # noqa: PLW0108
    with page.expect_request("**/files/long/?sort=name&order=asc"):
        page.keyboard.press("Control+a")
    expect(page.get_by_text("choosing…")).to_be_visible()
    expect(page.get_by_role("button", name="Delete")).to_be_hidden()
    page.unroute_all()
    expect(page.get_by_text("2,600 chosen")).to_be_visible()
    assert downloaded(page) == names


def test_all_that_is_found_is_chosen(page: Page, node: NodeProcess, names: list[str]) -> None:
    page.goto(f"{node.url}/console/#/files?find=scan-1")
    expect(page.get_by_role("link", name=names[1000])).to_be_visible()
    page.get_by_label("Choose all").click()
    expect(page.get_by_text("1,000 chosen")).to_be_visible()


def test_a_range_goes_by_names_though_others_came_before_it(page: Page, node: NodeProcess) -> None:
    names = fill(node, "/shifting", 700)
    visit(page, node, "/shifting", 700)
    page.get_by_label("Choose scan-0002.txt").check()
    page.route("**/files/shifting/?*offset=0&limit=*", lambda route: intrude(route))  # noqa: PLW0108

    def intrude(route: Route) -> None:
        with node.client() as client:
            files = [{"path": f"/shifting/a{number}", "chunks": []} for number in range(100)]
            client.post("/blobs/commit", json={"files": files}).raise_for_status()
        route.continue_()

    page.get_by_label("Choose scan-0005.txt").click(modifiers=["Shift"])
    expect(page.get_by_text("4 chosen")).to_be_visible()
    page.get_by_role("button", name="Delete").click()
    expect(page.get_by_text("Deleted 4 items.")).to_be_visible()
    assert listed(node, "/shifting")[100:] == names[:2] + names[6:]


def test_what_could_not_be_done_is_counted_and_keeps_no_others_back(
    page: Page, node: NodeProcess
) -> None:
    names = fill(node, "/source", 30)
    fill(node, "/notes", 5)
    visit(page, node, "/source", 30)
    page.get_by_label("Choose all").click()
    page.get_by_role("button", name="Move").click()
    dialog = page.get_by_role("dialog", name="Move 30 items")
    dialog.get_by_role("button", name="Up to All files").click()
    dialog.get_by_role("button", name="notes").click()
    expect(dialog.get_by_text("/notes")).to_be_visible()
    dialog.get_by_role("button", name="Move here").click()
    expect(page.get_by_text("Moved 25 items into notes.")).to_be_visible()
    expect(page.get_by_role("alert")).to_contain_text("Not done: 5 of 30.")
    assert listed(node, "/source") == names[:5]


def test_long_work_is_stopped_and_says_what_is_left(page: Page, node: NodeProcess) -> None:
    fill(node, "/stopped", 526)
    visit(page, node, "/stopped", 526)
    page.route("**/files/batch", lambda _: None)
    page.get_by_label("Choose all").click()
    page.get_by_role("button", name="Delete").click()
    page.get_by_role("button", name="Stop").click()
    page.unroute_all()
    expect(page.get_by_role("alert")).to_contain_text("Not done: 26 of 526.")
    assert len(listed(node, "/stopped")) == 26


def test_many_files_are_deleted_and_brought_back_in_few_requests(
    page: Page, node: NodeProcess
) -> None:
    names = fill(node, "/heap", 600)
    visit(page, node, "/heap", 600)
    methods: list[str] = []
    page.on("request", lambda request: methods.append(request.method))
    page.get_by_label("Choose all").click()
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(page.get_by_text("Deleted 600 items.")).to_be_visible(timeout=60_000)
    assert listed(node, "/heap") == []
    page.get_by_role("button", name="Undo").click()
    wait_until(lambda: page.title() and listed(node, "/heap") == names)
    assert [one for one in methods if one not in {"GET", "HEAD"}] == ["POST"] * 4


def test_menus_and_dialogs_end_with_their_page(page: Page, node: NodeProcess) -> None:
    page.goto(f"{node.url}/console/#/files")
    page.get_by_role("link", name="notes", exact=True).click()
    page.get_by_role("button", name="More for ideas.md").click()
    expect(page.get_by_role("menu")).to_be_visible()
    page.go_back()
    expect(page.get_by_role("menu")).to_be_hidden()
    act(page, "readme.txt", "Rename")
    expect(page.get_by_role("dialog")).to_be_visible()
    page.go_forward()
    expect(page.get_by_role("dialog")).to_be_hidden()


@pytest.mark.parametrize("count", [3, 600])
def test_a_folder_that_is_gone_says_so_and_leads_up_and_back(
    page: Page, node: NodeProcess, troubles: Troubles, shot: Shot, count: int
) -> None:
    troubles.expect("404")
    folder = f"/gone-{count}/inner"
    fill(node, folder, count)
    visit(page, node, folder, count)
    with node.client() as client:
        client.delete(f"/files{folder}?recursive=true").raise_for_status()
    gone = page.get_by_role("heading", name="This folder is not here any more")
    expect(gone).to_be_visible()
    expect(page.get_by_role("row")).to_have_count(0)
    page.reload()
    expect(gone).to_be_visible()
    expect(page.get_by_role("link", name=f"Up to gone-{count}")).to_be_visible()
    shot("files-gone")
    page.get_by_role("button", name="Deleted files").click()
    page.get_by_role("button", name="Restore inner").click()
    expect(page.get_by_text(f"{count} items")).to_be_visible()


def test_all_rows_are_printed(page: Page, node: NodeProcess, names: list[str]) -> None:
    visit(page, node, "/long", MANY)
    page.emulate_media(media="print")
    page.evaluate("dispatchEvent(new Event('beforeprint'))")
    expect(page.locator(".paper")).to_be_visible()
    assert page.locator(".paper td:first-child").all_text_contents() == names
