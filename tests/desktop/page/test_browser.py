"""The desktop's page in Chromium, used as a person without a terminal would use it."""

import shutil
import subprocess
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from aeorsync.config.profiles import Profiles
from aeorsync.device.desktop.page import commands
from aeorsync.device.desktop.page.links import View, create_link
from aeorsync.device.service.folder_list import user_pauses
from aeorsync.runtime import private_marker
from tests.support.console import browser as browsers
from tests.support.console.actions import expect_text, press
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    check_dialog,
    check_layout,
    containing,
)
from tests.support.desktop.page import Computer
from tests.support.nodes.processes import NodeProcess
from tests.support.pictures import blank_png

SVG = b"""<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">
<script>localStorage.ran = "yes"</script></svg>"""


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with browsers.running_browser() as browser:
        yield browser


@pytest.fixture
def errors() -> PageErrors:
    return PageErrors()


@pytest.fixture
def page(browser: Browser, computer: Computer, errors: PageErrors) -> Iterator[Page]:
    with browser.new_context(viewport=browsers.DESKTOP, reduced_motion="reduce") as context:
        context.set_default_timeout(browsers.TIMEOUT_MS)
        context.grant_permissions(["clipboard-read", "clipboard-write"], origin=computer.url)
        page = context.new_page()
        errors.watch(page)
        yield page
        assert context.cookies() == []
        assert errors.unexpected() == []


def test_a_new_user_is_welcomed_and_accepts_a_pasted_invitation(
    page: Page,
    computer: Computer,
    nas: NodeProcess,
    errors: PageErrors,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    started, popen = [], subprocess.Popen
    monkeypatch.setattr(
        commands.subprocess,
        "Popen",
        lambda words, **more: started.append(words) or popen(words, **more),
    )
    notes = computer.new_folder(nas, {"a.txt": b"a"}, "notes")
    notes.local.mkdir()
    (notes.local / "mine.txt").write_text("mine")
    code = notes.invite()
    page.goto(create_link())
    expect(page.get_by_role("heading", name="Welcome to aeorsync")).to_be_visible()
    audit_accessibility(page, "desktop-welcome")
    page.get_by_label("Server address").fill(f"aeorsync accept {nas.url} {code} ~/notes")
    expect(page.get_by_label("Invitation code")).to_have_value(code)
    errors.expect("status of 400")
    press(page, "Accept invitation")
    expect_text(page, containing("Whoever invited you could read and change everything in it."))
    assert notes.read("mine.txt") is None
    check_dialog(page, "Share the files in this folder?")
    press(page, "Share them")
    expect_text(page, containing("No background service could be set up"))
    check_dialog(page, "Folder added")
    press(page, "Done")
    expect(page.get_by_role("region", name=str(notes.local))).to_be_visible()
    assert ((notes.local / "a.txt").read_text(), notes.read("mine.txt")) == ("a", b"mine")
    assert len(started) == 2
    press(page, "Add folder")
    check_dialog(page, "Add a folder")
    assert code not in str(started)


def test_the_page_shows_nothing_without_a_link_or_after_the_app_has_exited(
    page: Page, computer: Computer, errors: PageErrors
) -> None:
    page.goto(f"{computer.url}/console/")
    expect_text(page, containing("You are not signed in"))
    check_layout(page, "desktop-signed-out")
    page.goto(create_link())
    expect_text(page, "Welcome to aeorsync")
    assert page.url == f"{computer.url}/"
    errors.expect("net::ERR_")
    computer.server.stop()
    expect_text(page, "The desktop app is not running")


def test_pause_limit_problems_and_resolving_a_conflict(
    page: Page, computer: Computer, nas: NodeProcess
) -> None:
    notes = computer.add_folder(nas, {"<b>plan.txt": b"one\n"})
    notes.put("<b>plan.txt", b"theirs\n")
    (notes.local / "<b>plan.txt").write_text("mine\n")
    (notes.local / "bad\udcff.txt").write_text("not UTF-8")
    computer.sync()
    diary = computer.home / "diary"
    diary.mkdir()
    private_marker.mark(diary)
    with computer.config.open("a") as file:
        file.write(f'[[sync]]\nlocal = "{diary}"\nremote = "{nas.url}/diary"\nprivate = true\n')
    page.goto(create_link())
    card, private = (page.get_by_role("region", name=str(one)) for one in (notes.local, diary))
    expect_text(card, containing("Rename it."))
    expect_text(private, containing("the browser cannot show its files or history"))
    expect(private.get_by_role("link")).to_have_count(0)
    audit_accessibility(page, "desktop-folders")

    press(card, "Pause")
    page.get_by_role("menuitem", name="For 1 hour").click()
    expect_text(card, containing("Paused until"))
    assert user_pauses().find(diary) is None
    press(card, "Resume")
    expect(card.get_by_role("button", name="Pause")).to_be_visible()
    assert user_pauses().find(notes.local) is None

    page.get_by_label("Kilobytes per second").fill("500")
    press(page, "Save")
    expect_text(page, "Syncing is limited to 500 kB/s.")
    assert tomllib.loads(computer.config.read_text())["bandwidth_limit"] == 500
    page.reload()
    expect(page.get_by_label("Kilobytes per second")).to_have_value("500")

    card.get_by_role("link", name="Resolve <b>plan.txt").click()
    keep = page.get_by_role("article", name="Differences").get_by_role(
        "button", name=containing("Keep")
    )
    expect(keep.first).to_be_visible()
    check_layout(page, "desktop-conflict")
    keep.first.click()
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert nas.get("/sync/conflicts")["items"] == []


def test_a_suspended_link_is_shown_once_with_the_command_that_resumes_it(
    page: Page, computer: Computer, tmp_path: Path
) -> None:
    invoice = "/notes/<b>invoice"
    with NodeProcess(tmp_path / "data") as node, node.client() as client:
        node.put(invoice, b"Miller")
        node.post("/auth/keys", public_link={"path": invoice})
        client.delete(f"/files{invoice}").raise_for_status()
        node.put(invoice, b"Novak")
        for name in ("notes", "copy"):
            local = str(computer.home / name)
            computer.run("sync", local, f"{node.url}/notes", AEORSYNC_KEY=node.key)
    page.goto(create_link())
    warning = page.get_by_role("status").filter(has_text=invoice)
    expect(warning).to_have_count(1)
    expect(warning).to_contain_text("aeorsync keys resume")
    check_layout(page, "desktop-warning")


def test_held_deletions_are_restored_or_carried_out(
    page: Page, computer: Computer, nas: NodeProcess
) -> None:
    names = [f"photos/{number}.jpg" for number in range(30)]
    notes = computer.add_folder(nas, {name: name.encode() for name in [*names, "a.txt"]})
    shutil.rmtree(notes.local / "photos")
    computer.sync()
    page.goto(create_link())
    expect_text(page, "30 files deleted on this computer")
    check_layout(page, "desktop-held")
    computer.sign_in(notes)
    outdated = computer.client.post("/desktop/held/release", json={"side": "remote", "count": 29})
    assert outdated.status_code == 409
    press(page, "Restore files")
    check_dialog(page, "Restore 30 files?")
    press(page, "Restore")
    expect_text(page, "The files were restored.")
    assert [(notes.local / name).read_text() for name in names] == names
    expect(page.get_by_role("button", name=containing("Restore files"))).to_be_hidden()

    nas.request("DELETE", f"/files{notes.path}/photos?recursive=true").raise_for_status()
    computer.sync()
    press(page, "Delete here too")
    check_dialog(page, "Delete 30 files?")
    press(page, "Delete")
    expect_text(page, "The files will be deleted with the next sync.")
    computer.sync()
    assert not list(notes.local.rglob("*.jpg"))


def test_unticking_deletes_nothing_and_free_space_keeps_unsent_files(
    page: Page, computer: Computer, nas: NodeProcess
) -> None:
    names = ["Photos/[2019]/a.jpg", "Photos/[2019]/b.jpg", "Photos/2/c.jpg", "build/out"]
    notes = computer.add_folder(nas, dict.fromkeys(names, b"synced"))
    with computer.config.open("a") as file:
        file.write('exclude = ["b*d/"]  # my own\n')
    shutil.rmtree(notes.local / "build")
    (notes.local / names[1]).write_text("not sent yet")
    page.goto(create_link())
    press(page, "Choose subfolders")
    expect(page.get_by_role("checkbox", name="build")).to_be_disabled()
    press(page, "Subfolders of Photos")
    checkbox = page.get_by_role("checkbox", name="[2019]")
    checkbox.uncheck()
    expect(page.get_by_role("checkbox", name="Photos")).to_have_js_property("indeterminate", True)  # noqa: FBT003
    audit_accessibility(page, "desktop-subfolders")
    press(page, "Done")
    computer.sync()
    assert (notes.local / names[0]).exists()

    press(page, "Free space")
    expect_text(page, containing("1 excluded file (6 bytes)"))
    check_layout(page, "desktop-free-space")
    assert (notes.local / names[0]).exists()
    press(page, "Remove from this computer")
    result = page.get_by_role("dialog", name="Space freed")
    expect_text(result, containing("Removed 1 file"))
    expect_text(result, names[1])
    check_dialog(page, "Space freed")
    press(result, "Done")
    assert not (notes.local / names[0]).exists()
    assert (notes.local / names[1]).read_text() == "not sent yet"

    press(page, "Choose subfolders")
    press(page, "Subfolders of Photos")
    checkbox.check()
    expect(page.get_by_role("checkbox", name="Photos")).to_have_js_property("indeterminate", False)  # noqa: FBT003
    assert 'exclude = ["b*d/"]  # my own\n' in computer.config.read_text()
    computer.sync()
    assert (notes.local / names[0]).read_bytes() == notes.read(names[0]) == b"synced"
    assert notes.read(names[1]) == b"not sent yet"


def test_the_console_shares_previews_uploads_and_downloads_without_seeing_the_key(
    page: Page, computer: Computer, nas: NodeProcess
) -> None:
    notes = computer.add_folder(nas, {"cat.png": blank_png(40), "active.svg": SVG})
    page.goto(create_link(View.SHARE, notes.local / "cat.png"))
    press(page, "Create and copy link")
    link = page.get_by_label("Public link").inner_text()
    assert link.startswith("https://")
    assert f":{nas.port}/s/" in link
    check_layout(page, "desktop-share")
    press(page, "Done")
    expect(page.get_by_role("navigation", name="Pages")).not_to_contain_text("Devices")
    preview = page.get_by_role("complementary", name="Preview")
    expect(preview.get_by_role("img", name="cat.png")).to_have_js_property("naturalWidth", 40)
    with page.expect_download() as download:
        press(preview, "Download")
    assert download.value.suggested_filename == "cat.png"
    assert download.value.path().read_bytes() == blank_png(40)

    for _ in range(7):  # more event streams than a browser has connections
        page.reload()
        expect(preview.get_by_role("img", name="cat.png")).to_be_visible()
    browsers.navigate(page, f"files{notes.path}?show=active.svg")
    expect(preview.get_by_role("img", name="active.svg")).to_have_js_property("naturalWidth", 9)
    notes.put("from elsewhere.txt", b"event")
    expect_text(page, "from elsewhere.txt")
    content = bytes(range(256)) * 40_000
    (computer.home / "large.bin").write_bytes(content)
    with page.expect_file_chooser() as chooser:
        press(page, "Upload")
        page.get_by_role("menuitem", name="Files").click()
    chooser.value.set_files(computer.home / "large.bin")
    expect(page.get_by_role("button", name="More actions for large.bin")).to_be_attached()
    assert notes.read("large.bin") == content

    storage = page.evaluate("JSON.stringify([localStorage, sessionStorage])")
    assert Profiles.for_current_user().all()[0].key not in storage
    assert page.evaluate("localStorage.ran") is None
    page.get_by_role("link", name="Folders").click()
    page.get_by_role("link", name="History").click()
    expect(page.get_by_role("heading", level=1)).to_be_visible()
    check_layout(page, "desktop-history")
