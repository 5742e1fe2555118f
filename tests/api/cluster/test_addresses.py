"""``/addresses``, and the addresses in invitations and public links."""

import json
from typing import Any

import pytest

from aeorsync.core.auth.serials import Serial
from aeorsync.core.paths import join
from aeorsync.node.api.state.own_addresses import OwnAddresses
from aeorsync.node.storage.records.added_addresses import ADDED_ADDRESSES, MAX_ADDED_PER_NODE
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.node_metadata import NODES
from aeorsync.node.storage.records.record_cache import put_record
from aeorsync.wire.addresses import MAX_ADDRESSES
from tests.support.api.nodes import NodeClient, Start, client_of

LAN, MAPPED = "https://192.168.1.10:6830", "https://11.0.0.2:40000"
PEER, PEER_URL = 42, "https://peer.example:6830"


def listed(call: NodeClient, **fields: Any) -> list[tuple[str, str]]:
    items = call.json("GET", "/addresses", **fields)["items"]
    return [(one["url"], one["source"]) for one in items]


def add(call: NodeClient, url: str) -> Any:
    return call.json("POST", "/addresses", json={"url": url})


def write_record(call: NodeClient, folder: Any, name: str, record: object) -> None:
    path, data = join(folder, name), json.dumps(record).encode()
    call.repository.commit(lambda draft: put_record(call.repository, draft, path, data)).result()


def add_peer(call: NodeClient, **changes: object) -> None:
    """Record a member as replication would."""
    own = call.repository.head.node
    Members(call.repository).add_missing([own, PEER])
    published = [{"url": PEER_URL, "source": "advertised"}]
    record = {"name": "far", "linked": [own], "published": published, **changes}
    write_record(call, NODES, f"{PEER}.json", {k: v for k, v in record.items() if v is not None})


def peer_role(call: NodeClient) -> str:
    nodes = call.json("GET", "/addresses")["nodes"]
    return str(next(one["role"] for one in nodes if one["node_id"] == PEER))


def test_a_limited_key_gets_the_addresses_of_all_sources(start: Start) -> None:
    own = OwnAddresses("https://nas.example")
    own.set_interface_urls([LAN, "https://nas.example"])
    own.set_mapped_url(MAPPED)
    call = start(own_addresses=own)
    add(call, "Home.Example.org")
    assert listed(call, token=call.here.key(("/notes/**", "-r--l---"))) == [
        ("https://home.example.org:6830", "added"),
        ("https://nas.example", "advertised"),
        (MAPPED, "mapping"),
        (LAN, "interface"),
    ]
    own.set_mapped_url(None)
    assert (MAPPED, "mapping") not in listed(call)


def test_a_public_link_cannot_list_addresses(call: NodeClient) -> None:
    call.json("PUT", "/files/a", content=b"a")
    link = call.json("POST", "/auth/keys", json={"public_link": {"path": "/a"}})
    assert call.status("GET", "/addresses", token=link["url"].rpartition("/")[2]) == 401


def test_interface_addresses_beyond_the_limit_displace_no_other_address(call: NodeClient) -> None:
    own = call.here.node.own_addresses
    own.set_interface_urls(f"https://10.0.0.{n}:6830" for n in range(1, 40))
    own.set_mapped_url(MAPPED)
    for number in range(MAX_ADDED_PER_NODE):
        add(call, f"host{number}.example")
    assert call.status("POST", "/addresses", json={"url": "more.example"}) == 409
    add(call, "host0.example")  # adding one again needs no room
    sources = [source for _, source in listed(call)]
    assert len(sources) == MAX_ADDRESSES
    assert sources[: MAX_ADDED_PER_NODE + 1] == ["added"] * MAX_ADDED_PER_NODE + ["mapping"]


@pytest.mark.parametrize(
    ("typed", "url"),
    [
        ("11.0.0.9", "https://11.0.0.9:6830"),
        ("home.example:7000", "https://home.example:7000"),
        ("2001:db8::1", "https://[2001:db8::1]:6830"),
        ("https://home.example/", "https://home.example"),
    ],
)
def test_an_added_address_is_removed_by_the_same_spelling(
    call: NodeClient, typed: str, url: str
) -> None:
    reply = add(call, typed)
    assert (reply["url"], listed(call)) == (url, [(url, "added")])
    assert "--tls auto" in reply["warning"]
    assert call.json("DELETE", "/addresses", params={"url": typed})["url"] == url
    assert listed(call) == []
    assert call.status("DELETE", "/addresses", params={"url": typed}) == 404
    add(call, typed)
    assert listed(call) == [(url, "added")]


@pytest.mark.parametrize(
    "text",
    [
        *("http://home.example", "ws://home.example", "", "a b", "host:0", "host:99999", "::"),
        *("https://user@host", "https://host/path", "224.0.0.251", "fe80::1", "192.168.1.999"),
        *("a..b", "h\x1b[2J", "bücher.example", "a" * 300),
    ],
)
def test_plain_http_and_malformed_addresses_are_refused(call: NodeClient, text: str) -> None:
    head = call.repository.head.seq
    assert call.status("POST", "/addresses", json={"url": text}) == 400
    assert call.repository.head.seq == head


def test_removing_an_address_that_was_not_added_says_how_to_withdraw_it(call: NodeClient) -> None:
    call.here.node.own_addresses.set_mapped_url(MAPPED)
    reply = call("DELETE", "/addresses", params={"url": MAPPED})
    assert reply.status_code == 409
    assert "aeorsync addresses map off" in reply.json()["error"]
    assert listed(call) == [(MAPPED, "mapping")]


@pytest.mark.parametrize(
    ("setting", "role"),
    [("replica_only", "replica"), ("reject_local_writes", "read-only"), ("leaving", "leaving")],
)
def test_the_list_shows_the_role_of_each_node(call: NodeClient, setting: str, role: str) -> None:
    add_peer(call)
    assert peer_role(call) == "full"
    call.here.node.member.roles.update(PEER, {setting: True}).result()
    assert peer_role(call) == call.json("GET", "/addresses")["items"][0]["role"] == role


def test_a_node_behind_a_filter_has_the_role_filtered(call: NodeClient) -> None:
    add_peer(call, limited=[call.repository.head.node])
    assert peer_role(call) == "filtered"


def test_a_released_node_behind_a_filter_has_the_role_filtered(call: NodeClient) -> None:
    # Its devices have no cached list, so only this role keeps them from switching to this node.
    add_peer(call, published=None, addresses=[PEER_URL], limited=[call.repository.head.node])
    assert peer_role(call) == "filtered"


def test_a_released_node_is_listed_as_outdated(call: NodeClient) -> None:
    add_peer(call, published=None, addresses=[PEER_URL])
    assert (peer_role(call), listed(call)) == ("outdated", [(PEER_URL, "advertised")])


@pytest.mark.parametrize("is_revoked", [False, True])
def test_a_removed_or_revoked_node_has_no_addresses(call: NodeClient, *, is_revoked: bool) -> None:
    add_peer(call)
    if is_revoked:
        call.here.node.member.roster.revocations.add([int(Serial(PEER, 1, 1))])
    else:
        Members(call.repository).remove(PEER)
    assert (peer_role(call), listed(call)) == ("removed", [])


def test_malformed_addresses_from_a_peer_are_ignored(call: NodeClient) -> None:
    good = {"url": PEER_URL, "source": "newer"}
    bad = [7, {"url": "ftp://x", "source": "added"}, {"url": LAN, "source": "\x1b"}]
    add_peer(call, published=[*bad, good])
    write_record(call, ADDED_ADDRESSES, "a.json", {"url": "http://x:1", "node_id": PEER})
    write_record(call, ADDED_ADDRESSES, "b.json", {"url": LAN, "node_id": PEER})
    write_record(call, ADDED_ADDRESSES, "c.json", [])
    assert listed(call) == [(PEER_URL, "newer")]


def test_an_invitation_has_a_second_command_for_the_outside_address(call: NodeClient) -> None:
    def outside_host(**body: object) -> str | None:
        command = call.json("POST", "/invitations", json=body)["outside_command"]
        return None if command is None else str(command.split()[2])

    add_peer(call)  # a code works only on the node that created it
    call.here.node.own_addresses.set_interface_urls([LAN])
    assert outside_host() is None
    add(call, "10.8.0.1")
    assert outside_host() == "10.8.0.1"
    call.here.node.own_addresses.set_mapped_url(MAPPED)
    assert outside_host() == "11.0.0.2:40000"
    add(call, "home.example.org")
    assert outside_host() == "home.example.org"
    assert outside_host(address="other.example") is None


@pytest.mark.parametrize(
    ("host", "client", "base"),
    [
        ("localhost:6830", "127.0.0.1", LAN),
        ("[::1]:6830", "::1", LAN),
        ("localhost:6830", "172.17.0.1", "http://localhost:6830"),  # a container's published port
        ("localhost.example", "127.0.0.1", "http://localhost.example"),
    ],
)
def test_a_public_link_made_on_the_node_does_not_name_localhost(
    call: NodeClient, host: str, client: str, base: str
) -> None:
    call.here.node.own_addresses.set_interface_urls([LAN])
    call.json("PUT", "/files/a", content=b"a")
    headers = {"Host": host, "Authorization": f"Bearer {call.here.token}"}
    sending = client_of(call.here.app, client).post(
        "/auth/keys", json={"public_link": {"path": "/a"}}, headers=headers
    )
    assert call.run(sending).json()["url"].startswith(f"{base}/s/")
