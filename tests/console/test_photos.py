"""The photo grid, in the console and on public pages."""

import base64
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from blake3 import blake3
from playwright.sync_api import Locator, Page, expect

from tests.support.console.actions import choose_row_action, expect_text, file_sizes, press, put
from tests.support.console.browser import (
    audit_accessibility,
    check_layout,
    containing,
    navigate,
    requests,
)
from tests.support.pictures import blank_png

_DRAW_JPEG = """([hue, scale]) => {
    const canvas = document.createElementNS("http://www.w3.org/1999/xhtml", "canvas");
    Object.assign(canvas, { width: 600 * scale, height: 400 * scale });
    const context = canvas.getContext("2d");
    for (const [x, color] of [[0, `hsl(${hue} 80% 50%)`], [300, "black"]]) {
        context.fillStyle = color;
        context.fillRect(x * scale, 0, 300 * scale, 400 * scale);
    }
    return canvas.toDataURL("image/jpeg").split(",")[1];
}"""
_BRIGHT_CORNERS = """async (image) => {
    await image.decode?.();
    const context = new OffscreenCanvas(20, 20).getContext("2d", { willReadFrequently: true });
    context.drawImage(image, 0, 0, 20, 20);
    const isBright = ([x, y]) => context.getImageData(x, y, 1, 1).data[0] > 128;
    return [[2, 2], [17, 2], [2, 17], [17, 17]].map(isBright);
}"""
PHOTOS = [f"IMG_{number}.jpg" for number in range(9)]


def jpeg(page: Page, hue: int = 0, orientation: int = 1, scale: int = 1) -> bytes:
    """Return an image whose stored left half has a color and whose right half is black."""
    image = base64.b64decode(page.evaluate(_DRAW_JPEG, [hue, scale]))
    exif = b"Exif\0\0MM\0*" + struct.pack(">IHHHIHHI", 8, 1, 0x112, 3, 1, orientation, 0, 0)
    return image[:2] + b"\xff\xe1" + (len(exif) + 2).to_bytes(2) + exif + image[2:]


def fill_album(page: Page, client: httpx.Client, folder: str) -> None:
    for number, name in enumerate(PHOTOS):
        put(client, f"{folder}/{name}", jpeg(page, 40 * number))
    put(client, f"{folder}/phone.heic", b"\0\0\0\x18ftypheic")
    put(client, f"{folder}/route.txt", b"north")
    put(client, f"{folder}/Day 2/a.txt", b"a")


def share(client: httpx.Client, path: str, **link: Any) -> str:
    reply = client.post("/auth/keys", json={"public_link": {"path": path, **link}})
    return str(reply.raise_for_status().json()["url"])


def tile(page: Page, name: str) -> Locator:
    return page.locator(".tile").filter(has=page.get_by_title(name))


def expect_image_in_viewer(page: Page, name: str) -> None:
    expect(page.get_by_role("dialog", name=name).get_by_role("img", name=name)).to_be_visible()


@pytest.fixture
def album(page: Page, client: httpx.Client, folder: str) -> Page:
    fill_album(page, client, folder)
    navigate(page, f"files{folder}")
    expect(page.locator(".tile img")).to_have_count(len(PHOTOS))
    return page


@pytest.fixture(scope="module")
def large_album(ada: httpx.Client) -> Iterator[str]:
    """A folder with 10,000 photos."""
    image = blank_png(8)
    chunk = blake3(b"chunk:" + image).hexdigest()
    ada.put(f"/blobs/chunks/{chunk}", content=image).raise_for_status()
    files = [{"path": f"/large-album/{at:04}.png", "chunks": [chunk]} for at in range(10_000)]
    ada.post("/blobs/commit", json={"files": files}, timeout=120).raise_for_status()
    yield "/large-album"
    ada.delete("/files/large-album?recursive=true", timeout=120).raise_for_status()


def test_folder_of_mostly_images_opens_as_a_grid_and_the_switch_is_remembered(
    album: Page, folder: str
) -> None:
    expect(tile(album, "phone.heic")).to_contain_text("HEICNo preview")
    widths = "grid => grid.firstChild.clientWidth / grid.clientWidth"
    assert album.get_by_role("grid").evaluate(widths) > 0.9
    audit_accessibility(album, "photos-grid")
    press(album, "Show as list")
    expect(album.locator(".file")).to_have_count(len(PHOTOS) + 3)
    album.reload()
    expect(album.get_by_role("button", name="Show as grid")).to_be_visible()
    navigate(album, f"files{folder}/Day 2")
    press(album, "Show as grid")
    expect(tile(album, "a.txt")).to_be_visible()


def test_grid_supports_selection_actions_and_the_keyboard(
    album: Page, client: httpx.Client, folder: str
) -> None:
    album.get_by_role("checkbox", name="Select IMG_0.jpg").check()
    tile(album, "IMG_2.jpg").locator("img").click(modifiers=["Shift"])
    expect_text(album, "3 selected")
    audit_accessibility(album, "photos-selection")
    album.get_by_role("button", name="Delete").click()
    expect(album.locator(".tile img")).to_have_count(len(PHOTOS) - 3)
    assert not set(PHOTOS[:3]) & set(file_sizes(client, folder))
    tile(album, "IMG_3.jpg").press("ArrowRight")
    expect(tile(album, "IMG_4.jpg")).to_be_focused()
    album.keyboard.press("Enter")
    expect_image_in_viewer(album, "IMG_4.jpg")
    album.keyboard.press("Escape")
    expect(tile(album, "IMG_4.jpg")).to_be_focused()
    choose_row_action(album, "IMG_4.jpg", "Open")
    expect(album.get_by_role("complementary", name="Preview")).to_contain_text("IMG_4.jpg")


def test_thumbnail_follows_the_exif_orientation(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/landscape.jpg", jpeg(page))
    put(client, f"{folder}/portrait.jpg", jpeg(page, orientation=6))
    navigate(page, f"files{folder}")
    corners = [
        tile(page, name).locator("img").evaluate(_BRIGHT_CORNERS)
        for name in ("landscape.jpg", "portrait.jpg")
    ]
    assert corners == [[True, False, True, False], [True, True, False, False]]


def test_the_grid_and_the_viewer_download_no_original(
    page: Page, client: httpx.Client, folder: str
) -> None:
    for number, name in enumerate(PHOTOS):
        put(client, f"{folder}/{name}", jpeg(page, 40 * number, scale=5) + bytes(2_000_000))
    with requests(page) as requested:
        navigate(page, f"files{folder}")
        expect(page.locator(".tile img")).to_have_count(len(PHOTOS))
        tile(page, "IMG_0.jpg").locator("img").click()
        expect_image_in_viewer(page, "IMG_0.jpg")
    photos = [request.url for request in requested if ".jpg" in request.url]
    assert len(photos) > len(PHOTOS)
    assert [url for url in photos if "thumbnail=" not in url] == []


def test_reduced_photo_in_a_note_follows_the_exif_orientation(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/images/portrait.jpg", jpeg(page, orientation=6, scale=5))
    put(client, f"{folder}/trip.md", b"![Tower](images/portrait.jpg)")
    navigate(page, f"files{folder}?show=trip.md")
    photo = page.get_by_role("img", name="Tower")
    assert photo.evaluate("photo => [photo.width, photo.height]") == [1600, 2400]
    assert photo.evaluate(_BRIGHT_CORNERS) == [True, True, False, False]
    check_layout(page, "note-photo")


def test_public_grid_has_a_viewer_and_keeps_the_pixel_limit(
    signed_out: Page, client: httpx.Client, folder: str
) -> None:
    page = signed_out
    fill_album(page, client, folder)
    put(client, f"{folder}/huge.png", blank_png(9000))
    url = share(client, folder, title="Summer")
    page.goto(url)
    expect(page.locator(".tile img")).to_have_count(len(PHOTOS))
    expect(tile(page, "huge.png")).to_contain_text("No preview")
    audit_accessibility(page, "photos-public")
    tile(page, "IMG_0.jpg").locator("img").click()
    expect_image_in_viewer(page, "IMG_0.jpg")
    page.keyboard.press("ArrowLeft")
    expect(page.get_by_role("dialog")).to_contain_text("81 megapixels")
    for _ in range(2):
        page.keyboard.press("ArrowRight")
    expect_image_in_viewer(page, "IMG_1.jpg")
    audit_accessibility(page, "photos-public-viewer")
    links = [key.get("public_link") for key in client.get("/auth/keys").json()]
    assert [link["downloads"] for link in links if link and link["url"] == url] == [0]
    with page.expect_download() as download:
        press(page.get_by_role("dialog"), "Download")
    assert download.value.suggested_filename == "IMG_1.jpg"
    page.keyboard.press("Escape")
    press(page, "Show as list")
    page.reload()
    expect(page.get_by_role("listitem")).to_have_count(len(PHOTOS) + 4)
    assert url.rpartition("/")[2] not in page.evaluate("JSON.stringify(localStorage)")


def test_link_with_a_download_limit_states_it_and_loads_no_thumbnails(
    signed_out: Page, client: httpx.Client, folder: str
) -> None:
    page = signed_out
    fill_album(page, client, folder)
    with requests(page) as requested:
        page.goto(share(client, folder, downloads=2))
        expect_text(page, containing("This link has 2 downloads left."))
        audit_accessibility(page, "photos-public-limited")
    expect(page.get_by_role("button", name="Show as grid")).to_have_count(0)
    assert not [one.url for one in requested if ".jpg" in one.url]
    for name, left in (("IMG_0.jpg", "1 download left"), ("route.txt", "no downloads left")):
        with page.expect_download() as download:
            press(page, f"Download {name}")
        expect_text(page, containing(left))
    assert Path(download.value.path()).read_bytes() == b"north"


def test_public_grid_of_10000_photos_loads_only_the_visible_ones(
    signed_out: Page, client: httpx.Client, large_album: str
) -> None:
    page = signed_out
    with requests(page) as requested:
        page.goto(share(client, large_album))
        expect_text(page, containing("10,000 files"))
        expect(tile(page, "0000.png").locator("img")).to_be_visible()
        tile(page, "0000.png").press("End")
        expect(tile(page, "9999.png").locator("img")).to_be_in_viewport()
    assert page.locator(".tile").count() < 60
    assert len([one for one in requested if "preview=1" in one.url]) < 120


def test_console_grid_of_10000_photos_keeps_its_position_when_the_layout_changes(
    page: Page, large_album: str
) -> None:
    navigate(page, f"files{large_album}")
    expect_text(page, "10,000 items")
    page.get_by_role("grid").evaluate("grid => grid.scrollTop = grid.scrollHeight / 2")
    expect(tile(page, "5004.png").locator("img")).to_be_in_viewport()
    assert page.locator(".tile").count() < 60
    press(page, "Show as list")
    expect(page.locator(".file").get_by_title("5004.png")).to_be_in_viewport()


@pytest.mark.parametrize("is_public", [False, True])
def test_back_closes_the_viewer_and_closing_it_otherwise_leaves_no_history_entry(
    page: Page, client: httpx.Client, folder: str, *, is_public: bool
) -> None:
    for name in PHOTOS[:2]:
        put(client, f"{folder}/Summer/{name}", blank_png(8))
    if is_public:
        page.goto(share(client, folder))
    else:
        navigate(page, f"files{folder}")
    album_link = page.get_by_role("link", name=containing("Summer"))
    expect(album_link).to_be_visible()
    parent_url = page.url
    album_link.click()

    for close in (page.go_back, lambda: page.keyboard.press("Escape")):
        tile(page, "IMG_0.jpg").locator("img").click()
        page.keyboard.press("ArrowRight")
        expect_image_in_viewer(page, "IMG_1.jpg")
        close()
        expect(page.get_by_role("dialog")).to_have_count(0)
        expect(tile(page, "IMG_1.jpg")).to_be_focused()
    page.go_back()
    expect(page).to_have_url(parent_url)


def test_public_folder_of_albums_shows_covers_and_counts_no_download(
    signed_out: Page, client: httpx.Client, folder: str
) -> None:
    page = signed_out
    for path in ("Rome/a.png", "Oslo/a.png", "Oslo/.hidden.png", "Wien/a.png", "Papers/a.txt"):
        put(client, f"{folder}/{path}", blank_png(8) if path.endswith("png") else b"text")
    url = share(client, folder)
    with requests(page) as requested:
        page.goto(url)
        expect(page.locator(".tile img")).to_have_count(3)
    expect(tile(page, "Papers")).to_be_visible()
    assert not [one.url for one in requested if ".hidden.png" in one.url]
    tile(page, "Rome").locator("img").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Rome")
    links = [key.get("public_link") for key in client.get("/auth/keys").json()]
    assert [link["downloads"] for link in links if link and link["url"] == url] == [0]
    page.goto(share(client, folder, downloads=2))
    expect(page.get_by_role("listitem")).to_have_count(4)
