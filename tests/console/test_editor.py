"""The text editor and new notes. No save overwrites another change or loses text."""

import re
from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import APIResponse, Dialog, Locator, Page, Route, expect

from tests.support.console.actions import (
    create_conflict,
    delete,
    expect_text,
    file_sizes,
    make_key,
    press,
    put,
    read,
)
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    await_responses,
    check_dialog,
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess, wait_until

LIST = b"a\r\nb\r\nc\r\n"


@pytest.fixture
def path(client: httpx.Client, folder: str) -> str:
    """A note with three lines."""
    put(client, f"{folder}/list.md", LIST)
    return f"{folder}/list.md"


@pytest.fixture
def own_page(signed_out: Page, browser_errors: PageErrors) -> Iterator[Page]:
    """A signed-out tab for one test, which may leave unsaved text behind."""
    with signed_out.context.new_page() as page:
        page.on("pageerror", lambda error: browser_errors.seen.append(f"uncaught: {error}"))
        yield page


def button(page: Page, name: str) -> Locator:
    return page.get_by_role("button", name=name)


def text_box(page: Page) -> Locator:
    return page.get_by_role("textbox", name="Text")


def preview_of(path: str) -> str:
    return "files{}?show={}".format(*path.rsplit("/", 1))


def edit(page: Page, path: str, text: str) -> None:
    navigate(page, preview_of(path))
    button(page, "Edit").click()
    text_box(page).fill(text)


def save(page: Page, status: str = "Saved") -> None:
    button(page, "Save").click()
    expect(page.locator(".editor").get_by_role("status")).to_have_text(status)


def enter_name(page: Page, name: str) -> None:
    page.get_by_role("textbox", name="Name").fill(name)
    button(page, "Create").click()


def conflicting_contents(client: httpx.Client, path: str) -> set[bytes]:
    versions = client.get(f"/sync/conflicts{path}").json()["versions"]
    return {client.get(f"/files{path}", params={"version": one["id"]}).content for one in versions}


def test_save_merges_a_concurrent_edit_of_other_lines_and_keeps_line_endings(
    page: Page, client: httpx.Client, path: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("412")
    edit(page, path, "a\nb\nC\n")
    put(client, path, b"A\r\nb\r\nc\r\n")
    save(page)
    expect_text(page, containing("Their changes were merged with yours"))
    expect(text_box(page)).to_have_value("A\nb\nC\n")
    assert read(client, path) == b"A\r\nb\r\nC\r\n"
    audit_accessibility(page, "editor")
    press(page, "Close editor")


def test_every_save_keeps_both_versions_after_a_concurrent_edit_of_the_same_line(
    page: Page, client: httpx.Client, path: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("412|409")
    theirs = b"theirs\r\nb\r\nc\r\n"
    edit(page, path, "")
    put(client, path, theirs)
    for ours in ("ours", "ours again"):
        text_box(page).fill(f"{ours}\nb\nc\n")
        save(page)
        expect_text(page, containing("Both versions were kept"))
        assert conflicting_contents(client, path) == {theirs, f"{ours}\r\nb\r\nc\r\n".encode()}
    press(page, "Close editor")


def test_text_typed_during_a_merge_is_kept_and_merged_by_the_next_save(
    page: Page, client: httpx.Client, path: str, browser_errors: PageErrors
) -> None:
    def type_more(route: Route) -> None:
        text_box(page).fill("a\nb\nC and more\n")
        route.continue_()

    browser_errors.expect("412|409")
    edit(page, path, "a\nb\nC\n")
    put(client, path, b"A\r\nb\r\nc\r\n")
    page.route(f"**/sync/conflicts{path}", type_more, times=1)
    save(page, "Unsaved changes")
    expect_text(page, containing("Your next save merges their changes"))
    save(page)
    assert read(client, path) == b"A\r\nb\r\nC and more\r\n"
    expect(text_box(page)).to_have_value("A\nb\nC and more\n")
    press(page, "Close editor")


@pytest.mark.parametrize("is_renamed", [False, True])
def test_text_of_a_deleted_or_renamed_file_is_saved_only_under_a_free_name(
    page: Page, client: httpx.Client, path: str, browser_errors: PageErrors, *, is_renamed: bool
) -> None:
    browser_errors.expect("412|404")
    folder = path.rpartition("/")[0]
    edit(page, path, "ours\n")
    if is_renamed:
        client.patch(f"/files{path}", json={"to": f"{folder}/other.md"}).raise_for_status()
    else:
        put(client, f"{folder}/other.md", LIST)
        delete(client, path)
    save(page, "Unsaved changes")
    expect_text(page, containing("deleted, renamed or moved"))
    press(page, "Save as a new file")
    enter_name(page, "other.md")
    expect_text(page, containing("already exists"))
    enter_name(page, "rescued.md")
    expect(page.get_by_role("dialog", name="rescued.md")).to_contain_text("Saved")
    contents = {name: read(client, f"{folder}/{name}") for name in file_sizes(client, folder)}
    assert contents == {"other.md": LIST, "rescued.md": b"ours\r\n"}
    press(page, "Close editor")
    expect(page.get_by_role("complementary", name="Preview")).to_contain_text("rescued.md")


def test_save_keeps_a_new_file_that_took_the_name(
    page: Page, client: httpx.Client, path: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("412|409")
    edit(page, path, "ours\n")
    delete(client, path)
    put(client, path, b"unrelated")
    save(page)
    assert conflicting_contents(client, path) == {b"unrelated", b"ours\r\n"}
    press(page, "Close editor")


def test_read_only_key_is_offered_neither_the_editor_nor_a_new_note(
    signed_out: Page, node: NodeProcess, client: httpx.Client, path: str
) -> None:
    put(client, path, b"- [ ] milk")
    sign_in(signed_out, node, make_key(client, "Reader", {"**": "-r--l---"}), preview_of(path))
    expect(signed_out.get_by_role("checkbox", name="milk")).to_be_disabled()
    expect_text(signed_out, "1 item")
    expect(signed_out.get_by_role("button", name=re.compile("^(Edit|New note)$"))).to_have_count(0)


def test_text_survives_signing_in_again_and_a_key_that_may_no_longer_write(
    own_page: Page, node: NodeProcess, client: httpx.Client, path: str
) -> None:
    writer = client.post("/auth/keys", json={"label": "Kim", "rules": [{"**": "crudl---"}]}).json()
    sign_in(own_page, node, writer["key"], preview_of(path))
    edit(own_page, path, "ours\n")
    client.delete(f"/auth/keys/{writer['key_id']}").raise_for_status()
    own_page.get_by_label("Key or invitation code").fill(
        make_key(client, "Kim", {"**": "-r--l---"})
    )
    button(own_page, "Continue").click()
    save(own_page, "Unsaved changes")
    expect_text(own_page, containing("Not saved. You do not have permission"))
    expect(text_box(own_page)).to_have_value("ours\n")
    assert read(client, path) == LIST


@pytest.mark.parametrize("late_url", ["**/console/markdown", "**/console/session"])
def test_late_response_to_a_revoked_key_does_not_ask_to_sign_in_a_second_time(
    own_page: Page, node: NodeProcess, client: httpx.Client, path: str, late_url: str
) -> None:
    rules = {"**": "crudl---"}
    writer = client.post("/auth/keys", json={"label": "Kim", "rules": [rules]}).json()
    sign_in(own_page, node, writer["key"], preview_of(path))
    edit(own_page, path, "ours\n")
    expect(own_page.get_by_role("region", name="Formatted text")).to_have_text("ours")
    held: list[tuple[Route, APIResponse]] = []
    own_page.route(late_url, lambda route: held.append((route, route.fetch())), times=1)
    client.delete(f"/auth/keys/{writer['key_id']}").raise_for_status()
    # The preview and the event stream both find that the key is revoked. Either opens the dialog.
    own_page.locator("textarea").dispatch_event("input")
    wait_until(lambda: own_page.title() and held)
    own_page.get_by_label("Key or invitation code").fill(make_key(client, "Kim", rules))
    press(own_page, "Continue")
    dialog = own_page.locator("dialog[data-sign-in]")
    expect(dialog).to_have_count(0)
    held[0][0].fulfill(response=held[0][1])
    await_responses(own_page)
    assert dialog.count() == 0
    save(own_page)
    assert read(client, path) == b"ours\r\n"


@pytest.mark.parametrize("has_arrived", [False, True])
def test_save_without_a_response_keeps_the_text_and_is_repeated_without_a_conflict(
    page: Page, client: httpx.Client, path: str, browser_errors: PageErrors, *, has_arrived: bool
) -> None:
    def disconnect(route: Route) -> None:
        if has_arrived:
            route.fetch()
        route.abort()

    browser_errors.expect("ERR_FAILED")
    edit(page, path, "first\n")
    page.route(f"**/files{path}", disconnect, times=1)
    save(page, "Unsaved changes")
    expect_text(page, containing("Your text is still here"))
    assert read(client, path) == (b"first\r\n" if has_arrived else LIST)
    text_box(page).fill("second\n")
    save(page)
    response = client.get(f"/files{path}")
    assert (response.content, response.headers.get("X-AeorSync-Conflict")) == (b"second\r\n", None)
    press(page, "Close editor")


@pytest.mark.parametrize("is_new", [False, True])
def test_back_closes_the_editor(page: Page, folder: str, path: str, *, is_new: bool) -> None:
    navigate(page, f"files{folder}" if is_new else preview_of(path))
    button(page, "New note" if is_new else "Edit").click()
    if is_new:
        enter_name(page, "draft")
    expect(text_box(page)).to_be_visible()
    page.go_back()
    expect(text_box(page)).to_have_count(0)
    expect(page).to_have_url(re.compile("#/history"))


def test_unsaved_text_is_discarded_only_after_confirmation(
    page: Page, client: httpx.Client, path: str
) -> None:
    edit(page, path, "ours\n")
    page.go_back()
    expect(page).to_have_title(re.compile("^History"))
    expect(page.locator("#main h1")).to_be_visible()
    check_layout(page, "editor-discard")
    press(page, "Cancel")
    page.keyboard.press("Escape")
    press(page, "Cancel")
    expect(text_box(page)).to_have_value("ours\n")
    press(page, "Close editor")
    press(page, "Discard")
    expect(text_box(page)).to_have_count(0)
    navigate(page, preview_of(path))
    expect(button(page, "Edit")).to_be_visible()
    assert read(client, path) == LIST


def test_escape_right_after_cancelling_the_question_asks_again(page: Page, path: str) -> None:
    edit(page, path, "ours\n")
    press(page, "Close editor")
    cancel_and_escape = """async (cancel) => {
        cancel.click();
        for (let step = 0; step < 10; step += 1) await null; // promises run, but no event
        dispatchEvent(new KeyboardEvent("keydown", { key: "Escape" }));
    }"""
    button(page, "Cancel").evaluate(cancel_and_escape)
    press(page, "Discard")
    expect(text_box(page)).to_have_count(0)


@pytest.mark.parametrize("is_deleted", [False, True])
def test_unsaved_text_survives_a_reload(
    own_page: Page, node: NodeProcess, client: httpx.Client, path: str, *, is_deleted: bool
) -> None:
    def leave(dialog: Dialog) -> None:
        questions.append(dialog.type)
        dialog.accept()

    questions: list[str] = []
    own_page.on("dialog", leave)
    sign_in(own_page, node, place=preview_of(path))
    edit(own_page, path, "ours\n")
    if is_deleted:
        delete(client, path)
    own_page.reload()
    assert questions == ["beforeunload"]
    press(own_page, "Continue editing")
    expect(text_box(own_page)).to_have_value("ours\n")
    press(own_page, "Close editor")
    press(own_page, "Discard")
    expect(button(own_page, "Continue editing")).to_have_count(0)
    expect(own_page.locator(".notice")).to_have_count(0)


@pytest.mark.parametrize(
    ("content", "encoding"),
    [
        pytest.param("a\r\nü\r\n", "utf-8", id="CRLF"),
        pytest.param("a\rü\r", "utf-8", id="CR"),
        pytest.param("a\nb\r\nc\n", "utf-8", id="mixed line endings"),
        pytest.param("\ufeffa\nü\n", "utf-8", id="byte-order mark"),
        pytest.param("a\nü", "utf-8", id="no final newline"),
        pytest.param("\ufeffa\r\n🌱", "utf-16-le", id="UTF-16"),
    ],
)
def test_save_changes_only_the_edited_characters(
    page: Page, client: httpx.Client, folder: str, content: str, encoding: str
) -> None:
    path = f"{folder}/run.txt"
    put(client, path, content.encode(encoding), **{"X-AeorSync-Mode": "755"})
    navigate(page, preview_of(path))
    button(page, "Edit").click()
    text_box(page).press("x")
    save(page)
    response = client.get(f"/files{path}")
    assert response.content == content.replace("a", "xa").encode(encoding)
    assert response.headers["X-AeorSync-Mode"] == "755"
    press(page, "Close editor")


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        pytest.param("Grüße".encode("latin-1"), "Only UTF-8 and UTF-16", id="Latin-1"),
        pytest.param("ab".encode("utf-16-le"), "Only UTF-8 and UTF-16", id="unmarked UTF-16"),
        pytest.param(b"a\rb\n", "unusual line endings", id="lone CR"),
        pytest.param(b"line\n" * 200_001, "Only text files of up to", id="large"),
    ],
)
def test_file_that_a_save_could_damage_is_not_opened(
    page: Page, client: httpx.Client, folder: str, content: bytes, reason: str
) -> None:
    put(client, f"{folder}/old.txt", content)
    navigate(page, preview_of(f"{folder}/old.txt"))
    button(page, "Edit").click()
    expect_text(page, containing(reason))
    expect(text_box(page)).to_have_count(0)


def test_file_with_a_conflict_is_not_opened(page: Page, client: httpx.Client, path: str) -> None:
    create_conflict(client, path)
    navigate(page, preview_of(path))
    button(page, "Edit").click()
    expect_text(page, containing("Resolve it before editing"))


def test_new_note_is_created_under_a_free_name_and_never_overwrites(
    page: Page, client: httpx.Client, folder: str, path: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("412")
    navigate(page, f"files{folder}")
    press(page, "New note")
    for name, refusal in (("list", "already exists"), ("../list", "without a slash")):
        enter_name(page, name)
        expect_text(page, containing(refusal))
    check_dialog(page, "New note")
    enter_name(page, "Ideas #1")
    expect(text_box(page)).to_be_focused()
    page.keyboard.type("# A boat")
    save(page)
    press(page, "Close editor")
    expect(page.locator("#main").get_by_role("heading", name="A boat")).to_be_visible()
    assert file_sizes(client, folder) == {"list.md": len(LIST), "Ideas #1.md": len("# A boat")}
    assert read(client, path) == LIST
