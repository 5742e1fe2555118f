"""Drives the web console in Debian's Chromium, at desktop and phone sizes.

Locators match whole names and texts, including their case. Use `containing` to match a part.
"""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partialmethod
from pathlib import Path
from typing import Any, Final

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import (
    Browser,
    Frame,
    FrameLocator,
    Locator,
    Page,
    Request,
    ViewportSize,
    expect,
    sync_playwright,
)

from tests.support.nodes.processes import NodeProcess, wait_until

SCREENSHOTS_VARIABLE: Final = "CONSOLE_SHOTS"
"""The environment variable with the folder for screenshots. If it is unset, none are saved."""

DESKTOP: Final[ViewportSize] = {"width": 1440, "height": 900}
PHONE: Final[ViewportSize] = {"width": 360, "height": 780}

TIMEOUT_MS: Final = 30_000
"""The timeout is long because other tests run concurrently."""

_AXE_OPTIONS: Final[dict[Any, dict[str, object]]] = {
    "dark": {"runOnly": ["color-contrast", "link-in-text-block"]},
    "light": {},
}
"""The axe-core options for each theme. The dark theme differs only in its colors."""

_NO_THUMBNAIL: Final = r"status of 415 .*[?&]thumbnail="
"""The normal response for an image that a node cannot decode. The page then tries for itself."""

_FIND_VIOLATIONS: Final = """async (rules) => {
    const options = { ...rules, resultTypes: ["violations"], preload: { assets: ["media"] } };
    return (await axe.run(options)).violations.flatMap(({ id, help, nodes }) =>
        nodes.map(({ html, any }) => [id, help, html.slice(0, 200), any[0]?.message].join(": ")));
}"""

_FIND_LAYOUT_FAULTS: Final = Path(__file__).with_name("layout_faults.js").read_text("utf-8")

_COUNT_REQUESTS: Final = """{
    window.pendingRequests = 0;
    const count = (original) => function (...parameters) {
        pendingRequests++;
        return original.apply(this, parameters).finally(() => pendingRequests--);
    };
    window.fetch = count(fetch);
    for (const name of ["json", "text", "blob", "arrayBuffer"])
        Response.prototype[name] = count(Response.prototype[name]);
}"""
"""Counts the requests whose response the page is waiting for or still reading."""

_RESET_PAGE: Final = """async () => {
    const all = (selector) => [...document.querySelectorAll(selector)];
    const rest = () => new Promise((go) => setTimeout(go, 40));
    for (const dialog of all("dialog")) dialog.close();
    document.querySelector("#main").replaceChildren();
    location.hash = `#/history?between=${performance.now()}`; // the same one draws nothing
    for (let quiet = 0, turns = 0; quiet < 2; turns++) {
        if (turns > 100) return false;
        await rest();
        for (const button of all(".notice .only-icon, [aria-label='Close upload panel']"))
            button.click();
        const isBusy = pendingRequests || all("dialog, .notice, #uploads *, #main:empty").length;
        quiet = isBusy ? 0 : quiet + 1;
    }
    if (Object.keys(sessionStorage).some((name) => name.startsWith("decisions")))
        (await import("/console/js/conflicts/resolve.js")).recentResolutions.length = 0;
    sessionStorage.clear();
    return (localStorage.order ?? "name asc") === "name asc" && !localStorage.theme;
}"""
"""Resets the page after a test and waits for pending requests. Returns false if a reload is
needed."""


def _make_locators_exact() -> None:
    """Change Playwright's default, with which "Delete" also matches "Deleted files"."""
    for scope in (Page, Frame, FrameLocator, Locator):
        for attribute in ("role", "text", "label", "title", "placeholder", "alt_text"):
            name = f"get_by_{attribute}"
            setattr(scope, name, partialmethod(getattr(scope, name), exact=True))


_make_locators_exact()


def containing(text: str) -> re.Pattern[str]:
    """Return a pattern for a locator that matches any name or text with this part."""
    return re.compile(re.escape(text))


@contextmanager
def running_browser() -> Iterator[Browser]:
    """Run a browser. If none is installed, the test is skipped."""
    # The headless shell needs less than half the time.
    program = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    if program is None:
        pytest.skip("needs Chromium")
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program)
        try:
            yield browser
        finally:
            browser.close()


@dataclass
class PageErrors:
    """The errors of a page: exceptions, failed requests and policy violations.

    Attributes:
        expected: Patterns of the errors that a test provokes.
    """

    seen: list[str] = field(default_factory=list)
    expected: list[str] = field(default_factory=list)

    def expect(self, pattern: str) -> None:
        """Mark errors that match a pattern as expected."""
        self.expected.append(pattern)

    def watch(self, page: Page) -> None:
        """Record the errors of a page from now on."""
        page.on(
            "console",
            lambda told: (
                self.seen.append(f"{told.type}: {told.text} ({told.location.get('url')})")
                if told.type in {"error", "warning"}
                else None
            ),
        )
        page.on("pageerror", lambda error: self.seen.append(f"uncaught: {error}"))
        # Leaving a page aborts its requests.
        page.on(
            "requestfailed",
            lambda request: (
                None
                if request.failure == "net::ERR_ABORTED"
                else self.seen.append(f"failed: {request.method} {request.url} {request.failure}")
            ),
        )

    def unexpected(self) -> list[str]:
        """Return the errors that no test expected."""
        return [
            text
            for text in self.seen
            if not any(re.search(pattern, text) for pattern in (_NO_THUMBNAIL, *self.expected))
        ]


class Window:
    """A browser window that consecutive tests share.

    Loading the console costs as much as twenty clicks, so it stays loaded when possible.
    """

    def __init__(self, browser: Browser, node: NodeProcess, locale: str = "en-GB") -> None:
        self.node = node
        self.context = browser.new_context(
            viewport=DESKTOP,
            locale=locale,
            timezone_id="UTC",
            reduced_motion="reduce",
            ignore_https_errors=node.fingerprint is not None,  # the cluster's own certificate
        )
        self.context.set_default_timeout(TIMEOUT_MS)
        self.context.add_init_script(_COUNT_REQUESTS)
        self.page = self.context.new_page()
        self.errors = PageErrors()
        self.errors.watch(self.page)

    def close(self) -> None:
        """Close the window."""
        self.context.close()

    def signed_in(self, key: str | None = None) -> Iterator[Page]:
        """Yield a signed-in console without state from earlier tests."""
        if "/console/#" not in self.page.url:
            sign_in(self.page, self.node, key, "history")
            expect(self.page.get_by_role("heading", level=1)).to_be_visible()
        yield self.page
        self._restore()
        if not self.page.evaluate(_RESET_PAGE):
            self._clear_storage()
        self._assert_no_errors()

    def signed_out(self) -> Iterator[Page]:
        """Yield the empty page of a first-time visitor."""
        yield self.page
        self._restore()
        self._clear_storage()
        self._assert_no_errors()

    def _restore(self) -> None:
        for other in self.context.pages[1:]:
            other.close()
        self.page.unroute_all(behavior="ignoreErrors")
        if self.page.viewport_size != DESKTOP:
            self.page.set_viewport_size(DESKTOP)

    def _clear_storage(self) -> None:
        # A page of the same origin reaches the storage, and keeps the process of the browser.
        self.page.goto(f"{self.node.url}/console/icon.svg")
        self.page.evaluate("localStorage.clear(), sessionStorage.clear()")
        self.context.clear_cookies()

    def _assert_no_errors(self) -> None:
        unexpected = self.errors.unexpected()
        self.errors.seen.clear()
        self.errors.expected.clear()
        assert not unexpected, unexpected


def sign_in(page: Page, node: NodeProcess, key: str | None = None, place: str = "") -> None:
    """Sign in with a key, and load the console."""
    response = page.context.request.post(
        f"{node.url}/console/session", data={"key": key or node.key}, headers={"Origin": node.url}
    )
    assert response.ok, response.text()
    page.goto(f"{node.url}/console/#/{place}")


def navigate(page: Page, place: str) -> None:
    """Navigate within the console, and clear the content of the previous page."""
    change = """(place) => new Promise((done) => {
        const hash = new URL(`#/${place}`, location).hash;
        if (hash === location.hash) return done();
        const empty = () => done(document.querySelector("#main").replaceChildren());
        addEventListener("hashchange", empty, { once: true, capture: true });
        location.hash = hash;
    })"""
    page.evaluate(change, place)


def await_responses(page: Page) -> None:
    """Wait until the page of a `Window` has handled the responses to all its requests."""
    wait_until(lambda: page.evaluate("!pendingRequests"))
    page.evaluate("new Promise(requestAnimationFrame)")


@contextmanager
def requests(page: Page) -> Iterator[list[Request]]:
    """Record the requests that a page sends during the block."""
    recorded: list[Request] = []

    def note(request: Request) -> None:
        recorded.append(request)

    page.on("request", note)
    try:
        yield recorded
    finally:
        page.remove_listener("request", note)


@contextmanager
def patched_browser(page: Page, script: str) -> Iterator[None]:
    """Modify the browser during the block, with a script that returns its undo function."""
    undo = page.evaluate_handle(script)
    try:
        yield
    finally:
        undo.evaluate("undo => void undo()")


def check_layout(page: Page, name: str) -> None:
    """Check that nothing is cut off or covered on a desktop or a phone.

    Also saves screenshots, if they are enabled.
    """
    before = page.viewport_size or DESKTOP
    for place, size in {"desk": DESKTOP, "phone": PHONE}.items():
        page.set_viewport_size(size)
        faults = page.evaluate(_FIND_LAYOUT_FAULTS)
        for scheme in _AXE_OPTIONS if SCREENSHOTS_VARIABLE in os.environ else ():
            page.emulate_media(color_scheme=scheme)
            path = Path(os.environ[SCREENSHOTS_VARIABLE]) / f"{name}-{place}-{scheme}.png"
            page.screenshot(path=path, full_page=place == "phone", animations="disabled")
        wide = page.evaluate("document.documentElement.scrollWidth")
        assert wide <= size["width"], f"{name} is {wide} wide at {size['width']}"
        assert not faults, "\n".join([f"{name} at {size['width']} px:", *faults])
    page.set_viewport_size(before)


def check_dialog(page: Page, title: str | re.Pattern[str]) -> None:
    """Wait for a dialog with this title, and run `check_layout`."""
    expect(page.get_by_role("dialog", name=title)).to_be_visible()
    text = title if isinstance(title, str) else title.pattern
    check_layout(page, "-".join(["dialog", *re.findall(r"\w+", text.lower())]))


def audit_accessibility(page: Page, name: str) -> None:
    """Run `check_layout`, then check WCAG 2.2 AA and best practices with axe-core."""
    check_layout(page, name)
    if not page.evaluate("'axe' in window"):
        page.evaluate(f"() => {{ {Axe().axe_script}\n }}")
    found = {}
    for scheme, rules in _AXE_OPTIONS.items():
        page.emulate_media(color_scheme=scheme)
        found[scheme] = page.evaluate(_FIND_VIOLATIONS, rules)
    assert found == {"dark": [], "light": []}, found
