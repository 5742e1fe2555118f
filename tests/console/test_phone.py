"""Installing the console on a phone, and "Share to aeorsync"."""

import shutil
from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect

from tests.support.console.actions import expect_text, file_sizes, press
from tests.support.console.browser import (
    PHONE,
    TIMEOUT_MS,
    audit_accessibility,
    check_layout,
    containing,
    requests,
)
from tests.support.nodes.processes import NodeProcess, wait_until

HOST = "phone.test"
SHARE = """([action, names]) => {
    const files = new DataTransfer();
    for (const name of names) files.items.add(new File(["photo"], name));
    const form = Object.assign(document.createElement("form"), { action, method: "POST" });
    form.enctype = "multipart/form-data";
    form.innerHTML = "<input type=file name=files multiple>";
    form.firstChild.files = files.files;
    document.body.append(form);
    form.submit();
}"""
"""Sends the request that a phone's share menu sends. Any website can send it too."""


@pytest.fixture(scope="module")
def origin(node: NodeProcess) -> str:
    return f"http://{HOST}:{httpx.URL(node.url).port}"


@pytest.fixture(scope="module")
def phone(
    browser: Browser, origin: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[BrowserContext]:
    """A browser that reaches the node by name, and trusts it as if it had a valid certificate."""
    program = shutil.which("chromium")
    if program is None:
        pytest.skip("needs the full Chromium, because the headless shell cannot install apps")
    with browser.browser_type.launch_persistent_context(
        tmp_path_factory.mktemp("phone"),
        executable_path=program,
        viewport=PHONE,
        reduced_motion="reduce",
        args=[
            f"--host-resolver-rules=MAP {HOST} 127.0.0.1, MAP * ~NOTFOUND",
            f"--unsafely-treat-insecure-origin-as-secure={origin}",
            "--no-proxy-server",
        ],
    ) as context:
        context.set_default_timeout(TIMEOUT_MS)
        yield context


@pytest.fixture
def app(phone: BrowserContext, origin: str) -> Iterator[Page]:
    """The sign-in page, once the service worker is active."""
    phone.clear_cookies()
    with phone.new_page() as page:
        page.goto(f"{origin}/console/")
        state = "navigator.serviceWorker.getRegistration('share').then((it) => it?.active?.state)"
        wait_until(lambda: page.evaluate(state) == "activated")
        yield page


def share(page: Page, origin: str, *names: str) -> None:
    page.goto("about:blank")
    page.evaluate(SHARE, [f"{origin}/console/share", names])


def enter_key(page: Page, node: NodeProcess) -> None:
    page.get_by_label("Key or invitation code").fill(node.key or "")
    press(page, "Continue")


def test_console_is_installable_and_never_served_by_the_service_worker(app: Page) -> None:
    app.reload()
    expect(app.get_by_label("Key or invitation code")).to_be_visible()
    tools = app.context.new_cdp_session(app)
    assert tools.send("Page.getAppManifest")["errors"] == []
    assert tools.send("Page.getInstallabilityErrors")["installabilityErrors"] == []
    assert app.evaluate("navigator.serviceWorker.controller") is None


def test_shared_photos_wait_for_sign_in_and_are_uploaded_to_the_chosen_folder(
    app: Page, node: NodeProcess, client: httpx.Client, origin: str
) -> None:
    client.post("/files/mkdir", json={"path": "/work/camera"}).raise_for_status()
    share(app, origin, "image.jpg", "image.jpg", "../../up.jpg")
    enter_key(app, node)
    dialog = app.get_by_role("dialog", name="Upload 3 files")
    for name in ("work", "camera"):
        dialog.get_by_role("button", name=name).click()
    expect(dialog.get_by_text("/work/camera")).to_be_visible()
    audit_accessibility(app, "phone-share")
    press(dialog, "Upload here")
    expected = {"image.jpg": 5, "image (2).jpg": 5, "up.jpg": 5}
    wait_until(lambda: file_sizes(client, "/work/camera") == expected)
    assert app.evaluate("caches.keys()") == []


def test_cross_site_post_uploads_nothing_without_confirmation(
    app: Page, node: NodeProcess, origin: str
) -> None:
    enter_key(app, node)
    expect(app.get_by_role("navigation", name="Pages")).to_be_visible()
    with requests(app) as sent:
        share(app, origin, "unwanted.txt")
        press(app.get_by_role("dialog", name="Upload 1 file"), "Cancel")
        expect(app.get_by_role("dialog")).to_have_count(0)
    assert {one.url for one in sent if one.method not in {"GET", "HEAD"}} == {
        f"{origin}/console/share"
    }


def test_loopback_has_no_service_worker_and_a_share_without_one_is_reported(
    signed_out: Page, node: NodeProcess
) -> None:
    share(signed_out, node.url, "lost.jpg")
    enter_key(signed_out, node)
    expect_text(signed_out, "No files were received. Share them again.")
    assert signed_out.evaluate("navigator.serviceWorker.getRegistrations()") == []
    expect(signed_out.locator("link[rel=manifest]")).to_have_count(0)


def test_sign_in_page_mentions_invitation_codes(signed_out: Page, node: NodeProcess) -> None:
    signed_out.goto(f"{node.url}/console/")
    expect(signed_out.get_by_label("Key or invitation code")).to_be_visible()
    expect_text(signed_out, containing("7-river-lamp"))
    check_layout(signed_out, "sign-in-code")
