"""The console says what a private folder is, asks for no passphrase, and changes nothing in it."""

from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from aeorsync.core.private import layout
from tests.console.conftest import Shot, make_conflict
from tests.console.test_files_changing import act, files, undo
from tests.console.test_files_uploading import choose
from tests.support.browser import Troubles
from tests.support.nodes import NodeProcess, wait_until

HEADING = "Private folder: 2 files, 3.0 kB"
TREE = {
    "diary": (layout.SIGN, layout.SIGN_TYPE),
    f"diary.private/{layout.KDF}": (b"{}", "application/json"),
    f"diary.private/{layout.IGNORE_FILE}": (b"*\n", "text/plain"),
    "diary.private/AAA": (bytes(1000), layout.SEALED_TYPE),
    "diary.private/BBB/CCC": (bytes(2000), layout.SEALED_TYPE),
    "plain.txt": (b"plain", "text/plain"),
}


@pytest.fixture
def folder(node: NodeProcess, request: pytest.FixtureRequest) -> str:
    """A folder with a private one and a plain file, for each test."""
    path = f"/{request.node.name[:30]}"
    with node.client() as client:
        for name, (content, kind) in TREE.items():
            fields = {"Content-Type": kind}
            client.put(f"/files{path}/{name}", content=content, headers=fields).raise_for_status()
    return path


@pytest.fixture
def here(page: Page, node: NodeProcess, folder: str) -> Page:
    page.goto(f"{node.url}/console/#/files{folder}")
    expect(page.get_by_role("gridcell", name="Private folder")).to_be_visible()
    return page


def offered(page: Page, name: str) -> list[str]:
    page.get_by_role("button", name=f"More for {name}", exact=True).first.click()
    expect(page.get_by_role("menuitem", name="Open")).to_be_visible()
    return page.get_by_role("menuitem").all_inner_texts()


def test_the_sign_says_what_it_is_and_how_to_open_it(
    here: Page, node: NodeProcess, folder: str, shot: Shot, accessible: Callable[[], None]
) -> None:
    shot("private-row")
    assert offered(here, "diary") == ["Open", "Download", "Copy link", "Delete"]
    here.get_by_role("menuitem", name="Open").click()
    expect(here.get_by_role("heading", name=HEADING)).to_be_visible()
    command = f"aeorsync sync ./diary {node.url}{folder}/diary --private"
    expect(here.get_by_label("The command to run")).to_have_text(command)
    expect(here.locator("input[type=password]:visible")).to_have_count(0)
    shot("private-sign")
    accessible()


def test_the_store_offers_no_change_and_no_search(
    here: Page, node: NodeProcess, folder: str, shot: Shot, accessible: Callable[[], None]
) -> None:
    for place in "diary.private", "diary.private/BBB?show=CCC":
        here.goto(f"{node.url}/console/#/files{folder}/{place}")
        expect(here.get_by_role("heading", name=HEADING)).to_be_visible()
        for name in "Upload", "New folder", "Past":
            expect(here.get_by_role("button", name=name)).to_have_count(0)
    shot("private-store")
    accessible()
    here.get_by_role("searchbox").fill("may")
    told = here.get_by_role("status").filter(has_text="nodes cannot search it")
    expect(told).to_have_text(f"{folder}/diary is private: nodes cannot search it.")


def test_the_address_of_the_sign_as_a_folder_leads_to_it(
    here: Page, node: NodeProcess, folder: str, troubles: Troubles
) -> None:
    troubles.expect("40[04]")
    here.goto(f"{node.url}/console/#/files{folder}/diary")
    expect(here.get_by_role("heading", name=HEADING)).to_be_visible()


@pytest.mark.parametrize("name", ["diary", "diary.private/a.txt"])
def test_no_upload_goes_over_or_into_it(
    here: Page, node: NodeProcess, folder: str, tmp_path: Path, name: str
) -> None:
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text("plain")
    choose(here, "Files" if name == "diary" else "A folder", tmp_path / name.partition("/")[0])
    expect(
        here.get_by_text(f"{folder}/diary is private: only aeorsync changes it")
    ).to_be_visible()
    assert files(node, folder) == TREE.keys()


def test_nothing_is_moved_into_the_store_and_it_is_not_renamed(
    here: Page, node: NodeProcess, folder: str
) -> None:
    refused = here.get_by_role("dialog").get_by_text("is private: only aeorsync changes it")
    act(here, "plain.txt", "Move")
    here.get_by_role("dialog").get_by_role("button", name="diary.private").click()
    expect(here.get_by_role("dialog").get_by_role("button", name="BBB")).to_be_visible()
    here.get_by_role("button", name="Move here").click()
    expect(refused).to_be_visible()
    here.keyboard.press("Escape")
    act(here, "diary.private", "Rename")
    here.get_by_label("New name").fill("other")
    here.get_by_label("New name").press("Enter")
    expect(refused).to_be_visible()
    assert files(node, folder) == TREE.keys()


def test_deleting_one_half_takes_both_and_both_come_back(
    here: Page, node: NodeProcess, folder: str, troubles: Troubles
) -> None:
    troubles.expect("404.*kdf.json")
    offered(here, "diary")
    here.get_by_role("menuitem", name="Delete").click()
    expect(here.get_by_text("Deleted diary.")).to_be_visible()
    assert files(node, folder) == {"plain.txt"}
    undo(here)
    wait_until(lambda: files(node, folder) == TREE.keys())
    act(here, "diary.private", "Delete")
    wait_until(lambda: files(node, folder) == {"plain.txt"})
    here.get_by_role("button", name="Past").click()
    here.get_by_role("menuitem", name="Deleted files").click()
    here.get_by_role("dialog").get_by_role("button", name="Restore").click()
    wait_until(lambda: files(node, folder) == TREE.keys())


def test_a_restore_says_that_it_stays(here: Page, node: NodeProcess, folder: str) -> None:
    with node.client() as client:
        made = client.post("/versions/snapshots", json={"name": "before"}).json()
        for name in "plain.txt", "diary.private/AAA":
            client.delete(f"/files{folder}/{name}").raise_for_status()
    here.goto(f"{node.url}/console/#/files?at={made['id']}")
    act(here, folder[1:], "Restore")
    expect(here.get_by_text(f"Private, and left unchanged: {folder}/diary.").first).to_be_visible()
    assert files(node, folder) == TREE.keys() - {"diary.private/AAA"}


def test_a_conflict_in_it_is_left_to_aeorsync(
    here: Page, node: NodeProcess, folder: str, shot: Shot
) -> None:
    make_conflict(node, f"{folder}/diary.private/DDD")
    here.goto(f"{node.url}/console/#/conflicts{folder}/diary.private/DDD")
    expect(here.get_by_text("is private: settle it with aeorsync")).to_be_visible()
    expect(here.get_by_role("button", name="Keep")).to_have_count(0)
    here.get_by_role("checkbox", name="Choose all").check()
    expect(here.get_by_text("1 chosen")).to_be_visible()  # the plain one
    expect(here.get_by_role("checkbox", name="Choose DDD")).not_to_be_checked()
    shot("private-conflict")
