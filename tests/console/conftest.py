"""Fixtures for console tests: a node with sample files, and browser pages.

The tests of a module share the node and the loaded console. Each test stays inside its own
`folder` and starts by calling `navigate`.
"""

from collections.abc import Iterator
from contextlib import closing
from itertools import count

import httpx
import pytest
from playwright.sync_api import Browser, Page

from tests.support.console import browser as browsers
from tests.support.console import cached_assets
from tests.support.console.actions import (
    make_key,
    put,
)
from tests.support.console.browser import PageErrors, Window
from tests.support.nodes.processes import NodeProcess

FILES = {
    "/notes/shopping.txt": b"milk\nbread\n",
    "/notes/ideas.md": b"# Ideas\n\nA boat.\n",
    "/Photos/2026/summer.svg": b'<svg xmlns="http://www.w3.org/2000/svg"/>',
    "/Photos/2026/<b>bold & co.txt": b"a name that looks like markup\n",
    "/readme.txt": b"hello\n",
}
"""No test changes these."""


_NUMBERS = count()


@pytest.fixture(scope="package")
def browser() -> Iterator[Browser]:
    with browsers.running_browser() as browser:
        yield browser


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    data = tmp_path_factory.mktemp("console") / "data"
    with NodeProcess(data, **cached_assets.VARIABLES) as node, node.client() as client:
        for path, content in FILES.items():
            put(client, path, content)
        yield node


@pytest.fixture(scope="module")
def window(browser: Browser, node: NodeProcess) -> Iterator[Window]:
    with closing(Window(browser, node)) as window:
        yield window


@pytest.fixture(scope="module")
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


@pytest.fixture(scope="module")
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
