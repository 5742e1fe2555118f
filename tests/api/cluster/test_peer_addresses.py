"""Only a root key or a peer chooses an address that the node calls with a peer token."""

import ast
from pathlib import Path

import pytest

import aeorsync
from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.node.cluster.peers.records import RemovalSide
from aeorsync.node.cluster.rotation.cleanup import LOST_ADDRESSES
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.wire.headers import CALLER_URL_HEADER, FROM_HEADER
from tests.cluster.pairs import Network
from tests.support.api.people import sign_in
from tests.support.messages import assert_mentions
from tests.support.storage.repositories import open_repository

PEER_ID = 42
PEER = f"/sync/peers/{PEER_ID}"
KNOWN, CHOSEN = "http://known.invalid:1", "http://chosen.invalid:1"


def harper(operation, **fields):
    return "POST", "/operations", {"operation": operation, **fields}


CHOICES = {
    "add a peer": ("POST", "/sync/peers", {"address": CHOSEN}),
    "move a peer": ("PATCH", PEER, {"address": CHOSEN, "label": "moved"}),
    "move an unknown peer": ("PATCH", "/sync/peers/5", {"address": CHOSEN}),
    "admit a node": ("POST", "/sync/join", {"node_url": CHOSEN}),
    "add a console node": (
        "POST",
        "/api/console/cluster/nodes/add",
        {"name": "new", "address": CHOSEN},
    ),
    "move a console node": (
        "POST",
        "/api/console/cluster/nodes/add",
        {"name": "attic", "address": CHOSEN},
    ),
    "add_node": harper("add_node", url=CHOSEN),
    "update_node": harper("update_node", url=CHOSEN),
    "remove_node": harper("remove_node", hostname=CHOSEN),
    "configure_cluster": harper("configure_cluster", connections=[{"url": CHOSEN}]),
    "cluster_set_routes": harper("cluster_set_routes", routes=[CHOSEN]),
}
DIALING_METHODS = {
    "add_peer",
    "add_peers",
    "admit_joining_node",
    "change_peer",
    "fetch_node_id_at",
}
"""The methods of `Member` that call a given address."""


@pytest.fixture
def network(tmp_path):
    """A network in which no address responds."""
    return Network(open_repository(tmp_path), {})


@pytest.fixture
def call(start, loop, network):
    """A node with one peer connection, which is not running."""

    async def create_member():
        return network.unstarted(facts=NodeMetadata("here"))

    call = start(member=loop.run(create_member()), repository=network.ours)
    call.json("POST", "/sync/peers", json={"address": KNOWN, "node_id": PEER_ID, "label": "attic"})
    return call


@pytest.fixture
def admin(call):
    return sign_in(call, "grace", is_admin=True)


@pytest.mark.parametrize(("method", "url", "body"), CHOICES.values(), ids=CHOICES)
def test_an_address_is_called_for_root_but_never_for_an_administrator(
    call, admin, network, method, url, body
):
    before = call.json("GET", "/sync/peers")
    assert admin(method, url, json=body).status_code in {403, 404}
    assert network.dialed == []
    assert call.json("GET", "/sync/peers") == before
    call(method, url, json=body)
    assert CHOSEN in network.dialed


def test_the_choices_cover_every_function_that_passes_an_address_to_the_cluster():
    package = Path(aeorsync.__file__).parent / "node"
    callers = set()
    for file in [*package.glob("api/**/*.py"), *package.glob("adapters/**/*.py")]:
        text = file.read_text(encoding="utf-8")
        if not any(method in text for method in DIALING_METHODS):
            continue
        for function in ast.walk(ast.parse(text)):
            if isinstance(function, ast.AsyncFunctionDef) and uses_dialing_method(function):
                callers.add(f"{file.stem}.{function.name}")
    assert callers == {
        "active_debian_sync.add_node",
        "joining.admit_joining_node",
        "operations._connect",
        "operations.find_node",
        "operations.set_routes",
        "peers.add_peer",
        "peers.update_peer",
        "port.apply",  # accepts only the addresses of members
    }, "keep administrators out of the new function, and add its request to CHOICES"


def uses_dialing_method(function):
    attributes = {node.attr for node in ast.walk(function) if isinstance(node, ast.Attribute)}
    return not attributes.isdisjoint(DIALING_METHODS)


def test_an_administrator_is_told_that_a_new_address_needs_a_root_key(admin):
    reply = admin("PATCH", PEER, json={"address": CHOSEN})
    assert reply.status_code == 403
    assert_mentions(reply.json()["error"], "root key", "address")


@pytest.mark.parametrize(
    "address", [{}, {"address": KNOWN}, {"address": "http://KNOWN.invalid:1/"}]
)
def test_an_administrator_changes_the_other_settings_of_a_connection(admin, address):
    settings = {"label": "loft", "enabled": False, "direction": "pull", "bandwidth_limit": 5}
    peer = admin.json("PATCH", PEER, json={**settings, **address})
    assert peer.items() >= {**settings, "address": KNOWN}.items()
    assert admin.json("PATCH", PEER, json={"enabled": True})["enabled"]


def test_a_peer_changes_the_address_of_a_connection(call):
    token = call.here.mint(scope=SYNC_SCOPE)
    assert call.json("PATCH", PEER, json={"address": CHOSEN}, token=token)["address"] == CHOSEN


@pytest.mark.parametrize("name", ["attic", KNOWN])
def test_an_administrator_removes_a_harper_node_by_its_name_or_known_address(admin, name):
    method, url, body = harper("remove_node", hostname=name)
    admin.json(method, url, json=body)
    assert admin.json("GET", "/sync/peers")["items"] == []


def test_the_headers_of_an_administrator_never_become_addresses_of_nodes(call, admin, network):
    headers = {"Host": "chosen.invalid:1", CALLER_URL_HEADER: CHOSEN, FROM_HEADER: str(PEER_ID)}
    admin("POST", "/sync/clock", json={"t0": 0}, headers=headers)
    admin("POST", "/sync/wake", json={"node_id": PEER_ID}, headers=headers)
    admin.json("POST", "/addresses", json={"url": "https://chosen.invalid:1"})
    member = call.here.node.member
    for node_id in (member.node_id, PEER_ID):
        call.run(member.connections.discovery.find_member_address(node_id))
    assert network.dialed == []


@pytest.mark.parametrize("url", ["/sync/leave", "/sync/wake"])
def test_an_administrator_cannot_speak_for_a_node_to_undo_its_disconnection(call, admin, url):
    """The mesh reconnects a node that has first left and then sent a wakeup."""
    call.json("DELETE", PEER)
    assert admin("POST", url, json={"node_id": PEER_ID}).status_code == 403
    assert call.here.node.member.roster.disconnected_nodes.all() == {PEER_ID: RemovalSide.HERE}


@pytest.fixture
def cut_off(call):
    """Leave the connection as a key rotation does if it does not keep the peer."""
    call.json("PATCH", PEER, json={"enabled": False})
    LOST_ADDRESSES.write(call.repository, frozenset({KNOWN}))


@pytest.mark.usefixtures("cut_off")
def test_only_root_resumes_a_connection_that_a_key_rotation_paused(call, admin):
    reply = admin("PATCH", PEER, json={"enabled": True})
    assert reply.status_code == 403
    assert_mentions(reply.json()["error"], "root key", "resume")
    assert not admin.json("PATCH", PEER, json={"label": "lost"})["enabled"]
    assert call.json("PATCH", PEER, json={"enabled": True})["enabled"]


@pytest.mark.usefixtures("cut_off")
def test_syncing_or_removing_a_connection_that_a_key_rotation_paused_calls_nobody(admin, network):
    admin.json("POST", f"/sync/trigger?peer={PEER_ID}&force_activate=true")
    admin.json("POST", f"/sync/repair?peer={PEER_ID}")
    reply = admin.json("DELETE", PEER)
    assert (reply["removed"], reply["peer_told"], network.dialed) == (True, False, [])
