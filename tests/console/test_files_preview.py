"""File previews, thumbnails and the image viewer. File contents are never executed."""

import re
import struct
import zlib
from urllib.parse import quote

import httpx
import pytest
from playwright.sync_api import Locator, Page, expect

from tests.support.console.actions import (
    delete,
    expect_text,
    press,
    put,
)
from tests.support.console.browser import (
    audit_accessibility,
    check_layout,
    containing,
    navigate,
    patched_browser,
    requests,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess
from tests.support.pictures import PNG_SIGNATURE, blank_png, png_part

PLAIN = {"Content-Type": "text/plain"}
TEXT = "Grüße, 10 €\nzweite Zeile\n"


def open_preview(page: Page, folder: str, name: str) -> Locator:
    """Open the preview of a file and return the locator of its text."""
    navigate(page, f"files{folder}?show={quote(name, safe='')}")
    panel = page.get_by_role("complementary", name="Preview")
    expect(panel.get_by_role("heading").first).to_be_visible()
    return page.get_by_role("region", name="File contents")


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("utf-8.txt", TEXT.encode()),
        ("marked.txt", b"\xef\xbb\xbf" + TEXT.encode()),
        ("utf-16.txt", TEXT.encode("utf-16")),
        ("utf-16-unmarked.csv", TEXT.encode("utf-16-le")),
        ("one-wrong-byte.txt", TEXT.encode() + b"\xff"),
        ("windows.txt", TEXT.replace("\n", "\r\n").encode("cp1252")),
    ],
)
def test_text_preview_detects_the_encoding(
    page: Page, client: httpx.Client, folder: str, name: str, content: bytes
) -> None:
    put(client, f"{folder}/{name}", content, **PLAIN)
    expect(open_preview(page, folder, name)).to_contain_text(TEXT)


def test_text_preview_lets_the_user_select_the_code_page(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/letter.txt", "Привет, Ада".encode("cp1251"), **PLAIN)
    open_preview(page, folder, "letter.txt")
    page.get_by_label(containing("Characters look wrong?")).select_option("Cyrillic")
    expect(page.get_by_role("region", name="File contents")).to_have_text("Привет, Ада")


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("page.html", b"<script>top.hacked = 1</script><img src=x onerror='top.hacked = 1'>"),
        ("drawing.svg", b'<svg xmlns="http://www.w3.org/2000/svg" onload="top.hacked=1"/>'),
    ],
)
def test_scripts_in_a_previewed_file_do_not_run(
    page: Page, client: httpx.Client, folder: str, name: str, content: bytes
) -> None:
    put(client, f"{folder}/{name}", content)
    open_preview(page, folder, name)
    panel = page.get_by_role("complementary", name="Preview")
    expect(
        panel.get_by_role("region", name="File contents").or_(panel.get_by_role("img"))
    ).to_be_visible()
    assert page.evaluate("window.hacked") is None


@pytest.mark.parametrize(
    "name",
    [
        "<img src=x onerror=top.hacked=1>.txt",
        '" onfocus="top.hacked=1" autofocus="',
        "مرحبا بالعالم.txt",
        "100% #1? & co; a=b+c.txt",
        "back\\slash 🌷.txt",
        "x" * 251 + ".txt",
        " ",
    ],
    ids=["markup", "quotes", "arabic", "address", "signs", "long", "blank"],
)
def test_unusual_file_names_are_displayed_safely(
    page: Page, client: httpx.Client, folder: str, name: str
) -> None:
    put(client, f"{folder}/{name}", b"odd")
    navigate(page, f"files{folder}")
    page.get_by_title(name).last.click()
    expect(page.get_by_role("region", name="File contents")).to_have_text("odd")
    assert page.evaluate("window.hacked") is None
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")


def test_right_to_left_override_in_a_file_name_is_masked(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/letter\u202etxt.exe", b"MZ")
    navigate(page, f"files{folder}")
    expect(page.get_by_role("link", name="letter\ufffdtxt.exe")).to_be_visible()


def test_preview_announces_a_change_without_replacing_the_text(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/news.txt", b"old")
    text = open_preview(page, folder, "news.txt")
    expect(text).to_have_text("old")
    put(client, f"{folder}/news.txt", b"new")
    expect_text(page, containing("Modified just now."))
    expect(text).to_have_text("old")
    press(page, "Show latest version")
    expect(text).to_have_text("new")
    delete(client, f"{folder}/news.txt")
    expect_text(page, "This file was just deleted or moved.")


def test_preview_is_not_clipped_in_a_short_window(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/long.txt", b"a line\n" * 500, **PLAIN)
    page.set_viewport_size({"width": 640, "height": 400})
    open_preview(page, folder, "long.txt")
    expect(page.get_by_role("region", name="File contents")).to_be_attached()
    hidden = """text => text.getBoundingClientRect().bottom
        - text.closest(".preview").getBoundingClientRect().bottom"""
    assert page.get_by_role("region", name="File contents").evaluate(hidden) <= 0


WIDTH, HEIGHT = 600, 400
NAMES = ("a.png", "b.png", "d.png")


def png(blue: int) -> bytes:
    rows = b"".join(b"\0" + bytes([y // 2, 120, blue]) * WIDTH for y in range(HEIGHT))
    head = png_part(b"IHDR", struct.pack(">IIBBBBB", WIDTH, HEIGHT, 8, 2, 0, 0, 0))
    return PNG_SIGNATURE + head + png_part(b"IDAT", zlib.compress(rows)) + png_part(b"IEND", b"")


@pytest.fixture
def album(page: Page, client: httpx.Client, folder: str) -> Page:
    """The page of a folder with three images, a text file and an invalid image."""
    fill_album(client, folder)
    navigate(page, f"files{folder}")
    expect(thumbnails(page)).to_have_count(len(NAMES))
    return page


def fill_album(client: httpx.Client, folder: str) -> None:
    files = {name: png(100 * number) for number, name in enumerate(NAMES)}
    for name, content in {**files, "c.txt": b"text", "e.png": b"no picture"}.items():
        put(client, f"{folder}/{name}", content)


def thumbnails(page: Page) -> Locator:
    return page.get_by_role("grid").locator("img")


def expect_image_in_viewer(page: Page, name: str) -> None:
    expect(page.get_by_role("dialog", name=name).get_by_role("img", name=name)).to_be_visible()


def refuse_thumbnails(page: Page) -> None:
    """Make the node respond as if its thumbnails were off."""
    page.route(re.compile("thumbnail="), lambda route: route.fulfill(status=415, json={}))


def test_the_browsers_own_thumbnails_are_small_cached_and_deleted_on_sign_out(
    signed_out: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    fill_album(client, folder)
    refuse_thumbnails(signed_out)
    sign_in(signed_out, node, place=f"files{folder}")
    expect(thumbnails(signed_out)).to_have_count(len(NAMES))
    expect(thumbnails(signed_out).first).to_have_js_property("naturalWidth", 320)
    check_layout(signed_out, "files-pictures")
    with requests(signed_out) as requested:
        signed_out.reload()
        expect(thumbnails(signed_out)).to_have_count(len(NAMES))
    assert not [one.url for one in requested if one.url.endswith(NAMES)]
    press(signed_out, "Sign out")
    expect(signed_out.get_by_label("Key or invitation code")).to_be_visible()
    # Requests to one database are processed in order, so this one runs after the deletion.
    stores = """new Promise((resolve) => indexedDB.open("thumbnails").onsuccess =
        (event) => resolve(event.target.result.objectStoreNames.length))"""
    assert signed_out.evaluate(stores) == 0


def test_a_changed_picture_gets_a_new_thumbnail(
    album: Page, client: httpx.Client, folder: str
) -> None:
    other = thumbnails(album).last.get_attribute("src") or ""
    put(client, f"{folder}/a.png", png(200))
    expect(thumbnails(album).first).to_have_attribute("src", other)


def test_viewer_navigates_by_arrow_keys_and_swipes_and_escape_focuses_the_image(
    album: Page,
) -> None:
    thumbnails(album).first.click()
    expect_image_in_viewer(album, "a.png")
    audit_accessibility(album, "files-viewer")
    for key in ("ArrowLeft", "ArrowRight", "ArrowRight"):
        album.keyboard.press(key)
    expect_image_in_viewer(album, "d.png")
    press(album, "Next image")
    expect(album.get_by_role("dialog")).to_contain_text("cannot display this file type")
    album.keyboard.press("ArrowLeft")
    session = album.context.new_cdp_session(album)
    for step, places in (("Start", [300]), ("Move", [400]), ("Move", [500]), ("End", [])):
        points = [{"x": x, "y": 300} for x in places]
        session.send("Input.dispatchTouchEvent", {"type": f"touch{step}", "touchPoints": points})
    session.detach()
    expect_image_in_viewer(album, "b.png")
    album.keyboard.press("Escape")
    expect(album.get_by_role("row").filter(has_text="b.png")).to_be_focused()


def test_preview_opens_full_size_and_follows_the_viewer(album: Page) -> None:
    album.get_by_role("link", name="a.png").get_by_text("a.png").click()
    album.get_by_title("Open full size").click()
    expect_image_in_viewer(album, "a.png")
    album.keyboard.press("ArrowRight")
    expect_image_in_viewer(album, "b.png")
    album.keyboard.press("Escape")
    expect(album.get_by_role("complementary", name="Preview")).to_contain_text("b.png")


def test_a_small_file_with_too_many_pixels_is_not_decoded_for_a_thumbnail(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/huge.png", blank_png(8200))
    refuse_thumbnails(page)
    count_decodes = """() => {
        const decode = createImageBitmap;
        window.decodes = 0;
        window.createImageBitmap = (...parameters) => (decodes++, decode(...parameters));
        return () => (window.createImageBitmap = decode);
    }"""
    with patched_browser(page, count_decodes):
        navigate(page, f"files{folder}")
        press(page, "Show as grid")
        expect_text(page, "No preview")
        assert page.evaluate("decodes") == 0
    expect(thumbnails(page)).to_have_count(0)


def test_the_preview_and_the_viewer_ask_before_they_decode_too_many_pixels(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/a.png", png(0))
    put(client, f"{folder}/huge.png", blank_png(8200))
    navigate(page, f"files{folder}")
    picture = page.get_by_role("img", name="huge.png")
    thumbnails(page).first.click()
    expect_image_in_viewer(page, "a.png")
    page.keyboard.press("ArrowRight")
    expect(page.get_by_role("dialog")).to_contain_text("67 megapixels")
    expect(picture).to_have_count(0)
    audit_accessibility(page, "files-viewer-too-many-pixels")
    page.keyboard.press("Escape")
    expect(page.get_by_role("row").filter(has_text="huge.png")).to_be_focused()
    page.get_by_role("link", name=containing("huge.png")).get_by_text("huge.png").click()
    expect(page.get_by_role("complementary", name="Preview")).to_contain_text("67 megapixels")
    expect(picture).to_have_count(0)
    press(page, "Show anyway")
    expect(picture).to_be_visible()
