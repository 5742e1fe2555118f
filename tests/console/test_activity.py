"""The Activity page says who changed what, also to a limited key."""

import re

import httpx
from playwright.sync_api import Locator, Page, expect

from aeorsync.core.private import layout
from tests.support.console.actions import delete, make_key, press, put
from tests.support.console.browser import audit_accessibility, check_dialog, navigate, sign_in
from tests.support.nodes.processes import NodeProcess


def rows(page: Page) -> Locator:
    return page.locator(".activity > li")


def sentence(text: str) -> re.Pattern[str]:
    """Match a text whose names may be wrapped in directional isolates."""
    return re.compile("\u2069? \u2068?".join(map(re.escape, text.split())))


def test_activity_groups_bursts_updates_live_and_links_to_files_and_versions(
    page: Page, client: httpx.Client, ada: httpx.Client, folder: str
) -> None:
    for number in range(7):
        put(ada, f"{folder}/Photos/beach {number}.txt", bytes([number]))
    put(client, f"{folder}/draft.txt", b"plan")
    navigate(page, f"activity{folder}")
    expect(rows(page)).to_have_count(2)
    expect(rows(page).last).to_contain_text(sentence(f"Ada added 7 files in {folder[1:]}/Photos"))
    expect(rows(page).last).to_contain_text("and 2 more")
    ada.patch(f"/files{folder}/draft.txt", json={"to": f"{folder}/plan.txt"}).raise_for_status()
    delete(client, f"{folder}/Photos/beach 0.txt")
    expect(rows(page).first).to_contain_text(sentence("root deleted beach 0.txt from"))
    renamed = rows(page).filter(has_text=sentence("Ada renamed draft.txt to plan.txt"))
    expect(renamed.get_by_role("link").first).to_have_attribute(
        "href", f"#/files{folder}?show=plan.txt"
    )
    expect(renamed.get_by_role("link").last).to_have_attribute(
        "href", f"#/history{folder}/plan.txt"
    )
    audit_accessibility(page, "activity")
    press(page, "Filter by folder")
    picker = page.get_by_role("dialog", name="Filter by folder")
    picker.get_by_role("button", name="Photos").click()
    expect(picker.get_by_text(f"{folder}/Photos")).to_be_visible()
    check_dialog(page, "Filter by folder")
    press(picker, "Show activity")
    expect(rows(page)).to_have_count(2)


def test_a_limited_key_pages_back_and_keeps_earlier_rows_when_news_arrives(
    signed_out: Page, node: NodeProcess, client: httpx.Client, ada: httpx.Client, folder: str
) -> None:
    for number in range(22):
        put((client, ada)[number % 2], f"{folder}/{number}.txt", b"new")
    sign_in(signed_out, node, make_key(client, "Viewer", {f"{folder}/**": "-r--l---"}))
    navigate(signed_out, "activity")
    expect(rows(signed_out)).to_have_count(20)
    press(signed_out, "Show earlier activity")
    expect(rows(signed_out)).to_have_count(22)
    put(client, f"{folder}/latest.txt", b"new")
    expect(rows(signed_out)).to_have_count(23)


def test_the_activity_of_a_private_folder_shows_no_names(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/diary", layout.MARKER_CONTENT, **{"Content-Type": layout.MARKER_TYPE})
    put(client, f"{folder}/diary.private/{layout.KDF_FILE}", b"{}")
    put(client, f"{folder}/diary.private/AAA/BBB", b"x", **{"Content-Type": layout.SEALED_TYPE})
    navigate(page, f"activity{folder}/diary")
    expect(rows(page)).to_contain_text(sentence(f"root added 1 file in {folder[1:]}/diary"))
    expect(rows(page)).not_to_contain_text(re.compile("AAA|BBB"))
    navigate(page, "access")
    delete(client, folder)
