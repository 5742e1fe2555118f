"""Operates the console in a browser, and prepares its node."""

import re
from pathlib import Path
from urllib.parse import quote

import httpx
from playwright.sync_api import Locator, Page, expect

from tests.support.console import browser as browsers

PLAN = b"Monday: dig\nTuesday: plant\nWednesday: water\nThursday: rest\n"
ADAS_VERSION = PLAN.replace(b"dig", b"dig deep")
BOBS_VERSION = PLAN.replace(b"water", b"water twice")


def make_key(client: httpx.Client, label: str, *rules: dict[str, str]) -> str:
    response = client.post("/auth/keys", json={"label": label, "rules": rules})
    return response.raise_for_status().json()["key"]


def put(client: httpx.Client, path: str, content: bytes, **headers: str) -> str:
    """Write a file; returns its ETag."""
    response = client.put(f"/files{quote(path)}", content=content, headers=headers)
    return response.raise_for_status().headers["ETag"]


def read(client: httpx.Client, path: str) -> bytes | None:
    response = client.get(f"/files{path}")
    return None if response.status_code == 404 else response.raise_for_status().content


def delete(client: httpx.Client, path: str) -> None:
    client.delete(f"/files{path}?recursive=true").raise_for_status()


def file_sizes(client: httpx.Client, folder: str) -> dict[str, int]:
    """Return the sizes of all files below a folder, keyed by relative path."""
    items = client.get(f"/files{folder}?depth=-1").raise_for_status().json()["items"]
    return {item["path"].removeprefix(f"{folder}/"): item["size"] for item in items}


def create_conflict(
    client: httpx.Client, path: str, *texts: bytes, base: bytes | None = PLAN
) -> None:
    """Create a conflict by writing concurrent versions. The last one is current."""
    seen = '""' if base is None else put(client, path, base)
    for text in texts or (ADAS_VERSION, BOBS_VERSION):
        put(client, path, text, **{"X-AeorSync-Base": seen})


def conflict_paths(client: httpx.Client) -> list[str]:
    """Return the paths of all unresolved conflicts."""
    return [item["path"] for item in client.get("/sync/conflicts").json()["items"]]


def press(within: Page | Locator, button: str | re.Pattern[str]) -> None:
    within.get_by_role("button", name=button).click()


def choose_row_action(page: Page, name: str, action: str) -> None:
    """Select an item from a row's action menu."""
    press(page, f"More actions for {name}")
    page.get_by_role("menuitem", name=action).click()


def expect_text(within: Page | Locator, text: str | re.Pattern[str]) -> None:
    expect(within.get_by_text(text)).to_be_visible()


def open_and_wait_for_focus(page: Page, place: str) -> None:
    """Open a page and wait until it has focus and can receive key presses."""
    browsers.navigate(page, place)
    expect(page.get_by_role("heading", level=1)).to_be_focused()


def choose_uploads(page: Page, what: str, *paths: Path) -> None:
    """Select files or one folder through the file chooser."""
    with page.expect_file_chooser() as chooser:
        page.get_by_role("button", name="Upload").click()
        page.get_by_role("menuitem", name=what).click()
    chooser.value.set_files([str(path) for path in paths] if what == "Files" else str(paths[0]))
