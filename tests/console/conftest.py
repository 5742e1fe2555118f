"""Fixtures for console tests: a node with sample files, and browser pages.

Tests share the node and the loaded console. Each test stays inside its own `folder` and starts by
calling `go`.
"""

from collections.abc import Iterator
from contextlib import closing
from itertools import count
from urllib.parse import quote

import httpx
import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from tests.support import browser as browsers
from tests.support.browser import PageErrors, Window
from tests.support.nodes import NodeProcess

FILES = {
    "/notes/shopping.txt": b"milk\nbread\n",
    "/notes/ideas.md": b"# Ideas\n\nA boat.\n",
    "/Photos/2026/summer.svg": b'<svg xmlns="http://www.w3.org/2000/svg"/>',
    "/Photos/2026/<b>bold & co.txt": b"a name that looks like markup\n",
    "/readme.txt": b"hello\n",
}
"""No test changes these."""

PLAN = b"Monday: dig\nTuesday: plant\nWednesday: water\nThursday: rest\n"
ADAS_VERSION = PLAN.replace(b"dig", b"dig deep")
BOBS_VERSION = PLAN.replace(b"water", b"water twice")

_NUMBERS = count()


@pytest.fixture(scope="package")
def browser() -> Iterator[Browser]:
    with browsers.running_browser() as browser:
        yield browser


@pytest.fixture(scope="package")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("console") / "data") as node, node.client() as client:
        for path, content in FILES.items():
            put(client, path, content)
        yield node


@pytest.fixture(scope="package")
def window(browser: Browser, node: NodeProcess) -> Iterator[Window]:
    with closing(Window(browser, node)) as window:
        yield window


@pytest.fixture(scope="package")
def other_window(browser: Browser, node: NodeProcess) -> Iterator[Window]:
    with closing(Window(browser, node)) as window:
        yield window


@pytest.fixture
def page(window: Window) -> Iterator[Page]:
    """The console, signed in with the root key. Any browser error fails the test."""
    yield from window.signed_in()


@pytest.fixture
def signed_out(other_window: Window) -> Iterator[Page]:
    """A blank page in a browser that is not signed in."""
    yield from other_window.signed_out()


@pytest.fixture
def browser_errors(request: pytest.FixtureRequest) -> PageErrors:
    """The collector with which a test declares the browser errors that it expects."""
    name = "other_window" if "signed_out" in request.fixturenames else "window"
    return request.getfixturevalue(name).errors


@pytest.fixture
def client(node: NodeProcess) -> Iterator[httpx.Client]:
    with node.client() as client:
        yield client


@pytest.fixture(scope="package")
def ada(node: NodeProcess) -> Iterator[httpx.Client]:
    """A second user's client. Her versions are kept even if overwritten immediately."""
    with node.client() as root, node.client(make_key(root, "Ada", {"**": "crudl---"})) as client:
        yield client


@pytest.fixture
def folder(client: httpx.Client) -> str:
    """An empty folder that no other test uses."""
    path = f"/work/{next(_NUMBERS)}"
    client.post("/files/mkdir", json={"path": path}).raise_for_status()
    return path


@pytest.fixture
def no_conflicts(client: httpx.Client) -> None:
    client.post("/sync/conflicts", json={"pick": "winner", "prefix": "/"}).raise_for_status()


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


def press(within: Page | Locator, button: str) -> None:
    within.get_by_role("button", name=button).click()


def choose_row_action(page: Page, name: str, action: str) -> None:
    """Select an item from a row's action menu."""
    press(page, f"More actions for {name}")
    page.get_by_role("menuitem", name=action).click()


def expect_text(within: Page | Locator, text: str) -> None:
    expect(within.get_by_text(text)).to_be_visible()


def open_and_wait_for_focus(page: Page, place: str) -> None:
    """Open a page and wait until it has focus and can receive key presses."""
    browsers.navigate(page, place)
    expect(page.get_by_role("heading", level=1)).to_be_focused()
