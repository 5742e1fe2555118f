"""Uploading in the console: no file is lost, sent twice or replaced without confirmation."""

import os
import re
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Locator, Page, Route, expect

from tests.support.console.actions import (
    choose_uploads,
    expect_text,
    file_sizes,
    press,
    put,
    read,
)
from tests.support.console.browser import (
    PageErrors,
    check_layout,
    containing,
    navigate,
    patched_browser,
    requests,
)
from tests.support.nodes.processes import wait_until
from tests.support.seeded import seeded_bytes

MIB = 1024 * 1024
MTIME_MS = 1_700_000_000_500
UPLOAD_ROUTES = re.compile("/blobs/(chunks|stretches)")
"""Matches the routes that receive file contents."""
FIRST_STRETCH_PROGRESS = re.compile(r"^8\.\d MB of 10 MB")
"""A large file is uploaded in stretches. The first stretch is 8 MiB."""


@pytest.fixture
def folder_page(page: Page, folder: str) -> Page:
    """The page of the test's folder."""
    navigate(page, f"files{folder}")
    expect(page.get_by_role("heading", name="This folder is empty")).to_be_visible()
    return page


@pytest.fixture
def local_folder(tmp_path: Path) -> Path:
    """A typical local folder, with subfolders, an empty folder and an empty file."""
    local_folder = tmp_path / "Trip"
    (local_folder / "day 1").mkdir(parents=True)
    (local_folder / "nothing yet").mkdir()
    for number in range(15):
        (local_folder / "day 1" / f"{number}.txt").write_bytes(b"a picture" * number)
    return local_folder


def drop(page: Page, *paths: Path, onto: Locator | None = None) -> None:
    """Drag files from the desktop onto the page or onto one of its elements."""
    box = onto.bounding_box() if onto else None
    x, y = (box["x"] + 5, box["y"] + 5) if box else (700, 500)
    session = page.context.new_cdp_session(page)
    data = {"items": [], "files": list(map(str, paths)), "dragOperationsMask": 1}
    for step in ("dragEnter", "dragOver", "drop"):
        place = {"type": step, "x": x, "y": y, "data": data}
        session.send("Input.dispatchDragEvent", place)
    session.detach()


def upload_panel(page: Page) -> Locator:
    return page.get_by_role("region", name="Uploads")


def uploaded_heading(page: Page, count: int) -> Locator:
    name = "1 file uploaded" if count == 1 else f"{count} files uploaded"
    return upload_panel(page).get_by_role("heading", name=name)


def write_random_file(path: Path, size: int) -> Path:
    path.write_bytes(seeded_bytes(size))
    os.utime(path, ns=(0, MTIME_MS * 1_000_000))
    return path


def test_upload_preserves_content_and_modification_time(
    folder_page: Page, client: httpx.Client, folder: str, tmp_path: Path
) -> None:
    film, empty = write_random_file(tmp_path / "film.bin", 9 * MIB), tmp_path / "empty.txt"
    empty.touch()
    choose_uploads(folder_page, "Files", film, empty)
    expect(uploaded_heading(folder_page, 2)).to_be_visible()
    expect(folder_page.get_by_role("link", name="film.bin")).to_be_visible()
    check_layout(folder_page, "files-uploaded")
    reply = client.get(f"/files{folder}/film.bin")
    assert reply.content == film.read_bytes()
    assert reply.headers["X-AeorSync-Mtime"] == str(MTIME_MS)
    assert file_sizes(client, folder) == {"film.bin": 9 * MIB, "empty.txt": 0}


def test_browser_chunking_matches_other_clients_so_known_content_is_not_resent(
    folder_page: Page, client: httpx.Client, folder: str, tmp_path: Path
) -> None:
    film = write_random_file(tmp_path / "film.bin", 2 * MIB)
    put(client, f"{folder}-elsewhere", film.read_bytes())
    with requests(folder_page) as requested:
        choose_uploads(folder_page, "Files", film)
        expect(uploaded_heading(folder_page, 1)).to_be_visible()
    assert any(one.url.endswith("/blobs/check") for one in requested)
    assert not any(UPLOAD_ROUTES.search(one.url) for one in requested)
    assert file_sizes(client, folder) == {"film.bin": 2 * MIB}


def test_folder_is_uploaded_with_all_its_files_and_not_uploaded_again(
    folder_page: Page, client: httpx.Client, folder: str, local_folder: Path
) -> None:
    choose_uploads(folder_page, "Upload folder", local_folder)
    expect(uploaded_heading(folder_page, 15)).to_be_visible()
    assert set(file_sizes(client, folder)) == {f"Trip/day 1/{number}.txt" for number in range(15)}
    choose_uploads(folder_page, "Upload folder", local_folder)
    expect(
        upload_panel(folder_page).get_by_role("heading", name="15 files already up to date")
    ).to_be_visible()


def test_small_files_do_not_wait_for_large_ones(folder_page: Page, tmp_path: Path) -> None:
    folder_page.route("**/blobs/stretches?*", lambda _: None)  # large uploads never finish
    films = [
        write_random_file(tmp_path / f"film-{number}.bin", 4 * MIB + 1) for number in range(4)
    ]
    choose_uploads(
        folder_page,
        "Files",
        *films,
        write_random_file(tmp_path / "y.txt", 10),
        write_random_file(tmp_path / "z.txt", 20),
    )
    expect(
        upload_panel(folder_page).get_by_role("heading", name="2 of 6 files uploaded")
    ).to_be_visible()
    press(folder_page, "Cancel all uploads")


def test_dropped_folder_is_uploaded_with_its_empty_subfolders(
    folder_page: Page, client: httpx.Client, folder: str, local_folder: Path, tmp_path: Path
) -> None:
    single = write_random_file(tmp_path / "single.txt", 10)
    drop(folder_page, local_folder, single)
    expect(uploaded_heading(folder_page, 16)).to_be_visible()
    assert len(file_sizes(client, folder)) == 16
    folder_page.get_by_role("link", name="Trip").click()
    expect(folder_page.get_by_role("link", name="nothing yet")).to_be_visible()


def test_file_dropped_on_a_folder_is_uploaded_into_it(
    folder_page: Page, client: httpx.Client, folder: str, tmp_path: Path
) -> None:
    client.post("/files/mkdir", json={"path": f"{folder}/inner"}).raise_for_status()
    drop(
        folder_page,
        write_random_file(tmp_path / "a.txt", 10),
        onto=folder_page.get_by_role("link", name="inner"),
    )
    expect(uploaded_heading(folder_page, 1)).to_be_visible()
    assert file_sizes(client, folder) == {"inner/a.txt": 10}


@pytest.fixture
def local_file(tmp_path: Path) -> Path:
    (tmp_path / "a.txt").write_bytes(b"mine!")
    return tmp_path / "a.txt"


def choose_overwrite_option(page: Page, what: str) -> None:
    dialog = page.get_by_role("dialog", name="a.txt already exists")
    press(dialog, what)
    expect(dialog).to_be_hidden()


def test_upload_with_an_existing_name_can_be_skipped_or_kept_as_a_second_file(
    folder_page: Page, client: httpx.Client, folder: str, local_file: Path
) -> None:
    put(client, f"{folder}/a.txt", b"theirs")
    choose_uploads(folder_page, "Files", local_file)
    choose_overwrite_option(folder_page, "Skip")
    expect(upload_panel(folder_page)).to_be_hidden()
    assert file_sizes(client, folder) == {"a.txt": 6}
    second = local_file.with_name("a (2).txt")  # the same upload uses the first free name
    second.write_bytes(b"second")
    choose_uploads(folder_page, "Files", local_file, second)
    choose_overwrite_option(folder_page, "Keep both")
    expect(uploaded_heading(folder_page, 2)).to_be_visible()
    found = {name: read(client, f"{folder}/{name}") for name in file_sizes(client, folder)}
    assert found == {"a.txt": b"theirs", "a (2).txt": b"second", "a (3).txt": b"mine!"}


def test_replacing_a_file_by_upload_can_be_undone(
    folder_page: Page, ada: httpx.Client, folder: str, local_file: Path
) -> None:
    put(ada, f"{folder}/a.txt", b"theirs")
    choose_uploads(folder_page, "Files", local_file)
    choose_overwrite_option(folder_page, "Replace")
    expect(uploaded_heading(folder_page, 1)).to_be_visible()
    expect_text(folder_page, "Replaced a.txt.")
    assert (read(ada, f"{folder}/a.txt"), file_sizes(ada, folder)) == (b"mine!", {"a.txt": 5})
    press(folder_page, "Undo")
    expect_text(folder_page, "Restored the previous version of a.txt.")
    assert read(ada, f"{folder}/a.txt") == b"theirs"


def test_concurrent_write_during_an_upload_becomes_a_conflict(
    folder_page: Page, client: httpx.Client, folder: str, local_file: Path
) -> None:

    def write(route: Route) -> None:
        put(client, f"{folder}/a.txt", b"theirs")
        route.continue_()

    folder_page.route("**/blobs/commit", write)
    choose_uploads(folder_page, "Files", local_file)
    expect_text(upload_panel(folder_page), containing("Both versions are kept"))
    conflict = client.get(f"/sync/conflicts{folder}/a.txt").raise_for_status().json()
    assert len(conflict["versions"]) == 2


def test_paused_upload_resumes_and_cancelled_upload_stores_nothing(
    folder_page: Page, client: httpx.Client, folder: str, tmp_path: Path
) -> None:
    folder_page.route(UPLOAD_ROUTES, lambda _: None)  # block all content uploads
    choose_uploads(
        folder_page,
        "Files",
        write_random_file(tmp_path / "film.bin", 2 * MIB),
        write_random_file(tmp_path / "b.bin", 1000),
    )
    panel = upload_panel(folder_page)
    press(panel, "Pause uploads")
    expect_text(panel, containing("Paused."))
    press(panel, "Cancel upload of b.bin")
    folder_page.unroute(UPLOAD_ROUTES)
    press(panel, "Resume uploads")
    expect(uploaded_heading(folder_page, 1)).to_be_visible()
    assert file_sizes(client, folder) == {"film.bin": 2 * MIB}


def test_upload_resumes_after_a_connection_failure(
    folder_page: Page,
    client: httpx.Client,
    folder: str,
    tmp_path: Path,
    browser_errors: PageErrors,
) -> None:
    browser_errors.expect("ERR_INTERNET_DISCONNECTED|ERR_FAILED")
    broken = [True]

    def line(route: Route) -> None:
        route.abort("internetdisconnected") if broken else route.continue_()

    folder_page.route("**/blobs/**", line)
    choose_uploads(folder_page, "Files", write_random_file(tmp_path / "film.bin", 2 * MIB))
    expect_text(upload_panel(folder_page), containing("The upload will resume automatically."))
    broken.clear()
    expect(uploaded_heading(folder_page, 1)).to_be_visible()
    assert file_sizes(client, folder) == {"film.bin": 2 * MIB}


def test_after_a_reload_only_the_rest_is_sent(
    folder_page: Page, client: httpx.Client, folder: str, tmp_path: Path
) -> None:
    film, panel = write_random_file(tmp_path / "film.bin", 10 * MIB), upload_panel(folder_page)
    folder_page.route(UPLOAD_ROUTES, lambda _: None)
    folder_page.route(UPLOAD_ROUTES, lambda route: route.continue_(), times=1)
    choose_uploads(folder_page, "Files", film)
    expect(panel.get_by_text(FIRST_STRETCH_PROGRESS)).not_to_have_count(0)
    folder_page.once("dialog", lambda dialog: dialog.accept())
    folder_page.reload()
    folder_page.unroute(UPLOAD_ROUTES)
    expect_text(panel, "film.bin did not finish uploading")
    check_layout(folder_page, "files-unfinished")
    with requests(folder_page) as requested:
        with folder_page.expect_file_chooser() as chooser:
            press(panel, "Select again")
        chooser.value.set_files(film)
        expect(uploaded_heading(folder_page, 1)).to_be_visible()
    sent = [
        int(one.headers["x-aeorsync-coming"]) for one in requested if UPLOAD_ROUTES.search(one.url)
    ]
    assert 0 < sum(sent) < 3 * MIB
    assert file_sizes(client, folder) == {"film.bin": 10 * MIB}
    folder_page.reload()
    expect(folder_page.get_by_role("link", name="film.bin")).to_be_visible()
    expect(panel).to_be_hidden()


def test_rejected_file_does_not_block_other_uploads(
    folder_page: Page,
    client: httpx.Client,
    folder: str,
    local_folder: Path,
    browser_errors: PageErrors,
) -> None:
    browser_errors.expect("status of 40")
    (local_folder / "day 1" / "tab\there.txt").write_bytes(b"x")
    drop(folder_page, local_folder)
    row = upload_panel(folder_page).get_by_role("listitem").filter(has_text="control character")
    expect(row).to_be_visible()
    expect(
        upload_panel(folder_page).get_by_role("heading", name="15 of 16 files uploaded")
    ).to_be_visible()
    assert len(file_sizes(client, folder)) == 15


def test_a_file_over_the_limit_is_refused_before_it_is_sent(
    folder_page: Page, tmp_path: Path
) -> None:
    image = tmp_path / "disk.img"
    image.touch()
    os.truncate(image, 100 * 1024 * MIB + 1)
    with requests(folder_page) as sent:
        choose_uploads(folder_page, "Files", image)
        expect_text(upload_panel(folder_page), containing("the limit of 100 GiB"))
    assert not [request.url for request in sent if UPLOAD_ROUTES.search(request.url)]


def test_unreadable_folder_is_reported_and_does_not_block_other_uploads(
    folder_page: Page, local_folder: Path
) -> None:
    one_is_locked = """() => {
        const { webkitGetAsEntry } = DataTransferItem.prototype;
        const locked = { readEntries: (_, refuse) => refuse(new DOMException("", "No")) };
        let kind, createReader;
        DataTransferItem.prototype.webkitGetAsEntry = function () {
            const entry = webkitGetAsEntry.call(this);
            kind = Object.getPrototypeOf(entry);
            createReader ??= kind.createReader;
            kind.createReader = function () {
                return this.name === "nothing yet" ? locked : createReader.call(this);
            };
            return entry;
        };
        return () => {
            Object.assign(DataTransferItem.prototype, { webkitGetAsEntry });
            Object.assign(kind, { createReader });
        };
    }"""
    with patched_browser(folder_page, one_is_locked):
        drop(folder_page, local_folder)
        expect(uploaded_heading(folder_page, 15)).to_be_visible()
    expect(upload_panel(folder_page).get_by_role("alert")).to_contain_text("Not uploaded")
    expect(upload_panel(folder_page).get_by_role("alert")).to_contain_text("nothing yet")
    press(upload_panel(folder_page), "Close upload panel")
    expect(upload_panel(folder_page)).to_be_hidden()


def test_device_sleep_does_not_inflate_the_estimated_time_left(
    folder_page: Page, tmp_path: Path
) -> None:
    held: list[Route] = []
    folder_page.route(UPLOAD_ROUTES, lambda route: held.append(route))  # noqa: PLW0108
    choose_uploads(folder_page, "Files", write_random_file(tmp_path / "film.bin", 10 * MIB))
    panel = upload_panel(folder_page)
    expect(panel.get_by_text(re.compile(r"^0 bytes of 10 MB"))).not_to_have_count(0)
    wait_until(lambda: folder_page.title() and held)
    eight_hours_later = """() => {
        const { now } = Date;
        Date.now = () => now() + 8 * 3_600_000;
        return () => (Date.now = now);
    }"""
    with patched_browser(folder_page, eight_hours_later):
        held[0].continue_()
        expect(panel.get_by_text(FIRST_STRETCH_PROGRESS)).not_to_have_count(0)
        assert panel.get_by_text(containing("minutes left")).count() == 0
    press(folder_page, "Cancel all uploads")


def test_file_modified_while_queued_is_reported_instead_of_retried_forever(
    folder_page: Page, local_file: Path, browser_errors: PageErrors
) -> None:
    browser_errors.expect("ERR_UPLOAD_FILE_CHANGED")

    def save(route: Route) -> None:
        write_random_file(local_file, 100)
        route.continue_()

    local_file.write_bytes(seeded_bytes(50))
    folder_page.route("**/blobs/check", save, times=1)
    choose_uploads(folder_page, "Files", local_file)
    expect_text(upload_panel(folder_page), containing("it was modified or removed"))


def test_upload_can_be_retried_after_its_worker_failed_to_load(
    folder_page: Page, local_file: Path, browser_errors: PageErrors
) -> None:
    browser_errors.expect("ERR_FAILED")
    folder_page.reload()
    folder_page.route("**/chunks.worker.js", lambda route: route.abort(), times=1)
    choose_uploads(folder_page, "Files", local_file)
    press(folder_page, "Retry a.txt")
    expect(uploaded_heading(folder_page, 1)).to_be_visible()


@pytest.mark.parametrize("is_dropped", [False, True], ids=["selected", "dropped"])
def test_desktop_trash_in_a_folder_is_not_uploaded(
    folder_page: Page, client: httpx.Client, folder: str, tmp_path: Path, *, is_dropped: bool
) -> None:
    for name in (".Trash-1000", ".Trashes", "$RECYCLE.BIN", ".local/share/Trash", ".trash"):
        (tmp_path / "stick" / name).mkdir(parents=True)
        (tmp_path / "stick" / name / "a").write_text("a")
    if is_dropped:
        drop(folder_page, tmp_path / "stick")
    else:
        choose_uploads(folder_page, "Upload folder", tmp_path / "stick")
    expect(folder_page.get_by_text("Trash folders are not uploaded.").first).to_be_visible()
    expect(uploaded_heading(folder_page, 1)).to_be_visible()
    assert set(file_sizes(client, folder)) == {"stick/.trash/a"}
