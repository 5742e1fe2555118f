"""The Snapshots page: creating, browsing and restoring snapshots, and undoing a restore."""

import re

import httpx
import pytest
from playwright.sync_api import Page, expect

from tests.support.console.actions import (
    choose_row_action,
    delete,
    expect_text,
    open_and_wait_for_focus,
    press,
    put,
)
from tests.support.console.browser import audit_accessibility, check_dialog, check_layout, navigate


@pytest.fixture(autouse=True)
def _reset_files_and_snapshots(client: httpx.Client) -> None:
    for one in client.get("/versions/snapshots").json()["items"]:
        client.delete(f"/versions/snapshots/{one['id']}").raise_for_status()
    client.delete("/files/trip?recursive=true")
    for name in ("plan", "list"):
        put(client, f"/trip/{name}.txt", b"before")


def create_snapshot(client: httpx.Client, name: str) -> None:
    client.post("/versions/snapshots", json={"name": name}).raise_for_status()


def test_a_snapshot_is_taken_named_renamed_and_deleted(page: Page) -> None:
    navigate(page, "snapshots")
    press(page, "Create the first snapshot")
    name = page.get_by_role("textbox", name="Name")
    expect(name).not_to_have_value("")
    name.fill("Before the <i>move")
    check_layout(page, "snapshot-create")
    press(page.get_by_role("dialog"), "Create")
    expect(page.get_by_role("cell", name="Before the <i>move")).to_be_visible()
    audit_accessibility(page, "snapshots")
    choose_row_action(page, "Before the <i>move", "Rename")
    page.get_by_role("textbox", name="Name").fill("auto-repair day")
    check_layout(page, "snapshot-rename")
    press(page, "Rename")
    choose_row_action(page, "auto-repair day", "Delete")
    check_dialog(page, "Delete “auto-repair day”?")
    press(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_role("heading", name="No snapshots yet")).to_be_visible()


def test_changes_since_a_snapshot_are_restored_per_file_or_folder_and_undone(
    page: Page, client: httpx.Client
) -> None:
    create_snapshot(client, "Monday")
    put(client, "/trip/plan.txt", b"after")
    delete(client, "/trip/list.txt")
    put(client, "/trip/new.txt", b"new")
    navigate(page, "snapshots")
    page.get_by_role("link", name="Changes since Monday").click()
    expect_text(page, "1 modified, 1 deleted and 1 new")
    audit_accessibility(page, "snapshots-since")
    press(page, "Restore: plan.txt")
    expect_text(page, "Restored plan.txt.")
    assert client.get("/files/trip/plan.txt").content == b"before"
    press(page, "Undo")
    expect_text(page, "Reverted plan.txt.")
    assert client.get("/files/trip/plan.txt").content == b"after"
    press(page, "Restore this folder: trip")
    expect_text(page, "No changes since this snapshot")
    assert client.get("/files/trip/list.txt").content == b"before"


def test_whole_snapshot_is_restored_by_keyboard_after_confirmation(
    page: Page, client: httpx.Client
) -> None:
    create_snapshot(client, "Tuesday")
    delete(client, "/trip")
    open_and_wait_for_focus(page, "snapshots")
    page.get_by_role("button", name="More actions for Tuesday").focus()
    page.keyboard.press("Enter")
    for _ in range(2):
        page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    check_dialog(page, "Restore “Tuesday”?")
    page.keyboard.press("Enter")
    expect(page.get_by_text(re.compile(r"Restored \d+ files?\."))).to_be_visible()
    assert client.get("/files/trip/list.txt").content == b"before"
    expect(page.get_by_role("heading", name="Automatic snapshots")).to_be_visible()
    expect(page.get_by_role("cell", name="Before a restore")).to_be_visible()
    press(page, "Undo")
    expect_text(page, "The restore was undone.")
    assert client.get("/files/trip/list.txt").status_code == 404


def test_browsing_a_snapshot_shows_files_that_were_deleted_since(
    page: Page, client: httpx.Client
) -> None:
    create_snapshot(client, "Friday")
    delete(client, "/trip")
    navigate(page, "snapshots")
    page.get_by_role("link", name="Browse Friday").click()
    expect(page.get_by_text("trip").first).to_be_visible()


def test_undoing_a_restore_keeps_files_that_others_wrote_since(
    page: Page, client: httpx.Client
) -> None:
    create_snapshot(client, "Saturday")
    put(client, "/trip/plan.txt", b"after")
    navigate(page, "snapshots")
    page.get_by_role("link", name="Changes since Saturday").click()
    press(page, "Restore this folder: trip")
    expect_text(page, "Restored trip.")
    put(client, "/trip/theirs.txt", b"of somebody else")
    press(page, "Undo")
    expect(
        page.get_by_text(re.compile("Reverted|restore was undone|have changed since"))
    ).to_be_visible()
    assert client.get("/files/trip/theirs.txt").content == b"of somebody else"
    expect(page.get_by_role("heading", name="Changes since “Before a restore”")).to_be_visible()
    expect(page.get_by_role("link", name="theirs.txt")).to_be_visible()


def test_snapshot_before_a_merge_has_a_readable_name(page: Page) -> None:
    open_and_wait_for_focus(page, "snapshots")
    named = """async (name) =>
        (await import("/console/js/parts/formatting.js")).snapshotDisplayName(name)"""
    assert page.evaluate(named, "auto-pre-join 2026-01-02 03:04:05.678") == "Before a merge"
