"""A translation is a single file. With a pseudo-translation, no English word remains."""

import json
import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.console.actions import create_conflict, expect_text, put
from tests.support.console.browser import Window, containing, navigate, sign_in
from tests.support.nodes.processes import NodeProcess

ROOT = Path(__file__).parents[2]
PAGE_TEXT_SCRIPT = """() => {
    const own = (element) => [...element.childNodes].filter((one) => one.nodeType === 3)
        .map((one) => one.data);
    const labels = (element) => ["aria-label", "title", "placeholder", "alt", "data-label"]
        .map((name) => element.getAttribute(name));
    return [...document.querySelectorAll("title, body *:not(code, noscript)")]
        .flatMap((element) => [...own(element), ...labels(element)]).join(" ");
}"""


def pseudo_translate(text: str) -> str:
    """The text with a Cyrillic letter for each Latin one."""
    return re.sub("[A-Za-z]", lambda letter: chr(ord(letter[0]) - ord("A") + 0x410), text)


@pytest.fixture
def cyrillic_node(tmp_path: Path) -> Iterator[NodeProcess]:
    """A node with no Latin letters in its name or files."""
    with NodeProcess(tmp_path / "data", "--name", "дом") as node, node.client() as client:
        for number in range(5):
            put(client, f"/1/{number}", b"12")
        client.post("/versions/snapshots", json={"name": "7"}).raise_for_status()
        create_conflict(client, "/1/5", b"1\n", b"2\n", base=b"0\n")
        yield node


@pytest.fixture
def page(cyrillic_node: NodeProcess, browser: Browser) -> Iterator[Page]:
    """A page in a Russian browser that receives the pseudo-translation."""
    english = json.loads((ROOT / "aeorsync/console/static/texts/en.json").read_text())
    texts = {
        key: pseudo_translate(text)
        if isinstance(text, str)
        else {"other": pseudo_translate(text["other"])}
        for key, text in english.items()
    }
    texts["{0} item|items"] = {"many": "{0} штук"}
    fields = {"Content-Language": "ru"}
    with closing(Window(browser, cyrillic_node, "ru-RU")) as window:
        window.page.route("**/texts.json", lambda route: route.fulfill(json=texts, headers=fields))
        sign_in(window.page, cyrillic_node)
        yield window.page
        assert not window.errors.unexpected()


def find_latin_words(page: Page, awaited: str) -> set[str]:
    """Wait for a text to appear, then return the page's words in Latin letters."""
    expect(page.get_by_text(containing(pseudo_translate(awaited))).first).to_be_attached()
    # Ignore addresses, versions, hashes and media types.
    text = re.sub(r"\S*\d\S*|\b[a-f]{4,}\b|text/plain", "", page.evaluate(PAGE_TEXT_SCRIPT))
    words = set(re.findall("[A-Za-z]{2,}", text))
    return words - {"aeorsync", "root"}


def test_no_page_and_no_dialog_has_an_english_word_left(page: Page) -> None:
    # The node's own explanation of why it cannot map a port is not translated.
    mapping = {"enabled": False, "state": "off", "unavailable": None}
    page.route("**/addresses/mapping", lambda route: route.fulfill(json=mapping))
    # Neither is its answer to whether the files are safe.
    page.route(
        "**/sync/safety", lambda route: route.fulfill(json=route.fetch().json() | {"answer": "1"})
    )
    left = {}
    for place, awaited, buttons in (
        ("", "No other nodes yet", ()),
        ("history?name=5", "current version", ()),
        ("conflicts", "current", ()),
        ("devices", "No devices yet", ()),
        ("cluster", "Version", ()),
        ("snapshots", "Created", ("Create snapshot",)),
        ("access", "Expires", ()),
        ("upkeep", "Daily at", ()),
        ("files/1?show=0", "Type", ("New folder", "Trash and versions", "More actions for 1")),
    ):
        navigate(page, place)
        left[place] = find_latin_words(page, awaited)
        for name in buttons:
            page.get_by_role("button", name=pseudo_translate(name)).first.click()
            opened = page.get_by_role("dialog").or_(page.get_by_role("menu"))
            expect(opened).to_be_visible()
            left[name] = find_latin_words(page, awaited)
            page.keyboard.press("Escape")
            expect(opened).to_be_hidden()
    assert {place: words for place, words in left.items() if words} == {}
    expect_text(page, "6 штук")
    expect(page.locator("html")).to_have_attribute("lang", "ru")
