"""The Cluster page: nodes, peer connections, sync runs and folder policies."""

import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Browser, Locator, Page, Route, expect

from tests.support.console.actions import (
    choose_row_action,
    delete,
    expect_text,
    open_and_wait_for_focus,
    press,
    put,
    read,
)
from tests.support.console.browser import (
    PageErrors,
    Window,
    audit_accessibility,
    check_dialog,
    check_layout,
    containing,
    navigate,
    sign_in,
)
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess, is_active, pair, wait_until
from tests.support.seeded import seeded_bytes


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[NodeProcess, NodeProcess]]:
    with pair(tmp_path_factory.mktemp("cluster")) as both:
        yield both


@pytest.fixture(scope="module")
def node(nodes: tuple[NodeProcess, NodeProcess]) -> NodeProcess:
    return nodes[0]


@pytest.fixture(scope="module")
def second(nodes: tuple[NodeProcess, NodeProcess]) -> NodeProcess:
    return nodes[1]


@pytest.fixture(scope="module")
def window(node: NodeProcess, browser: Browser) -> Iterator[Window]:
    with closing(Window(browser, node)) as made:
        yield made


@pytest.fixture(autouse=True)
def peer(node: NodeProcess, second: NodeProcess, client: httpx.Client) -> str:
    """Reset the peer connection, remove all policies and return the connection's URL."""
    link = f"/sync/peers/{second.node_id}"
    usual = {"enabled": True, "sync_paths": None, "excludes": None, "bandwidth_limit": 0}
    client.patch(link, json={"label": "Workshop", **usual}).raise_for_status()
    for policy in fetch_policies(client):
        client.delete("/sync/policies", params={"path": policy["path"]}).raise_for_status()
    wait_until(lambda: is_active(node))
    return link


@pytest.fixture
def cluster(page: Page) -> Page:
    navigate(page, "cluster")
    expect(page.get_by_role("heading", name="Workshop")).to_be_visible()
    return page


def open_with_modified_status(page: Page, change: Callable[[dict[str, Any]], None]) -> None:
    """Open the page with a modified status response, for states that take hours to reach."""

    def answer(route: Route) -> None:
        body = route.fetch().json()
        change(body)
        route.fulfill(json=body)

    page.route("**/sync/status", answer)
    navigate(page, "cluster")


def summary_heading(page: Page) -> Locator:
    return page.locator(".sync-summary").get_by_role("heading")


def terms(client: httpx.Client, peer: NodeProcess) -> dict[str, Any]:
    items = client.get("/sync/peers").raise_for_status().json()["items"]
    return next(item for item in items if item["node_id"] == peer.node_id)


@pytest.mark.parametrize("state", ["active", "disconnected"])
def test_a_peer_that_rejects_a_change_is_not_shown_as_in_sync(page: Page, state: str) -> None:
    def reject(status: dict[str, Any]) -> None:
        [peer] = status["peers"]
        peer.update(state=state, presence="active", behind_since=None)
        status["rejections"] = [{"node_id": peer["node_id"], "text": "It cannot store /film."}]

    open_with_modified_status(page, reject)
    expect(page.get_by_text("Changes rejected")).to_be_visible()
    expect(page.get_by_text("In sync")).to_have_count(0)


def test_peer_connection_is_paused_and_resumed(
    cluster: Page, second: NodeProcess, client: httpx.Client
) -> None:
    audit_accessibility(cluster, "cluster")
    press(cluster, "Pause Workshop")
    expect_text(cluster, containing("will not pull from or push to the peer until you resume"))
    assert not terms(client, second)["enabled"]
    press(cluster, "Resume Workshop")
    expect(cluster.get_by_text("In sync")).to_be_visible()
    assert terms(client, second)["enabled"]


def test_resuming_a_peer_that_a_rotation_did_not_keep_needs_a_confirmation(page: Page) -> None:
    paused = {"enabled": False, "may_be_lost": True}
    open_with_modified_status(page, lambda body: body["peers"][0].update(paused))
    methods = []
    page.on("request", lambda request: methods.append(request.method))
    press(page, "Resume Workshop")
    dialog = page.get_by_role("dialog", name="Is Workshop still yours?")
    expect(dialog).to_contain_text("gets access to the cluster")
    check_dialog(page, "Is Workshop still yours?")
    press(dialog, "Cancel")
    expect(dialog).to_be_hidden()
    assert "PATCH" not in methods


@pytest.mark.usefixtures("second")
def test_an_administrator_is_not_offered_to_resume_a_peer_that_a_rotation_did_not_keep(
    signed_out: Page, node: NodeProcess, client: httpx.Client
) -> None:
    invitation = {"person": "Ann", "sign_in": True, "is_admin": True}
    sign_in(signed_out, node, client.post("/invitations", json=invitation).json()["code"], "files")
    expect(signed_out.get_by_role("button", name="Upload")).to_be_visible()
    paused = {"enabled": False, "may_be_lost": True}
    open_with_modified_status(signed_out, lambda body: body["peers"][0].update(paused))
    expect_text(signed_out, containing("That needs the root key"))
    expect(signed_out.get_by_role("button", name=containing("Resume"))).to_have_count(0)


def test_a_peer_that_has_not_confirmed_a_rotation_is_named_on_the_overview(page: Page) -> None:
    open_with_modified_status(page, lambda body: body["peers"][0].update(may_have_old_key=True))
    expect_text(page, containing("The replaced key may still open that node."))
    navigate(page, "")
    expect(summary_heading(page)).to_have_text("Workshop may still have the old signing key.")
    check_layout(page, "overview-old-key")


def test_sync_filters_are_described_and_validated_before_saving(
    cluster: Page, second: NodeProcess, client: httpx.Client
) -> None:
    press(cluster, "Sync settings for Workshop")
    dialog = cluster.get_by_role("dialog", name="Workshop")
    expect(dialog.get_by_role("status")).to_have_text("Everything.")
    only, but = dialog.get_by_label("Include"), dialog.get_by_label("Exclude")
    only.fill("Photos\nnotes/")
    but.fill("*.tmp\n/Photos/Raw/**")
    meaning = "Only /Photos and /notes, except files ending in .tmp and files in /Photos/Raw."
    expect(dialog.get_by_role("status")).to_have_text(meaning)
    audit_accessibility(cluster, "cluster-terms")
    but.fill("[a")
    expect(dialog.get_by_role("status")).to_contain_text("cannot match any path")
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("cannot match any path")
    but.fill("*.tmp")
    dialog.get_by_label("Download speed limit").select_option("2 MB/s")
    dialog.get_by_label("Compression").select_option("None (for fast networks)")
    press(dialog, "Save")
    expect(dialog).to_be_hidden()
    saved = terms(client, second)
    assert saved["sync_paths"] == ["/Photos", "/Photos/**", "/notes", "/notes/**"]
    assert saved["excludes"] == ["**/*.tmp"]
    assert (saved["bandwidth_limit"], saved["compression"]) == (2000, "none")
    expect_text(cluster, containing("Only /Photos and /notes, except"))
    press(cluster, "Sync settings for Workshop")
    expect(only).to_have_value("/Photos\n/notes")


def test_sync_runs_are_listed_and_filtered_by_node_and_result(
    cluster: Page, second: NodeProcess
) -> None:
    with second.client() as other:
        put(other, "/there.txt", b"from there")
    runs = cluster.get_by_role("region", name="Sync runs")
    # The nodes also exchange their own member records, possibly later.
    expect(runs.get_by_role("row").filter(has_text="received").first).to_be_visible()
    cluster.get_by_label("Filter by result").select_option("Failed")
    expect_text(cluster, "No matching sync runs in the last 30 days.")
    cluster.get_by_label("Filter by result").select_option("All")
    cluster.get_by_label("Node").select_option("Workshop")
    expect(runs.get_by_role("row").nth(1)).to_contain_text("Workshop")


def test_join_command_adds_a_node_that_can_then_be_removed_permanently(
    page: Page, second: NodeProcess, client: httpx.Client, tmp_path: Path
) -> None:
    def key_labels() -> list[str]:
        keys = client.get("/auth/keys/admin").raise_for_status().json()["items"]
        return sorted(key["label"] for key in keys)

    labels_before = key_labels()
    navigate(page, "")
    page.get_by_role("link", name="Add node").click()
    dialog = page.get_by_role("dialog", name="Add node")
    command = dialog.get_by_label("Command to run").inner_text()
    audit_accessibility(page, "join-command")
    found = re.fullmatch(r"aeorsync accept \S+ (\d+-\w+-\w+)", command)
    assert found, command
    # `accept` would install a service on this machine, so the code is used in the manual way.
    join = ["start", "--join", str(client.base_url), "--join-token", found[1]]
    options = ["-D", "new", "--host", "127.0.0.1", "--port", str(free_port())]
    program = Path(sys.executable).with_name("aeorsync")
    with (tmp_path / "log").open("wb") as log:
        joined = subprocess.Popen([program, *join, *options], cwd=tmp_path, stdout=log, stderr=log)
    try:
        expect_text(page, containing("The new node has joined"))
    finally:
        joined.terminate()
        joined.wait()
    assert key_labels() == labels_before
    links = {one["node_id"] for one in client.get("/sync/peers").json()["items"]}
    (lost,) = links - {second.node_id}
    client.patch(f"/sync/peers/{lost}", json={"label": "Old laptop"}).raise_for_status()
    navigate(page, "cluster?again")
    choose_row_action(page, "Old laptop", "Disconnect")
    check_dialog(page, "Disconnect Old laptop?")
    press(page, "Cancel")
    choose_row_action(page, "Old laptop", "Remove permanently")
    check_dialog(page, "Remove Old laptop permanently?")
    dialog = page.get_by_role("dialog", name="Remove Old laptop permanently?")
    expect(dialog).to_contain_text("has files that no other node has")
    press(dialog, "Remove permanently")
    expect_text(page, containing("Removed Old laptop."))
    expect(page.get_by_role("heading", name=containing("Old laptop"))).to_be_hidden()
    members = client.get("/sync/members").json()["items"]
    assert next(one for one in members if one["node_id"] == lost)["removed_at"]


def test_clock_mismatch_is_shown_with_advice(page: Page) -> None:
    def change(body: dict[str, Any]) -> None:
        reason = "its clock is 180.0 s ahead of ours, more than 30 s; check NTP on both"
        body["peers"][0] |= {"state": "honeymoon", "reason": reason, "clock_offset_ms": 180_000}

    open_with_modified_status(page, change)
    advice = re.compile("Its clock is 3 min ahead. Set the time on both machines")
    expect(page.get_by_text(advice).first).to_be_visible()
    check_layout(page, "cluster-clocks")
    page.get_by_role("link", name="Overview").click()
    expect(summary_heading(page)).to_contain_text("Workshop has a clock mismatch")


def test_unreachable_node_is_shown_with_its_last_seen_time(page: Page) -> None:
    peer_fields: dict[str, Any] = {"heard_at": int(time.time() * 1000) - 180_000}
    peer_fields |= {"presence": "suspected"}
    open_with_modified_status(page, lambda body: body["peers"][0].update(peer_fields))
    expect(
        page.get_by_text("Last seen 3 min ago. The node may just be slow.").first
    ).to_be_visible()
    peer_fields |= {"presence": "failed", "state": "disconnected", "reason": "timed out"}
    text = "Last seen 3 min ago. The node will catch up automatically when it is back online."
    expect(page.get_by_text(text).first).to_be_visible()  # the page refreshes automatically
    peer_fields |= {"presence": "active", "behind_since": None}
    navigate(page, "cluster?again")
    text = "This node cannot reach the peer, but the peer connects to this node."
    expect(page.get_by_text(text).first).to_be_visible()


def test_node_that_was_offline_asks_whether_to_keep_deleted_files(page: Page) -> None:
    absence = {"since": 1_750_000_000_000, "files": 3, "examples": ["/old.txt", "/<i>.txt"]}
    open_with_modified_status(page, lambda body: body.update(absence=absence))
    press(page, "Review")
    dialog = page.get_by_role("dialog", name="Deleted while this node was offline")
    expect_text(dialog, "/<i>.txt")
    audit_accessibility(page, "absence")
    sent: list[Any] = []

    def decide(route: Route) -> None:
        sent.append(route.request.post_data_json)
        route.fulfill(json={"deleted": 0})

    page.route("**/sync/absence", decide)
    press(dialog, "Keep them on all nodes")
    expect(dialog).to_be_hidden()
    wait_until(lambda: page.title() and sent == [{"files": "keep"}])


def test_running_sync_shows_its_progress(page: Page) -> None:
    running = {
        "direction": "pull",
        "files_done": 1200,
        "files_total": 5000,
        "bytes_done": 1_000_000,
        "bytes_total": 4_000_000,
        "path": "/Photos/2026/<b>.jpg",
        "started_at": int(time.time() * 1000) - 10_000,
    }
    open_with_modified_status(page, lambda body: body["peers"][0].update(progress=running))
    bar = page.get_by_role("progressbar", name="Receiving")
    expect(bar).to_have_attribute("value", "0.25")
    expect_text(page, containing("1,200 of 5,000 files"))
    check_layout(page, "cluster-progress")


def test_running_sync_can_be_stopped_and_paused(
    cluster: Page, second: NodeProcess, client: httpx.Client, peer: str
) -> None:
    client.patch(peer, json={"bandwidth_limit": 50}).raise_for_status()
    with second.client() as other:
        put(other, "/film.mp4", seeded_bytes(5_000_000))
        expect(cluster.get_by_role("progressbar", name="Receiving")).to_be_visible()
        press(cluster, "Stop syncing with Workshop")
        expect_text(cluster, containing("Stopped. Syncing will resume automatically"))
        expect_text(cluster, "Sync stopped")
        check_layout(cluster, "cluster-stopped")
        press(cluster, "Pause syncing")
        expect(cluster.get_by_role("button", name="Resume Workshop")).to_be_visible()
        delete(other, "/film.mp4")
    client.patch(peer, json={"enabled": True, "bandwidth_limit": 0}).raise_for_status()
    expect(cluster.get_by_text("In sync")).to_be_visible()


def test_overview_heading_shows_sync_status_and_offers_to_resume_a_paused_peer(
    page: Page, client: httpx.Client, peer: str
) -> None:
    client.patch(peer, json={"label": "<i>Workshop</i> & Söhne"}).raise_for_status()
    navigate(page, "")
    title = summary_heading(page)
    expect(title).to_have_text("Everything is in sync.")
    client.patch(peer, json={"enabled": False}).raise_for_status()
    expect(title).to_have_text("<i>Workshop</i> & Söhne is paused.")
    audit_accessibility(page, "overview-paused")
    press(page, containing("Resume"))
    expect(title).to_have_text("Everything is in sync.")


def test_overview_mentions_the_exclusions_of_a_filtered_peer(
    page: Page, client: httpx.Client, peer: str
) -> None:
    navigate(page, "")
    about = page.get_by_role("listitem").filter(has=page.get_by_text("Workshop", exact=True))
    expect(about).to_contain_text("OK")
    client.patch(peer, json={"excludes": ["**/*.tmp"]}).raise_for_status()
    expect(about).to_contain_text("everything, except files ending in .tmp.")


def test_comparing_nodes_reports_the_result(page: Page) -> None:
    open_and_wait_for_focus(page, "upkeep")
    press(page, "Compare: Compare with other nodes")
    expect_text(page, "Compared with 1 node. No files are missing from this node.")


def test_file_and_folder_with_the_same_name_can_both_be_kept(
    page: Page, second: NodeProcess, client: httpx.Client
) -> None:
    with second.client() as other:
        (link,) = other.get("/sync/peers").json()["items"]
        pause = f"/sync/peers/{link['node_id']}"
        other.patch(pause, json={"enabled": False}).raise_for_status()
        put(client, "/contact", b"a file")
        put(other, "/contact/inside.txt", b"in a folder")
        other.patch(pause, json={"enabled": True}).raise_for_status()
    navigate(page, "conflicts")
    expect_text(page, containing("A file and a folder have the same name"))
    check_layout(page, "conflict-file-and-folder")
    press(page, "Keep both and rename the file")
    expect(page.get_by_role("heading", name="No conflicts")).to_be_visible()
    assert read(client, "/contact/inside.txt") == b"in a folder"


def fetch_policies(client: httpx.Client) -> list[dict[str, Any]]:
    return client.get("/sync/policies").json()["items"]


def test_folder_policy_is_validated_created_and_removed(
    page: Page,
    node: NodeProcess,
    second: NodeProcess,
    client: httpx.Client,
    browser_errors: PageErrors,
) -> None:
    browser_errors.expect("400")
    navigate(page, "cluster")
    press(page, "Add policy")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Folder").fill("Photos/*.jpg")
    dialog.get_by_label("Concurrent edits").select_option("newest")
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("a policy applies to a folder")
    dialog.get_by_label("Folder").fill("Photos")
    dialog.get_by_label("Writable on").select_option("Selected nodes")
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_have_text("Select at least one node.")
    dialog.get_by_role("group", name="Allowed nodes").get_by_role("checkbox").first.check()
    audit_accessibility(page, "cluster-rules")
    press(dialog, "Save")
    expect(dialog).to_be_hidden()
    [made] = fetch_policies(client)
    assert (made["path"], made["conflicts"], made["consistency"]) == ("/Photos/**", "newest", None)
    assert len(made["writers"]) == 1
    assert made["writers"][0] in {node.node_id, second.node_id}
    table = page.get_by_role("region", name="Folder policies")
    expect(table).to_contain_text("Newest wins")
    audit_accessibility(page, "cluster-with-rules")
    choose_row_action(page, "/Photos", "Remove")
    check_dialog(page, "Remove the policy for /Photos?")
    press(page.get_by_role("dialog"), "Remove")
    expect_text(page, containing("No policies. All folders are writable on every node"))
    assert fetch_policies(client) == []


def test_folder_policy_can_limit_the_number_of_copies(
    page: Page, second: NodeProcess, client: httpx.Client
) -> None:
    policy_body = {"path": "/Photos", "writers": [second.node_id]}
    client.put("/sync/policies", json=policy_body).raise_for_status()
    navigate(page, "cluster")
    table = page.get_by_role("region", name="Folder policies")
    dialog = page.get_by_role("dialog")
    choose_row_action(page, "/Photos", "Edit")
    dialog.get_by_label("Writable on").select_option("All nodes")
    dialog.get_by_label("Store file contents on").select_option("One node")
    press(dialog, "Save")
    expect(table).to_contain_text("All nodes")
    expect(table).to_contain_text("if that node's disk fails, the file is lost")
    assert fetch_policies(client)[0]["copies"] == 1


def test_node_role_can_be_set_to_reject_local_writes(
    page: Page, node: NodeProcess, second: NodeProcess, client: httpx.Client
) -> None:
    navigate(page, "cluster")
    press(page, "Node roles")
    dialog = page.get_by_role("dialog", name="Node roles")
    boxes = dialog.get_by_role("checkbox", name="Rejects local writes")
    expect(boxes).to_have_count(2)
    check_layout(page, "cluster-roles")
    boxes.first.check()
    press(dialog, "Save")
    expect(dialog).to_be_hidden()
    expect(page.get_by_text("rejects local writes")).to_be_visible()
    members = client.get("/sync/members").json()["items"]
    closed = [one["node_id"] for one in members if one["reject_local_writes"]]
    assert len(closed) == 1
    response = client.patch(f"/sync/members/{closed[0]}", json={"reject_local_writes": None})
    response.raise_for_status()
    assert closed[0] in {node.node_id, second.node_id}


def test_folder_on_a_non_writer_node_warns_that_changes_stay_local(
    page: Page, second: NodeProcess, client: httpx.Client
) -> None:
    policy_body = {"path": "/notes", "writers": [second.node_id]}
    client.put("/sync/policies", json=policy_body).raise_for_status()
    put(client, "/notes/a.txt", b"a")
    navigate(page, "files")
    page.get_by_role("link", name="notes").click()
    expect_text(page, containing("Changes made here stay on this node."))
    page.get_by_role("link", name="All files").click()
    expect(page.get_by_role("link", name="notes")).to_be_visible()
    expect(page.get_by_text(containing("Changes made here stay on this node."))).to_be_hidden()


def test_data_placement_shows_each_nodes_share_and_pending_transfers(
    page: Page, client: httpx.Client
) -> None:
    films = "/<i>films"
    navigate(page, "cluster")
    expect(page.get_by_role("heading", name="Folder policies")).to_be_visible()
    expect(page.get_by_role("region", name="Data placement")).to_be_hidden()
    client.put("/sync/policies", json={"path": films, "copies": 1}).raise_for_status()
    shares = page.get_by_role("region", name="Data placement")
    expect(shares.get_by_text(f"50% of {films}")).to_have_count(2)
    expect(shares.get_by_text("Up to date")).to_have_count(2)
    expect(page.get_by_role("region", name="Folder policies")).to_contain_text("One node")

    def answer(route: Route) -> None:
        body = route.fetch().json()
        moves = {"lacking": 12, "lacking_bytes": 60_000_000, "bytes_per_s": 500_000}
        body["items"][0]["moves"] |= moves
        body["items"][1]["leaving"] |= {"leaving": True, "files": 3, "bytes": 5_000_000}
        route.fulfill(json=body)

    page.route("**/sync/placement/nodes", answer)
    expect_text(shares, "12 files (60 MB) to download, about 2 min left.")
    expect_text(shares, "3 files (5.0 MB) left to transfer.")
    audit_accessibility(page, "cluster-placement")
    page.unroute_all(behavior="ignoreErrors")
    client.delete("/sync/policies", params={"path": films}).raise_for_status()
    expect(shares).to_be_hidden()
