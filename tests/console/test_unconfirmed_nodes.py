"""The console names the nodes that have not confirmed a change of access."""

from collections.abc import Iterator
from contextlib import closing

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.console.actions import choose_row_action, press
from tests.support.console.browser import Window, check_layout, navigate
from tests.support.nodes.processes import NodeProcess, pair, pause


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """A node whose only peer is paused."""
    with pair(tmp_path_factory.mktemp("cluster")) as (first, second):
        first.change(second, label="Workshop")
        pause(first, second, is_paused=True)
        yield first


@pytest.fixture(scope="module")
def window(node: NodeProcess, browser: Browser) -> Iterator[Window]:
    with closing(Window(browser, node)) as made:
        yield made


def test_revoking_a_key_names_the_node_that_has_not_confirmed_it(
    page: Page, node: NodeProcess
) -> None:
    node.post("/auth/keys", label="Laptop")
    navigate(page, "access")
    choose_row_action(page, "Laptop", "Revoke")
    press(page.get_by_role("dialog"), "Revoke")
    warning = page.get_by_role("alert").filter(has_text="Not confirmed")
    expect(warning).to_contain_text("Workshop (paused)")
    check_layout(page, "access-unconfirmed")
    press(warning, "Dismiss message")
    expect(warning).to_have_count(0)
