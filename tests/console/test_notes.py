"""Formatted Markdown. No note can run script or make the browser contact another host."""

import httpx
import pytest
from playwright.sync_api import Locator, Page, Route, expect

from tests.support.console.actions import create_conflict, expect_text, press, put, read
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    containing,
    navigate,
    requests,
)
from tests.support.nodes.processes import wait_until
from tests.support.pictures import blank_png

NOTE = b"""---
tags: [garden]
---
# Garden plan

Beds are **1.2 m** wide[^1], ~~not 2 m~~. See [the seeds](../seed%20list.md#late-crops),
[[Tools|our tools]] and https://example.org/beds.

![The beds](<images/bed 1.png>) ![[shed.png|200]]

## This week

- [x] Order compost
- [ ] Mend the `gate`

| Crop | Rows |
| --- | ---: |
| Beans | 4 |

> Sow after the last frost.

[^1]: Measured in March.
"""
HOSTILE = b"""<script>window.ran = 1</script> <img src=x onerror="window.ran = 1">

[a](javascript:window.ran=1) [b](<\tjava&#9;script:window.ran=1>) [c](data:text/html,x)
[d](intent://x) [e](//example.org) [f](../../../../../auth/keys) [g](%2e%2e/%2e%2e/%2e%2e/%2e%2e/x)
[[javascript:window.ran=1]] ![remote](https://example.org/a.png)
![h](..%2f..%2f..%2fconsole/icon.svg)
"""


def put_garden(client: httpx.Client, folder: str) -> None:
    put(client, f"{folder}/plans/garden.md", NOTE)
    put(client, f"{folder}/plans/images/bed 1.png", blank_png(120))
    put(client, f"{folder}/attachments/shed.png", blank_png(60))
    put(client, f"{folder}/other/tools.md", b"A spade.")
    put(client, f"{folder}/seed list.md", b"Peas\n\n" * 80 + b"## Late crops\n\nKale")


def image(page: Page, name: str) -> Locator:
    return page.get_by_role("img", name=name)


def test_markdown_is_formatted_with_images_and_links_between_files(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put_garden(client, folder)
    navigate(page, f"files{folder}/plans?show=garden.md")
    expect(page.get_by_role("heading", name="Garden plan")).to_be_visible()
    expect(image(page, "The beds")).to_have_js_property("naturalWidth", 120)
    expect(image(page, "shed.png")).to_have_js_property("naturalWidth", 60)
    expect(page.get_by_role("cell", name="Beans")).to_be_visible()
    expect(page.get_by_role("checkbox", name="Order compost", checked=True)).to_have_count(1)
    expect(page.get_by_role("link", name="https://example.org/beds")).to_be_visible()
    audit_accessibility(page, "note")
    page.get_by_role("link", name="our tools").click()
    expect_text(page, "A spade.")
    page.go_back()
    page.get_by_role("link", name="the seeds").click()
    expect(page.get_by_role("heading", name="Late crops")).to_be_in_viewport()


def test_note_cannot_run_script_load_remote_images_or_link_outside_the_files(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/hostile.md", HOSTILE)
    with requests(page) as sent:
        navigate(page, f"files{folder}?show=hostile.md")
        expect_text(page, containing("<script>window.ran = 1</script>"))
    note = page.locator(".markdown")
    links = note.locator("a").evaluate_all("all => all.map((a) => a.getAttribute('href'))")
    assert [link for link in links if not link.startswith("#/files/")] == [
        "https://example.org/a.png"
    ]
    expect(note.locator("img, script")).to_have_count(0)
    assert [one.url for one in sent if "example.org" in one.url] == []
    assert page.evaluate("window.ran") is None
    expect(page.locator("[http-equiv=x-dns-prefetch-control]")).to_have_attribute("content", "off")


def test_svg_image_in_a_note_runs_no_script_and_loads_nothing(
    page: Page, client: httpx.Client, folder: str
) -> None:
    drawing = f"""<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">
        <script>fetch("/files{folder}/tracker")</script>
        <style>@import url("/files{folder}/tracker");</style>
        <image href="/files{folder}/tracker" width="9" height="9"/></svg>"""
    put(client, f"{folder}/images/drawing.svg", drawing.encode())
    put(client, f"{folder}/note.md", b"![Drawing](images/drawing.svg)")
    with requests(page) as sent:
        navigate(page, f"files{folder}?show=note.md")
        expect(image(page, "Drawing")).to_have_js_property("naturalWidth", 9)
    assert [one.url for one in sent if "tracker" in one.url] == []


def test_note_that_is_too_complex_is_shown_as_plain_text(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    browser_errors.expect("413")
    put(client, f"{folder}/deep.md", b">" * 100 + b" deep")
    navigate(page, f"files{folder}?show=deep.md")
    expect(page.get_by_role("region", name="File contents")).to_contain_text(">>> deep")
    expect_text(page, containing("could not be formatted"))


def task(page: Page, name: str) -> Locator:
    return page.get_by_role("checkbox", name=name)


def open_note(page: Page, client: httpx.Client, folder: str, content: bytes) -> str:
    """Create and show a note, and return its path."""
    put(client, f"{folder}/list.md", content)
    navigate(page, f"files{folder}?show=list.md")
    expect(page.locator(".markdown")).to_be_visible()
    return f"{folder}/list.md"


def test_ticking_a_task_changes_only_its_box(
    page: Page, client: httpx.Client, folder: str
) -> None:
    text = (
        "\ufeff---\r\na: b\r\n---\r\n```\r\n- [ ] milk\r\n```\r\n- [{}] milk\n"
        "  - [{}] eggs [x] 6\r\n\r\n> 1. [{}] tea[^a]\r\n\r\n[^a]: - [{}] green"
    )
    path = open_note(page, client, folder, text.format(*" X  ").encode())
    for name in ("milk", "eggs [x] 6", "tea1", "green"):
        task(page, name).click()
    wait_until(lambda: read(client, path) == text.format(*"x xx").encode())
    expect(task(page, "milk")).to_be_checked()


def test_a_second_box_on_the_line_of_a_task_is_text(
    page: Page, client: httpx.Client, folder: str
) -> None:
    path = open_note(page, client, folder, b"- [ ] - [ ] milk\n")
    expect(page.locator(".markdown").get_by_role("listitem")).to_have_text("- [ ] milk")
    [box] = page.locator(".markdown").get_by_role("checkbox").all()
    box.click()
    wait_until(lambda: read(client, path) == b"- [x] - [ ] milk\n")


def test_ticking_a_task_keeps_and_shows_changes_made_meanwhile(
    page: Page, client: httpx.Client, folder: str, browser_errors: PageErrors
) -> None:
    def tick_the_next_line(route: Route) -> None:
        if route.request.method == "PUT" and read(client, path) == added:
            put(client, path, b"- [ ] tea\n- [ ] milk\n- [x] eggs\n")
        route.continue_()

    browser_errors.expect("412")
    path = open_note(page, client, folder, b"- [ ] milk\n- [ ] eggs\n")
    added = b"- [ ] tea\n- [ ] milk\n- [ ] eggs\n"
    put(client, path, added)
    expect_text(page, containing("Modified just now"))
    page.route(f"**/files{path}", tick_the_next_line)
    task(page, "milk").click()
    expect(task(page, "eggs")).to_be_checked()
    expect(page.get_by_text(containing("Modified just now"))).to_be_hidden()
    assert read(client, path) == b"- [ ] tea\n- [x] milk\n- [x] eggs\n"


@pytest.mark.parametrize("changed", [b"- [ ] oat milk\n", b"- [ ] milk\n- [ ] milk\n"])
def test_task_that_was_changed_or_is_ambiguous_is_not_ticked(
    page: Page, client: httpx.Client, folder: str, changed: bytes
) -> None:
    path = open_note(page, client, folder, b"- [ ] milk\n")
    put(client, path, changed)
    task(page, "milk").click()
    expect_text(page, containing("The task was not changed"))
    expect(task(page, "milk")).not_to_be_checked()
    assert read(client, path) == changed


def test_ticking_a_task_does_not_resolve_a_conflict(
    page: Page, client: httpx.Client, folder: str
) -> None:
    path = open_note(page, client, folder, b"- [ ] milk\n\na\n")
    create_conflict(client, path, b"- [ ] milk\n\nb\n", b"- [ ] milk\n\nc\n")
    task(page, "milk").click()
    expect_text(page, containing("Resolve it before editing"))
    assert "X-AeorSync-Conflict" in client.head(f"/files{path}").headers


def test_task_ticked_in_the_editor_changes_the_unsaved_text(
    page: Page, client: httpx.Client, folder: str
) -> None:
    path = open_note(page, client, folder, b"- [ ] milk\n")
    page.get_by_role("button", name="Edit").click()
    editor = page.get_by_role("dialog")
    editor.get_by_role("checkbox", name="milk").click()
    expect(editor.get_by_role("textbox")).to_have_value("- [x] milk\n")
    assert read(client, path) == b"- [ ] milk\n"
    press(editor, "Save")
    expect(editor.get_by_role("status")).to_have_text("Saved")
    assert read(client, path) == b"- [x] milk\n"
    press(page, "Close editor")


def test_large_images_of_a_note_are_kept_at_a_reduced_size(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/scan.png", blank_png(4000))
    open_note(page, client, folder, b"![Scan](scan.png)\n\n" * 5)
    expect(image(page, "Scan")).to_have_count(5)
    widths = image(page, "Scan").evaluate_all("all => all.map((i) => i.naturalWidth ?? i.width)")
    assert widths == [1600] * 5
