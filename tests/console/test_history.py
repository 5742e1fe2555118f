"""The History page: finding, viewing and restoring overwritten or deleted files."""

import re
import time

import httpx
import pytest
from playwright.sync_api import Locator, Page, expect

from tests.support.console.actions import (
    choose_row_action,
    create_conflict,
    delete,
    expect_text,
    press,
    put,
    read,
)
from tests.support.console.browser import audit_accessibility, check_layout, containing, navigate
from tests.support.nodes.processes import wait_until
from tests.support.pictures import blank_png


@pytest.fixture
def plan_path(client: httpx.Client, ada: httpx.Client, folder: str) -> str:
    """The path of a text file that Ada wrote and another user overwrote."""
    path = f"{folder}/plan.md"
    put(ada, path, b"Hedge, 14 m\nRoses\n")
    put(client, path, b"Hedge, 12 m\nRoses\n<b>Tulips</b>\n")
    return path


def versions(page: Page) -> Locator:
    return page.get_by_role("region", name="Versions").get_by_role("listitem")


def test_previous_version_is_compared_restored_and_the_restore_undone(
    page: Page, client: httpx.Client, folder: str, plan_path: str
) -> None:
    now = read(client, plan_path)
    navigate(page, f"files{folder}")
    choose_row_action(page, "plan.md", "History")
    expect(versions(page)).to_have_count(2)
    expect(versions(page).first).to_contain_text("Current")
    expect(versions(page).first).to_contain_text("+14 bytes")
    expect(versions(page).last).to_contain_text("Ada · replaced")
    lines = page.get_by_role("group", name="Line-by-line comparison")
    expect(lines).to_contain_text("Hedge, 14 m")
    expect(lines).to_contain_text("<b>Tulips</b>")
    expect(lines.get_by_role("radio")).to_have_count(0)
    audit_accessibility(page, "history-file")
    versions(page).last.get_by_role("link").click()
    expect(page).to_have_url(re.compile("version="))
    expect(versions(page).last.get_by_role("link")).to_be_focused()
    check_layout(page, "history-version")
    with page.expect_download() as saved:
        page.get_by_role("link", name=containing("Download")).first.click()
    assert saved.value.path().read_bytes() == b"Hedge, 14 m\nRoses\n"
    press(page, "Restore")
    expect_text(page, containing("Restored plan.md as it was"))
    assert read(client, plan_path) == b"Hedge, 14 m\nRoses\n"
    expect(versions(page)).to_have_count(3)
    press(page, "Undo")
    expect_text(page, "Reverted plan.md.")
    assert read(client, plan_path) == now


def test_undo_does_not_overwrite_a_later_change_by_someone_else(
    page: Page, ada: httpx.Client, plan_path: str
) -> None:
    navigate(page, f"history{plan_path}")
    press(page, "Restore")
    expect_text(page, containing("Restored plan.md as it was"))
    put(ada, plan_path, b"newer")
    press(page, "Undo")
    expect(page.get_by_role("alert")).to_contain_text("has been modified since")
    assert read(ada, plan_path) == b"newer"


def test_image_versions_are_shown_side_by_side(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str
) -> None:
    for writer, colour in ((ada, "green"), (client, "navy")):
        picture = f"""<svg xmlns="http://www.w3.org/2000/svg" width="60" height="40">
            <rect width="60" height="40" fill="{colour}"/></svg>"""
        put(writer, f"{folder}/flag.svg", picture.encode())
    navigate(page, f"history{folder}/flag.svg")
    expect(page.get_by_role("img", name=containing("flag.svg"))).to_have_count(2)
    check_layout(page, "history-pictures")


def test_a_comparison_asks_before_it_decodes_too_many_pixels(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str
) -> None:
    for writer, side in ((ada, 8), (client, 8200)):
        put(writer, f"{folder}/map.png", blank_png(side))
    navigate(page, f"history{folder}/map.png")
    expect(page.get_by_text(containing("67 megapixels"))).to_be_visible()
    expect(page.get_by_role("img", name=containing("map.png"))).to_have_count(1)


def test_lost_file_is_found_by_partial_name_and_date(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str
) -> None:
    plan_path, now = f"{folder}/garden.md", b"Hedge, 12 m"
    put(ada, plan_path, b"Hedge, 14 m")
    put(client, plan_path, now)
    put(client, f"{folder}/Gardeners.txt", b"roses")
    delete(client, plan_path)
    navigate(page, "activity")
    page.get_by_role("link", name="Find a lost file").click()
    expect(page.get_by_role("heading", name="Find a lost file")).to_be_visible()
    page.get_by_label("File name or part of it").fill("GARDEN")
    page.get_by_label("Date (optional)").fill(time.strftime("%Y-%m-%d", time.gmtime()))
    page.keyboard.press("Enter")
    missing = page.get_by_role("listitem").filter(has_text=folder).filter(has_text="garden.md")
    expect(missing.first).to_contain_text("deleted")
    expect(page.get_by_role("link", name="Gardeners.txt")).to_be_visible()
    audit_accessibility(page, "history-question")
    missing.get_by_role("button", name=containing("Restore garden.md")).first.click()
    expect_text(page, containing("Restored garden.md as it was"))
    assert read(client, plan_path) == now
    press(page, "Undo")
    expect_text(page, "Deleted garden.md again.")
    assert read(client, plan_path) is None
    missing.get_by_role("link", name=containing("View garden.md")).last.click()
    expect(page.get_by_role("region", name="File contents")).to_contain_text("Hedge, 14 m")


def test_folder_restore_is_previewed_applied_and_undone(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str, plan_path: str
) -> None:
    now = read(client, plan_path)
    put(client, f"{folder}/list.txt", b"spade")
    then = time.time_ns() // 10**6 + 2
    wait_until(lambda: time.time_ns() // 10**6 > then + 2)
    put(ada, plan_path, b"spoiled")
    delete(ada, f"{folder}/list.txt")
    put(ada, f"{folder}/new/rubbish.txt", b"rubbish")
    navigate(page, f"history{folder}?at={then}")
    expect(page.get_by_role("heading", name="Changes to apply")).to_be_visible()
    rows = page.get_by_role("listitem")
    expect(rows.filter(has_text="plan.md")).to_contain_text("will be reverted")
    expect(rows.filter(has_text="list.txt")).to_contain_text("will be restored")
    expect(rows.filter(has_text="rubbish.txt")).to_contain_text("will be deleted")
    assert read(client, plan_path) == b"spoiled"
    audit_accessibility(page, "history-folder")
    press(page, "Restore this state")
    expect(page.get_by_role("heading", name="Nothing to restore")).to_be_visible()
    assert (read(client, plan_path), read(client, f"{folder}/list.txt")) == (now, b"spade")
    assert read(client, f"{folder}/new/rubbish.txt") is None
    press(page, "Undo")
    expect_text(page, containing("the restore was undone"))
    assert (read(client, plan_path), read(client, f"{folder}/list.txt")) == (b"spoiled", None)
    assert read(client, f"{folder}/new/rubbish.txt") == b"rubbish"


def test_undoing_deletion_of_a_conflicted_file_restores_all_its_versions(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/plan.txt")
    navigate(page, f"files{folder}")
    choose_row_action(page, "plan.txt", "Delete")
    expect_text(page, "Deleted plan.txt.")
    press(page, "Undo")
    expect(page.get_by_role("link", name="plan.txt")).to_be_visible()
    # The listing may show the file before the restore has finished.
    wait_until(lambda: client.get(f"/sync/conflicts{folder}/plan.txt").status_code == 200)
    conflict = client.get(f"/sync/conflicts{folder}/plan.txt").json()
    assert len(conflict["versions"]) == 2
