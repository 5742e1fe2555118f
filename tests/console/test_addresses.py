"""Addresses and port mapping on the Devices page.

The node listens only on loopback and never contacts a router, so the results of port mapping are
supplied in the browser.
"""

from collections.abc import Iterator

import httpx
import msgspec
import pytest
from playwright.sync_api import Page, Route, expect

from aeorsync.wire.port_mapping import MAPPING_ROUTE, PortMappingStatus
from tests.support.console.actions import expect_text, press
from tests.support.console.browser import (
    PageErrors,
    audit_accessibility,
    check_dialog,
    containing,
    navigate,
)
from tests.support.nodes.processes import wait_until

OFF = PortMappingStatus(enabled=False, state="off")
MAPPED = PortMappingStatus(enabled=True, state="mapped", url="https://203.0.113.7:6830")


class FakeMapping:
    """Responds to the mapping route. A change stays pending until the test finishes it."""

    def __init__(self, page: Page) -> None:
        self.page = page
        self.status = OFF
        self.changes: list[Route] = []

    def respond(self, route: Route) -> None:
        if route.request.method == "PUT":
            self.changes.append(route)
        else:
            route.fulfill(json=msgspec.to_builtins(self.status))

    def finish_change(self, status: PortMappingStatus) -> None:
        wait_until(lambda: self.page.title() and self.changes)
        (route,) = self.changes
        assert route.request.post_data_json == {"enabled": status.enabled}
        self.status, self.changes = status, []
        route.fulfill(json=msgspec.to_builtins(status))


@pytest.fixture
def mapping(page: Page) -> FakeMapping:
    fake = FakeMapping(page)
    page.route(f"**{MAPPING_ROUTE}", lambda route: fake.respond(route))  # noqa: PLW0108
    return fake


@pytest.fixture
def url(client: httpx.Client) -> Iterator[str]:
    """An address for a test to add. It is removed afterwards."""
    url = "https://localhost:1"
    yield url
    client.delete("/addresses", params={"url": url})


def added_urls(client: httpx.Client) -> list[str]:
    items = client.get("/addresses").json()["items"]
    return [item["url"] for item in items if item["source"] == "added"]


def test_address_is_added_with_the_nodes_warning_and_removed_after_confirmation(
    page: Page, client: httpx.Client, browser_errors: PageErrors, url: str
) -> None:
    browser_errors.expect("400")
    navigate(page, "devices")
    press(page, "Add address")
    dialog = page.get_by_role("dialog", name="Add address")
    dialog.get_by_label("Address").fill("http://localhost:1")
    press(dialog, "Add")
    expect(dialog.get_by_role("alert")).to_contain_text("http://localhost:1 is not encrypted")
    audit_accessibility(page, "address-add")
    dialog.get_by_label("Address").fill(" localhost:1 ")
    press(dialog, "Add")
    expect(page.get_by_role("listitem").filter(has_text=url)).to_contain_text("added manually")
    expect(page.get_by_role("status").filter(has_text=f"Added {url}.")).to_contain_text("--tls")
    assert added_urls(client) == [url]
    audit_accessibility(page, "addresses")
    press(page, f"Remove {url}")
    check_dialog(page, containing("Remove https"))
    press(page.get_by_role("dialog"), "Cancel")
    assert added_urls(client) == [url]
    press(page, f"Remove {url}")
    press(page.get_by_role("dialog"), "Remove")
    expect(page.get_by_role("main").get_by_text(containing(url))).to_have_count(0)
    assert added_urls(client) == []


def test_address_list_names_sources_and_nodes_that_devices_skip(page: Page) -> None:
    items = [
        {"url": "https://192.168.1.2:6830", "node": "<b>", "source": "interface", "role": "full"},
        {"url": "https://[2001:db8::1]:6830", "node": "b", "source": "mapping", "role": "replica"},
    ]
    page.route("**/addresses", lambda route: route.fulfill(json={"items": items}))
    navigate(page, "devices")
    expect_text(page, "<b> · network interface")
    expect_text(page, "Devices do not switch to this node: replica only.")
    expect(page.get_by_role("button", name=containing("Remove"))).to_have_count(0)


def test_add_device_dialog_shows_the_command_for_other_networks(
    page: Page, client: httpx.Client, url: str
) -> None:
    client.post("/addresses", json={"url": url}).raise_for_status()
    navigate(page, "devices")
    press(page, "Add device")
    page.get_by_role("checkbox", name="Give access to all files, in every folder").check()
    press(page, "Create code")
    expect(page.get_by_label("Command for another network")).to_contain_text("localhost:1")
    audit_accessibility(page, "device-code-outside")


def test_port_mapping_switch_is_disabled_with_the_reason_if_the_node_cannot_map(
    page: Page, client: httpx.Client
) -> None:
    reason = client.get(MAPPING_ROUTE).json()["unavailable"]
    navigate(page, "devices")
    expect_text(page, reason)
    expect(page.get_by_role("switch")).to_be_disabled()


def test_port_mapping_is_turned_on_only_after_confirmation(
    page: Page, mapping: FakeMapping
) -> None:
    navigate(page, "devices")
    switch = page.get_by_role("switch")
    switch.click()
    press(page.get_by_role("dialog", name="Open this node to the internet?"), "Cancel")
    expect(switch).not_to_be_checked()
    assert mapping.changes == []
    switch.click()
    check_dialog(page, "Open this node to the internet?")
    press(page, "Turn on")
    expect_text(page, "Waiting for the router")
    mapping.finish_change(MAPPED)
    expect(page.get_by_role("status").filter(has_text="is mapped")).to_contain_text("203.0.113.7")
    expect(switch).to_be_checked()
    audit_accessibility(page, "port-mapping")
    switch.click()
    mapping.finish_change(OFF)
    expect(switch).not_to_be_checked()
    expect(page.get_by_text(containing("203.0.113.7"))).to_have_count(0)


@pytest.mark.parametrize(
    ("state", "label"),
    [
        ("no-router", "No router responded"),
        ("refused", "The router refused"),
        ("not-public", "No public address"),
        ("off", "Off, but the port may still be open"),
    ],
)
def test_failed_port_mapping_shows_its_reason_and_advice(
    page: Page, mapping: FakeMapping, state: str, label: str
) -> None:
    fields = {"enabled": state != "off", "state": state, "reason": "<b>no.", "advice": "Retry."}
    mapping.status = msgspec.convert(fields, PortMappingStatus)
    navigate(page, "devices")
    expect(page.get_by_role("status").filter(has_text=label)).to_contain_text("<b>no. Retry.")
    expect(page.get_by_role("switch")).to_be_checked(checked=state != "off")
