"""A notice of success follows from the node's response: a partial result is shown as one."""

import time
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import httpx
import pytest
from playwright.sync_api import Browser, Page, Route, expect

from tests.support.console.actions import (
    choose_row_action,
    expect_text,
    open_and_wait_for_focus,
    press,
    put,
)
from tests.support.console.browser import Window, containing, navigate
from tests.support.nodes.processes import NodeProcess, pair, wait_until


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with pair(tmp_path_factory.mktemp("outcomes")) as (first, _):
        yield first


@pytest.fixture(scope="module")
def window(browser: Browser, node: NodeProcess) -> Iterator[Window]:
    with closing(Window(browser, node)) as window:
        yield window


def alter_responses(page: Page, url: str, alter: Callable[[Any], object]) -> None:
    """Let a function change the JSON body of the node's responses."""

    def respond(route: Route) -> None:
        response = route.fetch()
        body = response.json()
        alter(body)
        route.fulfill(response=response, json=body)

    page.route(url, respond)


def test_a_comparison_reports_the_nodes_that_it_skipped(page: Page) -> None:
    alter_responses(page, "**/sync/repair", lambda body: body["skipped"].append({"node_id": 7}))
    open_and_wait_for_focus(page, "upkeep")
    press(page, "Compare: Compare with other nodes")
    expect_text(page, containing("1 node could not be contacted."))
    expect(page.get_by_text(containing("No files are missing from this node."))).to_have_count(0)


def test_a_peer_with_another_tree_is_not_reported_as_identical(page: Page) -> None:
    alter_responses(page, "**/sync/repair?*", lambda body: body["results"][0].update(equal=False))
    open_and_wait_for_focus(page, "cluster")
    page.get_by_role("button", name=containing("More actions for")).first.click()
    page.get_by_role("menuitem", name="Compare all files").click()
    expect_text(page, containing("but the two nodes still differ"))


@pytest.mark.parametrize(
    ("damage", "text"),
    [
        ({"damaged_nodes": 2}, "The database has damaged records (2)"),
        ({"damaged_chunks": 1, "unreadable_files": ["/tax.pdf"]}, "Unreadable: /tax.pdf"),
    ],
)
def test_a_check_reports_all_damage_that_it_found(
    page: Page, client: httpx.Client, damage: dict[str, object], text: str
) -> None:
    def add_damage(body: Any) -> None:
        for task in body["items"]:
            (task["result"] or {}).update(damage)

    client.post("/system/tasks/verify").raise_for_status()
    wait_until(lambda: all(one["result"] for one in client.get("/system/tasks").json()["items"]))
    alter_responses(page, "**/system/tasks*", add_damage)
    open_and_wait_for_focus(page, "upkeep")
    expect(page.get_by_text(containing(text)).first).to_be_visible()
    expect(page.get_by_text(containing("No damage found"))).to_have_count(0)
    expect(page.get_by_text(containing("Healthy"))).to_have_count(0)


def test_the_details_of_damaged_data_name_it(page: Page) -> None:
    text = "The node has damaged data in /tax.pdf."
    entry = {"id": "files-damaged", "kind": "damage", "text": text, "command": ""}
    alter_responses(page, "**/attention", lambda body: body.update(items=[entry]))
    open_and_wait_for_focus(page, "attention")
    page.get_by_role("link", name="View details").click()
    expect(page.locator(".health")).to_contain_text(text)
    expect(page.locator(".health")).to_contain_text("Needs attention")


def test_one_file_without_a_past_version_is_not_called_several(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/a", b"old")
    then = time.time_ns() // 10**6 + 2
    wait_until(lambda: time.time_ns() // 10**6 > then + 2)
    put(client, f"{folder}/a", b"new")
    unknown = {"unknown": [f"{folder}/b"], "stays": 1}
    alter_responses(page, "**/versions/restore/**", lambda body: body.update(unknown))
    navigate(page, f"history{folder}?at={then}")
    expect_text(page, containing("That file will be left unchanged."))
    page.unroute_all(behavior="wait")  # an event may be refreshing the preview


def test_undoing_a_deletion_reports_files_that_did_not_come_back(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/inner/a", b"a")
    alter_responses(page, "**/files/restore", lambda body: body.update(missing=["/inner/b"]))
    open_and_wait_for_focus(page, f"files{folder}")
    choose_row_action(page, "inner", "Delete")
    press(page, "Undo")
    expect_text(page, "Restored inner, except for 1 file not available now.")


def test_undoing_a_restore_reports_files_that_did_not_come_back(
    page: Page, client: httpx.Client, folder: str
) -> None:
    def leave_one_out(body: Any) -> None:
        if body["restored"]:
            body.update(stays=1, unknown=[f"{folder}/lost.txt"])

    put(client, f"{folder}/plan", b"first")
    then = time.time_ns() // 10**6 + 2
    wait_until(lambda: time.time_ns() // 10**6 > then + 2)
    put(client, f"{folder}/plan", b"second")
    navigate(page, f"history{folder}?at={then}")
    press(page, "Restore this state")
    expect(page.get_by_role("heading", name="Nothing to restore")).to_be_visible()
    alter_responses(page, "**/versions/restore/**", leave_one_out)
    press(page, "Undo")
    expect_text(page, containing("Could not restore lost.txt."))


def test_a_restore_to_before_the_trash_begins_warns_of_missing_files(
    page: Page, client: httpx.Client, folder: str
) -> None:
    put(client, f"{folder}/plan", b"first")
    then = time.time_ns() // 10**6 + 2
    wait_until(lambda: time.time_ns() // 10**6 > then + 2)
    put(client, f"{folder}/plan", b"second")
    alter_responses(
        page,
        "**/versions/restore/**",
        lambda body: body.update(may_omit_deleted=True, omits_temporary=True, temporary=["/a~"]),
    )
    navigate(page, f"history{folder}?at={then}")
    expect_text(page, containing("deleted files may stay missing"))
    expect_text(page, containing("temporary files, such as a~"))
    page.unroute_all(behavior="wait")  # an event may be refreshing the preview
