"""The Overview page: the files' safety, sync status, pending decisions and recent changes."""

import re
from typing import Any

import httpx
import pytest
from playwright.sync_api import Page, expect

from tests.support.console.actions import (
    create_conflict,
    expect_text,
    put,
)
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.nodes.processes import NodeProcess, wait_until

MAX_PAGE_BYTES = 200_000
AT_RISK = "412 files (38.0 GB) are only on <b>nas, because attic is full. Backed up 3 hours ago."


def open_with_answer(page: Page, state: str, answer: str, **attic: Any) -> None:
    """Open the overview of two nodes. The second one has the fields in ``attic``."""
    usual = {"version": "0.6.0", "state": "ok", "note": "", "free_bytes": 5 * 10**11}
    usual |= {"is_self": False, "transfer": None, "cut_off_from": []}
    nodes = [
        usual | {"node_id": 1, "name": "<b>nas", "is_self": True},
        usual | {"node_id": 2, "name": "attic"} | attic,
    ]
    files = 412 if state == "at-risk" else 0
    reply = {"state": state, "answer": answer, "files_at_risk": files, "nodes": nodes}
    page.route("**/sync/safety", lambda route: route.fulfill(json=reply))
    navigate(page, "")


@pytest.mark.parametrize(
    ("state", "lamp"),
    [("safe", "good"), ("at-risk", "bad"), ("unknown", "waiting"), ("newer", "waiting")],
)
def test_the_heading_is_the_answer_in_the_color_of_its_state(
    page: Page, state: str, lamp: str
) -> None:
    open_with_answer(page, state, "The <i>answer</i>.")
    expect(page.get_by_role("heading", level=1)).to_have_text("The <i>answer</i>.")
    expect(page.locator(".hero .lamp")).to_have_class(f"lamp {lamp}")
    expect(page.get_by_role("link", name="Show files at risk")).to_have_count(
        int(state == "at-risk")
    )


def test_the_answer_is_withdrawn_when_it_cannot_be_loaded(
    page: Page, browser_errors: PageErrors
) -> None:
    browser_errors.expect("ERR_FAILED")
    open_with_answer(page, "safe", "Every file is on 2 servers.")
    expect_text(page, "Every file is on 2 servers.")
    page.route("**/sync/safety", lambda route: route.abort())
    heading = page.get_by_role("heading", level=1)
    expect(heading).to_have_text("It is unknown whether your files are safe.")


def test_a_node_is_listed_with_its_version_free_space_and_transfer(page: Page) -> None:
    transfer = {"files_left": 412, "bytes_left": 38 * 10**9, "seconds_left": 1500}
    open_with_answer(page, "at-risk", AT_RISK, transfer=transfer, cut_off_from=[1])
    row = page.get_by_role("listitem").filter(has_text="attic")
    expect(row).to_contain_text("0.6.0 · 500 GB free · 412 files (38 GB) to receive · 25 min left")
    expect(row).not_to_contain_text("no connection")
    audit_accessibility(page, "overview-at-risk")


def test_the_files_at_risk_are_listed_page_by_page(page: Page) -> None:
    first = {"path": "/<i>a" + "b" * 90, "size": 2000, "holders": ["nas"], "wanted": 2}
    last = {"path": "/z", "size": 5, "holders": [], "wanted": 2}
    pages = {
        "": {"items": [first], "next": "a", "more_on": None},
        "after=a": {"items": [], "next": "m", "more_on": None},
        "after=m": {"items": [last], "next": None, "more_on": "attic"},
    }
    page.route(
        re.compile("/sync/safety/files"),
        lambda route: route.fulfill(json=pages[route.request.url.partition("?")[2]]),
    )
    open_with_answer(page, "at-risk", AT_RISK)
    page.get_by_role("link", name="Show files at risk").click()
    page.get_by_role("button", name="Show more").click()
    expect(page.get_by_role("main").get_by_role("listitem")).to_have_text(
        [f"{first['path']}2.0 kB · 1 of 2 copies, on nas", "/z5 bytes · No server reports a copy"]
    )
    expect_text(page, containing("attic has files at risk"))
    audit_accessibility(page, "files-at-risk")


@pytest.mark.usefixtures("no_conflicts")
def test_conflicts_are_counted_and_link_to_their_versions(
    page: Page, client: httpx.Client, folder: str
) -> None:
    create_conflict(client, f"{folder}/first.txt")
    navigate(page, "")
    expect(page.get_by_role("link", name="Compare the versions of first.txt")).to_be_visible()
    create_conflict(client, f"{folder}/second.txt")
    badge = page.get_by_role("link", name=re.compile("^Activity"))
    expect(badge).to_contain_text("2 unresolved")
    expect(page.get_by_role("heading", name="2 files have conflicts to resolve.")).to_be_visible()
    page.get_by_role("link", name="Compare the versions of second.txt").click()
    expect(page).to_have_url(re.compile(f"#/conflicts{folder}/second.txt"))


def test_a_missing_or_old_backup_is_shown(page: Page, node: NodeProcess) -> None:
    navigate(page, "")
    expect_text(page, "No backup")
    check_layout(page, "overview-no-backup")
    record = node.data / "backup.json"
    record.write_text('{"destination": "/mnt/usb/aeorsync", "good_ms": 1700000000000}')
    page.reload()
    expect_text(page, "The backup needs attention.")
    check_layout(page, "overview-old-backup")
    record.unlink()


def test_page_is_small_and_preloads_all_its_scripts_and_styles(
    signed_out: Page, node: NodeProcess
) -> None:
    lengths: list[int] = []
    session = signed_out.context.new_cdp_session(signed_out)
    session.send("Network.enable")
    session.send("Network.clearBrowserCache")
    session.on(
        "Network.loadingFinished", lambda event: lengths.append(int(event["encodedDataLength"]))
    )
    sign_in(signed_out, node)
    expect_text(signed_out, "Files and folders")
    wait_until(lambda: signed_out.evaluate("document.readyState") == "complete")
    session.detach()
    assert sum(lengths) < MAX_PAGE_BYTES
    late = signed_out.evaluate(
        """() => {
            const known = [...document.querySelectorAll("link[href], script[src]")];
            const urls = new Set(known.map((one) => one.href ?? one.src));
            const all = performance.getEntriesByType("resource");
            // The first API request follows the scripts of this page. Other scripts load later.
            const begun = all.find((entry) => entry.name.endsWith("/sync/status")).startTime;
            return all
                .filter((entry) => entry.startTime < begun && /\\.(js|css)$/.test(entry.name))
                .map((entry) => entry.name)
                .filter((name) => !urls.has(name));
        }"""
    )
    assert late == []


def test_recent_changes_are_shown_on_load_and_update_live(
    signed_out: Page, node: NodeProcess, client: httpx.Client, folder: str
) -> None:
    client.post("/files/mkdir", json={"path": f"{folder}-new"}).raise_for_status()
    put(client, f"{folder}/<i>before & co.txt", b"x")
    sign_in(signed_out, node)
    news = signed_out.get_by_role("main").get_by_role("list").filter(has_text="<i>before & co.txt")
    expect(news).to_be_visible()
    put(client, f"{folder}-new/just now.txt", b"x")
    expect(news.get_by_role("listitem").first).to_contain_text("just now.txt")
    news.get_by_role("link", name=containing("just now.txt")).click()
    expect(signed_out).to_have_url(re.compile(f"#/files{folder}-new"))
