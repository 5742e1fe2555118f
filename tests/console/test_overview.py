"""The Overview page: sync status, pending decisions and recent changes."""

import re

import httpx
import pytest
from playwright.sync_api import Page, expect

from tests.support.browser import (
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.console import (
    create_conflict,
    expect_text,
    put,
)
from tests.support.nodes import NodeProcess, wait_until

MAX_PAGE_BYTES = 200_000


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
    expect_text(page, containing("2 files have conflicts to resolve"))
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
